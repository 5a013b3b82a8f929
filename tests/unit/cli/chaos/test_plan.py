"""The schedule of a chaos run: a pure function of its seed, within its time, with every kind and target in it."""

import hashlib
import json
from dataclasses import astuple
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.net.faults.rules import FaultRequest
from node_runtime.protocol.fault_kinds import FAULT_KINDS
from votesync_cli.chaos.plan import (
    CHAOS_KINDS,
    DEFAULT_KINDS,
    PlannedFault,
    draw_chaos_plan,
    fault_requests,
    select_targets,
    starts_and_ends,
)
from votesync_cli.chaos.results import ChaosResult, Counts, FaultRecord, TimelineRow, find_inconclusive_reasons, timeline_table
from votesync_cli.result import Table
from votesync_cli.verify.decision import decide
from votesync_cli.verify.finding import Code, Finding, Question
from votesync_cli.views.page import render_page_text as text_of

COUNTS = Counts(under_load=9, acked=500, invoked=510, leader_changes=2, turns_taken_over=3, restarts=1)
OUTCOME = FaultRecord(1, "kill leader", (2,), 10.0, 12.0, (10_000_000, 12_000_000))


def step(kind: str, target: str = "one", **more: object) -> PlannedFault:
    values = {"number": 1, "at": 1.0, "lasts": 2.0, "order": (3, 1, 4, 0, 2), "seed": 9, **more}
    return PlannedFault(kind=kind, target=target, **values)


def test_each_seed_has_its_own_reproducible_schedule():
    assert draw_chaos_plan(7, 60, 5, 5, CHAOS_KINDS) == draw_chaos_plan(7, 60, 5, 5, CHAOS_KINDS)
    assert draw_chaos_plan(7, 60, 5, 5, CHAOS_KINDS) != draw_chaos_plan(8, 60, 5, 5, CHAOS_KINDS)


def test_the_schedule_of_a_seed_never_changes():
    """A seed in a bug report has to stay valid. The digest is that of 0.8.0, which called the writer `holder`."""
    steps = [step for seed in range(20) for step in draw_chaos_plan(seed, 60, 5, 5, DEFAULT_KINDS)]
    rows = [(astuple(step), step.text, fault_requests(step, [1], range(5))) for step in steps if step.kind in FAULT_KINDS]
    text = json.dumps([len(steps), rows], sort_keys=True).replace("writer", "holder")
    assert hashlib.sha256(text.encode()).hexdigest()[:16] == "80c7d99fb831ad02"
    assert [(step.at, step.lasts, step.kind, step.target) for step in draw_chaos_plan(1, 60, 5, 5, DEFAULT_KINDS)][:3] == [
        (0.5, 3.05, "partition", "minority"),
        (0.73, 1.02, "eio", "one"),
        (1.58, 3.21, "delay", "minority"),
    ]


@given(st.integers(0, 2**32), st.floats(1, 300), st.integers(1, 9), st.integers(0, 9))
def test_every_schedule_stays_within_its_time_and_valid_ranges(seed, seconds, nodes, clients):
    steps = draw_chaos_plan(seed, seconds, nodes, clients, CHAOS_KINDS)
    assert steps or seconds < 1.2
    assert [s.number for s in steps] == list(range(1, len(steps) + 1))
    for s in steps:
        assert 0 <= s.at <= s.at + s.lasts <= seconds + 0.02
        targets = select_targets(s, {"leader": 0, "writer": nodes - 1}, clients if s.kind == "client" else nodes)
        assert len(set(targets)) == len(targets)
        if s.kind in FAULT_KINDS:
            assert targets
            for request in fault_requests(s, targets, range(nodes)):
                if request["from"] and request.get("to") != []:
                    assert FaultRequest.parse(request, range(nodes)).for_ms == pytest.approx(s.lasts * 1000, abs=1)


def test_a_minute_has_every_kind_and_every_target_and_faults_overlap():
    steps = draw_chaos_plan(3, 60, 5, 5, DEFAULT_KINDS)
    assert {s.kind for s in steps} == set(DEFAULT_KINDS)
    assert {s.target for s in steps} == {"one", "leader", "writer", "minority", "majority", "all"}
    assert sum(a.at < b.at < a.at + a.lasts for a in steps for b in steps) > len(steps) / 2


def test_only_the_requested_kinds_are_scheduled():
    assert {s.kind for s in draw_chaos_plan(3, 60, 5, 5, ("kill", "pause"))} == {"kill", "pause"}


@pytest.mark.parametrize(
    ("target", "nodes"),
    [("one", (3,)), ("leader", (2,)), ("writer", ()), ("minority", (1, 3)), ("majority", (1, 3, 4)), ("all", (0, 1, 2, 3, 4))],
)
def test_each_target_selects_its_nodes(target, nodes):
    assert select_targets(step("kill", target), {"leader": 2}, 5) == nodes


