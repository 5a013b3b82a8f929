"""Finds the answers to the five questions about a run of the user's nodes, each on its own. Does no I/O.

A `check_…` function yields all that the facts say on its question, and ends with what it answers if nothing is wrong.
The worst reply is the answer. Jepsen composes its checkers in the same way.
"""

from votesync_cli.result import plural
from votesync_cli.verify.finding import Code, Finding, Findings, Question, on_format, on_messages, on_order, on_run, on_writers
from votesync_cli.verify.readers.quoting import join_names
from votesync_cli.verify.result.message_count import check_count, count_added, describe_shortfall, has_all_messages
from votesync_cli.verify.result.run_facts import FileFacts, IdleNode, RunFacts
from votesync_cli.verify.result.stored_facts import STILL_WRITING, ChaosFacts
from votesync_cli.verify.wording import count_unanswered, make_clause

_ONE_PERMISSION = "by what the nodes printed, only one had the permission at a time"
MAY_BEGIN_LATE = "The nodes hang, or have not begun to write yet."
_NAME_COUNT = "If your program has handled that error, name the number of its messages with --messages."


def check_users_nodes(facts: RunFacts) -> Findings:
    """Yield the findings on all questions, except for broken rules and failed services, which any nodes can have."""
    if not facts.untested_code:
        for check in check_running, check_messages, check_writers, check_order, check_format:
            yield from check(facts)
        return
    code = Code.FAILED_START if facts.has_failed_start else Code.OLD_CODE
    yield on_run(code, make_clause(facts.untested_code), facts.start_error)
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
    if not findings:
        yield _describe_end(facts)


def _describe_end(facts: RunFacts) -> Finding:
    """Return what shows that the nodes have not stopped before their time, or that nothing does."""
    state = facts.state
    chaos = facts.chaos
    have_clients_finished = state.finished_clients and not state.running_clients
    if have_clients_finished and _may_have_given_up(facts):
        text = f"{plural(len(state.finished_clients), 'client')} finished, but may have given up on nodes that hang"
        return on_run(Code.DONE_OR_HANGS, text, advice="Check what the nodes printed last.")
    was_writing = chaos and chaos.ending in STILL_WRITING  # when the test stopped its clients
    if have_clients_finished and state.has_running_nodes and not (was_writing or is_known_to_be_whole(facts)):
        text = f"the clients have finished, but the nodes may hang after {count_added(facts).words}"
        return on_run(Code.DONE_OR_HANGS, text)
    if chaos and chaos.tested:
        return on_run(Code.PASSED, f"the nodes still wrote after {plural(chaos.tested, chaos.noun)}")
    if state.have_nodes_finished:
        return on_run(Code.PASSED, "all nodes finished with exit code 0")
    if have_clients_finished:
        return on_run(Code.PASSED, f"{plural(len(state.finished_clients), 'client')} finished")
    if is_known_to_be_whole(facts):
        ending = facts.down_nodes or "no node has crashed by itself"
        return on_run(Code.PASSED, f"the nodes wrote {count_added(facts).words}, and {ending}")
    if facts.file.has_own_format:
        return on_run(Code.NO_EVIDENCE, "nothing shows that the nodes are done")
    return on_run(Code.NO_EVIDENCE, "it is not known whether any client has finished")


def _describe_idle_run(facts: RunFacts) -> Finding:
    """Return the finding for nodes that run and write nothing more, which is a hang if they are known to have more to write."""
    if facts.file.has_own_format and (shortfall := describe_shortfall(facts)):
        return on_run(Code.HANG, f"the run hangs: {shortfall}")
    text = f"the nodes wrote {count_added(facts).words}, and then stopped"
    if facts.expected_messages > count_added(facts).number:
        text += f", although {facts.expected_messages:,} were expected"
    return on_run(Code.DONE_OR_HANGS, text)


