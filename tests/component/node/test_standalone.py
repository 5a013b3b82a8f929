"""The entry point of a standalone project, where it must not start a node."""

import errno
import os

import pytest

from node_runtime.standalone import gives_new_files_to, is_unmapped, prepare_first_start
from tests.support.posix import needs_flock


@pytest.mark.parametrize(
    ("uid", "uid_map", "expected"),
    [
        (65534, "0 100000 65536\n", True),  # userns-remap
        (65534, "0 1000 1\n1 100000 65536\n", True),  # a rootless engine, and a project of somebody else
        (0, "0 1000 1\n1 100000 65536\n", False),
        (65534, "         0          0 4294967295\n", False),  # the project really belongs to nobody
    ],
)
def test_the_overflow_id_is_no_owner_in_a_user_namespace(uid, uid_map, expected):
    # user_namespaces(7), "Unmapped user and group IDs".
    assert is_unmapped(uid, uid_map, 65534) is expected


@needs_flock
def test_the_owner_of_new_files_is_found_without_leaving_one(tmp_path):
    assert gives_new_files_to(tmp_path, os.geteuid())
    assert not gives_new_files_to(tmp_path, os.geteuid() + 1)
    assert not gives_new_files_to(tmp_path / "missing", os.geteuid())
    assert os.listdir(tmp_path) == []


@needs_flock
@pytest.mark.parametrize("refused", ["output.txt", "history"])
def test_a_refused_rename_changes_nothing_and_the_next_start_is_the_first_again(tmp_path, monkeypatch, refused):
    data_dir = tmp_path / ".votesync/data/cluster_sync_1"
    for directory in (data_dir, tmp_path / "shared_data/history", tmp_path / "node_runtime"):
        directory.mkdir(parents=True)
    (tmp_path / "shared_data/output.txt").write_bytes(b"earlier")
    rename = os.rename

    def refuse(source, target):
        if os.path.basename(source) == refused:
            raise OSError(errno.EACCES, "Permission denied")
        rename(source, target)

    with monkeypatch.context() as patch:
        patch.setattr(os, "rename", refuse)
        with pytest.raises(SystemExit, match=r"cannot be moved aside: Permission denied.*history, output\.txt"):
            prepare_first_start(tmp_path, data_dir)
    assert sorted(os.listdir(tmp_path / "shared_data")) == ["history", "output.txt"]
    prepare_first_start(tmp_path, data_dir)
    (moved,) = (tmp_path / "shared_data").iterdir()
    assert (moved / "output.txt").read_bytes() == b"earlier"
