"""Finds the answers to the five questions about a run of the user's nodes, each on its own. Does no I/O.

A `check_…` function yields all that the facts say on its question, and ends with what it answers if nothing is wrong.
The worst reply is the answer. Jepsen composes its checkers in the same way.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from votesync_cli.result import plural
from votesync_cli.verify.answers import Code, Finding, Question
from votesync_cli.verify.findings import join_names
from votesync_cli.verify.run_facts import STILL_WRITING, ChaosFacts, FileFacts, IdleNode, RunFacts

_HARMLESS_OPENS = "That is correct only if your nodes open the file before their turn, or lock it with flock"
_WRITE_IN_TURN = "A node may write to this file only within its turn"
_READ_IN_TURN = "The nodes compute each write from what they have read, so they have to read within their turn"
_ONE_PERMISSION = "by what the nodes printed, only one had the permission at a time"
_INEXACT_COUNT = "If your nodes rewrite the file, only the slow test counts their turns, and it may not have seen all"
_EARLIER_LINES = "The file has that many only with the lines from before the test, which do not count"
_NOTHING_WRITTEN = "the nodes have written nothing to the file"

Findings = Iterator[Finding]
on_run = partial(Finding.of, Question.RUNS)
on_messages = partial(Finding.of, Question.MESSAGES)
on_writers = partial(Finding.of, Question.WRITERS)
on_order = partial(Finding.of, Question.ORDER)
on_format = partial(Finding.of, Question.FORMAT)


def check_users_nodes(facts: RunFacts) -> Findings:
    """Yield the findings on all questions, except for broken rules and failed services, which any nodes can have."""
    if not facts.untested_code:
        for check in check_running, check_messages, check_writers, check_order, check_format:
            yield from check(facts)
        return
    yield on_run(Code.FAILED_START if facts.has_failed_start else Code.OLD_CODE, _make_clause(facts.untested_code))
    for on_question in on_messages, on_writers, on_order, on_format:
        yield on_question(Code.NO_EVIDENCE, "the current code has written none of the file")
    yield from (on_format(Code.OTHER_FORMAT, difference) for difference in facts.file.format_differences)


# --- Does it start, and keep running? ---


def check_running(facts: RunFacts) -> Findings:
    """Yield the errors, and why the run has not finished."""
    state = facts.state
    chaos = facts.chaos
    findings = list(_check_end_of_chaos(facts, chaos) if chaos else _check_calm_end(facts))
    if not findings and (may_hang(facts) or (state.idle_nodes and may_lack_messages(facts))):
        findings.append(_describe_idle_run(facts))
    yield from findings
    yield from _check_tracebacks(facts)
    if chaos and not chaos.delays_writes and (shortage := _describe_shortage(facts, chaos)):
        yield on_run(Code.TOO_LITTLE_LOAD, shortage)
    if not findings:
        yield _describe_end(facts)


def _describe_end(facts: RunFacts) -> Finding:
    """Return what shows that the nodes have not stopped before their time, or that nothing does."""
    state = facts.state
    chaos = facts.chaos
    have_clients_finished = state.finished_clients and not state.running_clients
    if have_clients_finished and _may_have_given_up(facts):
        text = f"{plural(len(state.finished_clients), 'client')} finished, but may have given up on nodes that hang"
        return on_run(Code.DONE_OR_HANGS, f"{text}. Check what the nodes printed last")
    if chaos and chaos.tested:
        return on_run(Code.PASSED, f"the nodes still wrote after {plural(chaos.tested, chaos.noun)}")
    if state.have_nodes_finished:
        return on_run(Code.PASSED, "all nodes finished with exit code 0")
    if have_clients_finished:
        return on_run(Code.PASSED, f"{plural(len(state.finished_clients), 'client')} finished")
    if is_known_to_be_whole(facts):
        return on_run(Code.PASSED, f"the nodes wrote {describe_count(facts)}, and nothing has crashed")
    if facts.file.has_own_format:
        return on_run(Code.NO_EVIDENCE, "nothing shows that the nodes are done")
    return on_run(Code.NO_EVIDENCE, "it is not known whether any client has finished")


def _describe_idle_run(facts: RunFacts) -> Finding:
    """Return the finding for nodes that run and write nothing more, which is a hang if they are known to have more to write."""
    text = f"the nodes wrote {describe_count(facts)}, and then stopped"
    if facts.expected_messages and facts.file.has_own_format and _is_count_exact(facts):
        return on_run(Code.HANG, f"the run hangs: {text}, but {facts.expected_messages:,} were expected")
    return on_run(Code.DONE_OR_HANGS, text)


def _check_tracebacks(facts: RunFacts) -> Findings:
    """Yield the tracebacks of nodes that still run, if these may have ended a node's work."""
    nodes = facts.state.idle_nodes
    if errors := {node.name: node.error_lines[-1] for node in nodes if has_stopped_after_error(node, facts)}:
        verb = "have" if len(errors) > 1 else "has"
        text = f"{join_names(list(errors))} printed a traceback, and {verb} not written since ({next(iter(errors.values()))})"
        yield on_run(Code.TRACEBACK, text)
    elif doubtful := _find_doubtful_error(facts):
        name = doubtful.name
        text = f"{name} printed a traceback ({doubtful.error_lines[-1]}). The file has grown since"
        yield on_run(Code.TRACEBACK, f"{text}, but it is not known whether {name} still wrote, or had died")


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
        return has_all_messages(facts)
    return facts.file.is_lossless and not (facts.state.running_clients or facts.state.unanswered)


