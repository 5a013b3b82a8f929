"""Says in one clause which rules a file passes or violates, and how much of it was checked."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from votesync_cli.result import plural
from votesync_cli.verify.promises import RULES

Row = Mapping[str, Any]

MAX_NAMED_RULES = 3  # if more rules have no evidence, they are counted instead of named


def describe_report(rules: Sequence[Row], totals: Row, file: str) -> str:
    """Return a clause about `file`, from the rows of the rules and some attributes of their `Report`."""
    text = _describe_rules(rules, totals, file)
    if unanswered := totals["unanswered"]:
        text += f"; {plural(unanswered, 'message')} {'has' if unanswered == 1 else 'have'} no answer"
    return text


def _describe_rules(rules: Sequence[Row], totals: Row, file: str) -> str:
    counts = f"{plural(totals['blocks'], 'message')} in {plural(totals['rounds'], 'round')}"
    if totals["last_round"] > totals["rounds"]:
        counts += ", not counting empty rounds"
    if failed := [row for row in rules if row["status"] == "FAIL"]:
        return f"{_describe_failure(failed, file)} ({counts})"
    if totals["unchecked_bytes"]:
        start = f"The first {totals['whole_lines']:,} lines of {file} pass {_describe_passed(rules)} ({counts})"
        return f"{start}; the evidence does not cover the lines after them"
    if totals["size"] == 0:
        return f"{file} is empty, so there is nothing to check"
    return f"{file} passes {_describe_passed(rules)} ({counts})"


def _describe_failure(failed: Sequence[Row], file: str) -> str:
    names = ", ".join(row["rule"] for row in failed)
    if all(row.get("damaged") for row in failed):
        damaged = " and ".join(row["damaged"] for row in failed)
        return f"Damage in {damaged} violates {names}; nothing is wrong with {file} itself"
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
