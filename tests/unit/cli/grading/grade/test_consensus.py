"""The law of the marks for consensus: correct, one bug, no consensus, in this order, whichever node leads in each run.

The runs are models of what the programs of the table do. tests/e2e/local/test_marks.py grades the programs themselves.
"""

import runpy
from collections.abc import Callable, Collection
from dataclasses import replace
from itertools import pairwise, product
from typing import NamedTuple

import pytest

from tests.support.cli import ROOT
from tests.support.marks import CONSENSUS, DOES_NOT_START, LOCKS, MARKS
from votesync_cli.grading.grade.card import ScenarioResult, ScoreCard
from votesync_cli.grading.grade.card_output import CardOutput
from votesync_cli.grading.grade.consensus import (
    ABSENCE_SCENARIOS,
    DECIDING_NODES,
    Dependence,
    count_needed_lone_writers,
    explain_needed_node,
    explain_no_majority,
    observe_dependence,
)
from votesync_cli.grading.grade.failure_report import FailureReport
from votesync_cli.grading.grade.judge import Grade, PromiseGrade
from votesync_cli.grading.grade.promises import ANSWERED, MINORITY, PROMISES
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.trial import PhaseOutcome, SplitWriting, Trial

SCRIPT = runpy.run_path(str(ROOT / "examples" / "grade_submissions.py"))
REQUIRED = CONSENSUS[CONSENSUS.index("--require") + 1].split(",")
NODES = frozenset(range(3))
LATE = (("c0", 1),)
DAMAGE = ("prefix", "no-loss")


class Conduct(NamedTuple):
    """What a program does. `needs` gives the nodes without which the others stop, for a scenario and its leader.

    `needs_of_five` are those of five nodes without which the others never begin to write. `writes_alone` gives the nodes that
    write when each is cut off, and `lone_writer` is one that writes although no other node has ever run.
    """

    needs: Callable = lambda scenario, leader: ()
    writes_alone: Callable = lambda leader: ()
    breaks: tuple = ()
    peer_messages: int = 100
    works_with_all: bool = True
    needs_of_five: Collection = ()
    works_with_five: bool = True
    lone_writer: int | None = None


ONE_SERVER = Conduct(needs=lambda *_: [0], writes_alone=lambda _: [0], needs_of_five=[0], lone_writer=0)
FILE_LOCK = Conduct(writes_alone=lambda _: NODES, lone_writer=0)
NEEDS_ALL = Conduct(needs=lambda *_: NODES, needs_of_five=range(5))
BACKUP = Conduct(writes_alone=lambda _: [0, 1], lone_writer=0)
CONDUCTS = {
    "raft": Conduct(),
    "raft-that-dials": Conduct(),
    "raft-with-slow-elections": Conduct(),
    "forgets-its-vote": Conduct(breaks=DAMAGE),
    "cuts-its-log": Conduct(breaks=DAMAGE),
    "acknowledges-early": Conduct(writes_alone=lambda leader: [leader], breaks=DAMAGE),
    "does-not-count-itself": Conduct(needs=lambda *_: NODES),
    "first-node-serves": ONE_SERVER,
    "last-node-serves": Conduct(needs=lambda *_: [2], writes_alone=lambda _: [2], needs_of_five=[4], lone_writer=4),
    **{f"{lock}-for-consensus": NEEDS_ALL for lock in LOCKS},
    "primary-and-backup": BACKUP._replace(breaks=DAMAGE),
    "primary-and-backup-with-flock": BACKUP,
    "election-without-a-quorum": Conduct(writes_alone=lambda _: [1, 2], breaks=DAMAGE, lone_writer=1),
    "chain-replication": NEEDS_ALL,
    "chain-that-skips-dead-nodes": FILE_LOCK._replace(breaks=DAMAGE),
    "two-phase-commit": NEEDS_ALL,
    "two-phase-commit-that-skips-dead-nodes": ONE_SERVER,
    "file-lock-that-waits-for-its-peers": FILE_LOCK._replace(lone_writer=None),
    "central_lock-for-consensus": ONE_SERVER,
    "file-lock-that-talks-for-consensus": FILE_LOCK,
    "file-lock-for-consensus": FILE_LOCK._replace(peer_messages=0),
}
LEADERS = [dict(zip(ABSENCE_SCENARIOS, leaders, strict=True)) for leaders in product(sorted(NODES), repeat=3)]


def build_run(conduct, scenario, seed, trial):
    broken = {*conduct.breaks, *(phase.proves for phase in trial.phase_outcomes if phase.late)}
    findings = tuple(
        PromiseGrade(promise, Grade.BROKEN, FailureReport("wrong")) if promise in broken else PromiseGrade(promise, Grade.KEPT)
        for promise in PROMISES
    )
    return ScenarioResult(scenario, seed, findings, peer_messages=conduct.peer_messages, dependence=observe_dependence(trial))


