"""Decides what a run of the user's nodes has shown, in the assignment's terms. Does no I/O, and changes no verdict.

A file can pass every rule although its nodes hang, have never voted, or have not written it at all.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import NamedTuple

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.result import plural
from votesync_cli.verify.findings import join_names
from votesync_cli.verify.run_facts import ChaosFacts, FileFacts, RunFacts

_REPEATED_CLIENTS = (
    "the clients had finished, so chaos started them again, which your nodes need not support."
    " Let them still be sending when it begins, for example 200 messages that are 0.2 s apart"
)
_HARMLESS_OPENS = "That is correct only if your nodes open the file before their turn, or lock it with flock"
_LOCK_ADVICE = "To test a lock, print `ENTER <Unix time>` before each write, and `LEAVE <Unix time>` after it"


class Outcome(StrEnum):
    """The values of `Report.outcome`. They appear in JSON, so they never change."""

    NOT_TESTED = "not-tested"
    MISTAKE = "mistake"
    NOT_FINISHED = "not-finished"
    POSSIBLE_MISTAKE = "possible-mistake"
    ORDER_NOT_TESTED = "order-not-tested"
    NO_MISTAKE = "no-mistake"


HEADINGS = {
    Outcome.NOT_TESTED: "Not tested",
    Outcome.MISTAKE: "Mistake found",
    Outcome.NOT_FINISHED: "Not finished",
    Outcome.POSSIBLE_MISTAKE: "Possible mistake",
    Outcome.ORDER_NOT_TESTED: "The order was not tested",
    Outcome.NO_MISTAKE: "No mistake found",
}


class Finding(NamedTuple):
    """An outcome, and a clause with the facts that support it."""

    outcome: Outcome
    text: str


class Conclusion(NamedTuple):
    """What a run has shown. The `evidence` has the worst finding first, and the `sentence` says all of it."""

    outcome: Outcome
    sentence: str
    evidence: Sequence[Finding]


def decide_outcome(facts: RunFacts) -> Conclusion:
    """Return what a run has shown. `verify`, `report`, `chaos` and the script for a class all take it from here."""
    chaos = facts.chaos
    if facts.untested_code and not (chaos and chaos.failures):
        finding = Finding(Outcome.NOT_TESTED, facts.untested_code.removesuffix("."))
        return Conclusion(finding.outcome, f"Not tested. {facts.untested_code}", [finding])
    evidence = _list_mistakes(facts) or list(_list_chaos_findings(facts, chaos) if chaos else _list_calm_findings(facts))
    if not evidence:
        return _conclude_pass(facts)
    if chaos and chaos.has_repeated_clients:
        doubt = Finding(Outcome.POSSIBLE_MISTAKE, f"{evidence[0].text}. But {_REPEATED_CLIENTS}")
        evidence = [doubt if evidence[0].outcome is Outcome.MISTAKE else Finding(Outcome.NOT_TESTED, _REPEATED_CLIENTS)]
    outcomes = list(dict.fromkeys(finding.outcome for finding in evidence))
    sentences = [_describe_content(facts.file)] if outcomes[0] is Outcome.NOT_FINISHED else []
    for outcome in outcomes:
        heading = "" if outcome is Outcome.NOT_FINISHED and _may_be_done(facts) else f"{HEADINGS[outcome]}: "
        sentences.append(f"{heading}{'; '.join(each.text for each in evidence if each.outcome is outcome)}.")
    return Conclusion(outcomes[0], " ".join(sentences), evidence)


def _list_mistakes(facts: RunFacts) -> list[Finding]:
    """Return what is proven. An open last round is a mistake only if the nodes had the chance to end it."""
    if chaos := facts.chaos:
        is_over = chaos.ending == "finished" or (chaos.ending == "writing" and not facts.file.rounds)
    else:
        is_over = not (facts.state.running_clients or _list_interruptions(facts))
    broken_rules = facts.file.broken_rules if is_over or not facts.file.has_open_round else ()
    return [Finding(Outcome.MISTAKE, text) for text in (*(chaos.failures if chaos else ()), *broken_rules)]


def _list_calm_findings(facts: RunFacts) -> Iterator[Finding]:
    """Yield why a run without faults and without a proven mistake is no pass, the worst first."""
    reasons = [*_list_missing_messages(facts), *_list_interruptions(facts)]
    yield from (Finding(Outcome.NOT_FINISHED, reason) for reason in reasons)
    if not (reasons or facts.file.messages):
        yield Finding(Outcome.NOT_TESTED, f"{_count_finished(facts, 'but')}the nodes have written nothing to the file")
    if not facts.state.crashed:  # what follows from a crash would be a false lead
        yield from _list_signs(facts)
        if facts.file.untested_order and not (reasons and facts.file.has_open_round):
            yield Finding(Outcome.ORDER_NOT_TESTED, facts.file.untested_order)


def _list_chaos_findings(facts: RunFacts, chaos: ChaosFacts) -> Iterator[Finding]:
    """Yield the same for a run under faults. A file that merely stops comes last, because the clients may be done."""
    file = facts.file
    if chaos.two_writers:  # the test has ended there
        yield Finding(Outcome.POSSIBLE_MISTAKE, f"{chaos.two_writers}. {_HARMLESS_OPENS}")
        return
    reasons = _list_missing_messages(facts) if chaos.ending in ("finished", "stalled") else []
    stop = _describe_stop(facts, chaos)
    if reasons or file.has_open_round or chaos.ending == "writing without rounds":
        yield from (Finding(Outcome.NOT_FINISHED, reason) for reason in (*reasons, stop) if reason)
        yield from _list_signs(facts)
        return
    yield from _list_signs(facts) or _list_untested(file, chaos, has_stopped=bool(stop))
    if stop:
        yield Finding(Outcome.NOT_FINISHED, stop)


def _list_untested(file: FileFacts, chaos: ChaosFacts, *, has_stopped: bool) -> Iterator[Finding]:
    """Yield why the faults prove too little. A lock has no order to compare, but delayed writes test it."""
    yield from (Finding(Outcome.NOT_TESTED, doubt) for doubt in chaos.doubts)
    shortage = _describe_shortage(file, chaos) if chaos.minimum and not (has_stopped and chaos.tested) else ""
    if file.untested_order and not (file.has_compared or chaos.has_histories):
        if not file.is_of_lock:
            yield Finding(Outcome.ORDER_NOT_TESTED, file.untested_order)
        elif not (chaos.delays_writes and (shortage or has_stopped or chaos.tested_writes >= chaos.required_delays)):
            yield Finding(Outcome.ORDER_NOT_TESTED, " ".join([f"{file.untested_order}.", *chaos.gaps, _LOCK_ADVICE]))
    if shortage:
        yield Finding(Outcome.NOT_TESTED, shortage)


def _has_all_messages(facts: RunFacts) -> bool:
    return facts.expected_messages is not None and facts.file.messages >= facts.expected_messages


def _list_missing_messages(facts: RunFacts) -> list[str]:
    if facts.expected_messages is None or _has_all_messages(facts):
        return []
    return [f"the file has {facts.file.messages:,} of the {facts.expected_messages:,} expected messages"]


def _may_be_done(facts: RunFacts) -> bool:
    """Return whether only the user can tell a hang from clients that have sent everything and never exit."""
    file = facts.file
    state = facts.state
    has_trouble = state.crashed or state.stopped_clients or state.unanswered or file.broken_rules or _list_signs(facts)
    is_idle = file.messages and state.running_clients and state.stalled_seconds
    return bool(is_idle) and not (has_trouble or facts.chaos or facts.expected_messages)


def _list_interruptions(facts: RunFacts) -> list[str]:
    """Return a clause for each fact that keeps a calm run from being finished."""
    state = facts.state
    reasons = [f"{join_names(state.crashed)} crashed"] if state.crashed else []
    if stopped := state.stopped_clients:
        reasons.append(f"{join_names(stopped)} {'were' if stopped[1:] else 'was'} stopped")
    has_stopped = state.stalled_seconds or not state.running_clients
    is_interrupted = bool(reasons or (has_stopped and (state.unanswered or facts.file.has_open_round)))
    if _has_all_messages(facts) and not is_interrupted:
        return []
    if _may_be_done(facts):
        clients = "Some clients" if state.finished_clients else "The clients"
        pause = f"nothing was written for {state.stalled_seconds:,.0f}s"
        if state.is_past:
            return [f"{clients} still ran, but {pause}. If they had more to send, the run hung"]
        return [f"{clients} still run, but {pause}. If they have more to send, the run hangs"]
    if state.unanswered:
        reasons.append(f"{plural(state.unanswered, 'message')} {'has' if state.unanswered == 1 else 'have'} no answer")
    elif running := state.running_clients:
        verbs = ("was", "were") if state.is_past else ("is", "are")
        reasons.append(f"{join_names(running)} {verbs[len(running) > 1]} still running")
    elif facts.file.is_partly_checked and not reasons:
        reasons.append("the nodes went on writing after the part that was checked")
    if reasons and state.stalled_seconds:
        reasons[-1] += f". Nothing was written for {state.stalled_seconds:,.0f}s"
    return reasons


def _list_signs(facts: RunFacts) -> list[Finding]:
    """Return what is probably wrong, although no rule can prove it."""
    signs = [*facts.state.problems, *facts.file.problems]
    finished = len(facts.state.finished_clients)
    chaos = facts.chaos if facts.chaos and not facts.chaos.is_recalled else None  # a guess must not change its exit code
    may_have_all = chaos and chaos.clients and (chaos.known_clients <= facts.file.senders or facts.file.may_share_names)
    if 0 < facts.file.senders < finished and not (facts.file.is_lossless or may_have_all):
        signs.append(f"{finished} clients finished, but the file has messages of only {facts.file.senders}")
    return [Finding(Outcome.POSSIBLE_MISTAKE, sign) for sign in signs]


def _describe_stop(facts: RunFacts, chaos: ChaosFacts) -> str:
    """Return what did not go on after the last fault, although it should have; otherwise ""."""
    if chaos.ending == "writing without rounds":
        reason = f"the file still grew, but no round ended after the last {chaos.noun}"
        return f"{reason}. End each round with a line of {len(SEPARATOR.rstrip())} #"
    if (_has_all_messages(facts) or facts.file.messages == chaos.calm_messages) and not facts.file.has_open_round:
        return ""
    if chaos.ending == "stalled":
        clients = ", although clients still ran" if chaos.clients else ""
        untested = f", but not after the last {chaos.untested}" if chaos.untested else ""
        reason = f"the file stopped at {chaos.last_write:.2f} s with {plural(facts.file.messages, 'message')}{clients}."
        reason += f" It grew after {plural(chaos.tested, chaos.noun)}{untested}"
    elif chaos.lagging_clients:
        reason = f"after the last {chaos.noun}, the file grew without a message of client {join_names(chaos.lagging_clients)}"
    else:
        return "chaos has stopped the clients within a round" if facts.file.has_open_round else ""
    if chaos.calm_messages and chaos.calm_messages > facts.file.messages:
        return f"{reason}. The last run without faults wrote {chaos.calm_messages:,}. If that is still right, the run hangs"
    if facts.file.has_open_round or facts.expected_messages:
        return reason
    return f"{reason}. Let a client exit once it has sent everything. If it has not, the nodes are stuck"


def _describe_shortage(file: FileFacts, chaos: ChaosFacts) -> str:
    """Return how much more the clients have to send for a verdict; "" if they have sent enough."""
    if chaos.tested < chaos.required_delays:
        remedy = "Run the test right after `up --fresh`, with clients that send at least 20 messages, 0.5 s apart"
        shortage = f"the file grew after only {chaos.tested} of the {chaos.required_delays} delays that a verdict needs"
        if chaos.ending == "finished" and not chaos.tested:
            shortage = "the clients had finished before the first delay"
        return f"{shortage}. {'Raise --for' if chaos.ending == 'writing' else remedy}"
    if chaos.has_histories:
        return ""
    if chaos.ending != "writing" and not chaos.tested:
        cause = "the clients had finished" if chaos.ending == "finished" else "the file had stopped growing"
        return (
            f"{cause} before the first {chaos.noun} ended. Each client has to send at least {chaos.minimum} messages"
            " while chaos runs, for example 200 that are 0.2 s apart"
        )
    counts = chaos.written_by_client
    if 0 < len(counts) < chaos.known_clients and not file.may_share_names:
        return f"the file has messages of only {len(counts)} of the {chaos.known_clients} clients"
    count = chaos.written // max(1, chaos.clients)  # the average has to do if the names do not tell the clients apart
    if 0 < len(counts) <= chaos.clients:
        count = min(count, *counts)
    if count >= chaos.minimum:
        return "" if chaos.tested or chaos.untested else f"no {chaos.noun} could be injected"
    remedy = "Let each client send more" + (" in that time, or raise --for" if chaos.ending == "writing" else "")
    return f"a client got {plural(count, 'message')} written during this test, and a verdict needs {chaos.minimum}. {remedy}"


def _conclude_pass(facts: RunFacts) -> Conclusion:
    file = facts.file
    text = f"{_count_finished(facts, 'and')}{plural(file.messages, 'message')} are in {_count_rounds(file)}"
    chaos = facts.chaos
    if chaos and file.messages == chaos.calm_messages and not _has_all_messages(facts):
        text += ", as many as in the last run without faults. If the clients had more to send, both runs hung"
    if chaos and 0 < file.senders < chaos.clients:
        text += f". But {chaos.clients} services were taken as clients, and the file has only {plural(file.senders, 'name')}."
        text += " That is a mistake unless clients share a name, or the other services send nothing"
    elif file.has_uneven_numbers:
        text += ". But their numbers are not consecutive, which is a mistake if the clients are meant to count"
    if chaos and chaos.tested_writes:
        text += f". In {plural(chaos.tested_writes, 'tested write')}, no second node opened the file"
    elif not file.has_compared:
        text += ". Only the histories were compared: no round has two times, and there are no ENTER and LEAVE lines"
    if chaos and chaos.gaps:
        text += f". {' '.join(chaos.gaps).removesuffix('.')}"
    faults = f" after {plural(chaos.tested, chaos.noun)}" if chaos else ""
    return Conclusion(Outcome.NO_MISTAKE, f"No mistake found{faults}: {text}.", [Finding(Outcome.NO_MISTAKE, text)])


def _count_finished(facts: RunFacts, conjunction: str) -> str:
    count = len(facts.state.finished_clients)
    return f"{plural(count, 'client')} finished, {conjunction} " if count else ""


def _count_rounds(file: FileFacts) -> str:
    return plural(file.rounds, "round" if file.untested_order else "sorted round")


def _describe_content(file: FileFacts) -> str:
    """Return what the file of an unfinished run has."""
    if not file.messages:
        return "The file has no whole message." if file.size else "The nodes have written nothing to the file."
    messages = plural(file.messages, "message")
    counts = sorted(file.by_client.values())
    if counts[1:]:
        each = f"{counts[0]:,}" if counts[0] == counts[-1] else f"{counts[0]:,} to {counts[-1]:,}"
        messages += f", {each} from each of {len(counts)} clients,"
    elif counts:
        messages += " of one client"
    place = "the file, which ends within a round" if file.has_open_round else _count_rounds(file)
    return f"{messages} {'is' if file.messages == 1 else 'are'} in {place}."