def _check_tracebacks(facts: RunFacts) -> Findings:
    """Yield the tracebacks of nodes that still run, if these may have ended a node's work."""
    if failed := [node for node in facts.state.idle_nodes if has_stopped_after_error(node, facts)]:
        node = failed[0]
        verb = "have" if failed[1:] else "has"
        text = f"{join_names([each.name for each in failed])} printed a traceback, and {verb} not written since"
    elif doubtful := _find_doubtful_error(facts):
        node = doubtful
        text = f"{node.name} printed a traceback. The file has grown since, but it is not known whether {node.name} still wrote"
    else:
        return
    lines = tuple((node.name, line) for line in node.error_lines)
    yield on_run(
        Code.TRACEBACK, f"{text} ({node.error_lines[-1]})", lines, advice="" if facts.expected_messages else _NAME_COUNT
    )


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


def _may_have_given_up(facts: RunFacts) -> bool:
    """Return whether the file is known to be too short, so that the clients' exit code does not show that the nodes went on."""
    return _is_short(facts) or _has_lost_end(facts)


def _is_short(facts: RunFacts) -> bool:
    """Return whether the file is empty, or the run may have added less than expected."""
    return not has_all_messages(facts) if facts.expected_messages else not facts.file.most_messages


def _check_calm_end(facts: RunFacts) -> Findings:
    """Yield each fact that keeps a run without faults from being finished."""
    state = facts.state
    has_stopped = state.stalled_seconds or not state.running_clients
    if has_all_messages(facts) and not (has_stopped and (state.unanswered or facts.file.has_open_round)):
        return
    if state.stopped_clients:
        yield on_run(
            Code.STOPPED, f"{join_names(state.stopped_clients)} {'were' if state.stopped_clients[1:] else 'was'} stopped"
        )
    has_ended_early = state.has_crash or bool(state.stopped_clients)
    if state.stalled_seconds and (state.running_clients or state.unanswered) and not has_ended_early:
        yield _check_stall(facts)
    elif state.unanswered:
        code = Code.POSSIBLE_HANG if has_stopped and not has_ended_early else Code.UNANSWERED
        yield on_run(code, count_unanswered(state.unanswered))
    elif running := state.running_clients:
        verbs = ("was", "were") if state.is_past else ("is", "are")
        yield on_run(Code.STILL_RUNNING, f"{join_names(running)} {verbs[len(running) > 1]} still running")
    elif facts.file.is_partly_checked and not has_ended_early:
        text = "the nodes went on writing after the part that was checked"
        yield on_run(Code.STILL_RUNNING, text, advice="The rest needs a check too.")


def describe_unfinished_work(unanswered: int, *, has_open_round: bool) -> str:
    """Return a clause on what proves a hang, if the file has stopped while clients run or wait; otherwise ""."""
    if unanswered:
        return count_unanswered(unanswered)
    return "the file ends within a round" if has_open_round else ""


def _check_stall(facts: RunFacts) -> Finding:
    """Tell a hang from clients that have sent everything and never exit, as far as the facts do."""
    state = facts.state
    file = facts.file
    pause = f"nothing was written for {state.stalled_seconds:,.0f}s"
    proof = describe_unfinished_work(state.unanswered, has_open_round=file.has_open_round)
    shortfall = describe_shortfall(facts)
    if not (proof or file.size):
        return on_run(Code.POSSIBLE_HANG, f"{pause}, and the file is empty", advice=MAY_BEGIN_LATE)
    if proof or (shortfall and _rules_out_loss(file)):  # otherwise, the clients may have sent them all
        facts_of_hang = ", and ".join(filter(None, (pause, proof)))
        text = "; ".join(filter(None, (facts_of_hang, shortfall)))
        return on_run(Code.HANG, f"the run {'hung' if state.is_past else 'hangs'}: {text}")
    clients = "some clients" if state.finished_clients else "the clients"
    text = f"the nodes wrote {count_added(facts).words}, and then stopped while {clients} still ran"
    return on_run(Code.DONE_OR_HANGS, text)


def _rules_out_loss(file: FileFacts) -> bool:
    """Return whether a lost message would have shown in the file, and none does."""
    return not file.may_have_gaps and (file.is_lossless or file.is_numbered or file.most_messages <= file.senders)