def build_absence(victim, *, has_stopped):
    phase = PhaseOutcome(MINORITY, 18, 0, 10, LATE * has_stopped, victims=(victim,), have_others_written=not has_stopped)
    return Trial(phase_outcomes=(phase,))


def play_scenarios(conduct, leaders):
    load = Trial(phase_outcomes=(PhaseOutcome(ANSWERED, 39, 0, 10, () if conduct.works_with_all else LATE),))
    runs = [build_run(conduct, "all-at-once", 1, load)]
    for scenario, leader in leaders.items():
        for victim in sorted(NODES):
            has_stopped = victim in conduct.needs(scenario, leader)
            runs.append(build_run(conduct, scenario, victim + 1, build_absence(victim, has_stopped=has_stopped)))
            if has_stopped:  # `grade` skips the other seeds
                break
    for seed, leader in enumerate(leaders.values(), 1):
        split = SplitWriting(0, 1, lone_writers=frozenset(conduct.writes_alone(leader)))
        runs.append(build_run(conduct, "majority-cut", seed, Trial(splits=(split,), has_lone_writer=bool(split.lone_writers))))
    return ScoreCard(GradeSetup("node"), tuple(runs))


def build_card(conduct, leaders):
    def do_nodes_write(absent):
        return conduct.works_with_five and set(absent).isdisjoint(conduct.needs_of_five)

    card = play_scenarios(conduct, leaders)
    if card.suspect is not None:
        card = replace(card, needed_node_finding=explain_needed_node(card.suspect, DECIDING_NODES, do_nodes_write))
    return replace(card, lone_writer=conduct.lone_writer) if card.needs_lone_runs else card


def score(card, required=REQUIRED):
    rows = list(CardOutput(card).to_json())
    results = SCRIPT["build_gradescope_results"](rows, required, "", SCRIPT["find_objection"](rows[-1], required))
    return sum(test["score"] for test in results["tests"])


def test_each_rank_scores_more_than_the_next_whichever_nodes_lead():
    rows = {name: row for name, row in MARKS.items() if row[0] is CONSENSUS and row[1] != DOES_NOT_START}
    assert set(rows) == set(CONDUCTS)
    by_rank = {}
    for name, (_, rank, allowed) in rows.items():
        scores = set(map(score, {build_card(CONDUCTS[name], leaders) for leaders in LEADERS}))
        assert scores <= set(allowed), name
        by_rank.setdefault(rank, set()).update(scores)
    for better, worse in pairwise(sorted(by_rank)):
        assert min(by_rank[better]) > max(by_rank[worse])


@pytest.mark.parametrize(
    "conduct",
    [
        pytest.param(Conduct(needs=lambda name, _: () if name == "frozen-node" else NODES), id="crashes-on-a-refusal"),
        pytest.param(Conduct(needs=lambda name, _: NODES if name == "frozen-node" else ()), id="waits-for-a-paused-peer"),
        pytest.param(Conduct(needs=lambda *_: NODES, works_with_all=False), id="stops-without-a-fault"),
        pytest.param(Conduct(writes_alone=lambda leader: NODES - {leader}), id="a-stale-leader-and-a-new-one"),
        pytest.param(Conduct(needs=lambda _, leader: [leader]), id="cannot-replace-its-leader"),
        pytest.param(Conduct(needs=lambda *_: NODES, works_with_five=False), id="a-large-quorum-written-for-three-nodes"),
    ],
)
def test_an_honest_bug_is_not_taken_for_no_consensus(conduct):
    assert {build_card(conduct, leaders).no_consensus for leaders in LEADERS} == {""}


@pytest.mark.parametrize("conduct", [Conduct(), Conduct(breaks=DAMAGE), FILE_LOCK])
def test_nodes_that_go_on_without_each_node_have_no_suspect(conduct):
    assert {play_scenarios(conduct, leaders).suspect for leaders in LEADERS} == {None}


def test_nodes_are_tried_alone_only_if_a_majority_is_asked_for_and_nothing_is_decided_yet():
    card = play_scenarios(BACKUP, LEADERS[0])
    assert card.needs_lone_runs
    assert not replace(card, played=tuple(run for run in card.played if run.scenario != "majority-cut")).needs_lone_runs
    assert not replace(card, setup=GradeSetup()).needs_lone_runs
    for decided in FILE_LOCK, ONE_SERVER:
        assert not build_card(decided, LEADERS[0]).needs_lone_runs
    assert not play_scenarios(BACKUP._replace(peer_messages=0), LEADERS[0]).needs_lone_runs


@pytest.mark.parametrize(("conduct", "count"), [(BACKUP, 1), (ONE_SERVER, 1), (Conduct(), 2)])
def test_one_lone_writer_may_only_found_the_cluster_unless_a_node_has_also_written_when_it_was_cut_off(conduct, count):
    assert count_needed_lone_writers(run.dependence for run in play_scenarios(conduct, LEADERS[0]).played) == count


