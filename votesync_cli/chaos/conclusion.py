"""Says what a run of `chaos` has shown about the user's nodes, in the assignment's terms. Does no I/O."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Literal, NamedTuple

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.chaos.results import MIN_MESSAGES, Outcome
from votesync_cli.notes import FILE_HAS_STOPPED
from votesync_cli.result import plural
from votesync_cli.verify.outcome import Outcome as RunOutcome
from votesync_cli.verify.verdict import Report, Status

# What the nodes and their clients did after the last fault.
Ending = Literal["writing", "writing without rounds", "finished", "stalled", "crashed"]
_RECENT_S = 4.0  # for which another pause may have held a node back after its own
REPEATED_CLIENTS = (
    "the clients had finished, so chaos started them again, which your nodes need not support."
    " Let them still be sending when it begins, for example 200 messages that are 0.2 s apart"
)
HEADINGS = {
    RunOutcome.MISTAKE: "Mistake found",
    RunOutcome.POSSIBLE_MISTAKE: "Possible mistake",
    RunOutcome.ORDER_NOT_TESTED: "The order was not tested",
    RunOutcome.NOT_TESTED: "Not tested",
    RunOutcome.NOT_FINISHED: "Not finished",
    RunOutcome.NO_MISTAKE: "No mistake found",
}


class FileLoad(NamedTuple):
    """The load as the file shows it. A fault is `tested` if the file grew after its end."""

    written: int  # messages since the run began
    clients: int
    tested: int
    untested: int
    last_write: float  # seconds into the run
    ending: Ending
    noun: str = "pause"  # or "fault"
    keeps_stall: bool = False  # the clients are left running after a stall, without which `verify` does not show it


def list_doubts(report: Report, load: FileLoad, *, has_stopped_clients: bool) -> Iterator[tuple[RunOutcome, str]]:
    """Yield the reasons why a run without histories is no pass, the most serious first."""
    notes = [note for note in report.findings if not (note.is_about_run and has_stopped_clients)]
    problems = [note for note in notes if note.problem not in ("", FILE_HAS_STOPPED)]
    for note in problems:
        yield RunOutcome.POSSIBLE_MISTAKE, f"{note.problem}. {note.sentence.removesuffix('.')}"
    if report.blocks and not problems and not has_compared_anything(report):
        advice = "To test a lock, print `ENTER <Unix time>` before each write, and `LEAVE <Unix time>` after it"
        yield RunOutcome.ORDER_NOT_TESTED, f"no round has two times to compare. {advice}"
    if load.ending == "crashed":  # the run has failed, and has not waited to see whether the file still grows
        return
    if load.ending == "writing without rounds":
        reason = f"the file still grew, but no round ended after the last {load.noun}"
        yield RunOutcome.NOT_FINISHED, f"{reason}. End each round with a line of {len(SEPARATOR.rstrip())} #"
        return
    if not (load.ending == "stalled" and load.tested) and (shortage := _describe_shortage(load)):  # a stall explains it
        yield RunOutcome.NOT_TESTED, shortage
    if load.ending == "stalled":
        yield RunOutcome.NOT_FINISHED, _describe_stall(report, load)


def has_compared_anything(report: Report) -> bool:
    """Return whether the check has compared the times within a round, or the critical sections."""
    verdicts = [each for each in report.verdicts if each.rule in ("order", "one-writer") and not each.has_compared_nothing]
    return any(each.status is not Status.NOT_CHECKED or each.is_partly_checked for each in verdicts)


def _describe_shortage(load: FileLoad) -> str:
    """Return how much more the clients have to send for a verdict; "" if they have sent enough."""
    if load.ending != "writing" and not load.tested:
        cause = "the clients had finished" if load.ending == "finished" else "the file had stopped growing"
        return (
            f"{cause} before the first {load.noun} ended. Each client has to send at least {MIN_MESSAGES} messages"
            " while chaos runs, for example 200 that are 0.2 s apart"
        )
    clients = max(1, load.clients)
    minimum = MIN_MESSAGES * clients
    if load.written >= minimum:
        return "" if load.tested or load.untested else f"no {load.noun} could be injected"
    remedy = f"Let each client send at least {math.ceil((minimum - load.written) / clients)} more"
    if load.ending == "writing":
        remedy += " in that time, or raise --for"
    return f"the file got {plural(load.written, 'message')} during this test, and a verdict needs {minimum}. {remedy}"


def _describe_stall(report: Report, load: FileLoad) -> str:
    clients = ", although clients still ran" if load.clients else ""
    command = "verify" if load.keeps_stall else "tail --no-follow"
    untested = f", but not after the last {load.untested}" if load.untested else ""
    return (
        f"the file stopped at {load.last_write:.2f} s with {plural(report.blocks, 'message')}{clients}."
        f" It grew after {plural(load.tested, load.noun)}{untested}."
        f" If the clients have sent everything, let them exit. Otherwise the nodes are stuck, and `{command}` shows where"
    )


def excuse_open_round(report: Report) -> Report:
    """Return the report without the failure of a last round that is open because the run was ended within it."""
    verdicts = list(report.verdicts)
    for index, verdict in enumerate(verdicts):
        if verdict.rule == "complete" and report.rounds and verdict.counterexample and verdict.counterexample.places:
            needs = "a run that chaos has not ended within a round"
            verdicts[index] = replace(
                verdict, status=Status.NOT_CHECKED, needs=needs, violations=0, counterexample=None, coverage=None
            )
    return replace(report, verdicts=tuple(verdicts))


def find_nearest_fault(outcomes: Sequence[Outcome], moment: float, writers: Collection[int]) -> Outcome | None:
    """Return the fault whose end is nearest to a violation, because a slow node catches up right after its pause.

    Faults overlap, so a recent one that hit the `writers` of the misplaced line comes first.
    """
    earlier = [each for each in outcomes if not each.skipped and each.begun < moment]
    own = [each for each in earlier if set(writers) & set(each.nodes) and each.ended > moment - _RECENT_S]
    return min(own or earlier, key=lambda each: abs(each.ended - moment), default=None)
