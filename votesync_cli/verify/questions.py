"""Answers the five questions about a run of the user's nodes, each on its own. Does no I/O, and changes no verdict.

A `check_…` function yields all that the facts say on its question, and ends with what it answers if nothing is wrong.
The worst reply is the answer. Jepsen composes its checkers in the same way.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from enum import IntEnum, auto
from typing import NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.answers import Question, Reply
from votesync_cli.verify.findings import join_names
from votesync_cli.verify.run_facts import STILL_WRITING, ChaosFacts, FileFacts, IdleNode, RunFacts

_HARMLESS_OPENS = "That is correct only if your nodes open the file before their turn, or lock it with flock"
_HARMLESS_WRITES = "That is correct only if your nodes may write to this file outside their turn"
_OUTDATED_READ = "The nodes compute each write from what they have read, so they have to read within their turn"
_LOCK_ADVICE = "To test a lock, print `ENTER <Unix time>` before each write, and `LEAVE <Unix time>` after it"
_ONE_PERMISSION = "by what the nodes printed, only one had the permission at a time"
_NOTHING_WRITTEN = "the nodes have written nothing to the file"
# A rule that is not listed is about the messages.
_QUESTION_OF_RULE = {
    "chaos": Question.RUNS,
    "one-writer": Question.WRITERS,
    **dict.fromkeys(("order", "session-order", "real-time", "majority"), Question.ORDER),
}


class Severity(IntEnum):
    """What a finding means for the whole run. The first one that occurs decides the outcome."""

    OLD_CODE = auto()  # the current code has written none of the file
    MISTAKE = auto()
    UNFINISHED = auto()
    IDLE = auto()  # nothing is written any more, but the clients may be done
    EMPTY_FILE = auto()
    SIGN = auto()  # of a mistake that no rule can prove
    DOUBT = auto()  # the faults prove too little, whatever the file has
    UNTESTED_ORDER = auto()
    TOO_FEW_MESSAGES = auto()  # for a verdict under faults
    IDLE_AFTER_FAULTS = auto()
    NONE = auto()


class Finding(NamedTuple):
    """A reply to a question, and a clause with the facts that support it."""

    reply: Reply
    text: str
    severity: Severity = Severity.NONE


Findings = Iterator[Finding]


def list_findings(question: Question, facts: RunFacts) -> list[Finding]:
    """Return all that the facts say on a question. There is at least one finding."""
    if facts.untested_code and not (facts.chaos and facts.chaos.failures):
        if question is not Question.RUNS:
            return [Finding(Reply.NOT_TESTED, "the current code has written none of the file")]
        reply = Reply.NO if facts.has_failed_start else Reply.NOT_TESTED
        return [Finding(reply, facts.untested_code.removesuffix("."), Severity.OLD_CODE)]
    broken_rules = [
        Finding(Reply.NO, clause, Severity.MISTAKE)
        for rule, clause in facts.file.broken_rules.items()
        if _QUESTION_OF_RULE.get(rule, Question.MESSAGES) is question
    ]
    return [*broken_rules, *_CHECKS[question](facts)]


# --- Does it start, and keep running? ---


def check_running(facts: RunFacts) -> Findings:
    """Yield the crashes, the errors, and why the run has not finished."""
    state = facts.state
    chaos = facts.chaos
    if chaos:
        failures = [failure for failure in chaos.failures if failure != chaos.proven_writers]
        yield from (Finding(Reply.NO, failure, Severity.MISTAKE) for failure in failures)
        yield from _check_end_of_chaos(facts, chaos)
    else:
        yield from _check_calm_end(facts)
    yield from (Finding(Reply.PROBABLY_NOT, problem, Severity.SIGN) for problem in _list_errors(facts))
    for problem in state.late_problems:
        yield Finding(
            Reply.NOT_TESTED, f"{problem} since the test. That is a mistake unless a stop of another service caused it"
        )
    # The error may be older than the test, or a node's way to wait for its peers. So it leaves the exit code alone.
    if state.restart_errors and chaos:
        yield from (Finding(Reply.NOT_TESTED, error) for error in state.restart_errors)
    elif state.restart_errors:
        yield from (Finding(Reply.PROBABLY_NOT, error, Severity.SIGN) for error in state.restart_errors)
    elif doubtful := _find_doubtful_error(facts):
        text = f"{doubtful.name} printed a traceback ({doubtful.error_lines[-1]}). The file has grown since"
        yield Finding(Reply.NOT_TESTED, f"{text}, but it is not known whether {doubtful.name} still wrote, or had died")
    elif state.finished_clients and not state.running_clients and _may_have_given_up(facts):
        text = f"{plural(len(state.finished_clients), 'client')} finished, but may have given up on nodes that hang"
        yield Finding(Reply.NOT_TESTED, f"{text}. Check what the nodes printed last")
    elif chaos and chaos.tested:
        yield Finding(Reply.YES, f"the nodes still wrote after {plural(chaos.tested, chaos.noun)}")
    elif state.have_nodes_finished:
        yield Finding(Reply.YES, "all nodes finished with exit code 0")
    elif state.finished_clients and not state.running_clients:
        yield Finding(Reply.YES, f"{plural(len(state.finished_clients), 'client')} finished")
    elif facts.expected_messages and _has_all_messages(facts):
        yield Finding(Reply.YES, "nothing has crashed")
    elif facts.file.has_own_format:
        yield Finding(Reply.NOT_TESTED, "nothing shows that the nodes are done")
    else:
        yield Finding(Reply.NOT_TESTED, "it is not known whether any client has finished")


def _list_errors(facts: RunFacts) -> Sequence[str]:
    """Return a clause for each kind of error of a service, except for the crashes that `_check_calm_end` names."""
    state = facts.state
    if state.crashed:
        return (state.problems or [f"{join_names(state.crashed)} crashed"]) if facts.chaos else ()
    errors = {node.name: node.error_lines[-1] for node in state.idle_nodes if has_stopped_after_error(node, facts)}
    if not errors:
        return state.problems
    verb = "have" if len(errors) > 1 else "has"
    text = f"{join_names(list(errors))} printed a traceback, and {verb} not written since ({next(iter(errors.values()))})"
    return [*state.problems, text]


def _find_doubtful_error(facts: RunFacts) -> IdleNode | None:
    """Return a node after whose traceback somebody has written, unless a traced test has seen who that was."""
    if (facts.chaos and facts.chaos.last_write_by_node) or is_known_to_be_whole(facts):
        return None
    nodes = (node for node in facts.state.idle_nodes if node.error_lines and node.error_at)
    return next((node for node in nodes if not has_stopped_after_error(node, facts)), None)


def has_stopped_after_error(node: IdleNode, facts: RunFacts) -> bool:
    """Return whether a node is known not to have written after its traceback. Otherwise it may have handled the error."""
    last_writes = facts.chaos.last_write_by_node if facts.chaos else {}
    written_at = last_writes.get(node.name, 0.0) if last_writes else facts.state.written_at
    return bool(node.error_lines) and node.error_at > written_at and not is_known_to_be_whole(facts)


def is_known_to_be_whole(facts: RunFacts) -> bool:
    """Return whether the expected number or the histories show that the nodes have nothing more to write."""
    if facts.expected_messages:
        return _has_all_messages(facts)
    return facts.file.is_lossless and not (facts.state.running_clients or facts.state.unanswered)


def may_hang(facts: RunFacts) -> bool:
    """Return whether the file has stopped while services still run, and nothing shows that they are done."""
    state = facts.state
    has_stopped = state.idle_nodes and state.needs_no_clients
    return bool(has_stopped or (facts.chaos and facts.chaos.ending == "stalled")) and not is_known_to_be_whole(facts)


def may_lack_messages(facts: RunFacts) -> bool:
    """Return whether the file is short of the expected messages or, without such a number, has fewer of some client."""
    return not is_known_to_be_whole(facts) and (_may_have_given_up(facts) or _are_counts_uneven(facts))


def _has_all_messages(facts: RunFacts) -> bool:
    return facts.expected_messages is not None and facts.file.most_messages >= facts.expected_messages


def _may_have_given_up(facts: RunFacts) -> bool:
    """Return whether the file is known to be too short, so that the clients' exit code does not show that the nodes went on."""
    return facts.file.most_messages < (facts.expected_messages or 1) or _has_lost_end(facts)


