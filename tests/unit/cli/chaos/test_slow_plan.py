"""The delays of `chaos --kinds slow`, and what is concluded from them."""

from random import Random

import pytest

from votesync_cli.chaos.slow_plan import SlowPlan, Write, draw_delays
from votesync_cli.verify.outcome import decide_outcome
from votesync_cli.verify.run_facts import ChaosFacts, IdleNode, RunFacts, RunState, summarize_file
from votesync_cli.verify.verdict import Report


def play_rounds(seed, nodes, *, has_lease=True):
    """Let each node write once a round until the plan is covered. Return the plan, its delays and the number of rounds."""
    plan = SlowPlan(nodes, draw_delays(seed, nodes))
    rng = Random(seed)
    delays = []
    messages = 0
    while not plan.has_covered_enough(messages):
        for place, node in enumerate(rng.sample(range(nodes), nodes)):
            between_rounds = None if place else plan.choose_delay(None, messages, 0.5)
            delays.append(between_rounds or plan.choose_delay(Write(node, place) if has_lease else None, messages, 0))
            if delays[-1] and delays[-1].kind == "write":
                plan.writes.append(Write(node, place))
            messages += 1
    return plan, list(filter(None, delays)), messages // nodes


@pytest.mark.parametrize("nodes", [2, 3, 5])
def test_twenty_messages_of_each_client_cover_each_node_and_place(nodes):
    for seed in range(50):
        plan, delays, rounds = play_rounds(seed, nodes)
        assert {write.node for write in plan.writes} == set(range(nodes))
        assert {write.place for write in plan.writes} == set(range(nodes))
        assert {delay.node for delay in delays if delay.kind == "pause"} == set(range(nodes))
        assert [delay.kind for delay in delays if delay.lasts > 5] == ["write", "pause", "write"]
        assert rounds <= 12


def test_after_ten_rounds_a_write_comes_before_the_short_pauses():
    plan = SlowPlan(3, draw_delays(1, 3)[-3:])
    assert plan.choose_delay(None, 20, 0.5).kind == "pause"
    assert plan.choose_delay(Write(0, 0), 30, 0).kind == "write"


def test_without_a_lease_the_long_delays_are_pauses():
    _, delays, _ = play_rounds(1, 5, has_lease=False)
    assert [delay.kind for delay in delays if delay.lasts > 5] == ["pause"] * 3


ROUNDS = summarize_file(Report("file", 999, 60, 20, 3, 0.0, ()))._replace(has_compared=True)
LOCK = ROUNDS._replace(rounds=60, has_compared=False, untested_order="each round has only one message")
OWN = LOCK._replace(messages=0, rounds=0, senders=0, unread_lines=20, has_own_format=True)
EMPTIED = OWN._replace(size=0, unread_lines=0, has_own_format=False)
SLOW = ChaosFacts("writing", "delay", tested=30, clients=3, written=50, minimum=1, required_delays=3, tested_writes=20)
SLOW = SLOW._replace(delays_writes=True)
STALLED = {"ending": "stalled"}
RUNS = {
    "sorted rounds": (ROUNDS, {}, "no-mistake", "in 20 tested writes"),
    "a lock": (LOCK, {}, "no-mistake", "in 20 tested writes"),
    "a lock without a lease": (LOCK, {"tested_writes": 0}, "order-not-tested", "ENTER"),
    "rounds without a lease": (ROUNDS, {"tested_writes": 0, "gaps": ["Not the writes."]}, "no-mistake", "not the writes"),
    "two writers": (LOCK, {"two_writers": "a and b", "tested": 1}, "possible-mistake", "flock"),
    "two traced writers": (LOCK, {"two_writers": "a and b", "is_traced": True}, "possible-mistake", "outside their turn"),
    "a lost update": (
        OWN,
        {"two_writers": "a and b", "is_lost_update": True},
        "possible-mistake",
        "they have to read within their turn",
    ),
    "a coordinator writes all rounds": (ROUNDS, {"tested_writers": 1}, "no-mistake", "no two writers could be compared"),
    "a server writes a file of its own": (OWN, {"tested_writers": 1}, "not-tested", "no two writers could be compared"),
    "two nodes write a file of their own": (OWN, {"tested_writers": 2}, "no-mistake", "in 20 tested writes of 2 nodes"),
    "the file confirms it": (
        ROUNDS._replace(broken_rules={"order": "unsorted"}),
        {"two_writers": "a and b"},
        "mistake",
        "unsorted",
    ),
    "quick clients": (LOCK, {"ending": "finished", "tested": 0, "tested_writes": 0}, "not-tested", "0.5 s apart"),
    "a mapped file changes": (
        OWN,
        {"tested": 0, "tested_writes": 0, "has_started_nodes": True, "gaps": ["Writes were not tested. The file stays open."]},
        "not-tested",
        "writes were not tested. The file stays open",
    ),
    "a short --for": (ROUNDS, {"tested": 1}, "not-tested", "Raise --for"),
    "a short --for and a counter": (OWN, {"tested": 1, "ending": "writing without rounds"}, "not-tested", "Raise --for"),
    "clients that never exit": (ROUNDS, STALLED | {"calm_messages": 60}, "no-mistake", "more to send, both runs hung"),
    "a hang": (ROUNDS, STALLED | {"calm_messages": 90}, "not-finished", "wrote 90"),
    "the calm run was cut short": (ROUNDS, STALLED | {"calm_messages": 30}, "not-finished", "the file stopped"),
}


@pytest.mark.parametrize(("file", "facts", "outcome", "words"), RUNS.values(), ids=RUNS)
def test_the_outcome_says_only_what_was_seen(file, facts, outcome, words):
    conclusion = decide_outcome(RunFacts(file, RunState(), SLOW._replace(**facts)))
    assert conclusion.outcome == outcome
    assert words in conclusion.sentence


@pytest.mark.parametrize(
    ("last_writes", "reply", "words"),
    [
        pytest.param({}, "not tested", "not known whether b still wrote", id="a lease does not show who wrote"),
        pytest.param({"a": 30.0, "b": 10.0}, "probably not", "has not written since", id="only another node wrote later"),
        pytest.param({"a": 30.0}, "probably not", "has not written since", id="the node never wrote"),
    ],
)
def test_a_traceback_before_the_last_write_of_another_node_is_not_hidden(last_writes, reply, words):
    state = RunState(needs_no_clients=True, idle_nodes=[IdleNode("b", "", ["KeyError: 1"], 20.0)], written_at=30.0)
    chaos = SLOW._replace(ending="stalled", clients=0, last_write_by_node=last_writes)
    running = decide_outcome(RunFacts(OWN, state, chaos)).answers[0]
    assert running.answer == reply
    assert words in running.evidence


def test_nodes_that_leave_their_file_empty_have_written_all_the_same():
    chaos = SLOW._replace(ending="finished", clients=0, written=0, tested_writers=3)
    conclusion = decide_outcome(RunFacts(EMPTIED, RunState(needs_no_clients=True), chaos))
    assert conclusion.outcome == "no-mistake"
    assert "the nodes have emptied the file again" in conclusion.sentence
