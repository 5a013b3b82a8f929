"""A project keeps its cluster's identity when it is moved, and a copy gets another one."""

import shutil
from dataclasses import replace

import pytest

from tests.support.projects import generated
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.engines.cluster_id import do_nodes_tell_id, read_cluster_id, record_cluster_id
from votesync_cli.cluster.project.services import ComposeProject


def project_in(directory):
    return ComposeProject("lab", directory, directory / "compose.yml", ())


def start(directory):
    (directory / ".votesync").mkdir(parents=True, exist_ok=True)
    record_cluster_id(project_in(directory))
    return read_cluster_id(project_in(directory))


def test_only_built_in_nodes_that_were_given_the_identity_are_known_to_tell_it(tmp_path):
    project = generated(tmp_path, image="votesync-node:0123456789ab")
    ours = ServiceState("cluster_sync_1", "node", 0, "running", cluster_id="given")
    from_compose = replace(ours, cluster_id=None)
    client = ServiceState("client_1", "client", 0, "running")
    assert do_nodes_tell_id(project, [ours, client]) is True
    assert do_nodes_tell_id(project, [ours, from_compose]) is False
    assert do_nodes_tell_id(generated(tmp_path, node="python node.py"), [ours]) is False


def test_a_moved_project_keeps_its_identity_and_a_copy_gets_another(tmp_path):
    original = start(tmp_path / "a")
    assert start(tmp_path / "a") == original
    (tmp_path / "a").rename(tmp_path / "b")
    assert start(tmp_path / "b") == original
    shutil.copytree(tmp_path / "b", tmp_path / "c")
    assert read_cluster_id(project_in(tmp_path / "c")) is None
    assert start(tmp_path / "c") not in (None, original)
    assert start(tmp_path / "b") == original


def test_a_backup_that_was_started_elsewhere_has_the_identity_again_in_the_original_place(tmp_path):
    original = start(tmp_path / "lab")
    shutil.copytree(tmp_path / "lab", tmp_path / "backup")
    of_backup = start(tmp_path / "backup")
    (tmp_path / "lab").rename(tmp_path / "old")
    shutil.copytree(tmp_path / "backup", tmp_path / "lab")
    assert start(tmp_path / "lab") == original
    assert start(tmp_path / "backup") == of_backup != original
    assert start(tmp_path / "old") not in (original, of_backup)


def test_another_project_in_the_old_place_does_not_make_a_moved_one_a_copy(tmp_path):
    original = start(tmp_path / "a")
    (tmp_path / "a").rename(tmp_path / "b")
    assert start(tmp_path / "a") != original
    assert start(tmp_path / "b") == original


def test_the_identity_of_existing_nodes_counts_more_than_the_file(tmp_path):
    recorded = start(tmp_path)
    node = ServiceState("cluster_sync_1", "node", 0, "exited", cluster_id="theirs")
    assert read_cluster_id(project_in(tmp_path), [replace(node, is_misplaced=True)]) == recorded
    record_cluster_id(project_in(tmp_path), [node])
    assert read_cluster_id(project_in(tmp_path)) == "theirs"


@pytest.mark.parametrize("content", [b"", b"\xff\0", b"[1]", b'{"id": "x"}'])
def test_a_damaged_file_is_replaced(tmp_path, content):
    start(tmp_path)
    (tmp_path / ".votesync" / "cluster-id").write_bytes(content)
    assert read_cluster_id(project_in(tmp_path)) is None
    assert start(tmp_path) is not None
