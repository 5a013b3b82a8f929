"""A teacher's copy of a released script for a class finds everything that it imports, and can still judge a run."""

import json
import runpy
import subprocess

import pytest

from tests.released.versions import ROOT, select_releases
from tests.support.cli import votesync

FIRST_RELEASES = {"grade_submissions.py": "0.4.0", "check_projects.py": "0.15.0"}
UNSORTED_ROUND = "".join(f"Container {node} \nMensagem: client {node} time: {9 - node} - message: 1\n" for node in (0, 1))


def load_script(directory, script, commit):
    shown = subprocess.run(["git", "show", f"{commit}:examples/{script}"], cwd=ROOT, capture_output=True, check=False)
    if shown.returncode:
        pytest.skip(f"this copy of the project has no history back to {commit}")
    (directory / script).write_bytes(shown.stdout)
    return runpy.run_path(str(directory / script))


@pytest.mark.parametrize(
    ("script", "commit"),
    [
        pytest.param(script, commit, id=f"{script} of {version}")
        for script, first in FIRST_RELEASES.items()
        for version, commit in select_releases(first).items()
    ],
)
def test_a_released_script_still_loads(tmp_path, script, commit):
    assert callable(load_script(tmp_path, script, commit)["main"])


@pytest.mark.parametrize("commit", select_releases("0.17.0").values(), ids=select_releases("0.17.0"))
def test_a_released_script_writes_feedback_on_what_verify_prints_today(tmp_path, commit):
    script = load_script(tmp_path, "check_projects.py", commit)
    (tmp_path / "output.txt").write_text(f"{UNSORTED_ROUND}{'#' * 56}\n", "utf-8")
    printed = votesync(tmp_path, "verify", "output.txt", "--json", code=1).stdout
    run = script["summarize_calm_run"](list(map(json.loads, printed.splitlines())), 2, [], [])
    assert script["write_feedback"](tmp_path, run, None)["outcome"] == "mistake"
    assert "line 3 comes after line 1" in (tmp_path / "feedback.txt").read_text("utf-8")