def test_each_fault_has_its_requests():
    five = range(5)
    cut = fault_requests(step("partition"), (3, 1), five)
    assert [(r["kind"], r["from"], r["to"], r["for_ms"]) for r in cut] == [
        ("cut", [3, 1], [0, 2, 4], 2000),
        ("cut", [0, 2, 4], [3, 1], 2000),
    ]
    assert [(r["from"], r["to"]) for r in fault_requests(step("cut", way="in"), (3,), five)] == [([0, 1, 2, 4], [3])]
    assert fault_requests(step("partition", "all"), five, five)[0]["to"] == [0, 1, 2, 3, 4]
    assert fault_requests(step("skew", amount=-200.0), (3,), five)[0]["amount"] == -200.0
    delays = fault_requests(step("delay", amount=30.0, jitter=3.0), (3,), five)
    assert [r["jitter"] for r in delays] == [3.0, 3.0]


def test_at_the_same_time_faults_end_before_others_begin():
    first, second = step("kill", at=0.0, lasts=2.0), step("pause", number=2, at=2.0, lasts=1.0)
    moments = [(at, begins, fault.number) for at, begins, fault in starts_and_ends([second, first])]
    assert moments == [(0.0, True, 1), (2.0, False, 1), (2.0, True, 2), (3.0, False, 2)]


@pytest.mark.parametrize(
    ("outcomes", "counts", "unchecked", "says"),
    [
        ((), COUNTS, (), "no fault could be injected"),
        ((OUTCOME,), COUNTS, ("majority",), "not enough evidence to check majority"),
        ((OUTCOME,), Counts(0, 500, 510, 0, 0, 0), (), "no client sent anything"),
        ((OUTCOME,), Counts(1, 49, 60, 0, 0, 0), (), "only 49 messages"),
    ],
)
def test_an_inconclusive_run_has_reasons(outcomes, counts, unchecked, says):
    (doubt,) = find_inconclusive_reasons(outcomes, counts, 5, unchecked)
    assert says in doubt


def test_a_good_run_is_conclusive():
    assert find_inconclusive_reasons((OUTCOME,), COUNTS, 5, ()) == ()


def conclude(reason):
    return decide([Finding(Question.RUNS, reason, "the reason")], [Question.RUNS])


@pytest.mark.parametrize(
    ("reason", "verdict", "code"),
    [(Code.PASSED, "PASS", 0), (Code.HANG, "FAIL", 1), (Code.TOO_LITTLE_LOAD, "INCONCLUSIVE", 3)],
)
def test_the_verdict(reason, verdict, code):
    wrong = verdict == "FAIL"
    line = Table(("at", "what"), (("0.000 s", "kill leader"),)) if wrong else None
    result = ChaosResult(5, 60.0, (OUTCOME,), COUNTS, conclude(reason), ("the report",), line, Path("r"))
    assert result.exit_code == code
    assert text_of(result.page).splitlines()[-1] == f"{verdict}: the reason."
    assert list(result.to_json())[-1]["verdict"] == verdict
    assert ("Timeline:" in text_of(result.page)) == wrong


def test_the_timeline_shows_nearby_entries_and_counts_the_omitted_ones():
    entries = [TimelineRow(float(at), "node 1", f"event {at}") for at in reversed(range(200))]
    near = timeline_table(entries, 90.0, [100.0], margin=2.0).rows
    assert near[0] == ("8.00 s", "node 1", "event 98")
    assert [what for _, _, what in near] == [f"event {at}" for at in range(98, 103)]
    whole = timeline_table(entries, 90.0, [], limit=10).rows
    assert len(whole) == 11
    assert whole[5] == ("…", "", "(190 more)")


def test_a_timeline_that_would_only_repeat_the_schedule_is_left_out():
    assert timeline_table([TimelineRow(1.0, "chaos", "pause node 0 starts")], 0.5, []) is None


def test_a_leader_that_joined_after_the_plan_was_drawn_is_no_target():
    step = next(step for step in draw_chaos_plan(5, 120, 3, 3, CHAOS_KINDS) if step.target == "leader")
    assert select_targets(step, {"leader": 2}, 3) == (2,)
    assert select_targets(step, {"leader": 5}, 3) == ()


def test_the_result_has_no_figures_from_vote_logs_that_the_nodes_do_not_write():
    result = ChaosResult(5, 60.0, (OUTCOME,), COUNTS, conclude(Code.PASSED), (), None, Path("r"), has_vote_logs=False)
    assert result.page[-3] == f"{COUNTS.acked:,} messages acknowledged."
