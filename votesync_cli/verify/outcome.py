"""Decides what a run of the user's nodes has shown, in the assignment's terms. Does no I/O, and changes no verdict.

A file can pass every rule although its nodes hang, have never voted, or have not written it at all.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

from votesync_cli.notes import FILE_HAS_STOPPED
from votesync_cli.result import plural
from votesync_cli.verify.findings import join_names
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.verdict import Report, Status


class Outcome(StrEnum):
    """The values of `Report.outcome`. They appear in JSON, so they never change."""

    NOT_TESTED = "not-tested"
    MISTAKE = "mistake"
    NOT_FINISHED = "not-finished"
    POSSIBLE_MISTAKE = "possible-mistake"
    ORDER_NOT_TESTED = "order-not-tested"
    NO_MISTAKE = "no-mistake"


class RunState(NamedTuple):
    """What the decision needs besides the report. Services are given by name."""

    finished_clients: Sequence[str] = ()
    running_clients: Sequence[str] = ()
    stopped_clients: Sequence[str] = ()  # ended by a signal
    crashed: Sequence[str] = ()
    is_stalled: bool = False  # the file has not grown for a long time
    is_past: bool = False  # this is the state in which the run was recorded
    untested_code: str = ""  # a sentence, if the current code has written none of the file


def decide_outcome(report: Report, state: RunState) -> tuple[Outcome, str]:
    """Return the first outcome that applies, and a text that says what it rests on."""
    if state.untested_code:
        return Outcome.NOT_TESTED, f"Not tested. {state.untested_code}"
    reasons = _list_unfinished(report, state)
    if report.failed and not (reasons and _only_lacks_end_of_round(report)):
        failures = [RULES[each.rule].failure if each.rule in RULES else each.detail for each in report.failed]
        return Outcome.MISTAKE, f"Mistake found: {'; '.join(failures)}."
    if reasons:
        return Outcome.NOT_FINISHED, f"Not finished: {', and '.join(reasons)}. {_describe_progress(report, state)}"
    if not report.blocks:
        clients = f"{plural(len(state.finished_clients), 'client')} finished, but " if state.finished_clients else ""
        return Outcome.NOT_TESTED, f"Not tested: {clients}the nodes have written nothing to the file."
    if signs := _list_signs_of_mistakes(report, state):
        return Outcome.POSSIBLE_MISTAKE, f"Possible mistake: {', and '.join(signs)}."
    if reason := _explain_untested_order(report):
        return Outcome.ORDER_NOT_TESTED, f"The order was not tested: {reason}"
    owner = f"{plural(len(state.finished_clients), 'client')} finished, and " if state.finished_clients else ""
    rounds = plural(report.rounds, "sorted round")
    text = f"No mistake found: {owner}{plural(report.blocks, 'message')} are in {rounds}."
    if any(verdict.rule == "session-order" and verdict.remark for verdict in report.unchecked):
        text += " But their numbers are not consecutive, which is a mistake if the clients are meant to count."
    return Outcome.NO_MISTAKE, text


def _only_lacks_end_of_round(report: Report) -> bool:
    """Return whether the one violation is an open last round, as any run leaves it that stops within a round."""
    return all(each.rule == "complete" and each.counterexample and each.counterexample.places for each in report.failed)


def _list_unfinished(report: Report, state: RunState) -> list[str]:
    """Return a clause for each fact that keeps the run from being finished."""
    reasons = []
    if state.crashed:
        reasons.append(f"{join_names(state.crashed)} crashed")
    if stopped := state.stopped_clients:
        reasons.append(f"{join_names(stopped)} {'were' if stopped[1:] else 'was'} stopped")
    if report.unanswered:
        reasons.append(f"{plural(report.unanswered, 'message')} {'has' if report.unanswered == 1 else 'have'} no answer")
    elif running := state.running_clients:
        verbs = ("was", "were") if state.is_past else ("is", "are")
        reasons.append(f"{join_names(running)} {verbs[len(running) > 1]} still running")
    is_round_open = any(verdict.rule == "complete" for verdict in report.unchecked) and report.blocks
    if not reasons and (report.unchecked_bytes or is_round_open):
        reasons.append("the nodes went on writing after the part that was checked")
    if reasons and not state.crashed:
        return [*_list_problems(report), *reasons]
    return reasons


def _describe_progress(report: Report, state: RunState) -> str:
    """Return how far an unfinished run has come. A client that never exits is no proof of a stall."""
    if report.failed:
        return f"The file ends within round {report.rounds + 1:,}, after {plural(report.blocks, 'message')} in all."
    if not report.blocks:
        return "The nodes have written nothing to the file."
    content = f"{plural(report.blocks, 'message')} in {plural(report.rounds, 'round')}"
    text = f"The file {'stops after' if state.is_stalled else 'has'} {content}, and breaks no rule."
    if state.crashed or state.stopped_clients or report.unanswered or _list_problems(report):
        return text
    if state.is_stalled:
        text += " A client may wait for an answer, or be done without exiting."
    if reason := _explain_untested_order(report):
        text += f" The order was not tested: {reason}"
    return text


def _list_problems(report: Report) -> list[str]:
    return [problem for problem in report.problems if problem != FILE_HAS_STOPPED]


def _list_signs_of_mistakes(report: Report, state: RunState) -> list[str]:
    """Return a clause for each thing that is probably wrong with a finished run, although no rule can prove it."""
    signs = _list_problems(report)
    has_histories = any(verdict.rule == "no-loss" and verdict.status is Status.PASS for verdict in report.verdicts)
    if 0 < report.sessions < len(state.finished_clients) and not has_histories:
        signs.append(f"{len(state.finished_clients)} clients finished, but the file has messages of only {report.sessions}")
    return signs


def _explain_untested_order(report: Report) -> str:
    """Return why the file does not show that the nodes sort a round; "" if it does."""
    order = next(verdict for verdict in report.verdicts if verdict.rule == "order")
    if order.status is Status.NOT_CHECKED:
        subject = "not every message" if order.is_partly_checked else "no message"
        return f"{subject} has the form `client <name> time: <number> - message: <text>`."
    if not order.has_compared_nothing:
        return ""
    if report.blocks > report.rounds + bool(any(verdict.rule == "complete" for verdict in report.unchecked)):
        return "the messages of each round have the same time, so no times were compared. Check how the clients take the time."
    return (
        "each round has only one message, so nothing was compared."
        " Messages that are sent at once belong in one vote, with a line of # only after the last of them."
    )
