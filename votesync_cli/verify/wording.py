"""The text that `verify` prints above its last line: the rules, and what they mean or why they fail."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from datetime import datetime
from typing import TYPE_CHECKING

from votesync_cli.result import PagePart, Quote, Table, plural
from votesync_cli.verify.promises import RULES

if TYPE_CHECKING:
    from votesync_cli.verify.verdict import Report, Verdict

NEEDS_INTACT_FILE = "an undamaged file"  # instead of evidence, if that is not what a rule lacks
MAX_SHOWN = 3  # causes, and repairs
_COLUMNS = ("rule", "verdict", "detail")
_DETAIL_WIDTH = 52  # what the other columns leave of 80


def describe_success(report: Report) -> Iterator[PagePart]:
    """Yield a row for each rule, what has been shown in a few sentences, and the evidence that is missing for the rest."""
    yield Table(_COLUMNS, tuple((verdict.rule, str(verdict.status), _describe_rule(verdict)) for verdict in report.verdicts))
    yield ""
    yield from _describe_findings(report)
    rules_by_needs = defaultdict[str, list[str]](list)
    for verdict in report.unchecked:
        if verdict.remark:
            yield f"{_capitalize(verdict.remark)}."
        if verdict.needs not in _describe_rule(verdict):
            rules_by_needs[verdict.needs].append(verdict.rule)
    for needs, rules in rules_by_needs.items():
        yield f"A full check of {', '.join(rules)} needs {needs}."


def _describe_rule(verdict: Verdict) -> str:
    """Return the last column of a rule's row."""
    rule = RULES.get(verdict.rule)
    if rule is None:  # `grade` adds rows for promises that the file cannot show
        return verdict.summary
    if verdict.status == "PASS":
        return rule.checks
    if verdict.status == "FAIL":
        return "a node's journal is damaged" if verdict.damaged else rule.failure
    if verdict.is_partly_checked:
        return f"checked for only {verdict.coverage}"
    needs = f"needs {verdict.needs}"
    return needs if len(needs) <= _DETAIL_WIDTH else "needs more evidence, see below"


def _describe_findings(report: Report) -> Iterator[str]:
    """Yield what a user wants to know about the messages, the order and the votes, each as far as it was checked."""
    passed = {verdict.rule for verdict in report.verdicts if verdict.status == "PASS"}
    partly = {verdict.rule: verdict.coverage for verdict in report.verdicts if verdict.is_partly_checked}
    if {"no-loss", "no-duplicate"} <= passed:
        yield "Every message is in the file exactly once."
    elif "no-duplicate" in partly:
        yield f"The {partly['no-duplicate']} that could be checked are in the file exactly once."
    if "order" in passed:
        yield "Each round is in timestamp order."
    elif "order" in partly:
        yield "In each round, the messages that have a timestamp are in its order."
    if {"majority", "one-writer"} <= passed:
        yield "A majority voted for each round, and only the node with the permission wrote."
        return
    for rule in ("majority", "one-writer"):
        if rule in passed:
            yield f"{_capitalize(RULES[rule].checks)}."
        elif rule in partly:
            yield f"In the {partly[rule]} that could be checked, {RULES[rule].checks}."


def describe_failure(report: Report) -> Iterator[PagePart]:
    """Yield a row for each rule that fails, the names of the others, and each cause with the lines that show it."""
    yield Table(_COLUMNS, tuple((verdict.rule, str(verdict.status), _describe_rule(verdict)) for verdict in report.failed))
    rules_by_label = defaultdict[str, list[str]](list)
    for verdict in report.verdicts:
        if verdict not in report.failed:
            reason = " because of the damage" if verdict.needs == NEEDS_INTACT_FILE else ""
            rules_by_label[f"{verdict.status}{reason}"].append(verdict.rule)
    for label, rules in rules_by_label.items():
        yield f"{label}: {', '.join(rules)}"
    causes = report.causes
    for diagnosis in causes[:MAX_SHOWN]:
        is_other_file = diagnosis.file not in ("", report.file)
        yield f"\nIn {diagnosis.file}, {diagnosis.what}." if is_other_file else f"\n{_capitalize(diagnosis.what)}."
        if diagnosis.quote:
            yield Quote(diagnosis.quote)
        if diagnosis.hint:
            yield diagnosis.hint
    if len(causes) > MAX_SHOWN:
        yield f"\nThere are more: `votesync verify --json` lists the first {len(causes)}."
    if report.advice:
        yield report.advice
    yield ""


def describe_repairs(report: Report) -> Iterator[str]:
    """Yield what each of the latest repairs of the file did. Below a failure, there is room for only one."""
    shown = report.repairs[-1 if report.failed else -MAX_SHOWN :]
    file = "its copy" if any(verdict.rule == "copies" for verdict in report.verdicts) else "the file"
    if earlier := len(report.repairs) - len(shown):
        yield f"Not shown: {plural(earlier, 'earlier repair')} (see --json)."
    for repair in shown:
        moment = datetime.fromtimestamp(repair.ts).astimezone()
        is_today = moment.date() == datetime.now().astimezone().date()
        time = moment.strftime("%H:%M:%S" if is_today else "%Y-%m-%d %H:%M:%S")
        yield f"Node {repair.node} found {file} damaged at {time}, and repaired bytes {repair.start:,} to {repair.end:,}."
        if repair.kept:
            yield f"  What it replaced is in {repair.kept}."


def _capitalize(text: str) -> str:
    return text[:1].upper() + text[1:]
