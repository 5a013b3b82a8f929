"""Journals move between this machine and a swarm, and each of them can vote in only one place."""

import os

import pytest

from tests.support.four_nodes import UPLOADS, damage_journals, delete, delete_journals, keep_only_copies, make_four_nodes
from tests.support.memory_engine import MemoryEngine, MemorySwarm
from tests.support.sketches import (
    DATA,
    change_service,
    make_files,
)
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.project import uploads
from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.operations.survey import diagnose_project
from votesync_cli.operations.up.journal_move import move_journals

pytestmark = pytest.mark.smoke


@pytest.fixture
def lab(tmp_path):
    return make_four_nodes(tmp_path / "lab", copies=True)


def find_state(engine, project):
    return diagnose_project(engine, project).state.label


def list_voters(project):
    """Return the nodes that could vote on this machine."""
    return list(uploads.find_local_journals(project))


def fail_during_move(swarm, project, last_step=lambda: None):
    def start():
        selection.record_engine(project, "swarm")
        last_step()
        raise CommandFailed("The start has failed.", "")

    with pytest.raises(CommandFailed), move_journals(swarm, project):
        start()


# --- whether they may move ---


def test_intact_journals_may_move_to_an_empty_swarm(lab):
    assert find_state(MemorySwarm(), lab) == "stopped"


@pytest.mark.parametrize(
    "harm",
    [pytest.param(delete_journals, id="a journal was deleted"), pytest.param(damage_journals, id="a journal is damaged")],
)
def test_no_node_moves_without_its_journal_since_it_could_vote_twice(lab, harm):
    harm(lab, 0)
    assert find_state(MemorySwarm(), lab) == "cannot move"


@pytest.mark.parametrize(
    ("swarm", "state"),
    [
        pytest.param(MemorySwarm(has_journals=True), "stopped", id="up after down, in the same swarm"),
        pytest.param(MemorySwarm(), "cannot move", id="up in a new swarm, after the loss of all hosts"),
    ],
)
def test_copies_start_no_cluster_but_do_not_hinder_the_one_on_the_hosts(lab, swarm, state):
    """Copies that were fetched from the hosts may lack later votes, so no node may vote with them."""
    keep_only_copies(lab)
    assert find_state(swarm, lab) == state


def test_a_local_cluster_does_not_move_onto_the_journals_of_a_namesake(lab):
    selection.record_last_engine(lab, "local")
    diagnosis = diagnose_project(MemorySwarm(has_journals=True), lab)
    assert diagnosis.state.label == "two clusters"
    assert "up --engine local" in diagnosis.next_step


def test_the_empty_journals_of_a_failed_local_start_do_not_hinder_the_swarm(lab):
    delete(lab, DATA, "shared_data")
    damage_journals(lab, 0, 1, 2, 3)
    assert find_state(MemorySwarm(has_journals=True), lab) == "stopped"


@pytest.mark.parametrize(
    "make_engine", [pytest.param(MemorySwarm, id="up on the swarm"), pytest.param(MemoryEngine, id="up on this machine")]
)
def test_any_engine_may_start_after_a_move_that_reached_no_host(lab, make_engine):
    uploads.stage_journals(lab)
    assert find_state(make_engine(), lab) == "stopped"


def refuse_connection():
    raise EnvironmentFault("The manager is off.", "")


@pytest.mark.parametrize(
    ("connect", "state"),
    [
        pytest.param(lambda: MemorySwarm(has_journals=True), "journals on hosts", id="the swarm still has the journals"),
        pytest.param(refuse_connection, "journals on hosts", id="the swarm does not answer"),
        pytest.param(MemorySwarm, "cannot move", id="the swarm has lost the journals"),
    ],
)
def test_nodes_on_this_machine_do_not_start_on_the_copies_of_a_swarm(lab, monkeypatch, connect, state):
    monkeypatch.setitem(selection.ENGINES, "swarm", connect)
    keep_only_copies(lab)
    assert find_state(MemoryEngine(), lab) == state


# --- the move ---


def test_journals_are_set_aside_before_the_nodes_start_on_the_swarm(lab):
    with move_journals(MemorySwarm(), lab):
        assert list_voters(lab) == []
        assert len(list(lab.directory.glob(f"{UPLOADS}/*/state"))) == 4


def test_the_volumes_of_an_earlier_attempt_are_discarded_first(lab):
    swarm = MemorySwarm()
    with move_journals(swarm, lab):
        assert swarm.calls == ["discard lab"]


def test_nothing_moves_and_nothing_is_discarded_if_the_hosts_have_journals(lab):
    swarm = MemorySwarm(has_journals=True)
    with move_journals(swarm, lab):
        assert list_voters(lab) == [0, 1, 2, 3]
        assert swarm.calls == []


def test_a_node_takes_its_own_copy_of_the_file_along_or_else_the_shared_file(lab):
    make_files(lab.shared_dir, "output.txt=shared", "node_0/output.txt=own")
    lab.outputs[1].unlink()
    uploads.stage_journals(lab)
    assert (lab.directory / UPLOADS / "cluster_sync_1/output.txt").read_text() == "own"
    assert (lab.directory / UPLOADS / "cluster_sync_2/output.txt").read_text() == "shared"


def test_journals_return_to_their_engine_if_the_start_fails_before_a_host_has_one(lab):
    selection.record_last_engine(lab, "local")
    fail_during_move(MemorySwarm(), lab)
    assert list_voters(lab) == [0, 1, 2, 3]
    assert selection.find_last_engine(lab) == "local"


def test_no_journal_returns_once_a_node_has_started_on_the_swarm(lab):
    def start_first_node():
        swarm.has_journals = True

    swarm = MemorySwarm()
    fail_during_move(swarm, lab, start_first_node)
    assert list_voters(lab) == []


def test_no_journal_returns_after_a_failed_start_once_one_was_uploaded(lab):
    fail_during_move(MemorySwarm(), lab, lambda: delete(lab, f"{UPLOADS}/cluster_sync_1"))
    assert list_voters(lab) == []


def test_up_on_this_machine_takes_waiting_journals_back(lab):
    uploads.stage_journals(lab)
    with move_journals(MemoryEngine(), lab):
        assert list_voters(lab) == [0, 1, 2, 3]


def test_up_on_this_machine_takes_none_back_once_one_was_uploaded(lab):
    uploads.stage_journals(lab)
    delete(lab, f"{UPLOADS}/cluster_sync_1")
    with move_journals(MemoryEngine(), lab):
        assert list_voters(lab) == []


def test_taking_journals_back_overwrites_no_state_file(lab):
    uploads.stage_journals(lab)
    state = lab.nodes[0].data_dir / "state"
    state.write_text("newer")
    uploads.take_back_journals(lab)
    assert state.read_text() == "newer"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_journal_that_root_takes_back_belongs_to_the_user_of_its_node(lab):
    uploads.stage_journals(lab)
    uploads.take_back_journals(change_service(lab, 1, user="1001"))
    assert (lab.nodes[1].data_dir / "state").stat().st_uid == 1001