def _check_calm_end(facts: RunFacts) -> Findings:
    """Yield each fact that keeps a run without faults from being finished."""
    state = facts.state
    if state.crashed:
        yield Finding(Reply.NO, f"{join_names(state.crashed)} crashed", Severity.UNFINISHED)
    if stopped := state.stopped_clients:
        yield Finding(
            Reply.NOT_TESTED, f"{join_names(stopped)} {'were' if stopped[1:] else 'was'} stopped", Severity.UNFINISHED
        )
    has_ended_early = bool(state.crashed or stopped)
    has_stopped = state.stalled_seconds or not state.running_clients
    if _has_all_messages(facts) and not (has_stopped and (state.unanswered or facts.file.has_open_round)):
        return
    if state.stalled_seconds and (state.running_clients or state.unanswered) and not has_ended_early:
        yield _check_stall(facts)
    elif state.unanswered:
        reply = Reply.PROBABLY_NOT if has_stopped and not has_ended_early else Reply.NOT_TESTED
        yield Finding(reply, _count_unanswered(state.unanswered), Severity.UNFINISHED)
    elif running := state.running_clients:
        verbs = ("was", "were") if state.is_past else ("is", "are")
        yield Finding(Reply.NOT_TESTED, f"{join_names(running)} {verbs[len(running) > 1]} still running", Severity.UNFINISHED)
    elif facts.file.is_partly_checked and not has_ended_early:
        yield Finding(Reply.NOT_TESTED, "the nodes went on writing after the part that was checked", Severity.UNFINISHED)