def may_hang(facts: RunFacts) -> bool:
    """Return whether the file has stopped while services still run, and nothing shows that they are done."""
    state = facts.state
    has_stopped = state.idle_nodes and state.needs_no_clients
    return bool(has_stopped or (facts.chaos and facts.chaos.ending == "stalled")) and not is_known_to_be_whole(facts)


def may_lack_messages(facts: RunFacts) -> bool:
    """Return whether the file is short of the expected messages or, without such a number, has fewer of some client."""
    return not is_known_to_be_whole(facts) and (_may_have_given_up(facts) or _are_counts_uneven(facts))


def count_written(facts: RunFacts) -> int:
    """Return the number that `--messages` is compared with. In the user's own format, it may be that of the lines or turns."""
    file = facts.file
    turns = facts.turns
    if not (file.has_own_format and turns.seen):
        return file.most_messages
    counts = (_count_new_lines(facts), turns.seen, turns.seen + turns.first_contents)
    usual = turns.seen if _hides_turns(facts) else counts[0]
    return next((count for count in counts if count == facts.expected_messages), usual)


def _count_new_lines(facts: RunFacts) -> int:
    return facts.file.most_messages - facts.turns.earlier_lines


def _hides_turns(facts: RunFacts) -> bool:
    """Return whether a file of the user's own is more than appended lines."""
    return facts.turns.is_rewritten or facts.file.is_binary or facts.turns.seen > _count_new_lines(facts)


def _is_count_exact(facts: RunFacts) -> bool:
    """Return whether too small a count proves anything. The user may have meant lines or turns, so both must be too few."""
    if not facts.file.has_own_format:
        return True
    if _hides_turns(facts):
        return facts.turns.is_complete and (facts.file.is_binary or facts.file.most_messages < (facts.expected_messages or 0))
    return bool(facts.turns.seen) and facts.expected_messages != facts.file.most_messages  # with the earlier lines


def describe_count(facts: RunFacts) -> str:
    """Return `count_written` in words."""
    count = count_written(facts)
    if count == facts.file.most_messages:
        return facts.file.content
    if count == _count_new_lines(facts):
        return plural(count, "new line")
    text = f"the file in {plural(count, 'turn')}"
    if not facts.turns.first_contents:
        return text
    return f"{text} after its first content" if count == facts.turns.seen else f"{text}, if its first content counts"


def has_all_messages(facts: RunFacts) -> bool:
    """Return whether the user has said how many messages there are, and the file has that many."""
    return bool(facts.expected_messages and count_written(facts) >= facts.expected_messages)


def _may_have_given_up(facts: RunFacts) -> bool:
    """Return whether the file is known to be too short, so that the clients' exit code does not show that the nodes went on."""
    return count_written(facts) < (facts.expected_messages or 1) or _has_lost_end(facts)


def _check_calm_end(facts: RunFacts) -> Findings:
    """Yield each fact that keeps a run without faults from being finished."""
    state = facts.state
    has_stopped = state.stalled_seconds or not state.running_clients
    if has_all_messages(facts) and not (has_stopped and (state.unanswered or facts.file.has_open_round)):
        return
    if stopped := state.stopped_clients:
        yield on_run(Code.STOPPED, f"{join_names(stopped)} {'were' if stopped[1:] else 'was'} stopped")
    has_ended_early = bool(state.crashed or stopped)
    if state.stalled_seconds and (state.running_clients or state.unanswered) and not has_ended_early:
        yield _check_stall(facts)
    elif state.unanswered:
        code = Code.POSSIBLE_HANG if has_stopped and not has_ended_early else Code.UNANSWERED
        yield on_run(code, count_unanswered(state.unanswered))
    elif running := state.running_clients:
        verbs = ("was", "were") if state.is_past else ("is", "are")
        yield on_run(Code.STILL_RUNNING, f"{join_names(running)} {verbs[len(running) > 1]} still running")
    elif facts.file.is_partly_checked and not has_ended_early:
        yield on_run(Code.STILL_RUNNING, "the nodes went on writing after the part that was checked")


