"""The text that `verify` prints about the rules: their table, and what they mean."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from votesync_cli.result import PagePart, Table
from votesync_cli.verify.promises import RULES

NEEDS_INTACT_FILE = "an undamaged file"  # instead of evidence, if that is not what a rule lacks
NEEDS_KNOWN_FORM = "lines in the form that votesync's nodes write"
NEEDS_BLOCK = "at least one message"
NEEDS_ONE_TIME = "a message with a valid time"
NEEDS_ALL_TIMES = "a time in each message"
NEEDS_ON_BLOCKS = (NEEDS_BLOCK, NEEDS_ONE_TIME, NEEDS_ALL_TIMES)
NO_VOTE_EVENTS = "These nodes print no vote-log events (docs/reference/vote-log.md), so their votes cannot be checked."
_COLUMNS = ("rule", "verdict", "detail")
_DETAIL_WIDTH = 52  # what the other columns leave of 80


class RuleRow(NamedTuple):
    """What is said about a rule. `checked_part` is set if it holds for only a part of the run, such as `2 of 9 rounds`."""

    rule: str
    status: str
    summary: str
    needs: str
    checked_part: str
    damaged: str
    remark: str
    found_by: str


def describe_success(rows: Sequence[RuleRow]) -> Iterator[PagePart]:
    """Yield a row for each rule, and the evidence that is missing."""
    yield Table(_COLUMNS, tuple((row.rule, row.status, _describe_rule(row)) for row in rows))
    yield ""
    rules_by_needs = defaultdict[str, list[str]](list)
    for row in rows:
        if row.status != "NOT CHECKED":
            continue
        if row.remark:
            yield f"{capitalize(row.remark)}."
        if row.needs not in _describe_rule(row):
            rules_by_needs[row.needs].append(row.rule)
    for needs, rules in rules_by_needs.items():
        yield f"A full check of {', '.join(rules)} needs {needs}."


def _describe_rule(row: RuleRow) -> str:
    """Return the last column of a rule's row."""
    if row.found_by:
        return f"found earlier by {row.found_by}, with more evidence"
    rule = RULES.get(row.rule)
    if rule is None:  # `grade` adds rows for promises that the file cannot show
        return row.summary
    if row.status == "PASS":
        return rule.checks
    if row.status == "FAIL":
        return "a node's journal is damaged" if row.damaged else rule.failure
    if row.checked_part:
        return f"checked for only {row.checked_part}"
    needs = f"needs {row.needs}"
    return needs if len(needs) <= _DETAIL_WIDTH else "needs more evidence, see below"


def describe_failure(rows: Sequence[RuleRow]) -> Iterator[PagePart]:
    """Yield a row for each rule that fails, and the names of the others."""
    yield Table(_COLUMNS, tuple((row.rule, row.status, _describe_rule(row)) for row in rows if row.status == "FAIL"))
    rules_by_label = defaultdict[str, list[str]](list)
    for row in rows:
        if row.status != "FAIL":
            reason = " because of the damage" if row.needs == NEEDS_INTACT_FILE else ""
            rules_by_label[f"{row.status}{reason}"].append(row.rule)
    for label, rules in rules_by_label.items():
        yield f"{label}: {', '.join(rules)}"


def capitalize(text: str) -> str:
    """Return the text with a capital first letter. Unlike `str.capitalize`, leave the others as they are."""
    return text[:1].upper() + text[1:]
