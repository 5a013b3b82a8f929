"""The shared file: found too short, compared again, continued by the next leader (invariants 41 and 44)."""

from dataclasses import replace

from node_runtime.core.answers import Accepted
from node_runtime.core.log import Log
from node_runtime.core.state import Follower
from node_runtime.core.steps import Compare, Compared, Persisted, Received, Submitted
from node_runtime.protocol.messages import Grant, HardState, TurnRefused, Vote, VoteReply, VoteResult
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.status import check_health
from tests.scenarios.harness import MILLISECOND, Group, heartbeat, single_node, step
from tests.scenarios.transcript import turn_transcript
from tests.support.file_scenarios import three, truth
from tests.support.node_builders import chain_rounds, make_log, make_message, make_noops


def group_with_leader(nodes: int = 3) -> Group:
    """Node 0 leads, all is quiet, nothing of it is in the transcript."""
    group = Group(nodes)
    group.elect(0)
    group.advance(50)
    group.sent.clear()
    return group


def test_invariant_41_a_file_that_is_too_short_is_reported_and_compared_again():
    group = group_with_leader()
    three(group)
    group.advance(100)
    whole = bytes(group.file)
    del group.file[20:]
    group.submit(2, make_message("s2", 2, 50, 2))
    group.advance(100)
    assert "2>0 refused r3 turn 0 short" in turn_transcript(group)
    assert group.file == truth(group)
    assert group.file.startswith(whole)


def test_invariant_41_a_leader_that_finds_the_file_too_short_compares_again():
    group = group_with_leader()
    three(group)
    group.advance(100)
    del group.file[20:]
    group.submit(0, make_message("s0", 2, 50, 0))
    group.advance(100)
    assert group.file == truth(group)
    assert b"\0" not in group.file


def test_invariant_41_after_a_report_of_a_short_file_the_leader_compares_immediately():
    group = group_with_leader()
    group.drop = lambda sender, receiver, message: isinstance(message, Grant)
    group.submit(2, make_message("c", 1, 5, 2))
    group.advance(20)
    leader = group.peers[0]
    out = step(leader, (2, TurnRefused(1, 2, 0, 0, short=True)))
    assert out.compare == [Compare(0, 2, reopen=True)]
    assert (out.writes, leader.leader_state.absent_until) == ([], {})


def test_invariant_44_a_new_leader_compares_from_the_fsynced_point_not_from_the_file_size():
    rounds = chain_rounds((1, [make_message("a", 1)]), (1, [make_message("a", 2, 2)]), (1, [make_message("a", 3, 3)]))
    group = Group(3)
    for me in range(3):
        group.restart(me, journal=rounds, decided=3, hard=replace(group.peers[me].hard, term=1), synced=1)
    for round_ in rounds:
        group.write_file(round_.offset, file_bytes_of(round_))
    group.file[rounds[1].offset] ^= 255
    group.elect(0)
    assert group.file == truth(group)
    assert [event["start"] for event in group.peers[0].events if event["event"] == "repair"] == [rounds[0].end]


def test_invariant_44_unsynced_writes_of_the_last_leader_are_compared_too():
    rounds = chain_rounds((1, []), (1, [make_message("a", 1)]), (1, [make_message("a", 2, 2)]))
    peer = single_node(term=1, journal=rounds, decided=3)
    ballot = heartbeat(make_log(rounds), 1, decided=3, written=3)
    step(peer, (1, replace(ballot, synced=2)))
    assert (peer.state.upto.written, peer.state.upto.synced) == (3, 2)
    peer.group.now += 5000 * MILLISECOND
    step(peer)
    step(peer, (1, VoteReply(1, 2, True, True)))
    step(peer, (1, VoteReply(2, 2, False, True)))
    peer.core.step(peer.group.now, [Persisted(4, 2)])
    assert step(peer, (1, Vote(2, 1, 4, VoteResult.YES))).compare == [Compare(2, 4, reopen=True)]


def test_invariant_44_a_follower_learns_from_the_leader_what_is_fsynced():
    group = group_with_leader()
    three(group)
    group.advance(3000)
    assert [peer.state.upto.synced for peer in group.peers] == [2, 2, 2]