def _count_unanswered(count: int) -> str:
    return f"{plural(count, 'message')} {'has' if count == 1 else 'have'} no answer"


def _check_stall(facts: RunFacts) -> Finding:
    """Tell a hang from clients that have sent everything and never exit, as far as the facts do."""
    state = facts.state
    file = facts.file
    pause = f"nothing was written for {state.stalled_seconds:,.0f}s"
    if nodes := state.stopped_nodes:  # the assignment does not require that the others go on
        text = f"{join_names(nodes)} {'were' if nodes[1:] else 'was'} killed or stopped, and {pause}"
        return Finding(Reply.NOT_TESTED, text, Severity.UNFINISHED)
    run, have, hangs = ("ran", "had", "hung") if state.is_past else ("run", "have", "hangs")
    if state.unanswered:
        proof = _count_unanswered(state.unanswered)
    elif file.has_open_round:
        proof = "the file ends within a round"
    elif not file.size:
        proof = f"the clients still {run}"
    elif facts.expected_messages and _rules_out_loss(file):  # otherwise, the clients may have sent them all
        proof = "clients that still run have more to send"
    else:
        clients = "some clients" if state.finished_clients else "the clients"
        text = f"{clients} still {run}, but {pause}. If they {have} more to send, the run {hangs}"
        return Finding(Reply.NOT_TESTED, text, Severity.IDLE)
    return Finding(Reply.NO, f"the run {hangs}: {pause}, and {proof}", Severity.UNFINISHED)


def _rules_out_loss(file: FileFacts) -> bool:
    """Return whether a lost message would have shown in the file, and none does."""
    return not file.problems and (file.is_lossless or file.is_numbered or file.most_messages <= file.senders)


def _check_end_of_chaos(facts: RunFacts, chaos: ChaosFacts) -> Findings:
    """Yield what did not go on after the last fault, although it should have."""
    file = facts.file
    is_within_round = file.has_open_round and not _is_over(facts)
    if chaos.two_writers:  # the test has ended there
        return
    if chaos.ending == "writing without rounds" and file.rounds:
        text = f"the file still grew, but no round ended after the last {chaos.noun}"
        yield Finding(Reply.PROBABLY_NOT, text, Severity.UNFINISHED)
    elif _has_file_stopped(facts, chaos):
        yield _check_stop(facts, chaos)
    elif is_within_round:
        yield Finding(Reply.NOT_TESTED, "chaos has stopped the clients within a round", Severity.UNFINISHED)
    elif (chaos.ending == "stalled" or may_hang(facts)) and _may_be_done(facts, chaos):
        yield Finding(Reply.NOT_TESTED, "the file has stopped growing. If the nodes had more to write, the run hangs")


