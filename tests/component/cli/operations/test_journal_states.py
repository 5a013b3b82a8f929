"""The state of a cluster of four nodes on this machine, whose majority is three."""

import subprocess
import sys
from dataclasses import replace
from types import SimpleNamespace

import pytest

from node_runtime.net.faults.store import save_faults
from node_runtime.recovery.survivors import OldJournal
from tests.support.four_nodes import damage_journals, delete, delete_journals, make_four_nodes
from tests.support.memory_engine import MemoryEngine
from tests.support.sketches import (
    DATA,
    FILE,
    MARKERS,
    make_files,
    node_state,
    sketch_project,
)
from tests.support.stopped_cluster import file_with, has_run
from votesync_cli.cluster.engines.base import ContainerFacts, NodeStatus
from votesync_cli.cluster.project.node_kinds import EDITED
from votesync_cli.operations.recovery.remains import find_compacted_bytes, read_remains
from votesync_cli.operations.survey import diagnose_project, warn_of_unfit_journals

pytestmark = pytest.mark.smoke


@pytest.fixture
def lab(tmp_path):
    return make_four_nodes(tmp_path / "lab")


def find_state(project, observed=(), statuses=(), **options):
    observed = [replace(each, config_hash=each.config_hash or project.nodes[each.id].config_hash) for each in observed]
    return diagnose_project(MemoryEngine(), project, observed=observed, statuses=statuses, **options).state.label


def make_status(node, connections=3, **fields):
    """Return what a node answers to `status`. By default it is healthy, and is connected to its three peers."""
    peers = {str(peer): {"connected": peer < connections} for peer in range(3)}
    return NodeStatus(f"cluster_sync_{node + 1}", node, "running", {"healthy": True, "peers": peers} | fields)


def hold_timers(*nodes):
    return [make_status(node, healthy=False, faults=[{"kind": "hold"}]) for node in nodes]


@pytest.mark.parametrize(
    ("deleted", "state"),
    [
        pytest.param([], "stopped", id="nothing was deleted"),
        pytest.param([f"{DATA}/cluster_sync_1"], "minority lost", id="one journal was deleted"),
        pytest.param([f"{DATA}/cluster_sync_1", f"{DATA}/cluster_sync_2"], "majority lost", id="two journals were deleted"),
        pytest.param([DATA], "file only", id="all journals were deleted, but not the file"),
        pytest.param([DATA, FILE], "backup needed", id="only the marker files show that there was a cluster"),
        pytest.param([DATA, "shared_data"], "new", id="all data was deleted"),
    ],
)
def test_a_cluster_can_continue_while_three_journals_are_left(lab, deleted, state):
    delete(lab, *deleted)
    assert find_state(lab) == state


def test_the_loss_of_two_journals_is_noticed_without_the_marker_files(lab):
    delete_journals(lab, 0, 1)
    delete(lab, MARKERS)
    assert find_state(lab) == "majority lost"


def test_the_old_journal_of_a_replaced_node_does_not_vote(lab):
    make_files(lab.directory, f"{MARKERS}/node_0=replaced\n")
    assert find_state(lab, thorough=True) == "minority lost"


def test_only_a_thorough_survey_looks_for_damage_since_nodes_check_their_journals_at_the_start(lab):
    damage_journals(lab, 0, 1)
    assert find_state(lab) == "stopped"
    assert find_state(lab, thorough=True) == "majority lost"


def test_the_journals_are_read_once_a_node_has_refused_its_data(lab):
    damage_journals(lab, 0)
    assert find_state(lab, [node_state(0, "exited", exit_code=1)]) == "minority lost"


@pytest.mark.parametrize(
    ("node", "state"),
    [
        pytest.param(node_state(0), "minority lost", id="its node runs, and may be in the middle of a write"),
        pytest.param(node_state(0, "exited"), "majority lost", id="its node has stopped"),
        pytest.param(node_state(0, is_misplaced=True), "majority lost", id="its node runs on another directory"),
    ],
)
def test_a_third_journal_that_looks_damaged_counts_only_while_its_node_uses_it(lab, node, state):
    delete_journals(lab, 1)
    damage_journals(lab, 0)
    assert find_state(lab, [node]) == state


