"""What `up` refuses or mentions before it changes a service or a file."""

import errno

import pytest

from node_runtime import platform
from node_runtime.net.faults.store import save_faults
from tests.support.memory_engine import MemoryEngine, MemorySwarm
from tests.support.sketches import (
    DATA,
    FILE,
    change_service,
    list_files,
    lock_data_dir,
    make_files,
    node_state,
    sketch_project,
)
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.node_kinds import EDITED, LINKED
from votesync_cli.cluster.project.services import BUILT_IN, Build
from votesync_cli.cluster.project.state import Intent
from votesync_cli.errors import CheckFailed, CommandFailed, EnvironmentFault, VotesyncError
from votesync_cli.evidence.runs import recorder
from votesync_cli.operations.up.data_check import check_data, choose_intent

pytestmark = pytest.mark.smoke

FIRST = f"{DATA}/cluster_sync_1"
THIRD = f"{DATA}/cluster_sync_3"


def test_a_fresh_start_is_refused_while_another_cluster_uses_a_journal(tmp_path):
    make_files(tmp_path, f"{FIRST}/state")
    with lock_data_dir(tmp_path / FIRST), pytest.raises(CheckFailed, match="Another cluster"):
        check_data(MemoryEngine(), sketch_project(tmp_path, 1), [], Intent.DISCARD)


@pytest.mark.parametrize(
    ("kind", "files", "recorded_kind"),
    [
        pytest.param(BUILT_IN, [], None, id="the compose file has built-in nodes"),
        pytest.param(EDITED, [], BUILT_IN, id="the command was edited while built-in nodes ran"),
        pytest.param(LINKED, [f"{FIRST}/state=VSST"], None, id="up --node beside running nodes with a journal of votesync"),
    ],
)
def test_a_fresh_start_is_refused_while_built_in_nodes_may_exist(tmp_path, kind, files, recorded_kind):
    """Built-in nodes may be serving a live log, so the user has to remove them with `down` first."""
    project = sketch_project(tmp_path, 1, kind)
    make_files(tmp_path, FILE, *files)
    if recorded_kind:
        recorder.ensure_open_run(sketch_project(tmp_path, 1, recorded_kind), "memory")
    with pytest.raises(CommandFailed, match="still exists"):
        check_data(MemoryEngine(project, project.nodes), project, [node_state(0)], Intent.DISCARD)


@pytest.mark.parametrize(
    ("kind", "files", "existing"),
    [
        pytest.param(BUILT_IN, [], [], id="built-in nodes after down"),
        pytest.param(EDITED, [], [node_state(0)], id="custom nodes that run"),
        pytest.param(
            LINKED,
            [f"{FIRST}/state=VSST"],
            [node_state(0), ServiceState("links", "links", 0, "running")],
            id="custom nodes behind links that reuse the journal of votesync",
        ),
    ],
)
def test_a_fresh_start_moves_the_file_if_no_built_in_node_exists(tmp_path, kind, files, existing):
    project = sketch_project(tmp_path, 1, kind)
    make_files(tmp_path, FILE, *files)
    recorder.ensure_open_run(project, "memory")
    assert tmp_path / FILE in dict(check_data(MemoryEngine(), project, existing, Intent.DISCARD))


def test_a_missing_mount_that_may_not_be_created_is_refused(tmp_path):
    project = change_service(sketch_project(tmp_path), 0, required_paths=(tmp_path / "gone",))
    with pytest.raises(EnvironmentFault, match="gone with `create_host_path: false`"):
        check_data(MemoryEngine(), project, [], Intent.DISCARD)


def test_a_standalone_project_without_its_source_is_refused(tmp_path):
    project = change_service(sketch_project(tmp_path, settings={"standalone": True}), 0, build=Build(tmp_path))
    with pytest.raises(VotesyncError, match=r"Dockerfile|node_runtime"):
        check_data(MemoryEngine(), project, [], Intent.DISCARD)


def test_no_member_leaves_whose_data_directory_is_a_link_to_the_whole_project(tmp_path):
    make_files(tmp_path, f"{THIRD}>.")
    shrunk = sketch_project(tmp_path, 2, settings={"first": 3})
    with pytest.raises(CheckFailed, match="more than the cluster's data"):
        check_data(MemoryEngine(), shrunk, [node_state(0, "exited"), node_state(2, "exited")], Intent.WAIT)


@pytest.mark.parametrize(
    ("options", "intent"),
    [
        pytest.param({"wait": True}, Intent.WAIT, id="up waits for a working cluster"),
        pytest.param({"wait": False}, Intent.APPLY, id="up --no-wait only applies the compose file"),
    ],
)
def test_the_options_decide_what_up_needs_of_the_data(options, intent):
    assert choose_intent(MemoryEngine(), **options) is intent


def test_on_a_swarm_no_wait_skips_no_check():
    assert choose_intent(MemorySwarm(), wait=False) is Intent.WAIT


def test_a_new_cluster_is_refused_on_a_file_system_without_pwrite(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSYS, "not supported")

    make_files(tmp_path, ".votesync/")
    monkeypatch.setattr(platform, "write_at", refuse)
    with pytest.raises(EnvironmentFault, match="pwrite"):
        check_data(MemoryEngine(), sketch_project(tmp_path), [], Intent.WAIT)


def test_an_ordinary_start_moves_nothing_and_creates_nothing(tmp_path, capsys):
    make_files(tmp_path, f"{FILE}=")
    assert check_data(MemoryEngine(), sketch_project(tmp_path), [], Intent.WAIT) == []
    assert list_files(tmp_path) == {FILE}
    assert capsys.readouterr().err == ""


def test_a_start_names_the_faults_that_stopped_nodes_have_stored(tmp_path, progress):
    make_files(tmp_path, f"{FIRST}/")
    save_faults(f"{tmp_path / FIRST}/faults", [{"kind": "move", "from": [0]}], 0)
    check_data(MemoryEngine(), sketch_project(tmp_path), [node_state(0, "exited")], Intent.WAIT)
    assert "start again with their faults: move" in progress[0]
