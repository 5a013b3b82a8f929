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
from votesync_cli.verify.wording import capitalize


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
    stalled_seconds: float = 0.0  # for how long the file has not grown, if that is a long time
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
        return Outcome.NOT_FINISHED, f"{_describe_content(report)} {_describe_progress(report, state, reasons)}"
    return _judge_messages(report, state)


def decide_outcome_so_far(report: Report, state: RunState) -> tuple[Outcome, str]:
    """Return the same, but judge the messages that are there if the only reason not to is that the run goes on."""
    outcome, sentence = decide_outcome(report, state)
    if outcome is Outcome.NOT_FINISHED and not _is_interrupted(report, state):
        return _judge_messages(report, state)
    return outcome, sentence


def _is_interrupted(report: Report, state: RunState) -> bool:
    """Return whether a service has ended early, or the run has stopped with an open round or an unanswered message."""
    has_stopped = state.stalled_seconds or not state.running_clients
    return bool(state.crashed or state.stopped_clients or (has_stopped and (report.unanswered or report.failed)))


def _judge_messages(report: Report, state: RunState) -> tuple[Outcome, str]:
    """Return the outcome of a file whose messages break no rule."""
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
    """Return whether the one violation is an open last round, which any run leaves if it stops within a round."""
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


def _describe_content(report: Report) -> str:
    """Return what the file of an unfinished run has. Only the user knows how many messages were meant."""
    if not report.blocks:
        return "The file has no whole message." if report.size else "The nodes have written nothing to the file."
    messages = plural(report.blocks, "message")
    counts = sorted(report.message_counts)
    if counts[1:] and sum(counts) == report.blocks:
        each = f"{counts[0]:,}" if counts[0] == counts[-1] else f"{counts[0]:,} to {counts[-1]:,}"
        messages += f", {each} from each of {len(counts)} clients,"
    elif counts == [report.blocks]:
        messages += " of one client"
    subject = f"{messages} {'is' if report.blocks == 1 else 'are'}"
    if report.failed:
        return f"{subject} in the file, which ends within a round."
    return f"{subject} in {plural(report.rounds, 'round' if _explain_untested_order(report) else 'sorted round')}."


def _describe_progress(report: Report, state: RunState, reasons: Sequence[str]) -> str:
    """Return why a run has not finished. A client that never exits is no proof of a hang."""
    text = f"Not finished: {', and '.join(reasons)}."
    pause = f"nothing was written for {state.stalled_seconds:,.0f}s"
    if _is_interrupted(report, state) or _list_problems(report) or not report.blocks:
        return f"{text} {capitalize(pause)}." if state.stalled_seconds else text
    if state.stalled_seconds:
        clients = "Some clients" if state.finished_clients else "The clients"
        text = f"{clients} still run, but {pause}. If they have more to send, the run hangs."
        if state.is_past:
            text = f"{clients} still ran, but {pause}. If they had more to send, the run hung."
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
    if report.blocks > report.rounds + bool(any(verdict.rule == "complete" for verdict in (*report.unchecked, *report.failed))):
        return "the messages of each round have the same time, so no times were compared. Check how the clients take the time."
    text = "each round has only one message, so nothing was compared. That is normal for a lock"
    if any(verdict.rule == "one-writer" and verdict.status is Status.PASS for verdict in report.verdicts):
        return f"{text}, which one-writer has tested."
    return f"{text}. To test a lock, print `ENTER <Unix time>` before each write, and `LEAVE <Unix time>` after it."