@pytest.mark.parametrize(
    ("messages", "state"),
    [
        pytest.param(3, "stopped", id="the copy has the three messages of the journals"),
        pytest.param(4, "journals older", id="the journals were put back from before the fourth message"),
    ],
)
def test_the_journals_need_every_message_of_the_longest_copy(lab, messages, state):
    lab.output.write_bytes(file_with(1))
    make_files(lab.shared_dir, f"node_0/output.txt={file_with(messages).decode()}")
    assert find_state(lab) == state


@pytest.mark.parametrize(
    ("status", "state"),
    [
        pytest.param(make_status(0, connections=2), "running", id="a healthy node reaches two others"),
        pytest.param(make_status(0, connections=1), "stopped", id="a node has yet to notice that it lost its majority"),
        pytest.param(make_status(0, healthy=False), "stopped", id="a node is connected, but knows no leader"),
        pytest.param(make_status(0, role="refusing"), "file refused", id="a node found the file in use at its start"),
    ],
)
def test_a_cluster_runs_if_a_healthy_node_reaches_a_majority(lab, status, state):
    assert find_state(lab, statuses=[status]) == state


@pytest.mark.parametrize(
    ("fourth", "state"),
    [
        pytest.param(*hold_timers(3), "elections held", id="the fourth timer is held too"),
        pytest.param(make_status(3, faults=[{"kind": "hold", "left_ms": 5}]), "running", id="the fourth hold ends by itself"),
        pytest.param(make_status(3, role="leader", faults=[{"kind": "hold"}]), "running", id="the fourth node leads already"),
    ],
)
def test_no_leader_can_be_elected_if_all_timers_are_held_for_good(lab, fourth, state):
    assert find_state(lab, statuses=[*hold_timers(0, 1, 2), fourth]) == state


@pytest.mark.parametrize(
    ("fault", "state"),
    [
        pytest.param({"kind": "hold"}, "elections held", id="it will start with its timer held, like the other three"),
        pytest.param({"kind": "hold", "for_ms": 10**12}, "faults stored", id="its hold ends by itself"),
    ],
)
def test_the_stored_fault_of_a_stopped_node_counts(lab, fault, state):
    save_faults(f"{lab.nodes[3].data_dir}/faults", [fault | {"from": [3]}], 0)
    assert find_state(lab, [node_state(3, "exited")], hold_timers(0, 1, 2)) == state


@pytest.mark.parametrize(
    ("node", "state"),
    [
        pytest.param(node_state(0, is_misplaced=True), "misplaced", id="the directory was moved while the node ran"),
        pytest.param(node_state(0, config_hash="old"), "outdated", id="the compose file was edited while the node ran"),
        pytest.param(node_state(0, "exited", config_hash="old"), "stopped", id="it was edited after the node had stopped"),
        pytest.param(node_state(0, container_facts=ContainerFacts(replicas=2)), "outdated", id="Compose has scaled the node"),
    ],
)
def test_a_running_node_has_to_match_the_compose_file(lab, node, state):
    assert find_state(lab, [node]) == state


HOLD_LOCK_AS_NODE_0 = """
import sys
from types import SimpleNamespace
from node_runtime.recovery.survivors import OldJournal, count_voters
from node_runtime.output_lock import lock_output
print(lock_output(sys.argv[1], "lab", 0), flush=True)
sys.stdin.read()
"""


@pytest.mark.skipif(sys.platform != "linux", reason="the test needs the file locks of Linux")
@pytest.mark.parametrize(
    ("node", "statuses", "state"),
    [
        pytest.param(node_state(0), [make_status(0)], "running", id="node 0 of this project runs"),
        pytest.param(node_state(0), [make_status(0, role="refusing")], "file in use", id="it runs, but has not got the lock"),
        pytest.param(node_state(0, "exited"), [], "file in use", id="it has stopped"),
    ],
)
def test_a_lock_of_node_0_on_the_file_is_another_cluster_s_unless_our_node_0_writes(lab, node, statuses, state):
    command = [sys.executable, "-c", HOLD_LOCK_AS_NODE_0, lab.shared_dir]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"True\n"
        assert find_state(lab, [node], statuses) == state


