"""Collects all findings about a run, and lets `decide` turn them into its result. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from votesync_cli.verify.answers import FAILURES, Code, Finding, Question, Reply
from votesync_cli.verify.conclusion import (
    NEEDS_EVERYTHING,
    NEEDS_FORMAT,
    NEEDS_MESSAGES,
    NEEDS_ONE_WRITER,
    Conclusion,
    NodeRow,
    Result,
    decide,
)
from votesync_cli.verify.findings import join_names
from votesync_cli.verify.mistakes import MAY_BE_MISSING
from votesync_cli.verify.own_nodes import check_own_nodes
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.questions import (
    Findings,
    check_users_nodes,
    count_unanswered,
    has_stopped_after_error,
    may_hang,
    may_lack_messages,
    on_messages,
    on_run,
    on_writers,
)
from votesync_cli.verify.run_facts import ChaosFacts, RunFacts

_REPEATED_CLIENTS = (
    "the clients had finished, so chaos started them again, which your nodes need not support."
    " Let them still be sending when it begins, for example 200 messages that are 0.2 s apart"
)
_SEEN_ONLY_BY_CHAOS = (Code.CRASH, Code.RESTART, Code.REPEATED_CLIENTS, Code.SIDE_EFFECT)


def decide_outcome(facts: RunFacts) -> Conclusion:
    """Return what a run has shown. Every command that gives a result takes it from here."""
    found = [*_check_any_nodes(facts), *(check_own_nodes(facts) if facts.is_built_in else check_users_nodes(facts))]
    if facts.chaos and facts.chaos.has_repeated_clients and not facts.is_built_in:
        found = list(map(_excuse_repetition, found))
    found = list(_excuse_crashes(_add_observations(found, facts), facts))
    if facts.is_strict:
        found += _check_strictly(facts)
    conclusion = decide(found, _choose_needs(facts))
    if facts.is_only_text and conclusion.result is Result.PASS and not facts.is_strict:
        has_evidence = any(RULES[rule].needs for rule in (*facts.file.passed_rules, *facts.file.partly_checked_rules))
        rests_on = "the text and the evidence that you have named were" if has_evidence else "the text was"
        conclusion = conclusion._replace(clause=f"{conclusion.clause}, but only {rests_on} checked")
    return conclusion._replace(idle_nodes=list(_describe_idle_nodes(facts)))


def _choose_needs(facts: RunFacts) -> Sequence[Question]:
    if facts.is_strict:
        return NEEDS_EVERYTHING
    if facts.is_only_text:
        return NEEDS_FORMAT
    if facts.file.has_own_format or (facts.chaos and facts.chaos.delays_writes):
        return NEEDS_ONE_WRITER
    return NEEDS_MESSAGES


def _check_any_nodes(facts: RunFacts) -> Findings:
    """Yield the broken rules, the failed services and the doubts, whoever has written the nodes."""
    file = facts.file
    state = facts.state
    yield from (Finding.of_broken_rule(rule, clause) for rule, clause in file.broken_rules.items())
    for problem in file.problems:
        if problem != MAY_BE_MISSING or file.messages != facts.expected_messages:  # a client need not count by one
            yield on_messages(Code.POSSIBLE_LOSS, problem)
    yield from (on_writers(Code.POSSIBLE_TWO_WRITERS, problem) for problem in file.writer_problems)
    if chaos := facts.chaos:
        yield from (on_run(Code.CRASH, crash) for crash in chaos.crashes)
        yield from (on_run(Code.HANG, failure) for failure in chaos.failures)
        yield from (on_run(Code.TOO_LITTLE_LOAD, doubt) for doubt in chaos.doubts)
    if state.crashed and not (chaos and chaos.crashes):
        yield on_run(Code.CRASH, f"{join_names(state.crashed)} crashed")
    elif not state.crashed:
        yield from (on_run(Code.TRACEBACK, problem) for problem in state.problems)
    yield from (on_run(Code.RESTART, error) for error in state.restart_errors)
    if facts.may_be_stale:
        yield on_messages(Code.STALE_COPY, "this copy may be stale: it could not be brought up to date from the swarm")


def _check_strictly(facts: RunFacts) -> Findings:
    """Yield what only --strict counts against a run."""
    file = facts.file
    if facts.state.unanswered:
        yield on_run(Code.UNANSWERED, count_unanswered(facts.state.unanswered))
    if facts.is_repaired:
        yield on_run(Code.REPAIRED, "the file was changed in this run, and the nodes have repaired it")
    if file.unchecked_rules:
        yield on_messages(Code.NO_EVIDENCE, f"--strict needs a full check of {', '.join(file.unchecked_rules)}")
    elif file.is_partly_checked:
        yield on_messages(Code.NO_EVIDENCE, "--strict needs evidence for the end of the file too")


def _excuse_repetition(finding: Finding) -> Finding:
    """Return a finding of a run whose clients were started twice, which a correct program need not survive."""
    if finding.answer in FAILURES and finding.code not in (Code.BROKEN_RULE, Code.OTHER_FORMAT):
        return Finding.of(finding.question, Code.REPEATED_CLIENTS, f"{finding.text}. But {_REPEATED_CLIENTS}")
    return finding


def _excuse_crashes(found: Sequence[Finding], facts: RunFacts) -> Findings:
    """Yield the findings, with a doubt in place of each crash that the slow test may have caused, now or earlier."""
    was_excused = any(each.code is Code.SIDE_EFFECT for each in facts.observations)
    excuse = facts.chaos.crash_excuse if facts.chaos else ""
    crashes = [each for each in found if each.code is Code.CRASH and (excuse or was_excused)]
    yield from (each for each in found if each not in crashes)
    if crashes and excuse:
        yield on_run(Code.SIDE_EFFECT, f"{'; '.join(each.text for each in crashes)}. The test may have caused that: {excuse}")


def select_observations(conclusion: Conclusion, chaos: ChaosFacts) -> list[Finding]:
    """Return the findings of `chaos` that a later check of its run cannot find again.

    If `chaos` has passed a run and ended it while it still wrote, only it knows how the run stood. A hang that rests on the
    number of `--messages` is left to the number that a later check is given.
    """
    has_ended_run = chaos.ending == "writing" and (chaos.has_started_nodes or (chaos.stops_clients and chaos.has_clients))
    has_passed_run = has_ended_run and conclusion.result is Result.PASS
    is_short = any(finding.code is Code.MISSING_MESSAGES for finding in conclusion.findings)
    codes = _SEEN_ONLY_BY_CHAOS if is_short else (*_SEEN_ONLY_BY_CHAOS, Code.HANG)
    observations = []
    for finding in conclusion.findings:
        if finding.question is Question.WRITERS:
            is_observed = finding.code is not Code.BROKEN_RULE
        else:
            is_standing = has_passed_run and finding.answer is Reply.YES and finding.question in NEEDS_MESSAGES
            is_observed = is_standing or finding.code in codes or finding.text in chaos.failures
        if is_observed:
            observations.append(finding)
    return observations


def _add_observations(found: Sequence[Finding], facts: RunFacts) -> list[Finding]:
    """Return the findings with those of an earlier test. What that has seen replaces "not tested", and nothing else."""
    untested = {each.question for each in found if each.answer is Reply.NOT_TESTED}
    if facts.untested_code:
        untested.clear()
    elif facts.expected_messages:  # the test may not have known that number
        untested &= {Question.WRITERS}
    has_crash = any(each.code is Code.CRASH for each in found)
    failures = [each for each in facts.observations if each.answer in FAILURES and not (has_crash and each.code is Code.CRASH)]
    answers = [each for each in facts.observations if each.answer not in FAILURES and each.question in untested]
    answered = {each.question for each in (*failures, *answers)}
    kept = [each for each in found if each.answer is not Reply.NOT_TESTED or each.question not in answered]
    return [*kept, *failures, *answers]


def _describe_idle_nodes(facts: RunFacts) -> Iterator[NodeRow]:
    """Yield a row for each node, if the file has stopped and they may hang, or one of them may have died."""
    nodes = facts.state.idle_nodes
    failed = [node for node in nodes if has_stopped_after_error(node, facts)]
    if facts.untested_code or not (failed or may_hang(facts) or may_lack_messages(facts)):
        return
    chaos = facts.chaos
    for node in nodes:
        writes = ""
        if chaos and chaos.writes_by_node:
            writes = f"{chaos.writes_by_node.get(node.name, 0):,}{'' if chaos.last_write_by_node else ' or more'}"
        yield NodeRow(node.name, writes, node.last_line, node.error_lines if node in failed else ())