def _check_end_of_chaos(facts: RunFacts, chaos: ChaosFacts) -> Findings:
    """Yield what did not go on after the last fault, although it should have."""
    file = facts.file
    is_within_round = file.has_open_round and not _is_over(facts)
    if chaos.is_cut_short:  # the test has ended there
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
    may_stay_up = facts.file.has_own_format or facts.state.needs_no_clients  # when they are done
    is_whole = has_all_messages(facts) or (may_stay_up and not _is_short(facts))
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
    if not (shortfall := describe_shortfall(facts)):
        return on_run(Code.DONE_OR_HANGS, text)
    text = f"the run hangs: {shortfall}; {text}"
    return on_run(Code.HANG if chaos.ending == "stalled" else Code.POSSIBLE_HANG, text)


def _is_over(facts: RunFacts) -> bool:
    """Return whether the nodes have had the chance to end their last round."""
    if facts.chaos:
        return facts.chaos.ending == "finished" or (facts.chaos.ending == "writing" and not facts.file.rounds)
    return not (facts.state.running_clients or facts.state.has_crash or any(_check_calm_end(facts)))


# --- Is every message there, once? ---


def check_messages(facts: RunFacts) -> Findings:
    """Yield the messages that are missing or may be, and then what the count rests on."""
    file = facts.file
    chaos = facts.chaos
    if _has_lost_end(facts):
        yield on_messages(Code.MISSING_MESSAGES, "the end of the file is missing")
    yield from check_count(facts, has_ended=has_run_ended(facts))
    if file.has_extra_text and _are_counts_uneven(facts):
        yield on_messages(Code.POSSIBLE_LOSS, "a client has fewer messages, and other text may have overwritten one")
    finished = len(facts.state.finished_clients)
    may_have_all = chaos and chaos.clients and (chaos.known_clients <= file.senders or file.may_share_names)
    if 0 < file.senders < finished and not (file.is_lossless or file.unread_lines or may_have_all or has_all_messages(facts)):
        text = f"{finished} clients finished, but the file has messages of only {file.senders}"
        yield on_messages(Code.POSSIBLE_LOSS, text)
    is_compared = file.has_own_format and file.size and facts.expected_messages not in (0, count_added(facts).number)
    if not is_compared:  # otherwise, `check_count` has said all that is known
        yield _count_messages(facts)


def has_run_ended(facts: RunFacts) -> bool:
    """Return whether the nodes have had all the time that they needed, and nobody has stopped them before."""
    state = facts.state
    if chaos := facts.chaos:
        return chaos.ending in ("finished", "stalled") and not chaos.is_cut_short
    if state.stopped_clients or facts.down_nodes:
        return False
    if state.running_clients:
        return bool(state.stalled_seconds)
    if state.may_write and not facts.file.is_lossless:  # clients that await no answer finish before their nodes
        return False
    return bool(state.finished_clients or state.have_nodes_finished or state.idle_nodes or facts.is_only_text)


def _has_lost_end(facts: RunFacts) -> bool:
    """Return whether a finished run has left a round open, and nothing shows that only its separator is missing."""
    file = facts.file
    counts = list(file.by_client.values())
    is_even = len(set(counts)) == 1 and len(counts) >= max(2, len(facts.state.finished_clients))
    is_whole = is_even or file.is_lossless or has_all_messages(facts)
    return file.has_open_round and _is_over(facts) and not is_whole


def _are_counts_uneven(facts: RunFacts) -> bool:
    """Return whether some client has ended with fewer messages than another, and nothing shows that it has sent fewer."""
    is_whole = facts.file.is_lossless or count_added(facts).number == facts.expected_messages
    return len(set(facts.file.by_client.values())) > 1 and _is_over(facts) and not is_whole


