"""Decides whether the runs show that a program is no consensus at all, as opposed to one with a bug. No I/O.

Each of the two signs needs more evidence than one bug of a leader-based algorithm can produce. A leader that acknowledges too
early writes alone, but its followers do not. Nodes that mishandle a refused connection stop when a peer is killed, but not when
it is paused. Nodes that cannot replace their leader stop without it, but it is not the same node in every run.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from votesync_cli.lab.grade.promises import ANSWERED
from votesync_cli.lab.grade.trial import Trial

LOAD_SCENARIO = "all-at-once"  # shows that the nodes work while none is missing
ABSENCE_SCENARIOS = ("late-node", "dead-node", "frozen-node")
NO_MAJORITY_REASON = (
    "the nodes need no majority: each of them wrote and acknowledged new messages "
    "while it was cut off from the other addresses in PEERS"
)


@dataclass(frozen=True, slots=True)
class Dependence:
    """What one run shows about the nodes that a write needs.

    The others wrote new messages while a node of `worked_without` had failed, and none while one of `stopped_without` had.
    """

    has_worked_with_all: bool = False
    worked_without: frozenset[int] = frozenset()
    stopped_without: frozenset[int] = frozenset()
    has_each_written_alone: bool = False


def has_each_written_alone(trial: Trial) -> bool:
    """Return whether every node wrote during one partition that left each of them alone."""
    return any(len(split.lone_writers) == trial.nodes and not split.has_stopped for split in trial.splits)


def observe_dependence(trial: Trial) -> Dependence:
    """Return what a run shows. A phase in which the clients were served only by the node that was cut off shows nothing."""
    phases = trial.phase_outcomes
    absences = [phase for phase in phases if len(phase.victims) == 1]
    return Dependence(
        has_worked_with_all=any(phase.proves == ANSWERED and not phase.late for phase in phases),
        worked_without=frozenset(phase.victims[0] for phase in absences if phase.have_others_written),
        stopped_without=frozenset(phase.victims[0] for phase in absences if phase.late and not phase.have_others_written),
        has_each_written_alone=has_each_written_alone(trial),
    )


def explain_no_consensus(runs: Mapping[str, Sequence[Dependence]]) -> str:
    """Say why the runs of these scenarios show that the program is no consensus; "" if they do not show that."""
    every_run = [run for played in runs.values() for run in played]
    if any(run.has_each_written_alone for run in every_run):
        return NO_MAJORITY_REASON
    if not any(run.has_worked_with_all for run in runs.get(LOAD_SCENARIO, ())):
        return ""
    stops = [{node for run in runs.get(name, ()) for node in run.stopped_without} for name in ABSENCE_SCENARIOS]
    needed = set.intersection(*stops).difference(*(run.worked_without for run in every_run))
    if not needed:
        return ""
    return f"the nodes cannot do without node {min(needed)}: whether it was late, dead or paused, the others wrote nothing"
