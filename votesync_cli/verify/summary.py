"""Summarizes a report in one sentence. Every display uses it, so that none claims more than was checked.

It works on the rows of `verify --json`, because recorded runs and the live page have only those. Rows that earlier
versions stored lack some fields.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.promises import RULES

Row = Mapping[str, Any]

MAX_NAMED_RULES = 3  # if more rules have no evidence, they are counted instead of named


class Summary(NamedTuple):
    """`verdict` is PASS, FAIL or INCONCLUSIVE, and `text` the last line of `verify` without the name of the file."""

    verdict: str
    text: str


class TerminalFacts(NamedTuple):
    """What the sentence needs on a terminal or a page, where it speaks of messages and lines. Scripts read blocks and bytes."""

    lines: int | None = None  # stored rows do not have their number
    has_empty_rounds: bool = False


def summarize(rows: Sequence[Row], terminal: TerminalFacts | None = None) -> Summary | None:
    """Return the verdict in the rows of `verify --json`, or None if they have none."""
    total = next((row for row in rows if "verdict" in row), None)
    if total is None:
        return None
    text = describe_report(rows, "the file", terminal)
    return Summary(str(total["verdict"]), text[0].upper() + text[1:])


def describe_report(rows: Sequence[Row], file: str, terminal: TerminalFacts | None = None) -> str:
    """Return one sentence about `file` that says which rules it passes or violates, and how much was checked."""
    total = next(row for row in rows if "verdict" in row)
    text = _describe_rules([row for row in rows if "rule" in row], total, file, terminal)
    if unanswered := total.get("unanswered"):
        text += f"; {plural(unanswered, 'message')} {'has' if unanswered == 1 else 'have'} no answer"
    return f"{text}."


def _describe_rules(rules: Sequence[Row], total: Row, file: str, terminal: TerminalFacts | None) -> str:
    failed = [row for row in rules if row.get("status") == "FAIL"]
    noun = "message" if terminal else "block"
    counts = f"{plural(total.get('blocks', 0), noun)} in {plural(total.get('rounds', 0), 'round')}"
    if terminal and terminal.has_empty_rounds:
        counts += ", not counting empty rounds"
    if failed:
        return f"{_describe_failure(failed, file)} ({counts})"
    unchecked_bytes = total.get("unchecked_bytes", 0)
    if unchecked_bytes and terminal and terminal.lines is not None:
        start = f"The first {terminal.lines:,} lines of {file} pass {_describe_passed(rules)} ({counts})"
        return f"{start}; the evidence does not cover the lines after them"
    if unchecked_bytes:
        start = f"The first {total['size']:,} bytes of {file} pass {_describe_passed(rules)} ({counts})"
        return f"{start}; the evidence does not cover the {plural(unchecked_bytes, 'byte')} after them"
    if total.get("size") == 0:
        return f"{file} is empty, so there is nothing to check"
    return f"{file} passes {_describe_passed(rules)} ({counts})"


def _describe_failure(failed: Sequence[Row], file: str) -> str:
    names = ", ".join(row["rule"] for row in failed)
    if all(row.get("damaged") for row in failed):
        damaged = " and ".join(row["damaged"] for row in failed)
        return f"Damage in {damaged} violates {names}; nothing is wrong with {file} itself"
    if names == "chaos":
        return "The cluster failed under the faults of chaos"
    if not any(row["rule"] in RULES for row in failed):  # `grade` adds rows for promises that the file cannot show
        return f"The nodes break {plural(len(failed), 'promise')}: {names}"
    return f"{file} violates {names}"


def _describe_passed(rules: Sequence[Row]) -> str:
    """Return how many rules pass, followed by those that were checked in part or not at all."""
    unchecked = [row for row in rules if row.get("status") != "PASS"]
    if not unchecked:
        return plural(len(rules), "rule")
    by_coverage = defaultdict[str, list[str]](list)
    without_evidence = []
    for row in unchecked:
        match row.get("coverage"):
            case {"checked": int(checked), "total": int(count), "unit": str(unit), **others} if checked:
                by_coverage[f"{checked:,} of {plural(count, str(others.get('noun', unit)))}"].append(row["rule"])
            case _:
                without_evidence.append(row["rule"])
    parts = [f"{len(rules) - len(unchecked)} of {plural(len(rules), 'rule')}"]
    parts += [f"{', '.join(names)} checked for only {coverage}" for coverage, names in by_coverage.items()]
    if len(without_evidence) > MAX_NAMED_RULES:
        parts.append(f"{len(without_evidence)} were not checked")
    elif without_evidence:
        parts.append(f"not checked: {', '.join(without_evidence)}")
    return "; ".join(parts)