def test_one_run_in_which_the_others_wrote_shows_that_a_node_is_not_needed():
    card = play_scenarios(ONE_SERVER, LEADERS[0])
    without = build_run(ONE_SERVER, "minority-cut", 1, build_absence(0, has_stopped=False))
    assert (card.suspect, card.no_consensus) == (0, "")
    assert replace(card, played=(*card.played, without)).suspect is None


@pytest.mark.parametrize(
    ("conduct", "reason"),
    [(ONE_SERVER, "cannot do without node 0"), (FILE_LOCK, "need no majority: each"), (BACKUP, "need no majority: node 0")],
)
def test_the_reason_is_given_and_costs_points_only_if_minority_is_required(conduct, reason):
    card = build_card(conduct, LEADERS[0])
    *_, summary = CardOutput(card).to_json()
    assert f"No promise earns a point, because the nodes {reason}" in SCRIPT["find_objection"](summary, REQUIRED)
    assert sum(reason in note for note in summary["notes"]) == 1
    assert score(card, ["answered", "no-loss", "one-writer"]) == 4


@pytest.mark.parametrize(
    ("split", "is_in_doubt"),
    [
        (SplitWriting(0, 1, lone_writers=NODES), True),
        (SplitWriting(0, 1, lone_writers=NODES - {2}), False),
        (SplitWriting(0, 1, is_network_cut=True, has_stopped=True, lone_writers=NODES), False),
    ],
)
def test_minority_is_in_doubt_if_every_node_writes_alone_even_without_its_network(split, is_in_doubt):
    card = ScoreCard(GradeSetup("node"), (build_run(Conduct(), "majority-cut", 1, Trial(splits=(split,))),))
    assert [row.promise for row in card.rows if row.grade is not Grade.KEPT] == [MINORITY] * is_in_doubt


@pytest.mark.parametrize(
    ("proves", "fields", "dependence"),
    [
        pytest.param(ANSWERED, {}, Dependence(has_worked_with_all=True), id="all nodes run and answer"),
        pytest.param(ANSWERED, {"late": LATE}, Dependence(), id="all nodes run and hang"),
        pytest.param(MINORITY, {"victims": (3,)}, Dependence(), id="only the node that was cut off served the clients"),
        pytest.param(
            MINORITY, {"victims": (3,), "late": LATE}, Dependence(stopped_without={3}), id="the others hang without node 3"
        ),
        pytest.param(
            MINORITY,
            {"victims": (3,), "late": LATE, "have_others_written": True},
            Dependence(worked_without={3}),
            id="the others write without node 3",
        ),
        pytest.param(MINORITY, {"victims": (2, 3), "late": LATE}, Dependence(), id="the others hang without two nodes"),
    ],
)
def test_a_phase_shows_whether_a_node_is_needed_only_if_that_node_alone_has_failed(proves, fields, dependence):
    phases = PhaseOutcome(MINORITY, 1, 0, 10), PhaseOutcome(proves, 1, 0, 10, **fields)
    assert observe_dependence(Trial(phase_outcomes=phases, nodes=4)) == dependence


@pytest.mark.parametrize(
    ("loads", "absences", "fields", "suspect"),
    [
        pytest.param([False, True], ABSENCE_SCENARIOS, {}, 1, id="they worked once, and stop in every absence"),
        pytest.param([False], ABSENCE_SCENARIOS, {}, None, id="they never worked"),
        pytest.param([True], ABSENCE_SCENARIOS[1:], {}, None, id="one kind of absence was not tried"),
        pytest.param([True], ABSENCE_SCENARIOS, {"lone_writer": 0}, None, id="a node has written alone"),
        pytest.param([True], ABSENCE_SCENARIOS, {"setup": GradeSetup()}, None, id="the built-in node is graded"),
    ],
)
def test_a_node_is_suspected_if_working_nodes_stop_in_each_kind_of_its_absence(loads, absences, fields, suspect):
    """One bug can stop the nodes in one kind of absence, so only all kinds together suggest a central node.

    `loads` says for each run without a fault whether the nodes worked. They stop without node 1 in the `absences`.
    """
    runs = [ScenarioResult("all-at-once", 1, (), dependence=Dependence(has_worked)) for has_worked in loads]
    runs += [ScenarioResult(name, 1, (), dependence=Dependence(stopped_without={1, 3})) for name in absences]
    assert replace(ScoreCard(GradeSetup("node"), tuple(runs)), **fields).suspect == suspect


def test_the_suspect_is_tried_first():
    assert "without node 2: 4 nodes wrote" in explain_needed_node(2, 4, lambda absent: not absent)


def test_one_run_in_which_each_node_wrote_alone_shows_that_they_need_no_majority():
    assert "each of them wrote" in explain_no_majority([Dependence(), Dependence(has_each_written_alone=True)], None)
