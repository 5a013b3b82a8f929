"""The stream of votes: the content of each round, whatever happened to it."""

import pytest

from node_runtime.protocol.events import EVENT_TYPES
from tests.support.cli import ROOT
from tests.support.run_builders import EPOCH, FakeCluster
from tests.support.vote_logs import labels, only_rounds, read_stream
from votesync_cli.evidence.votelog.events import ClusterEvent, NodeMessages
from votesync_cli.evidence.votelog.stream import Selection

DOCS = (ROOT / "docs/reference/vote-log.md").read_text("utf-8")

# --- what one round tells ---


def test_a_round_has_its_messages_votes_turns_and_bytes():
    maker = FakeCluster()
    (made,) = maker.run_overlapping_rounds(silent={3}, no={4})
    (view,) = only_rounds(read_stream(maker))
    assert (view.round, view.term, view.leader, view.state) == (made.index, 1, 0, "written")
    assert view.messages == {node: NodeMessages(*row) for node, row in made.messages.items()}
    assert {node: vote.kind for node, vote in view.votes.items()} == {0: "yes", 1: "yes", 2: "yes", 3: "silent", 4: "no"}
    assert view.votes[4].reason == "session"
    assert view.votes[1].us == 700
    assert view.quorum_us == 1200
    assert [turn.writer for turn in view.turns] == [turn[0] for turn in made.turns]
    assert (view.start, view.end, view.size) == (made.offset, made.offset + made.size, made.size)
    assert (view.attempts, view.stalls) == (1, 0)


def test_a_vote_after_the_decision_is_late():
    maker = FakeCluster()
    maker.run_overlapping_rounds()
    (view,) = only_rounds(read_stream(maker))
    assert [view.votes[node].kind for node in range(5)] == ["yes", "yes", "yes", "late", "late"]
    assert view.votes[4].us == 2200


def test_a_vote_after_the_write_is_late_according_to_the_voters_log():
    maker = FakeCluster(3)
    (made,) = maker.run_overlapping_rounds(silent={2})
    maker.vote(made, silent={1})
    maker.run_overlapping_rounds()
    first, _ = only_rounds(read_stream(maker))
    assert first.votes[2].kind == "late"
    assert first.votes[2].us is None


def test_a_turn_that_stalls_is_written_by_the_leader():
    maker = FakeCluster()
    index = maker.round(1, 0, 3, stalls=3)
    items = read_stream(maker)
    view = only_rounds(items)[-1]
    assert (view.attempts, view.stalls) == (2, 1)
    assert view.turns[-1].owner == 3
    assert view.turns[-1].writer == 0
    assert all(turn.stand_in is None for turn in view.turns[:-1])
    assert labels(items).index("timeout@0") < labels(items).index(f"r{index}:written")


def test_a_round_decided_by_a_leader_that_died_is_completed_by_the_next():
    maker = FakeCluster()
    maker.run_overlapping_rounds()
    maker.kill_leader_mid_round(decided=True)
    maker.elect(2)
    maker.run_overlapping_rounds()
    items = read_stream(maker)
    inherited = only_rounds(items)[1]
    assert inherited.state == "written"
    assert (inherited.leader, inherited.term, inherited.finisher, inherited.finished_term) == (0, 1, 2, 2)
    assert inherited.is_inherited
    assert inherited.quorum_us == 1200
    order = labels(items)
    assert order.index("r2:written") < order.index("peer_down@1") < order.index("leader@2") < order.index("r3:written")
    assert order.index("r3:written") < order.index("r5:written")


def test_a_round_whose_leader_died_early_is_rebuilt_from_the_voters_logs():
    maker = FakeCluster()
    maker.kill_leader_mid_round(decided=False)
    maker.elect(1)
    maker.run_overlapping_rounds()
    first = only_rounds(read_stream(maker))[0]
    assert first.quorum_us is None
    assert [first.votes[node].kind for node in range(5)] == ["yes"] * 5


def test_an_unlogged_ballot_is_known_from_its_votes():
    maker = FakeCluster()
    maker.run_overlapping_rounds()
    maker.kill_leader_mid_round(decided=False, logged=False)
    maker.elect(1)
    maker.run_overlapping_rounds()
    views = only_rounds(read_stream(maker))
    assert [view.round for view in views] == [2, 3, 5]
    assert views[1].leader is None
    assert [node for node, vote in views[1].votes.items() if vote.kind == "yes"] == [1, 2, 3, 4]


