"""What a node or a client copies or creates is no more open than its original."""

import os
from pathlib import Path

import pytest

from node_runtime.disk.kept import keep_bytes
from node_runtime.disk.storage import OsStorage
from node_runtime.permissions import adopt_umask, limit_permissions, make_private
from tests.support.permissions import NOBODY, mode_of, needs_modes, needs_root, usual_umask  # noqa: F401 - a fixture

pytestmark = needs_modes


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(0o755, 0o700, id="a usual directory"),
        pytest.param(0o500, 0o500, id="the owner gains nothing"),
        pytest.param(0o1777, 0o1777, id="a directory like /tmp"),
    ],
)
def test_a_private_directory_is_its_owners_alone(tmp_path, before, after):
    tmp_path.chmod(before)
    make_private(tmp_path)
    assert mode_of(tmp_path) == after


@pytest.mark.parametrize(
    ("mode", "group", "expected"),
    [
        pytest.param(0o600, -1, 0o600, id="a private file"),
        pytest.param(0o400, -1, 0o600, id="the copy can still be written"),
        pytest.param(0o666, -1, 0o644, id="the umask still applies"),
        pytest.param(0o640, -1, 0o640, id="the copy has the group of the original"),
        pytest.param(0o640, 1234, 0o600, id="only another group may read the original", marks=needs_root),
        pytest.param(0o644, 1234, 0o644, id="everybody may read the file of another group", marks=needs_root),
    ],
)
def test_a_copy_is_no_more_open_than_its_original(tmp_path, mode, group, expected):
    for name in "copy", "original":
        (tmp_path / name).touch()
    os.chown(tmp_path / "original", -1, group)
    (tmp_path / "original").chmod(mode)
    limit_permissions(tmp_path / "copy", tmp_path / "original")
    assert mode_of(tmp_path / "copy") == expected


@pytest.mark.parametrize(
    ("mode", "owner", "expected"),
    [
        pytest.param(0o700, -1, 0o600, id="TLS, or the umask 077"),
        pytest.param(0o750, -1, 0o640, id="the umask 027"),
        pytest.param(0o777, -1, 0o644, id="an open directory opens no file"),
        pytest.param(0o700, NOBODY, 0o644, id="a node runs as root, and the user has to read its file", marks=needs_root),
    ],
)
def test_new_files_follow_the_directories_of_a_node(tmp_path, mode, owner, expected):
    os.chown(tmp_path, owner, -1)
    tmp_path.chmod(mode)
    adopt_umask([tmp_path / "missing", tmp_path])
    (tmp_path / "file").touch()
    assert mode_of(tmp_path / "file") == expected


def test_the_bytes_that_a_repair_keeps_of_a_private_file_are_private(tmp_path):
    (tmp_path / "output.txt").touch(0o600)
    name = keep_bytes(OsStorage(), f"{tmp_path}/output.txt", 0, [b"salary"])
    assert mode_of(Path(tmp_path, name)) == 0o600
