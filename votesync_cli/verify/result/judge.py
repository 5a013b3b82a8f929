"""Turns the facts about a run into findings, and lets `decide` give the result. Does no I/O."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import pairwise

from votesync_cli.result import plural
from votesync_cli.verify.decision import Conclusion, NodeRow, Result, decide
from votesync_cli.verify.finding import FAILURES, Code, Finding, Findings, Question, Reply, Step, on_messages, on_run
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
from votesync_cli.verify.result.stored_facts import ChaosFacts, FileState
from votesync_cli.verify.wording import count_unanswered

STARTED_EMPTY = "with --fresh, the nodes have started with an empty file"
_REPEATED_CLIENTS = "chaos had started the finished clients again, which your nodes need not support"
_KEEP_SENDING = "Let the clients still be sending when chaos begins, for example 200 messages that are 0.2 s apart."
_NOT_COUNTED = "nothing shows that each message is in the file once"
_SHORTFALLS = (Code.HANG, Code.MISSING_MESSAGES)


def judge_run(facts: RunFacts, steps: Mapping[Step, str] | None = None) -> Conclusion:
    """Return what a run has shown. Every command that gives a result takes it from here, and only this applies excuses."""
    present = list(_check_file(facts))
    if facts.file.is_gone:
        present += [Finding(each, Code.EMPTY_FILE, "the file of this run is gone, or was not recorded") for each in Question]
    else:
        present[:0] = check_users_nodes(facts) if facts.may_be_custom else check_own_nodes(facts)
    found = [
        *facts.service_findings,
        *_check_history(facts),
        *((_excuse_shortfall(each, facts), facts.last_test) for each in present),
    ]
    findings = [excuse_failure(finding, test, facts.crash_remedy) for finding, test in found]
    conclusion = decide(findings, _choose_needs(facts), steps)._replace(idle_nodes=list(_describe_idle_nodes(facts)))
    clause = _summarize(conclusion, facts)
    return conclusion._replace(sentence=f"{conclusion.result}: {clause}.")


def _excuse_shortfall(finding: Finding, facts: RunFacts) -> Finding:
    """Return a doubt in place of a hang that is seen now, if a node is down, or the user's nodes have not begun to write."""
    state = facts.state
    if facts.down_nodes and facts.may_be_custom and finding.code in (*_SHORTFALLS, Code.POSSIBLE_HANG, Code.DONE_OR_HANGS):
        return Finding(finding.question, Code.STOPPED, f"{facts.down_nodes}, and the file has stopped")
    has_begun = count_added(facts).number or facts.turns.seen or facts.file.has_open_round or state.unanswered
    if finding.code in _SHORTFALLS and facts.may_be_custom and state.has_running_nodes and not has_begun:
        text = f"the nodes have written nothing, and {facts.expected_messages:,} were expected"
        return Finding(finding.question, Code.POSSIBLE_HANG, text, advice=MAY_BEGIN_LATE)
    return finding


def excuse_failure(finding: Finding, test: ChaosFacts | None, fresh_remedy: str = "") -> Finding:
    """Return a doubt in place of a failure that votesync may have caused, by the `test` during it or by --fresh."""
    excuse = STARTED_EMPTY if fresh_remedy else test and test.crash_excuse
    if excuse and finding.code in (Code.CRASH, Code.RESTART):
        text = f"{finding.text}, but votesync may have caused that: {excuse}"
        return replace(finding, code=Code.SIDE_EFFECT, text=text, advice=fresh_remedy)
    is_repetition = finding.is_repetition and finding.code is Code.BROKEN_RULE
    if test and test.has_repeated_clients and (finding.code in (*_SHORTFALLS, Code.CRASH, Code.RESTART) or is_repetition):
        return replace(
            finding, code=Code.REPEATED_CLIENTS, text=f"{finding.text}, but {_REPEATED_CLIENTS}", advice=_KEEP_SENDING
        )
    return finding