def _count_messages(facts: RunFacts) -> Finding:
    """Return how many messages there are. That is a yes only if a lost or a repeated one would have been noticed."""
    file = facts.file
    if not file.most_messages:
        text = "the file has no whole message" if file.size else "the nodes have written nothing to the file"
        if facts.chaos and facts.chaos.tested_writes and not file.size:
            text = "the nodes have emptied the file again"
        return on_messages(Code.EMPTY_FILE, text)
    count = count_added(facts)
    is_expected = 0 < count.number == facts.expected_messages
    if is_expected and file.has_own_format:
        return on_messages(Code.NO_EVIDENCE, f"the nodes wrote {count.words}, as expected, but only their number was checked")
    if is_expected and facts.earlier_count and not file.unread_lines:
        return on_messages(Code.PASSED, f"the nodes wrote {count.words}, as expected")
    if file.unread_lines:
        code = Code.OWN_FORMAT if file.has_own_format else Code.NO_EVIDENCE
        text = f"{file.content}, but only messages in the assignment's format can be counted"
        return on_messages(code, text)
    text = file.content + _describe_shares(file)
    if file.has_damaged_lines:
        return on_messages(Code.NO_EVIDENCE, f"{text}. Others may be in the damaged lines")
    if facts.state.unanswered:
        return on_messages(Code.NO_EVIDENCE, f"{text}. Others were sent, and have no answer")
    if is_expected:
        return on_messages(Code.PASSED, f"{text}, as expected")
    if doubt := _explain_doubtful_count(facts):
        return on_messages(Code.NO_EVIDENCE, f"{text}. {doubt}")
    if file.is_lossless:
        return on_messages(Code.PASSED, f"{text}, as in the histories{' so far' if facts.state.running_clients else ''}")
    so_far = " so far" if facts.chaos and facts.chaos.ending == "writing" else ""
    return on_messages(Code.PASSED, f"{text}, without a gap in their numbers{so_far}")


def _describe_shares(file: FileFacts) -> str:
    """Return what follows the count to say how many messages each client has; "" if that is not known."""
    counts = sorted(file.by_client.values())
    if not counts[1:]:
        return " of one client" if counts else ""
    each = f"{counts[0]:,}" if counts[0] == counts[-1] else f"{counts[0]:,} to {counts[-1]:,}"
    return f", {each} from each of {len(counts)} clients"


def _explain_doubtful_count(facts: RunFacts) -> str:
    """Return a sentence if the count may be right, but a lost message would not have shown; otherwise ""."""
    file = facts.file
    chaos = facts.chaos
    if chaos and 0 < file.senders < chaos.clients:
        text = f"But {chaos.clients} services were taken as clients, and the file has only {plural(file.senders, 'name')}."
        return f"{text} That is a mistake unless clients share a name, or the other services send nothing"
    if file.has_uneven_numbers:
        return "But their numbers are not consecutive, which is a mistake if the clients are meant to count"
    if file.is_numbered and _are_counts_uneven(facts):
        return "That is a mistake unless some clients have really sent fewer"
    if file.is_lossless:
        return ""
    if not file.is_numbered:
        return "A lost one would show only if each client sent the numbers 1, 2, 3 and so on"
    if file.first_number > 1:
        return f"But a client begins with {file.first_number}, so earlier ones may be missing"
    state = facts.state
    has_finished = (state.finished_clients or state.have_nodes_finished) and _is_over(facts) and not state.has_running_nodes
    if has_finished or (chaos and chaos.ending == "writing"):
        return ""
    return "Their numbers have no gap, but later ones may be missing"


# --- Does one node write at a time? ---


def check_writers(facts: RunFacts) -> Findings:
    """Yield how well the run would have shown two writers. The slow test has its own findings."""
    test = facts.last_test
    if test and (findings := [finding for finding in test.findings if finding.question is Question.WRITERS]):
        yield from findings
    elif facts.file.has_checked_writers and test:
        yield on_writers(Code.PASSED, _ONE_PERMISSION)
    elif facts.file.has_checked_writers:
        yield on_writers(Code.NO_EVIDENCE, f"{_ONE_PERMISSION}, but without slow nodes that may be luck")
    else:
        yield on_writers(Code.NO_EVIDENCE, "two writers show only in the test with slow nodes")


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
        yield on_format(Code.PASSED, f"the file has only messages and separators{facts.name_limit()}")