def count_unanswered(count: int) -> str:
    """Return a clause on so many messages without an answer."""
    return f"{plural(count, 'message')} {'has' if count == 1 else 'have'} no answer"


def _check_stall(facts: RunFacts) -> Finding:
    """Tell a hang from clients that have sent everything and never exit, as far as the facts do."""
    state = facts.state
    file = facts.file
    pause = f"nothing was written for {state.stalled_seconds:,.0f}s"
    if nodes := state.stopped_nodes:  # the assignment does not require that the others go on
        text = f"{join_names(nodes)} {'were' if nodes[1:] else 'was'} killed or stopped, and {pause}"
        return on_run(Code.STOPPED, text)
    run, hangs = ("ran", "hung") if state.is_past else ("run", "hangs")
    if state.unanswered:
        proof = count_unanswered(state.unanswered)
    elif file.has_open_round:
        proof = "the file ends within a round"
    elif not file.size:
        proof = f"the clients still {run}"
    elif facts.expected_messages and _rules_out_loss(file):  # otherwise, the clients may have sent them all
        proof = "clients that still run have more to send"
    else:
        clients = "some clients" if state.finished_clients else "the clients"
        return on_run(
            Code.DONE_OR_HANGS, f"the nodes wrote {describe_count(facts)}, and then stopped while {clients} still ran"
        )
    return on_run(Code.HANG, f"the run {hangs}: {pause}, and {proof}")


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
        yield on_run(Code.POSSIBLE_HANG, text)
    elif _has_file_stopped(facts, chaos):
        yield _check_stop(facts, chaos)
    elif is_within_round:
        yield on_run(Code.STOPPED, "chaos has stopped the clients within a round")


def _has_file_stopped(facts: RunFacts, chaos: ChaosFacts) -> bool:
    """Return whether the file, or some client's part of it, has stopped although it is not known to be whole."""
    is_short = count_written(facts) < (facts.expected_messages or 1)
    may_be_done = not is_short and (facts.file.has_own_format or facts.state.needs_no_clients)  # such nodes need not exit
    is_whole = has_all_messages(facts) or may_be_done
    return (chaos.ending == "stalled" or bool(chaos.lagging_clients)) and (facts.file.has_open_round or not is_whole)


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
        return on_run(Code.HANG, f"the run hangs within a round: {text}")
    if facts.expected_messages and _is_count_exact(facts):
        return on_run(Code.HANG if chaos.ending == "stalled" else Code.POSSIBLE_HANG, f"the run hangs: {text}")
    return on_run(Code.DONE_OR_HANGS, text)


def _is_over(facts: RunFacts) -> bool:
    """Return whether the nodes have had the chance to end their last round."""
    if facts.chaos:
        return facts.chaos.ending == "finished" or (facts.chaos.ending == "writing" and not facts.file.rounds)
    return not (facts.state.running_clients or facts.state.crashed or any(_check_calm_end(facts)))


# --- Is every message there, once? ---


def check_messages(facts: RunFacts) -> Findings:
    """Yield the messages that are missing or may be, and then what the count rests on."""
    file = facts.file
    chaos = facts.chaos
    if _has_lost_end(facts):
        yield on_messages(Code.MISSING_MESSAGES, "the end of the file is missing")
    yield from check_expected_count(facts, has_ended=has_run_ended(facts))
    if file.has_extra_text and _are_counts_uneven(facts):
        yield on_messages(Code.POSSIBLE_LOSS, "a client has fewer messages, and other text may have overwritten one")
    finished = len(facts.state.finished_clients)
    may_have_all = chaos and chaos.clients and (chaos.known_clients <= file.senders or file.may_share_names)
    if 0 < file.senders < finished and not (file.is_lossless or file.unread_lines or may_have_all or has_all_messages(facts)):
        yield on_messages(Code.POSSIBLE_LOSS, f"{finished} clients finished, but the file has messages of only {file.senders}")
    yield _count_messages(facts)


