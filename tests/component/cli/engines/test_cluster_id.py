"""A project keeps its cluster's identity when it is moved, and a copy gets another one."""

import shutil

import pytest

from votesync_cli.engines.cluster_id import read_cluster_id, record_cluster_id
from votesync_cli.project.services import ComposeProject


def project_in(directory):
    return ComposeProject("lab", directory, directory / "compose.yml", ())


def start(directory):
    (directory / ".votesync").mkdir(parents=True, exist_ok=True)
    record_cluster_id(project_in(directory))
    return read_cluster_id(project_in(directory))


def test_a_moved_project_keeps_its_identity_and_a_copy_gets_another(tmp_path):
    original = start(tmp_path / "a")
    assert start(tmp_path / "a") == original
    (tmp_path / "a").rename(tmp_path / "b")
    assert start(tmp_path / "b") == original
    shutil.copytree(tmp_path / "b", tmp_path / "c")
    assert read_cluster_id(project_in(tmp_path / "c")) is None
    assert start(tmp_path / "c") not in (None, original)
    assert start(tmp_path / "b") == original


@pytest.mark.parametrize("content", [b"", b"\xff\0", b"[1]", b'{"id": "x"}'])
def test_a_damaged_file_is_replaced(tmp_path, content):
    start(tmp_path)
    (tmp_path / ".votesync" / "cluster-id").write_bytes(content)
    assert read_cluster_id(project_in(tmp_path)) is None
    assert start(tmp_path) is not None