def _has_file_stopped(facts: RunFacts, chaos: ChaosFacts) -> bool:
    """Return whether the file, or some client's part of it, has stopped although it is not known to be whole."""
    is_whole = _has_all_messages(facts) or facts.file.most_messages == chaos.calm_messages or _may_be_done(facts, chaos)
    return (chaos.ending == "stalled" or bool(chaos.lagging_clients)) and (facts.file.has_open_round or not is_whole)


def _may_be_done(facts: RunFacts, chaos: ChaosFacts) -> bool:
    """Return whether nothing says that the nodes of a declared file have more to write. They need not exit."""
    is_short = facts.file.most_messages < max(1, facts.expected_messages or 0, chaos.calm_messages or 0)
    return not is_short and (facts.file.has_own_format or facts.state.needs_no_clients)


def _check_stop(facts: RunFacts, chaos: ChaosFacts) -> Finding:
    """Tell a hang under faults from clients that have sent everything and never exit, as far as the facts do."""
    file = facts.file
    if chaos.ending == "stalled":
        clients = ", although clients still ran" if chaos.clients else ""
        untested = f", but not after the last {chaos.untested}" if chaos.untested else ""
        text = f"the file stopped at {chaos.last_write:.2f} s with {file.content}{clients}."
        text += f" It grew after {plural(chaos.tested, chaos.noun)}{untested}"
    else:
        text = f"after the last {chaos.noun}, the file grew without a message of client {join_names(chaos.lagging_clients)}"
    if file.has_open_round:
        return Finding(Reply.NO, f"the run hangs within a round: {text}", Severity.UNFINISHED)
    if chaos.calm_messages and chaos.calm_messages > file.most_messages:
        text += f". The last run without faults wrote {chaos.calm_messages:,}. If that is still right, the run hangs"
        return Finding(Reply.PROBABLY_NOT, text, Severity.IDLE_AFTER_FAULTS)
    if facts.expected_messages:
        return Finding(Reply.PROBABLY_NOT, f"the run seems to hang: {text}", Severity.IDLE_AFTER_FAULTS)
    text += ". Let a client exit once it has sent everything. If it has not, the run hangs"
    return Finding(Reply.NOT_TESTED, text, Severity.IDLE_AFTER_FAULTS)


def _is_over(facts: RunFacts) -> bool:
    """Return whether the nodes have had the chance to end their last round."""
    if facts.chaos:
        return facts.chaos.ending == "finished" or (facts.chaos.ending == "writing" and not facts.file.rounds)
    return not (facts.state.running_clients or any(_check_calm_end(facts)))


# --- Is every message there, once? ---


def check_messages(facts: RunFacts) -> Findings:
    """Yield the messages that are missing or may be, and then what the count rests on."""
    file = facts.file
    chaos = facts.chaos
    if _has_lost_end(facts):
        yield Finding(Reply.NO, "the end of the file is missing", Severity.MISTAKE)
    has_ended = not chaos or (chaos.ending in ("finished", "stalled") and not chaos.two_writers)
    if has_ended and facts.expected_messages and not _has_all_messages(facts):
        count = f"only {file.content} for" if file.unread_lines else f"{file.messages:,} of"
        text = f"the file has {count} the {facts.expected_messages:,} expected messages"
        has_known_cause = facts.state.crashed or facts.state.restart_errors or _list_errors(facts)
        if file.is_numbered and not (facts.state.running_clients or has_known_cause):
            text += ". Their numbers have no gap, so the nodes may have hung while the clients went on"
        yield Finding(Reply.NO, text, Severity.UNFINISHED)
    if file.has_extra_text and _are_counts_uneven(facts):
        yield Finding(Reply.PROBABLY_NOT, "a client has fewer messages, and other text may have overwritten one", Severity.SIGN)
    yield from (Finding(Reply.PROBABLY_NOT, problem, Severity.SIGN) for problem in file.problems)
    finished = len(facts.state.finished_clients)
    # A guess must not change the exit code of `chaos`.
    may_have_all = (
        chaos and not chaos.is_recalled and chaos.clients and (chaos.known_clients <= file.senders or file.may_share_names)
    )
    if 0 < file.senders < finished and not (file.is_lossless or file.unread_lines or may_have_all):
        text = f"{finished} clients finished, but the file has messages of only {file.senders}"
        yield Finding(Reply.PROBABLY_NOT, text, Severity.SIGN)
    yield _count_messages(facts)