def test_invariant_44_a_new_leader_grants_no_turn_before_the_file_is_compared():
    rounds = chain_rounds((1, [make_message("a", 1), make_message("b", 1, 2, 1)]), (1, [make_message("a", 2, 2)]))
    group = Group(1)
    peer = group.restart(0, journal=rounds, hard=HardState(1, 0), decided=2, synced=1)
    group.now += 5000 * MILLISECOND
    assert peer.core.step(group.now, []).writes == []
    out = peer.core.step(group.now, [Persisted(3, 2)])
    assert out.compare == [Compare(1, 3, reopen=True)]
    assert out.writes == []
    peer.core.step(group.now, [Submitted([make_message("a", 3, 3)], "x")])
    group.now += 20 * MILLISECOND
    peer.core.step(group.now, [])
    out = peer.core.step(group.now, [Persisted(4, 2)])
    assert (out.writes, out.compare, peer.state.log.decided) == ([], [], 4)
    out = peer.core.step(group.now, [Compared(1, 3, 0, 0)])
    assert (out.writes, out.compare) == ([], [Compare(3, 4, reopen=False)]), "rounds decided in the meantime are compared too"
    assert peer.core.step(group.now, [Compared(3, 4, 0, 0)]).answers == [Accepted("x", "a", [(3, 4, rounds[1].end)])]


def test_a_new_leader_continues_where_the_old_one_stopped():
    group = group_with_leader(nodes=5)
    group.drop = lambda sender, receiver, message: isinstance(message, Grant) and receiver != 0
    for node in (1, 2, 3):
        group.submit(node, make_message(f"s{node}", 1, node, node))
    group.advance(100)
    assert group.file == b""
    group.paused.add(0)
    group.drop = lambda sender, receiver, message: False
    group.advance(3000)
    assert group.leaders[-1] == 1
    assert group.file == truth(group, 1)
    assert group.file.count(b"Mensagem") == 3
    assert [len(group.peers[node].acks) for node in (1, 2, 3)] == [1, 1, 1]


def test_a_truncated_file_is_noticed_even_without_traffic():
    group = group_with_leader()
    three(group)
    group.advance(2500)
    whole = bytes(group.file)
    del group.file[10:]
    group.advance(2500)
    assert group.file == whole


def test_noops_are_skipped():
    peer = single_node(journal=make_noops(1, 1, 1), term=1)
    log: Log = peer.state.log
    assert [log.round(index).size for index in (1, 2, 3)] == [0, 0, 0]
    group = Group(1)
    group.restart(0, journal=make_noops(1, 1, 1), hard=replace(group.peers[0].hard, term=1))
    group.advance(1000)
    group.submit(0, make_message())
    group.advance(30)
    assert group.file == truth(group)
    assert group.peers[0].state.upto.written == 5


def test_invariant_68_a_leader_paused_during_a_comparison_accepts_the_bytes_of_a_newer_leader():
    group = Group(3)
    first = group.peers[0]
    first.delayed_comparisons = []
    group.elect(0)
    group.paused.add(0)
    group.advance(500)
    group.submit(1, make_message("b", 1, 1, 1))
    group.advance(50)
    assert group.file, "another leader was elected and has written"
    assert isinstance(first.delayed_comparisons[0], Compared)
    first.feed(replace(first.delayed_comparisons[0], size=len(group.file)))
    group.paused.clear()
    group.advance(1000)
    assert first.foreign == []
    assert isinstance(first.state.role, Follower)


def test_invariant_71_who_stops_leading_in_a_step_writes_nothing_more_as_the_leader():
    group = Group(3)
    first = group.peers[0]
    first.delayed_comparisons = []
    group.elect(0)
    group.submit(0, make_message("a", 1, 1, 0))
    group.advance(50)
    compared = first.delayed_comparisons[0]
    assert isinstance(compared, Compared)
    assert first.state.log.decided == 2, "while the file is still being compared"
    assert not group.file
    newer_heartbeat = Received(1, heartbeat(group.peers[1].state.log, 2))
    out = first.core.step(group.now, [replace(compared, index=1), newer_heartbeat])
    assert isinstance(first.state.role, Follower)
    assert out.compare == []


def test_invariant_68_a_confirmed_leader_reports_foreign_bytes():
    group = Group(3)
    group.file += b"my diary\n"
    first = group.elect(0)
    assert first.foreign[0] == 0


def test_invariant_60_a_leader_that_cannot_write_the_file_steps_down_for_another():
    group = group_with_leader()
    first = group.peers[0]
    first.file_error = "the mount is gone"
    group.submit(0, make_message("a", 1))
    group.advance(1000)
    assert check_health(first.state) == (False, "cannot write the shared file: the mount is gone")
    assert group.leaders == [0], "it tries for a while"
    group.advance(4000)
    assert group.leaders == [1]
    assert [row[2] for row in first.acks] == [1]
    first.file_error = ""
    group.submit(0, make_message("a", 2, 2))
    group.advance(2000)
    assert (first.state.file_error, len(first.acks)) == ("", 2)


def test_invariant_60_the_leader_writes_for_a_node_that_cannot_write_the_file():
    group = group_with_leader()
    group.peers[2].file_error = "the mount is gone"
    three(group)
    group.advance(100)
    assert group.file == truth(group)
    assert [len(peer.acks) for peer in group.peers] == [1, 1, 1]
    assert (group.leaders, check_health(group.peers[2].state)) == ([0], (True, ""))
