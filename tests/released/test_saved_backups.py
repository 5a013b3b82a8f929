"""People who have a backup: today's version restores each archive, and the script of the earlier guide still works."""

import shutil
import subprocess

import pytest

from tests.e2e.workspace import Workspace
from tests.released.replay import HERE
from tests.support.backups import ask_node, read_manifest, read_saved_file
from tests.support.cli import install_script
from tests.support.waiting import LIMIT

# Of a compacted log with 80 messages of the session `shop`, a text client's line that names it too, and a revoked key.
FORMAT_1 = HERE / "backups" / "format-1.tar.gz"
UP = "up", "--engine", "local", "--timeout", str(LIMIT)


@pytest.fixture
def lab(tmp_path):
    project = Workspace(tmp_path / "lab", PATH=install_script(tmp_path))
    yield project
    project.cli("down", "--no-keep", "--engine", "local")


@pytest.mark.parametrize(
    "archive",
    [
        pytest.param(FORMAT_1, id="a compacted log with a revoked key"),
        *(pytest.param(path, id=f"made by release {path.parent.name}") for path in sorted(HERE.glob("*/backup.tar.gz"))),
    ],
)
def test_a_stored_archive_is_restored_and_goes_on(lab, archive):
    lab.cli("restore", str(archive))
    lab.cli(*UP, "--clients", "0")  # the clients of a recorded project would add messages
    lab.cli("send", "today")
    again = lab.rows("backup")[0]["archive"]
    assert read_saved_file(again).startswith(read_saved_file(archive))
    assert read_manifest(again)["messages"] == read_manifest(archive)["messages"] + 1
    if archive == FORMAT_1:
        assert ask_node(lab, op="hello", session="shop")["last_seq"] == 80
        (key,) = read_manifest(archive)["revoked_keys"]
        assert key in read_manifest(again)["revoked_keys"]


@pytest.mark.skipif(not shutil.which("flock"), reason="the script needs the tools of Linux")
def test_the_script_of_the_earlier_guide_makes_a_directory_that_starts(lab, tmp_path):
    lab.cli(*UP, "--nodes", "1", "--clients", "0")
    lab.cli("send", "saved")
    subprocess.run(["bash", HERE / "backups" / "backup-0.14.0.sh.txt"], cwd=lab.directory, env=lab.environment, check=True)
    lab.cli("send", "later")
    lab.cli("down", "--no-keep")
    subprocess.run(["sh", "-c", "mv lab old && cp -a backup-lab-* lab"], cwd=tmp_path, check=True)
    started = lab.cli(*UP, code=None)
    if "now in use by another program" in started.stderr:  # the copy records ports, which another test has taken since `down`
        lab.cli("down")
        started = lab.cli(*UP)
    assert started.returncode == 0, started.stderr
    lab.cli("send", "restored")
    assert lab.cli("file", "--messages").stdout.split() == ["saved", "restored"]