@pytest.mark.parametrize(
    ("path", "target", "state"),
    [
        pytest.param(FILE, "missing.txt", "stopped", id="only the file is missing, which the nodes write again"),
        pytest.param(FILE, "unmounted/output.txt", "link broken", id="the disk with the file is not mounted"),
        pytest.param(f"{DATA}/cluster_sync_1", "unmounted", "link broken", id="the disk with a journal is not mounted"),
    ],
)
def test_a_link_into_a_missing_directory_is_broken(lab, path, target, state):
    delete(lab, path)
    (lab.directory / path).symlink_to(lab.directory / target)
    assert find_state(lab) == state


def test_links_to_other_disks_at_every_level_change_nothing(lab, tmp_path):
    node = f"{DATA}/cluster_sync_2"
    for number, part in enumerate([FILE, "shared_data/.votesync", "shared_data", f"{node}/journal", node, DATA, ".votesync"]):
        path = lab.directory / part
        path.symlink_to(path.rename(tmp_path / f"disk{number}"))
    assert find_state(lab, thorough=True) == "stopped"


@pytest.mark.parametrize(
    ("file", "state"),
    [
        pytest.param(".votesync/generation=1", "old generation", id="the compose file is from before a recovery"),
        pytest.param(f"{DATA}/cluster_sync_1/journal/1.base", "copies needed", id="a journal is compacted, without --copies"),
    ],
)
def test_the_compose_file_has_to_fit_the_journals(lab, file, state):
    make_files(lab.directory, file)
    assert find_state(lab) == state


def test_nodes_of_the_user_do_not_continue_the_journals(lab):
    assert find_state(sketch_project(lab.directory, 4, EDITED)) == "other implementation"


def test_a_node_that_has_yet_to_join_has_lost_no_journal(lab):
    fifth = sketch_project(lab.directory, 5).nodes[4]
    assert find_state(replace(lab, services=(*lab.nodes, fifth), settings={"first": 4}), thorough=True) == "stopped"


def test_a_member_that_the_compose_file_no_longer_names_still_votes(lab):
    delete_journals(lab, 0)
    assert read_remains(MemoryEngine(), replace(lab, services=lab.nodes[:3]), []).quorum.able_to_vote == (1, 2, 3)


@pytest.mark.parametrize(
    ("nodes", "programs"),
    [
        pytest.param(4, {"votesync", "compose"}, id="the same four nodes"),
        pytest.param(3, {"votesync"}, id="three nodes, and Compose cannot remove a member"),
        pytest.param(2, set(), id="two nodes, which are no majority of the four"),
    ],
)
def test_generate_knows_whose_up_can_continue_the_journals(lab, nodes, programs):
    assert warn_of_unfit_journals(sketch_project(lab.directory, nodes, settings={"first": 4})) == programs


def test_generate_warns_that_compose_cannot_remove_a_member(lab, capsys):
    warn_of_unfit_journals(sketch_project(lab.directory, 3, settings={"first": 4}))
    assert "cannot change its members" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("node", "is_newer"),
    [
        pytest.param(node_state(0), False, id="node 0 runs, so its journal may only have been read last"),
        pytest.param(node_state(0, "exited"), True, id="node 0 has stopped, so the others were put back from a copy"),
        pytest.param(node_state(1), True, id="only another node runs"),
    ],
)
def test_a_decided_round_that_only_node_0_has_proves_older_journals_unless_that_node_runs(lab, tmp_path, node, is_newer):
    later = sketch_project(tmp_path / "later/lab", 4)
    has_run(later, file_with(4))
    delete_journals(lab, 0)
    later.nodes[0].data_dir.rename(lab.nodes[0].data_dir)
    assert bool(read_remains(MemoryEngine(), lab, [node]).newer) is is_newer


def test_the_file_has_to_reach_only_as_far_as_the_least_compacted_journal(tmp_path, monkeypatch):
    compacted_bytes_by_node = {0: 500, 1: 900}

    def load_checkpoints(journal):
        return SimpleNamespace(base=SimpleNamespace(round=SimpleNamespace(end=compacted_bytes_by_node[journal.owner.node])))

    monkeypatch.setattr(OldJournal, "load_checkpoints", load_checkpoints)  # only a running node compacts a journal
    assert find_compacted_bytes(sketch_project(tmp_path, 2)) == 500
