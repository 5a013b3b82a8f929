"""People who have a backup: today's version restores each archive."""

import pytest

from tests.e2e.workspace import Workspace
from tests.released.replay import HERE
from tests.support.backups import ask_node, read_manifest, read_saved_file
from tests.support.waiting import LIMIT

# Of a compacted log with 80 messages of the session `shop`, a text client's line that names it too, and a revoked key.
FORMAT_1 = HERE / "backups" / "format-1.tar.gz"
UP = "up", "--engine", "local", "--timeout", str(LIMIT)


@pytest.fixture
def lab(tmp_path):
    project = Workspace(tmp_path / "lab")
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