def _has_lost_end(facts: RunFacts) -> bool:
    """Return whether a finished run has left a round open, and nothing shows that only its separator is missing."""
    file = facts.file
    counts = list(file.by_client.values())
    is_even = len(set(counts)) == 1 and len(counts) >= max(2, len(facts.state.finished_clients))
    is_whole = is_even or file.is_lossless or (facts.expected_messages and _has_all_messages(facts))
    return file.has_open_round and _is_over(facts) and not is_whole


def _are_counts_uneven(facts: RunFacts) -> bool:
    """Return whether some client has ended with fewer messages than another, and nothing shows that it has sent fewer."""
    is_whole = facts.file.is_lossless or facts.file.messages == facts.expected_messages
    return len(set(facts.file.by_client.values())) > 1 and _is_over(facts) and not is_whole


def _count_messages(facts: RunFacts) -> Finding:
    """Return how many messages there are. That is a yes only if a lost or a repeated one would have been noticed."""
    file = facts.file
    if not file.most_messages:
        text = "the file has no whole message" if file.size else _NOTHING_WRITTEN
        if facts.chaos and facts.chaos.tested_writes and not file.size:
            text = "the nodes have emptied the file again"
        return Finding(Reply.NOT_TESTED, text, Severity.NONE if facts.chaos else Severity.EMPTY_FILE)
    text = file.content
    if file.unread_lines:
        return Finding(Reply.NOT_TESTED, f"{text}, but only messages in the assignment's format can be counted")
    counts = sorted(file.by_client.values())
    if counts[1:]:
        each = f"{counts[0]:,}" if counts[0] == counts[-1] else f"{counts[0]:,} to {counts[-1]:,}"
        text += f", {each} from each of {len(counts)} clients"
    elif counts:
        text += " of one client"
    if doubt := _explain_doubtful_count(facts):
        return Finding(Reply.NOT_TESTED, f"{text}{doubt}")
    if file.is_lossless:
        return Finding(Reply.YES, f"{text}, as in the histories{' so far' if facts.state.running_clients else ''}")
    if facts.expected_messages == file.messages:
        return Finding(Reply.YES, f"{text}, as expected")
    if not file.is_numbered:
        return Finding(Reply.NOT_TESTED, f"{text}. To see a lost one, let each client send the numbers 1, 2, 3 and so on")
    if file.first_number > 1:
        return Finding(
            Reply.NOT_TESTED, f"{text}. But a client begins with {file.first_number}, so earlier ones may be missing"
        )
    if facts.chaos and facts.chaos.ending == "writing":
        return Finding(Reply.YES, f"{text}, without a gap in their numbers so far")
    if not (facts.state.finished_clients or facts.state.have_nodes_finished) or not _is_over(facts):
        return Finding(Reply.NOT_TESTED, f"{text}. Their numbers have no gap, but the clients may have more to send")
    return Finding(Reply.YES, f"{text}, without a gap in their numbers. Check that they sent no more")


def _explain_doubtful_count(facts: RunFacts) -> str:
    """Return what follows the count if that is odd, but may be right; otherwise ""."""
    file = facts.file
    chaos = facts.chaos
    if chaos and 0 < file.senders < chaos.clients:
        text = f". But {chaos.clients} services were taken as clients, and the file has only {plural(file.senders, 'name')}."
        return f"{text} That is a mistake unless clients share a name, or the other services send nothing"
    if file.has_damaged_lines:
        return ". Others may be in the damaged lines"
    if file.has_uneven_numbers:
        return ". But their numbers are not consecutive, which is a mistake if the clients are meant to count"
    if facts.state.unanswered:
        return ". Others were sent, and have no answer"
    if file.is_numbered and _are_counts_uneven(facts):
        return ". Check that some clients have really sent fewer"
    if facts.expected_messages and file.messages > facts.expected_messages:
        return f". That is more than the {facts.expected_messages:,} expected ones"
    if chaos and file.messages == chaos.calm_messages and not _has_all_messages(facts):
        return ", as many as in the last run without faults. If the clients had more to send, both runs hung"
    return ""


# --- Does one node write at a time? ---