def has_run_ended(facts: RunFacts) -> bool:
    """Return whether the nodes have had all the time that they needed, and nobody has stopped them before."""
    state = facts.state
    if chaos := facts.chaos:
        return chaos.ending in ("finished", "stalled") and not chaos.two_writers
    if state.stopped_clients or state.stopped_nodes:
        return False
    if state.running_clients:
        return bool(state.stalled_seconds)
    if state.may_write and not facts.file.is_lossless:  # clients that await no answer finish before their nodes
        return False
    return bool(state.finished_clients or state.have_nodes_finished or state.idle_nodes or facts.is_only_text)


def check_expected_count(facts: RunFacts, *, has_ended: bool) -> Findings:
    """Yield how the file differs from the number of `--messages`. It may lack some until the writing `has_ended`."""
    expected = facts.expected_messages
    count = count_written(facts)
    if not expected or count == expected:
        return
    text = f"the nodes wrote {describe_count(facts)}, and {expected:,} were expected"
    if count > expected:
        yield on_messages(Code.EXTRA_MESSAGES, text)
    elif has_ended and _is_count_exact(facts):
        yield on_messages(Code.MISSING_MESSAGES, text)
    elif has_ended:
        reason = _EARLIER_LINES if expected == facts.file.most_messages else _INEXACT_COUNT
        yield on_messages(Code.POSSIBLE_LOSS, f"{text}. {reason}")
    elif not facts.chaos:  # which ends a run that still writes
        yield on_run(Code.STILL_RUNNING, text)


def _has_lost_end(facts: RunFacts) -> bool:
    """Return whether a finished run has left a round open, and nothing shows that only its separator is missing."""
    file = facts.file
    counts = list(file.by_client.values())
    is_even = len(set(counts)) == 1 and len(counts) >= max(2, len(facts.state.finished_clients))
    is_whole = is_even or file.is_lossless or has_all_messages(facts)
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
        return on_messages(Code.EMPTY_FILE, text)
    text = file.content
    if file.has_own_format and count_written(facts) == facts.expected_messages:
        return on_messages(Code.PASSED, f"the nodes wrote {describe_count(facts)}, as expected")
    if file.unread_lines:
        code = Code.OWN_FORMAT if file.has_own_format else Code.NO_EVIDENCE
        return on_messages(code, f"{text}, but only messages in the assignment's format can be counted")
    text += _describe_shares(file)
    if facts.expected_messages == file.messages and not (file.has_damaged_lines or facts.state.unanswered):
        return on_messages(Code.PASSED, f"{text}, as expected")
    if doubt := _explain_doubtful_count(facts):
        return on_messages(Code.NO_EVIDENCE, f"{text}{doubt}")
    if file.is_lossless:
        return on_messages(Code.PASSED, f"{text}, as in the histories{' so far' if facts.state.running_clients else ''}")
    if not file.is_numbered:
        return on_messages(Code.NO_EVIDENCE, f"{text}. To see a lost one, let each client send the numbers 1, 2, 3 and so on")
    if file.first_number > 1:
        text += f". But a client begins with {file.first_number}, so earlier ones may be missing"
        return on_messages(Code.NO_EVIDENCE, text)
    if facts.chaos and facts.chaos.ending == "writing":
        return on_messages(Code.PASSED, f"{text}, without a gap in their numbers so far")
    if not (facts.state.finished_clients or facts.state.have_nodes_finished) or not _is_over(facts):
        return on_messages(Code.NO_EVIDENCE, f"{text}. Their numbers have no gap, but the clients may have more to send")
    return on_messages(Code.PASSED, f"{text}, without a gap in their numbers")


def _describe_shares(file: FileFacts) -> str:
    """Return what follows the count to say how many messages each client has; "" if that is not known."""
    counts = sorted(file.by_client.values())
    if not counts[1:]:
        return " of one client" if counts else ""
    each = f"{counts[0]:,}" if counts[0] == counts[-1] else f"{counts[0]:,} to {counts[-1]:,}"
    return f", {each} from each of {len(counts)} clients"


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
    return ""


# --- Does one node write at a time? ---


def check_writers(facts: RunFacts) -> Findings:
    """Yield two writers that were seen, or else how well the run would have shown them. A lease is named in any case."""
    note = facts.chaos.lease_note.removesuffix(".") if facts.chaos else ""
    for finding in _find_writers(facts):
        yield finding._replace(text=f"{finding.text}. {note}") if note else finding


