""".ci/run uses an engine that is running only if that engine sees its directories."""

import subprocess

import pytest

from tests.support.cli import ROOT
from votesync_cli.support.system import is_root

# The functions of .ci/engine.sh that could start an engine are not called.
ASK = f'source "{ROOT}/.ci/engine.sh"; if engine_sees_our_files; then echo sees; else echo blind; fi'


@pytest.mark.skipif(not is_root(), reason="only root can mount")
@pytest.mark.parametrize(("mount", "expected"), [("true", "sees"), ('mount -t tmpfs job "$TMPDIR"', "blind")])
def test_an_engine_outside_of_the_jobs_container_is_recognized(engine, tmp_path, mount, expected):
    command = ["env", f"TMPDIR={tmp_path}", "unshare", "--mount", "bash", "-ec", f"{mount}; {ASK}"]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip() == expected
