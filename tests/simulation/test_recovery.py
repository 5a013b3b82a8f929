"""A cluster that has lost its majority goes on with what is left (invariants 110 to 112)."""

from itertools import pairwise

import pytest

from node_runtime.core.members import is_single_change
from node_runtime.protocol.messages import Ballot, Member
from node_runtime.recovery.rebuild import membership_steps
from tests.simulation.graphs import add_messages
from tests.simulation.plan import SECOND, Plan
from tests.simulation.recovery import draw_plan, examine_nodes, quorum_of, recover, run_with_recovery
from tests.simulation.rot import flip_first_frame
from tests.simulation.two_leaders import run_for, settled_members, until
from tests.simulation.world import World


def calm_world(**changes):
    world = World(Plan.calm(1, **changes))
    world.start()
    return world, *settled_members(world)


def send_more(world, count):
    acked = world.totals.acked
    add_messages(world.clients[0], count)
    until(world, lambda: world.totals.acked >= acked + count, "the messages are acknowledged")


def finish(world, messages):
    """Let the client repeat all its messages; the checkers see to it that each is in the file once."""
    world.clients[0].message_limit = messages
    world.run()
    assert world.truth.last == {"c0": messages}


@pytest.mark.parametrize("seed", [*range(6), 21, 132])
def test_invariants_110_and_111_a_recovery_among_random_faults_keeps_all_promises(seed):
    run_with_recovery(draw_plan(seed))


def test_invariant_110_messages_that_only_the_file_has_are_kept_and_stay_duplicates():
    world, _, behind, _ = calm_world()
    behind.kill()
    send_more(world, 7)
    new, salvage = recover(world, [behind.id])
    assert (salvage.from_file, new.content()) == (7, world.content())
    finish(new, 12)


def test_invariant_110_the_furthest_of_the_surviving_journals_is_continued():
    world, leader, behind, *_ = calm_world(nodes=5)
    behind.kill()
    send_more(world, 7)
    new, salvage = recover(world, [behind.id, leader.id], keeps_shared_file=False)
    assert (salvage.from_file, new.content()) == (0, world.content())


def cut_off_leader_with_a_proposal(world, leader):
    world.network.lose = lambda link, message: link[0] == leader.id and isinstance(message, Ballot)
    world.clients[0]._reconnect(leader.id)
    add_messages(world.clients[0], 1)
    until(world, lambda: leader.state.log.last.end > len(world.truth.file), "the leader proposes a round")
    run_for(world, SECOND // 100)
    leader.kill()


def test_invariant_110_a_round_that_the_lost_nodes_may_have_decided_is_kept():
    world, leader, *_ = calm_world()
    cut_off_leader_with_a_proposal(world, leader)
    new, salvage = recover(world, [leader.id])
    assert (salvage.undecided, new.truth.last) == (1, {"c0": 6})
    finish(new, 6)


def test_invariant_110_the_file_overrules_a_round_that_was_never_decided():
    world, leader, *_ = calm_world()
    cut_off_leader_with_a_proposal(world, leader)
    until(world, lambda: world.totals.acked == 6, "the others decide the message in another round")
    new, salvage = recover(world, [leader.id])
    assert (salvage.overruled, salvage.from_file, new.content()) == (1, 1, world.content())
    finish(new, 6)


def test_invariant_110_a_compacted_journal_keeps_its_sessions_and_takes_old_bytes_from_a_copy_that_matches():
    world, first, second, *_ = calm_world(nodes=5, copies=True, keep="recent", checkpoint_bytes=1024, messages=60)
    until(world, lambda: first.state.log.base.index and second.state.log.base.index, "the journals are compacted")
    first.disk.flip("/copy/output.txt", 30)
    new, salvage = recover(world, [first.id, second.id])
    assert (salvage.damaged, new.content()) == ([], world.truth.file)
    assert salvage.log.base.index
    finish(new, 61)


@pytest.mark.parametrize(("old", "new"), [([0], [0]), ([1], [0]), ([0], [0, 1, 2]), ([0, 2], [0, 1, 2]), (range(5), range(3))])
def test_invariant_111_the_new_members_replace_the_old_ones_one_at_a_time(old, new):
    before = tuple([Member(node, b"o" * 16, True) for node in old])
    after = tuple([Member(node, b"n" * 16, True) for node in new])
    lists = [before, *membership_steps(before, after)]
    assert lists[-1] == after
    assert all(later and is_single_change(earlier, later) for earlier, later in pairwise(lists))


def test_invariant_112_only_intact_journals_of_members_count_as_a_majority():
    world, first, second, third = calm_world()
    for node in world.nodes:
        node.kill()
    assert quorum_of(world, [first.id, second.id]).is_reached
    assert not quorum_of(world, [first.id]).is_reached

    flip_first_frame(second)
    assert examine_nodes(world, [second.id])[0].problem == "its journal is damaged"
    assert not quorum_of(world, [first.id, second.id]).is_reached

    third.lose_disk()
    third.boot()
    third.kill()
    assert quorum_of(world, [first.id, third.id]).able_to_vote == (first.id,), "an empty journal is another voter"


def test_invariant_112_examining_and_rebuilding_change_nothing_of_the_old_cluster():
    world, survivor, *_ = calm_world()
    survivor.kill()
    journal = survivor.disk.names.items()
    before = {path: bytes(file.seen) for path, file in journal if path.startswith("/data")}
    recover(world, [survivor.id])
    assert {path: bytes(file.seen) for path, file in journal if path.startswith("/data")} == before
