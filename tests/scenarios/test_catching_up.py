"""A returning node: the leader finds out what it has before sending anything, and sends only the missing rounds."""

from node_runtime.core.steps import LinkChanged
from node_runtime.protocol.messages import Ballot
from tests.scenarios.harness import Group
from tests.support.node_builders import make_message


def absent_at_the_election(rounds: int, missed: int) -> Group:
    """Node 1 leads a group in which node 2 has been dead since before the election, `missed` rounds ago."""
    group = Group(3)
    group.elect(0)
    for seq in range(1, rounds + missed + 1):
        if seq == rounds + 1:
            group.paused.add(2)
        group.submit(0, make_message(seq=seq))
        group.advance(30)
    group.restart(0)
    group.peers[1].feed(LinkChanged(2, False))
    group.in_transit = [item for item in group.in_transit if item[1] != 2]
    group.elect(1)
    group.in_transit = [item for item in group.in_transit if item[1] != 2]
    return group


def test_a_new_leader_sends_a_returning_node_only_the_missing_rounds():
    """A new leader knows nothing of that node yet. Starting at round 1 would keep a node busy with rounds that it has."""
    group = absent_at_the_election(rounds=40, missed=3)
    held = group.peers[2].state.log.last.index
    assert group.peers[1].state.log.last.index > held > 40
    group.paused.discard(2)
    group.restart(2)
    group.sent.clear()
    group.peers[1].feed(LinkChanged(2, True))
    group.advance(300)
    sent = [
        round_.index
        for sender, receiver, message in group.sent
        if (sender, receiver) == (1, 2) and isinstance(message, Ballot)
        for round_ in message.rounds
    ]
    assert sent
    assert min(sent) == held + 1
    assert group.peers[2].state.log.last == group.peers[1].state.log.last


def catch_up_from_journal(damaged: set[int]) -> tuple[Group, list[int]]:
    """Let node 2 return after 12 rounds that are only in the leader's journal. Return the group and its reads."""
    group = Group(3)
    leader = group.elect(0)
    log = leader.state.log
    log._kept_bytes = 0
    group.drop = lambda sender, receiver, message: receiver == 2
    for seq in range(1, 13):
        group.submit(0, make_message(seq=seq))
        group.advance(15)
    reads: list[int] = []

    def read(first, _max_bytes):
        reads.append(first)
        return [] if first in damaged else [leader.journal[first - 1]]

    log._read = log._read_if_intact = read
    group.drop = lambda sender, receiver, message: False
    leader.feed(LinkChanged(2, False), LinkChanged(2, True))
    group.advance(200)
    return group, reads


def test_after_the_probe_each_missing_round_is_read_once():
    group, reads = catch_up_from_journal(set())
    assert group.peers[2].state.log.last.index == 13
    assert [index for index in reads if index > 3] == list(range(4, 13))


def test_a_node_that_catches_up_waits_at_a_damaged_round_until_it_is_repaired():
    damaged = {8}
    group, _ = catch_up_from_journal(damaged)
    assert group.peers[2].state.log.last.index == 7
    assert group.peers[0].leader_state.peers[2].is_blocked
    damaged.clear()
    group.advance(200)
    assert group.peers[2].state.log.last.index == 13


def test_after_a_short_link_failure_a_node_gets_the_unconfirmed_rounds():
    group = Group(3)
    leader = group.elect(0)
    group.submit(0, make_message(seq=1))
    group.advance(100)
    confirmed = leader.leader_state.peers[2].match_index
    group.drop = lambda sender, receiver, message: receiver == 2
    group.submit(0, make_message(seq=2))
    group.advance(50)
    group.drop = lambda sender, receiver, message: False
    group.sent.clear()
    leader.feed(LinkChanged(2, False), LinkChanged(2, True))
    group.deliver()
    firsts = [m.prev_index for s, r, m in group.sent if (s, r) == (0, 2) and isinstance(m, Ballot) and m.rounds]
    assert firsts[0] == confirmed
    assert group.peers[2].state.log.last == leader.state.log.last


def test_a_vote_on_a_missed_round_and_a_no_op_is_logged_for_the_missed_round():
    group = Group(3)
    group.elect(0)
    group.drop = lambda sender, receiver, message: receiver == 2
    group.submit(0, make_message(seq=1))
    group.advance(50)
    missed = group.peers[0].state.log.last
    group.drop = lambda sender, receiver, message: False
    group.restart(0)
    group.elect(1)
    group.advance(300)
    assert group.peers[2].state.log.last.index == missed.index + 1, "the new leader's no-op"
    votes = [event for event in group.peers[2].events if event["event"] == "vote"]
    assert [(vote["round"], vote["digest"]) for vote in votes] == [(missed.index, missed.digest.hex()[:16])]