def check_writers(facts: RunFacts) -> Findings:
    """Yield two writers that were seen, or else how well the run would have shown them."""
    file = facts.file
    chaos = facts.chaos
    yield from (Finding(Reply.PROBABLY_NOT, problem, Severity.SIGN) for problem in file.writer_problems)
    if chaos and chaos.two_writers:
        if chaos.proven_writers or file.broken_rules.keys() & {"order", "one-writer"}:
            yield Finding(Reply.NO, chaos.proven_writers or chaos.two_writers, Severity.MISTAKE)
        else:
            yield Finding(Reply.PROBABLY_NOT, f"{chaos.two_writers}. {_explain_sign(chaos)}", Severity.SIGN)
        return
    if chaos:
        yield from (Finding(Reply.NOT_TESTED, doubt, Severity.DOUBT) for doubt in chaos.doubts)
        if shortage := _describe_shortage(facts, chaos):
            yield Finding(Reply.NOT_TESTED, shortage, Severity.TOO_FEW_MESSAGES)
    yield from _check_compared_writers(file, chaos)


def _check_compared_writers(file: FileFacts, chaos: ChaosFacts | None) -> Findings:
    """Yield how well the run would have shown two writers. That is a yes only if the writes of two nodes were compared."""
    gaps = " ".join(chaos.gaps if chaos else ()).removesuffix(".")
    if chaos and chaos.tested_writers == 1:
        is_all_untested = not (file.has_checked_writers or (file.messages and not file.unread_lines))
        text = f"no two writers could be compared. {gaps}" if gaps else "no two writers could be compared"
        yield Finding(Reply.NOT_TESTED, text, Severity.DOUBT if is_all_untested else Severity.NONE)
    elif chaos and 0 < chaos.tested_writes < chaos.required_delays:
        text = f"only {plural(chaos.tested_writes, 'write')} could be tested"
        yield Finding(Reply.NOT_TESTED, f"{text}. {gaps}" if gaps else text)
    elif chaos and chaos.tested_writes:
        writers = f" of {plural(chaos.tested_writers, 'node')}" if chaos.tested_writers else ""
        seen = "came to write" if chaos.is_traced else "opened the file for writing"
        text = f"in {plural(chaos.tested_writes, 'tested write')}{writers}, no second node {seen}"
        yield Finding(Reply.YES, f"{text}. {gaps}" if gaps else text)
    elif gaps:
        yield Finding(Reply.NOT_TESTED, _make_clause(gaps))
    elif file.has_checked_writers and chaos:
        yield Finding(Reply.YES, _ONE_PERMISSION)
    elif file.has_checked_writers:
        yield Finding(Reply.NOT_TESTED, f"{_ONE_PERMISSION}, but without slow nodes that may be luck")
    else:
        yield Finding(Reply.NOT_TESTED, "two writers show only in the test with slow nodes")


def _explain_sign(chaos: ChaosFacts) -> str:
    """Return why a lost update is suspected, or which correct program would have shown two writers too."""
    if chaos.is_lost_update:
        return _OUTDATED_READ
    return _HARMLESS_WRITES if chaos.is_traced else _HARMLESS_OPENS


def _make_clause(sentences: str) -> str:
    return sentences[0].lower() + sentences[1:].removesuffix(".")


def _describe_shortage(facts: RunFacts, chaos: ChaosFacts) -> str:
    """Return how much more the clients have to send for a verdict; "" if they have sent enough, or the file has stopped."""
    if not chaos.minimum or (chaos.tested and _has_file_stopped(facts, chaos)):
        return ""
    if chaos.tested < chaos.required_delays:
        load = "a dozen writes" if facts.state.needs_no_clients else "clients that send at least 20 messages, 0.5 s apart"
        start = "a project that is down" if facts.state.needs_no_clients else "--fresh"
        remedy = f"The test needs {load}" if chaos.has_started_nodes else f"The test needs {start}, and {load}"
        shortage = f"the file grew after only {chaos.tested} of the {chaos.required_delays} delays that a verdict needs"
        if chaos.ending == "finished" and not chaos.tested:
            shortage = f"the {'nodes' if facts.state.needs_no_clients else 'clients'} had finished before the first delay"
        if chaos.has_started_nodes and chaos.gaps and not (chaos.tested or chaos.writes_by_node):
            return _make_clause(chaos.gaps[0])  # the run has seen whether the file changed, and why no write was held
        if chaos.has_awaited_download:
            remedy = "The test had to wait for the download of an image. Add --fresh"
        return f"{shortage}. {'Raise --for' if chaos.ending in STILL_WRITING else remedy}"
    if chaos.has_histories:
        return ""
    if chaos.ending != "writing" and not chaos.tested:
        cause = "the clients had finished" if chaos.ending == "finished" else "the file had stopped growing"
        return (
            f"{cause} before the first {chaos.noun} ended. Each client has to send at least {chaos.minimum} messages"
            " while chaos runs, for example 200 that are 0.2 s apart"
        )
    has_no_messages = facts.file.unread_lines or (chaos.tested_writes and facts.state.needs_no_clients and not facts.file.size)
    return "" if has_no_messages else _describe_missing_load(facts.file, chaos)