def test_a_round_proposed_again_in_a_higher_term_shows_both():
    maker = FakeCluster()
    maker.run_overlapping_rounds()
    maker.propose_lost_rounds(3)
    maker.elect(3)
    maker.run_overlapping_rounds(2)
    views = only_rounds(read_stream(maker))
    assert labels(views) == ["r2:written", "r3:replaced", "r4:replaced", "r4:written", "r5:replaced", "r5:written"]
    assert [view.term for view in views] == [1, 1, 1, 2, 1, 2]
    assert {vote.kind for vote in views[2].votes.values()} == {"yes", "silent"}
    assert views[2].turns == ()


def test_an_unfinished_round_is_shown_at_the_end():
    maker = FakeCluster()
    maker.run_overlapping_rounds()
    maker.kill_leader_mid_round(decided=True)
    assert [view.state for view in only_rounds(read_stream(maker))] == ["written", "decided"]
    vain = FakeCluster()
    vain.propose_lost_rounds()
    assert [view.state for view in only_rounds(read_stream(vain))] == ["open"]


def test_a_node_that_catches_up_was_silent_on_the_missed_rounds():
    maker = FakeCluster()
    maker.kill(4)
    maker.run_overlapping_rounds(5)
    maker.now += 60_000_000
    maker.start(4)
    maker.run_overlapping_rounds()
    items = read_stream(maker)
    assert [view.votes[4].kind for view in only_rounds(items)] == ["silent"] * 5 + ["late"]
    order = labels(items)
    assert order.index("r6:written") < len(order) - 1 - order[::-1].index("start@4") < order.index("r7:written")


def test_a_round_as_json_is_complete_and_documented():
    maker = FakeCluster(3)
    maker.run_overlapping_rounds()
    shown = only_rounds(read_stream(maker))[0].to_json()
    assert shown["event"] == "round"
    assert shown["votes"]["0"] == {"vote": "yes", "us": 900}
    assert shown["bytes"] == shown["end"] - shown["start"]
    assert set(shown["messages"]) <= {"0", "1", "2"}
    assert not [name for name in shown if f"`{name}`" not in DOCS]


# --- bad lines ---


@pytest.mark.parametrize(
    "broken",
    [
        {"event": "ballot", "round": "x"},
        {"event": "decided", "round": 1, "votes": 7},
        {"event": "vote", "round": True},
        {"event": "grant", "round": 1, "turns": [[1]], "absent": 3},
        {"event": "written", "round": None},
        {"event": "repair"},
        {"event": "ballot", "round": 1, "digest": 4, "messages": {"a": 1}},
        {"event": "start", "nodes": "5", "term": "1"},
    ],
)
def test_a_line_with_invalid_fields_is_skipped(broken):
    maker = FakeCluster(3)
    maker.run_overlapping_rounds()
    events = [{"ts": EPOCH, "node": 1, **broken}, *maker.merged_events()]
    shown = only_rounds(read_stream(maker, events))
    assert any(view.round == 2 and view.state == "written" for view in shown)


# --- selection ---


def test_a_selection_keeps_the_named_events():
    maker = FakeCluster(3)
    maker.run_overlapping_rounds()
    maker.kill(2)
    maker.elect(1)
    items = read_stream(maker)
    assert labels(filter(Selection(events=frozenset({"leader"})).matches, items)) == ["leader@0", "leader@1"]
    assert labels(filter(Selection(events=frozenset({"round"})).matches, items)) == ["r2:written"]
    about_two = [item for item in items if isinstance(item, ClusterEvent) and Selection(nodes=frozenset({2})).matches(item)]
    assert {"peer_down@0", "peer_down@1", "start@2"} <= set(labels(about_two))
    assert [item for item in items if Selection(since=EPOCH + 1e6).matches(item)] == []


# --- the documentation ---


def test_the_documentation_names_every_event_and_every_field():
    for event, declared in EVENT_TYPES.items():
        missing = [name for name in (event, *declared.own_fields) if f"`{name}`" not in DOCS]
        assert not missing, f"docs/reference/vote-log.md does not name {missing} of {event}"
