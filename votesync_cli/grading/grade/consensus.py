"""Decides whether the runs show that a program is no consensus at all, as opposed to one with a bug. No I/O.

Each sign needs more evidence than one bug of a leader-based algorithm can produce. A leader that acknowledges too early writes
when it is cut off, but its followers do not, and a node that has always been alone is not elected. Nodes that mishandle a
refused connection stop when a peer is killed, but not when it is paused. Nodes that cannot replace their leader stop without
it, but they elect another one if it never runs.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from votesync_cli.grading.grade.promises import ANSWERED
from votesync_cli.grading.grade.trial import Trial

LOAD_SCENARIO = "all-at-once"  # shows that the nodes work while none is missing
ABSENCE_SCENARIOS = ("late-node", "dead-node", "frozen-node")
ISOLATION_SCENARIO = "majority-cut"  # a grading that plays it asks whether the nodes need a majority
DECIDING_NODES = 5  # the fewest for which a quorum that is off by one is neither every node nor a single one


@dataclass(frozen=True, slots=True)
class Dependence:
    """What one run shows about the nodes that a write needs.

    The others wrote new messages while a node of `worked_without` had failed, and none while one of `stopped_without` had.
    """

    has_worked_with_all: bool = False
    worked_without: frozenset[int] = frozenset()
    stopped_without: frozenset[int] = frozenset()
    has_each_written_alone: bool = False
    has_any_written_alone: bool = False


def observe_dependence(trial: Trial) -> Dependence:
    """Return what a run shows. A phase in which the clients were served only by the node that was cut off shows nothing."""
    phases = trial.phase_outcomes
    absences = [phase for phase in phases if len(phase.victims) == 1]
    return Dependence(
        has_worked_with_all=any(phase.proves == ANSWERED and not phase.late for phase in phases),
        worked_without=frozenset(phase.victims[0] for phase in absences if phase.have_others_written),
        stopped_without=frozenset(phase.victims[0] for phase in absences if phase.late and not phase.have_others_written),
        has_each_written_alone=any(len(split.lone_writers) == trial.nodes and not split.has_stopped for split in trial.splits),
        has_any_written_alone=trial.has_lone_writer,
    )


def count_needed_lone_writers(runs: Iterable[Dependence]) -> int:
    """Return how many nodes have to write although no other has ever run, to show that the program needs no majority.

    If no node has written while it was cut off, a single one may only be founding a cluster that the others then join.
    """
    return 1 if any(run.has_any_written_alone for run in runs) else 2


def explain_no_majority(runs: Iterable[Dependence], lone_writer: int | None) -> str:
    """Say what shows that the nodes need no majority; "" if nothing does. `lone_writer` wrote although no other node ever ran.

    Only a partition can show it for nodes that wait for each other at their start, or that are written for a smaller cluster.
    """
    if any(run.has_each_written_alone for run in runs):
        evidence = "each of them wrote and acknowledged new messages while it was cut off from the other addresses in PEERS"
    elif lone_writer is not None:
        evidence = f"node {lone_writer} wrote and acknowledged a message although no other node ever ran"
    else:
        return ""
    return f"the nodes need no majority: {evidence}"


def find_suspect(runs: Mapping[str, Sequence[Dependence]]) -> int | None:
    """Return a node without which the others have stopped in every run, if any. That is no proof that they need it."""
    if not any(run.has_worked_with_all for run in runs.get(LOAD_SCENARIO, ())):
        return None
    stops = [{node for run in runs.get(name, ()) for node in run.stopped_without} for name in ABSENCE_SCENARIOS]
    dispensable = (run.worked_without for played in runs.values() for run in played)
    return min(set.intersection(*stops).difference(*dispensable), default=None)


def explain_needed_node(suspect: int, nodes: int, do_nodes_write: Callable[[list[int]], bool]) -> str:
    """Say which of so many nodes the others cannot do without; "" if that is not shown for any.

    `do_nodes_write` tries a new cluster without some nodes. A program may be written for a smaller cluster, so it
    has to write with all. And its server may be another node in a larger one, such as the last, so each node is tried.
    """
    if not do_nodes_write([]):
        return ""
    for node in sorted(range(nodes), key=lambda node: node != suspect):
        if not do_nodes_write([node]):
            return (
                f"the nodes cannot do without node {node}: {nodes} nodes wrote, but nothing was written when that one never ran"
            )
    return ""