def _describe_missing_load(file: FileFacts, chaos: ChaosFacts) -> str:
    """Return which client has written too little during the faults; "" if none has."""
    counts = chaos.written_by_client
    if 0 < len(counts) < chaos.known_clients and not file.may_share_names:
        return f"the file has messages of only {len(counts)} of the {chaos.known_clients} clients"
    count = chaos.written // max(1, chaos.clients)  # the average has to do if the names do not tell the clients apart
    if 0 < len(counts) <= chaos.clients:
        count = min(count, *counts)
    if count >= chaos.minimum:
        return "" if chaos.tested or chaos.untested else f"no {chaos.noun} could be injected"
    remedy = "Let each client send more" + (" in that time, or raise --for" if chaos.ending in STILL_WRITING else "")
    return f"a client got {plural(count, 'message')} written during this test, and a verdict needs {chaos.minimum}. {remedy}"


# --- Does the earliest timestamp go first? ---


def check_order(facts: RunFacts) -> Findings:
    """Yield whether the rounds had any times to compare. A lock has none, and delayed writes test it instead."""
    file = facts.file
    chaos = facts.chaos
    if not file.most_messages:
        yield Finding(Reply.NOT_TESTED, "there is no message to sort")
    elif not file.untested_order:
        yield Finding(Reply.YES, f"{plural(file.rounds, 'round')} {'is' if file.rounds == 1 else 'are'} sorted by timestamp")
    elif chaos and (file.has_compared or chaos.has_histories or _is_order_irrelevant(facts, chaos)):
        yield Finding(Reply.NOT_TESTED, file.untested_order)
    else:
        advice = f". {_LOCK_ADVICE}" if chaos and file.is_of_lock else ""
        yield Finding(Reply.NOT_TESTED, file.untested_order + advice, Severity.UNTESTED_ORDER)


def _is_order_irrelevant(facts: RunFacts, chaos: ChaosFacts) -> bool:
    """Return whether the delayed writes of a lock take the place of its order, or a hang or too few messages matter more."""
    file = facts.file
    is_delayed_lock = file.is_of_lock and chaos.delays_writes
    if chaos.two_writers or _describe_shortage(facts, chaos) or _has_file_stopped(facts, chaos):
        return is_delayed_lock or bool(file.format_differences)
    return is_delayed_lock and chaos.tested_writes >= chaos.required_delays


# --- Is the file in the assignment's format? ---


def check_format(facts: RunFacts) -> Findings:
    """Yield how the file differs from the assignment's example. That is no mistake of the nodes' coordination."""
    file = facts.file
    yield from (Finding(Reply.NO, difference) for difference in file.format_differences)
    if file.has_open_round and _is_over(facts) and not _has_lost_end(facts):
        yield Finding(Reply.NO, "the last round does not end with a line of 56 #")
    if file.has_own_format:
        yield Finding(Reply.NOT_TESTED, "the format is your own, which is no mistake")
    elif file.has_damaged_lines:
        yield Finding(Reply.NOT_TESTED, "some lines are damaged")
    elif not file.rounds:
        yield Finding(Reply.NOT_TESTED, "the file has no whole round")
    else:
        yield Finding(Reply.YES, "the file has only messages and separators")


_CHECKS: dict[Question, Callable[[RunFacts], Findings]] = {
    Question.RUNS: check_running,
    Question.MESSAGES: check_messages,
    Question.WRITERS: check_writers,
    Question.ORDER: check_order,
    Question.FORMAT: check_format,
}