def _summarize(conclusion: Conclusion, facts: RunFacts) -> str:
    """Return the clause of the result's line, which leaves to the table above it what that shows."""
    file = facts.file
    has_answers = facts.may_be_custom and not facts.is_only_text
    if conclusion.result is not Result.PASS:
        if not has_answers or conclusion.reason in (Code.OLD_CODE, Code.FAILED_START):
            return conclusion.clause
        first, _, rest = conclusion.clause.partition("; ")[0].partition(". ")
        return _NOT_COUNTED if rest and conclusion.reason is Code.NO_EVIDENCE and file.content in first else first
    if has_answers:
        untested = sum(each.answer is not Reply.YES for each in conclusion.answers)
        rest = f", and {untested} could not be tested" if untested else ""
        return f"{count_added(facts).words.removeprefix('the file in ')}; {len(Question) - untested} answers are yes{rest}"
    partly = len(file.partly_checked_rules)
    counts = {"could be checked only in part": partly, "could not be checked": len(file.unchecked_rules) - partly}
    held = "1 rule holds" if len(file.passed_rules) == 1 else f"{len(file.passed_rules)} rules hold"
    *parts, last = held, *(f"{count} {words}" for words, count in counts.items() if count and not facts.name_limit())
    rules = f"{', '.join(parts)}, and {last}" if parts else last + facts.name_limit()
    faults = f" and {plural(facts.chaos.tested, facts.chaos.noun)}" if facts.chaos else ""
    events = [finding.text for finding, _ in facts.service_findings]
    return "; ".join([plural(file.messages, "message") + faults, rules, *events])


def _choose_needs(facts: RunFacts) -> set[Question]:
    """Return the questions for which this check needs a "yes"."""
    if facts.is_strict:
        return set(Question)
    needs = {Question.RUNS, Question.MESSAGES}
    if facts.is_only_text:
        needs = {Question.FORMAT}
    elif facts.file.has_own_format or (facts.is_test and facts.tests[-1].delays_writes):
        needs = {Question.RUNS, Question.WRITERS}
    if facts.is_test and not (facts.chaos or facts.tests[-1].delays_writes):  # the calm run of `test`, which slow ones follow
        needs.discard(Question.WRITERS)
    is_only_counted = facts.file.has_own_format and count_added(facts).number == facts.expected_messages
    return needs | {Question.MESSAGES} if facts.expected_messages and not is_only_counted else needs


def _check_history(facts: RunFacts) -> Iterator[tuple[Finding, ChaosFacts | None]]:
    """Yield what the tests of this run have seen, and the hangs that a start or a stop has ended.

    A pause that the nodes have ended by themselves was no hang.
    """
    for test in facts.tests:
        is_own = facts.is_test and test is facts.tests[-1]
        yield from ((finding, test) for finding in test.findings if is_own or finding.answer in FAILURES)
        if is_own and test.ending == "crashed":
            yield on_run(Code.STOPPED, f"the test is incomplete, because {facts.down_nodes or 'a node was down'}"), test
        if test is not facts.chaos and test.ending == "stalled" and test.ends_within_round and not test.is_cut_short:
            yield on_run(Code.HANG, f"the run hung earlier, within a round, after the last {test.noun} of chaos"), test
    numbers = [facts.expected_messages, *(state.expected for state in reversed(facts.file_states))]
    expected = next(filter(None, numbers), 0)
    for state, following in pairwise(facts.file_states):
        is_ended = state.starts != following.starts or (state.size and not following.size)
        if state.has_stopped and is_ended and (proof := _prove_hang(state, expected)):
            yield (
                on_run(Code.HANG, f"the run hung earlier: nothing was written for {state.quiet_seconds:,.0f}s, and {proof}"),
                None,
            )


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
            yield on_messages(Code.BROKEN_RULE, text, sign.lines, is_repetition=True)
        elif not (sign.is_gap and count == facts.expected_messages):
            yield sign
    if facts.may_be_stale:
        yield on_messages(Code.STALE_COPY, "this copy may be stale: it could not be brought up to date from the swarm")
    if not facts.is_strict:
        return
    yield from (replace(each, code=Code.KILLED) for each, _ in facts.service_findings if each.code is Code.PASSED)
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
