"""The delays of `chaos --kinds slow`, and what is concluded from them."""

from random import Random

import pytest

from votesync_cli.chaos.slow_plan import SlowPlan, Write, draw_delays
from votesync_cli.verify.answers import Code, Finding, Question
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


ROUNDS = summarize_file(Report("file", 999, 60, 20, 3, 0.0, ()))
LOCK = ROUNDS._replace(rounds=60, untested_order="each round has only one message")
OWN = LOCK._replace(messages=0, rounds=0, senders=0, unread_lines=20, has_own_format=True)
EMPTIED = OWN._replace(size=0, unread_lines=0, has_own_format=False)
SLOW = ChaosFacts("writing", "delay", tested=30, clients=3, written=50, minimum=1, required_delays=3, tested_writes=20)
SLOW = SLOW._replace(delays_writes=True, tested_writers=3)
DOUBT = Finding.of(Question.WRITERS, Code.POSSIBLE_LOSS, "a overwrote a write of b")
STALLED = {"ending": "stalled"}
RUNS = {
    "sorted rounds": (ROUNDS, {}, 0, "passed", "in 20 tested writes of 3 nodes"),
    "a lock": (LOCK, {}, 0, "passed", "in 20 tested writes of 3 nodes"),
    "no lease": (ROUNDS, {"tested_writes": 0, "gaps": ["Not the writes."]}, 3, "no-evidence", "not the writes"),
    "two writers": (LOCK, {"two_writers": "a and b", "tested": 1}, 3, "possible-two-writers", "flock"),
    "a pass with a lease": (LOCK, {"lease_note": "It used a lease."}, 0, "passed", "It used a lease"),
    "a finding with a lease": (LOCK, {"two_writers": "a, b", "lease_note": "A lease."}, 3, "possible-two-writers", "A lease"),
    "too few delays with a lease": (LOCK, {"tested": 1, "lease_note": "A lease."}, 3, "too-little-load", "A lease"),
    "two traced writers": (LOCK, {"two_writers": "a and b", "is_traced": True}, 1, "two-writers", "a and b"),
    "a lost update": (
        OWN,
        {"two_writers": "a and b", "is_lost_update": True},
        1,
        "lost-update",
        "have to read within their turn",
    ),
    "an update may be lost": (OWN, {"objections": [DOUBT]}, 3, "possible-loss", "a overwrote"),
    "a coordinator writes all rounds": (ROUNDS, {"tested_writers": 1}, 3, "no-evidence", "no two writers could be compared"),
    "a server writes a file of its own": (OWN, {"tested_writers": 1}, 3, "no-evidence", "no two writers could be compared"),
    "two nodes write a file of their own": (OWN, {"tested_writers": 2}, 0, "passed", "in 20 tested writes of 2 nodes"),
    "the file confirms it": (
        ROUNDS._replace(broken_rules={"order": "unsorted"}),
        {"two_writers": "a and b"},
        1,
        "two-writers",
        "a and b",
    ),
    "quick clients": (LOCK, {"ending": "finished", "tested": 0, "tested_writes": 0}, 3, "too-little-load", "0.5 s apart"),
    "a mapped file changes": (
        OWN,
        {"tested": 0, "tested_writes": 0, "has_started_nodes": True, "gaps": ["Writes were not tested. The file stays open."]},
        3,
        "too-little-load",
        "writes were not tested. The file stays open",
    ),
    "a short --for": (ROUNDS, {"tested": 1}, 3, "too-little-load", "Raise --for"),
    "a short --for and a counter": (
        OWN,
        {"tested": 1, "ending": "writing without rounds"},
        3,
        "too-little-load",
        "Raise --for",
    ),
    "clients that never exit": (ROUNDS, STALLED, 3, "done-or-hangs", "the file stopped"),
}


@pytest.mark.parametrize(("file", "facts", "code", "reason", "words"), RUNS.values(), ids=RUNS)
def test_the_result_says_only_what_was_seen(file, facts, code, reason, words):
    conclusion = decide_outcome(RunFacts(file, RunState(), SLOW._replace(**facts)))
    assert (conclusion.result.exit_code, conclusion.reason) == (code, reason)
    assert words in conclusion.sentence


@pytest.mark.parametrize(("expected", "code", "reason"), [(60, 0, "passed"), (90, 1, "hang"), (30, 3, "extra-messages")])
def test_the_expected_number_tells_a_hang_from_clients_that_never_exit(expected, code, reason):
    conclusion = decide_outcome(RunFacts(ROUNDS, RunState(), SLOW._replace(**STALLED), expected_messages=expected))
    assert (conclusion.result.exit_code, conclusion.reason) == (code, reason)


@pytest.mark.parametrize(
    ("last_writes", "reply", "words"),
    [
        pytest.param({}, "probably not", "not known whether b still wrote", id="a lease does not show who wrote"),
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
    chaos = SLOW._replace(ending="finished", clients=0, written=0)
    conclusion = decide_outcome(RunFacts(EMPTIED, RunState(needs_no_clients=True), chaos))
    assert conclusion.reason == "passed"
    assert "the nodes have emptied the file again" in conclusion.answers[1].evidence
