"""The page, the report and `explain` tell the same story of runs that real nodes have left, also nodes of the user's."""

import json
import tarfile

import pytest

from tests.released.replay import HERE, unpack
from tests.support.display_laws import Displays


@pytest.mark.parametrize("name", ["defaults-run", "hand-written-run", "failed-client-run", "standalone-run"])
def test_the_displays_of_an_archive_agree(name, tmp_path):
    Displays(tmp_path, "--run", str(HERE / "f3243ea" / f"{name}.tar.gz")).check()


@pytest.mark.parametrize("name", ["549f58a/foreign", "f3243ea/foreign"])
def test_the_displays_of_nodes_without_votes_agree(name, tmp_path):
    Displays(unpack(name, tmp_path), "--run", "latest").check()


def test_the_report_has_the_faults_that_chaos_counted(tmp_path):
    path = HERE / "1274c96" / "chaos-run.tar.gz"
    with tarfile.open(path) as archive:
        (member,) = (each for each in archive if "chaos/" in each.name and each.name.endswith("verdict.jsonl"))
        verdict = json.loads(archive.extractfile(member).readlines()[-1])
    displays = Displays(tmp_path, "--run", str(path))
    displays.check()
    displays.check_chaos(verdict["faults"])
