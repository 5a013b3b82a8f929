"""What nodes log about an election: each request, each answer with its reason, and their timeouts."""

import pytest

from node_runtime.core.repeats import LOGGED_IN_A_ROW
from node_runtime.core.steps import ForceTimeout, HoldTimer, Received
from node_runtime.protocol.events import EVENT_TYPES, VOTE_REFUSALS
from node_runtime.protocol.messages import VoteRequest
from tests.scenarios.harness import Group


def logged(peer, kind, *fields):
    return [tuple(event[name] for name in fields) for event in peer.events if event["event"] == kind]


def leaderless_group():
    """All logs end with round 1 of term 1. Nobody leads, all timers are held, and nothing is logged yet."""
    group = Group(3)
    group.elect(0)
    group.advance(200)
    for peer in group.peers:
        peer.feed(HoldTimer(is_held=True))
    group.peers[0].feed(ForceTimeout())
    group.advance(2_000)
    for peer in group.peers:
        peer.events.clear()
    return group


def test_both_ends_log_each_request_and_each_answer():
    group = leaderless_group()
    candidate, voter, _ = group.peers
    candidate.feed(ForceTimeout())
    group.deliver()
    assert logged(candidate, "election", "pre", "term", "asked") == [(True, 1, [1, 2]), (False, 2, [1, 2])]
    assert logged(voter, "pre_voted", "candidate", "for_term") == [(0, 2)]
    assert logged(voter, "voted", "candidate", "term") == [(0, 2)]
    answers = logged(candidate, "vote_received", "voter", "for_term", "pre", "granted")
    assert sorted(answers) == [(1, 2, False, True), (1, 2, True, True), (2, 2, False, True), (2, 2, True, True)]
    for event in (*candidate.events, *voter.events):
        assert set(event) - {"event", "term"} == set(EVENT_TYPES[event["event"]].own_fields)


def test_each_follower_logs_the_timeout_that_it_really_waits():
    group = Group(3)
    group.elect(0)
    timeouts = [logged(peer, "follow", "timeout_us") for peer in group.peers[1:]]
    assert timeouts == [[(peer.deadline - peer.state.role.heard_at,)] for peer in group.peers[1:]]
    assert timeouts[0] != timeouts[1]


@pytest.mark.parametrize(
    ("requests", "reason", "rival"),
    [
        ([(2, VoteRequest(1, 1, 1, pre=True))], "term", None),
        ([(2, VoteRequest(1, 1, 1, pre=False))], "voted", 0),
        ([(2, VoteRequest(2, 0, 5, pre=True))], "older_log", None),
        ([(2, VoteRequest(2, 1, 0, pre=False))], "shorter_log", None),
        ([(0, VoteRequest(2, 1, 1, pre=False)), (2, VoteRequest(3, 1, 1, pre=True))], "just_voted", None),
    ],
)
def test_a_refusal_names_its_reason(requests, reason, rival):
    voter = leaderless_group().peers[1]
    for sender, request in requests:
        voter.feed(Received(sender, request))
    assert logged(voter, "vote_refused", "candidate", "reason", "rival") == [(2, reason, rival)]
    assert reason in VOTE_REFUSALS


def test_nodes_that_hear_their_leader_name_it():
    group = Group(3)
    group.elect(0)
    group.peers[2].feed(ForceTimeout())
    group.deliver()
    assert [logged(peer, "vote_refused", "reason", "rival")[-1] for peer in group.peers[:2]] == [("leader", 0)] * 2


def test_a_minority_that_is_cut_off_logs_a_few_lines_per_minute_and_counts_the_rest():
    group = Group(5)
    group.elect(0)
    group.drop = lambda sender, receiver, _: (sender > 2) != (receiver > 2)
    peer = group.peers[4]
    peer.events.clear()
    group.sent.clear()
    minutes = 3
    group.advance(minutes * 61_000)
    assert len(logged(peer, "election")) == LOGGED_IN_A_ROW + minutes
    assert len(peer.events) < 4 * (LOGGED_IN_A_ROW + minutes), "its answers, and those that it gets, are limited too"
    requests = sum(sender == 4 and receiver == 0 and isinstance(sent, VoteRequest) for sender, receiver, sent in group.sent)
    counted = sum(1 + skipped for (skipped,) in logged(peer, "election", "skipped"))
    assert 300 < counted <= requests < counted + 10


def test_a_forced_timeout_is_always_logged():
    group = leaderless_group()
    group.drop = lambda *_: True
    for _ in range(2 * LOGGED_IN_A_ROW):
        group.peers[1].feed(ForceTimeout())
    assert logged(group.peers[1], "election", "forced") == [(True,)] * 2 * LOGGED_IN_A_ROW
