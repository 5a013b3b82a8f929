"""Turns the facts about a run into findings, and lets `decide` give the result. Does no I/O."""

from collections.abc import Iterator, Mapping
from itertools import pairwise

from votesync_cli.verify.decision import Conclusion, NodeRow, decide
from votesync_cli.verify.finding import FAILURES, Code, Finding, Findings, Question, Step, on_messages, on_run
from votesync_cli.verify.result.message_count import count_added
from votesync_cli.verify.result.own_nodes import check_own_nodes
from votesync_cli.verify.result.questions import (
    MAY_BEGIN_LATE,
    check_users_nodes,
    describe_unfinished_work,
    has_stopped_after_error,
    may_hang,
    may_lack_messages,
)
from votesync_cli.verify.result.run_facts import RunFacts
from votesync_cli.verify.result.stored_facts import FileState
from votesync_cli.verify.wording import count_unanswered


def judge_run(facts: RunFacts, steps: Mapping[Step, str] | None = None) -> Conclusion:
    """Return what a run has shown. Every command that gives a result takes it from here."""
    findings = [*facts.service_findings, *_check_history(facts)]
    if facts.file.is_gone:
        findings += [
            Finding(question, Code.EMPTY_FILE, "the file of this run is gone, or was not recorded") for question in Question
        ]
    else:
        findings += _excuse_late_start(facts) if facts.may_be_custom else check_own_nodes(facts)
    findings += _check_file(facts)
    return decide(findings, _choose_needs(facts), steps)._replace(idle_nodes=list(_describe_idle_nodes(facts)))


def _excuse_late_start(facts: RunFacts) -> Findings:
    """Yield the findings on the user's nodes. If those still run and have not begun to write, a shortfall proves nothing."""
    state = facts.state
    has_begun = count_added(facts).number or facts.turns.seen or facts.file.has_open_round or state.unanswered
    for finding in check_users_nodes(facts):
        is_excused = finding.code in (Code.HANG, Code.MISSING_MESSAGES) and state.has_running_nodes and not has_begun
        text = f"the nodes have written nothing, and {facts.expected_messages:,} were expected"
        yield Finding(finding.question, Code.POSSIBLE_HANG, text, advice=MAY_BEGIN_LATE) if is_excused else finding


def _choose_needs(facts: RunFacts) -> set[Question]:
    """Return the questions for which this check needs a "yes"."""
    if facts.is_strict:
        return set(Question)
    needs = {Question.RUNS, Question.MESSAGES}
    if facts.is_only_text:
        needs = {Question.FORMAT}
    elif facts.file.has_own_format or (facts.is_test and facts.tests[-1].delays_writes):
        needs = {Question.RUNS, Question.WRITERS}
    is_only_counted = facts.file.has_own_format and count_added(facts).number == facts.expected_messages
    return needs | {Question.MESSAGES} if facts.expected_messages and not is_only_counted else needs


def _check_history(facts: RunFacts) -> Findings:
    """Yield what the tests of this run have seen, and the hangs that a start or a stop has ended.

    A pause that the nodes have ended by themselves was no hang.
    """
    for test in facts.tests:
        is_own = facts.is_test and test is facts.tests[-1]
        yield from (finding for finding in test.findings if is_own or finding.answer in FAILURES)
        if test is not facts.chaos and test.ending == "stalled" and test.ends_within_round and not test.is_cut_short:
            yield test.blame(on_run(Code.HANG, f"the run hung earlier, within a round, after the last {test.noun} of chaos"))
    numbers = [facts.expected_messages, *(state.expected for state in reversed(facts.file_states))]
    expected = next(filter(None, numbers), 0)
    for state, following in pairwise(facts.file_states):
        is_ended = state.starts != following.starts or (state.size and not following.size)
        if state.has_stopped and is_ended and (proof := _prove_hang(state, expected)):
            yield on_run(Code.HANG, f"the run hung earlier: nothing was written for {state.quiet_seconds:,.0f}s, and {proof}")


def _prove_hang(state: FileState, expected: int) -> str:
    """Return a clause on what a file lacked when it had stopped, or ""."""
    due = min(state.expected, expected)  # a number that was raised since may include what a later start was to add
    if state.added and state.added < due:
        return f"the nodes had written only {state.added:,} of the {due:,} that were expected"
    return describe_unfinished_work(state.unanswered, has_open_round=state.has_open_round)


def _check_file(facts: RunFacts) -> Findings:
    """Yield the broken rules and the signs of a mistake, whoever has written the nodes, and what only --strict counts."""
    file = facts.file
    yield from (Finding.of_broken_rule(rule, clause) for rule, clause in file.broken_rules.items())
    count = count_added(facts).number
    for sign in file.signs:
        if sign.is_repetition and 0 < facts.expected_messages < count and not facts.earlier_count:
            text = f"{sign.text}, and the file has {count:,} where {facts.expected_messages:,} were expected"
            yield facts.blame(on_messages(Code.BROKEN_RULE, text, sign.lines))
        elif not (sign.is_gap and count == facts.expected_messages):
            yield sign
    if facts.may_be_stale:
        yield on_messages(Code.STALE_COPY, "this copy may be stale: it could not be brought up to date from the swarm")
    if not facts.is_strict:
        return
    if facts.state.unanswered:
        yield on_run(Code.UNANSWERED, count_unanswered(facts.state.unanswered))
    if facts.is_repaired:
        yield on_run(Code.REPAIRED, "the file was changed in this run, and the nodes have repaired it")
    if file.unchecked_rules:
        yield on_messages(Code.NO_EVIDENCE, f"--strict needs a full check of {', '.join(file.unchecked_rules)}")
    elif file.is_partly_checked:
        yield on_messages(Code.NO_EVIDENCE, "--strict needs evidence for the end of the file too")


def _describe_idle_nodes(facts: RunFacts) -> Iterator[NodeRow]:
    """Yield a row for each node, if the file has stopped and they may hang, or one of them may have died."""
    nodes = facts.state.idle_nodes
    has_failed = any(has_stopped_after_error(node, facts) for node in nodes)
    if facts.untested_code or not (has_failed or may_hang(facts) or may_lack_messages(facts)):
        return
    chaos = facts.chaos
    for node in nodes:
        writes = ""
        if chaos and chaos.writes_by_node:
            writes = f"{chaos.writes_by_node.get(node.name, 0):,}{'' if chaos.last_write_by_node else ' or more'}"
        yield NodeRow(node.name, writes, node.last_line, node.error_lines if has_stopped_after_error(node, facts) else ())
