"""Says in one clause which rules a file passes or violates, and how much of it was checked."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING

from votesync_cli.result import plural
from votesync_cli.verify.promises import RULES

if TYPE_CHECKING:
    from votesync_cli.verify.verdict import Report, Verdict

MAX_NAMED_RULES = 3  # if more rules have no evidence, they are counted instead of named


def describe_report(report: Report, file: str) -> str:
    """Return a clause about `file`, of which this is the report."""
    if report.malformed == "own" and not report.failed:
        return f"{file} has {plural(report.whole_lines, 'line')} in a format of your own, so the order is not tested"
    text = _describe_rules(report, file)
    if unanswered := report.unanswered:
        text += f"; {plural(unanswered, 'message')} {'has' if unanswered == 1 else 'have'} no answer"
    return text


def _describe_rules(report: Report, file: str) -> str:
    counts = f"{plural(report.blocks, 'message')} in {plural(report.rounds, 'round')}"
    if report.last_round > report.rounds:
        counts += ", not counting empty rounds"
    if report.failed:
        return f"{_describe_failure(report.failed, file)} ({counts})"
    if report.unchecked_bytes:
        start = f"The first {report.whole_lines:,} lines of {file} pass {_describe_passed(report)} ({counts})"
        return f"{start}; the evidence does not cover the lines after them"
    if report.size == 0:
        return f"{file} is empty, so there is nothing to check"
    return f"{file} passes {_describe_passed(report)} ({counts})"


def _describe_failure(failed: Sequence[Verdict], file: str) -> str:
    names = ", ".join(verdict.rule for verdict in failed)
    if all(verdict.damaged for verdict in failed):
        damaged = " and ".join(verdict.damaged for verdict in failed)
        return f"Damage in {damaged} violates {names}; nothing is wrong with {file} itself"
    if not any(verdict.rule in RULES for verdict in failed):  # `grade` adds rows for promises that the file cannot show
        return f"The nodes break {plural(len(failed), 'promise')}: {names}"
    return f"{file} violates {names}"


def _describe_passed(report: Report) -> str:
    """Return how many rules pass, followed by those that were checked in part or not at all."""
    rules = report.verdicts
    unchecked = report.unchecked
    if not unchecked:
        return plural(len(rules), "rule")
    by_coverage = defaultdict[str, list[str]](list)
    without_evidence = []
    for verdict in unchecked:
        if verdict.is_partly_checked:
            by_coverage[str(verdict.coverage)].append(verdict.rule)
        else:
            without_evidence.append(verdict.rule)
    parts = [f"{len(rules) - len(unchecked)} of {plural(len(rules), 'rule')}"]
    parts += [f"{', '.join(names)} checked for only {coverage}" for coverage, names in by_coverage.items()]
    if len(without_evidence) > MAX_NAMED_RULES:
        parts.append(f"{len(without_evidence)} were not checked")
    elif without_evidence:
        parts.append(f"not checked: {', '.join(without_evidence)}")
    return "; ".join(parts)