def _find_writers(facts: RunFacts) -> Findings:
    chaos = facts.chaos
    if chaos and chaos.two_writers:
        yield _judge_two_writers(facts.file, chaos)
    elif chaos and chaos.objections:
        yield from chaos.objections
    elif chaos and chaos.delays_writes and (shortage := _describe_shortage(facts, chaos)):
        yield on_writers(Code.TOO_LITTLE_LOAD, shortage)
    else:
        yield _check_compared_writers(facts.file, chaos)


def _judge_two_writers(file: FileFacts, chaos: ChaosFacts) -> Finding:
    """Return what the slow test has found. A lease shows only who opens the file, so that needs other evidence."""
    if chaos.is_lost_update:
        return on_writers(Code.LOST_UPDATE, f"{chaos.two_writers}. {_READ_IN_TURN}", chaos.last_steps)
    if chaos.is_traced or chaos.proven_writers or file.broken_rules.keys() & {"order", "one-writer"}:
        return on_writers(Code.TWO_WRITERS, f"{chaos.proven_writers or chaos.two_writers}. {_WRITE_IN_TURN}", chaos.last_steps)
    return on_writers(Code.POSSIBLE_TWO_WRITERS, f"{chaos.two_writers}. {_HARMLESS_OPENS}", chaos.last_steps)


def _check_compared_writers(file: FileFacts, chaos: ChaosFacts | None) -> Finding:
    """Return how well the run would have shown two writers. That is a yes only if the writes of two nodes were compared."""
    gaps = " ".join(chaos.gaps if chaos else ()).removesuffix(".")
    suffix = f". {gaps}" if gaps else ""
    if chaos and chaos.tested_writers == 1:
        return on_writers(Code.NO_EVIDENCE, f"no two writers could be compared{suffix}")
    if chaos and 0 < chaos.tested_writes < chaos.required_delays:
        return on_writers(Code.TOO_LITTLE_LOAD, f"only {plural(chaos.tested_writes, 'write')} could be tested{suffix}")
    if chaos and chaos.tested_writes:
        writes = f"{plural(chaos.tested_writes, 'tested write')} of {plural(chaos.tested_writers, 'node')}"
        seen = "came to write" if chaos.is_traced else "opened the file for writing"
        return on_writers(Code.PASSED, f"in {writes}, no second node {seen}{suffix}")
    if gaps:
        return on_writers(Code.NO_EVIDENCE, _make_clause(gaps))
    if file.has_checked_writers and chaos:
        return on_writers(Code.PASSED, _ONE_PERMISSION)
    if file.has_checked_writers:
        return on_writers(Code.NO_EVIDENCE, f"{_ONE_PERMISSION}, but without slow nodes that may be luck")
    return on_writers(Code.NO_EVIDENCE, "two writers show only in the test with slow nodes")


def _make_clause(sentences: str) -> str:
    """Return sentences as a clause. The first word keeps its capital letter if it may be a name."""
    first, _, rest = sentences.removesuffix(".").partition(" ")
    return f"{first.lower() if first.isalpha() and first.istitle() else first} {rest}"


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
    """Yield whether the rounds had any times to compare."""
    file = facts.file
    if not file.most_messages:
        yield on_order(Code.EMPTY_FILE, "there is no message to sort")
    elif file.untested_order:
        yield on_order(Code.OWN_FORMAT if file.has_own_format else Code.NO_EVIDENCE, file.untested_order)
    else:
        yield on_order(Code.PASSED, f"{plural(file.rounds, 'round')} {'is' if file.rounds == 1 else 'are'} sorted by timestamp")


# --- Is the file in the assignment's format? ---


def check_format(facts: RunFacts) -> Findings:
    """Yield how the file differs from the assignment's example."""
    file = facts.file
    yield from (on_format(Code.OTHER_FORMAT, difference) for difference in file.format_differences)
    if file.has_open_round and _is_over(facts) and not _has_lost_end(facts):
        yield on_format(Code.OTHER_FORMAT, "the last round does not end with a line of 56 #")
    if file.has_own_format:
        yield on_format(Code.OWN_FORMAT, f"{file.content} in a format of your own, so no messages are counted or sorted")
    elif file.has_damaged_lines:
        yield on_format(Code.NO_EVIDENCE, "some lines are damaged")
    elif not file.size:
        yield on_format(Code.EMPTY_FILE, "the file is empty, so there is nothing to check")
    elif not file.rounds:
        yield on_format(Code.NO_EVIDENCE, "the file has no whole round")
    else:
        yield on_format(Code.PASSED, "the file has only messages and separators")
