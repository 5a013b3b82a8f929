"""The one verdict of a run, in `verdict.json`. A check that knows less never overrules one that knew more.

- `grade` and `chaos` watch the running nodes, and see failures that leave no evidence. No later check removes those.
- If a check lacks evidence for a rule, the result of an earlier check of the same bytes stands.
- Otherwise the later result replaces the earlier one, so that a file passes again after the nodes have repaired it.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any

from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.upgrade import upgrade_record

Row = dict[str, Any]  # a line that `verify` or `chaos` prints with --json

_CHUNK_BYTES = 1024 * 1024
# Once two nodes have written at the same time, that stays true. So a failure of this rule is kept even if the file changes.
_RULE_ABOUT_NODES = "one-writer"
_CONCLUSION_KEYS = ("word", "outcome", "outcome_sentence", "heading", "answers", "evidence", "idle_nodes")


@dataclass(frozen=True, slots=True)
class RunVerdict:
    """What the checks of a run have found. The command `by` gave the verdict, at the time `at`."""

    verify: Sequence[Row] = ()  # a row for each rule, and then one with the totals
    chaos: Sequence[Row] = ()
    sha256: str = ""  # of the bytes that the rows of `verify` are about; empty if only their number is known
    by: str = ""
    at: str = ""
    conclusion: Row = field(default_factory=dict)  # for `read_conclusion`; that of the last check, until the file changes
    state_after_chaos: Row = field(default_factory=dict)  # the `RunState` on which the last check after `chaos` has rested

    @property
    def word(self) -> str:
        """PASS, FAIL or INCONCLUSIVE, as the rules say; empty if the run was never checked."""
        return str(_find_totals(self.rows or self.chaos).get("verdict", ""))

    @property
    def rows(self) -> list[Row]:
        """The verdict in the form of `verify --json`. If only `chaos` found a failure, that is a row of its own."""
        chaos = _find_totals(self.chaos)
        totals = _find_totals(self.verify) | self.conclusion
        if chaos.get("verdict") != "FAIL" or totals.get("verdict") == "FAIL":
            return [row | self.conclusion if "verdict" in row else row for row in self.verify]
        findings = "; ".join(str(finding).rstrip(".") for finding in chaos.get("violations", ()))
        failure = make_failure_row("chaos", f"with seed {chaos.get('seed')}: {findings}", "chaos")
        return _join_rows([*_index_rules(self.verify).values(), failure], totals)

    def with_check(self, command: str, rows: Iterable[Row], moment: datetime, sha256: str = "") -> RunVerdict:
        """Return the verdict after one more check by `verify`, `grade` or `chaos`."""
        new_rows = [row | {key: os.path.basename(row[key]) for key in row.keys() & {"file", "record"}} for row in rows]
        if command != "chaos":
            merged = replace(self, verify=self._merge_rules(new_rows, sha256), sha256=sha256)
            if (merged.sha256, merged.word) != (self.sha256, self.word):
                merged = replace(merged, conclusion={})
        elif _find_totals(self.chaos).get("verdict") == "FAIL":
            return self  # other faults say nothing about those that the cluster did not survive
        else:
            merged = replace(self, chaos=new_rows, conclusion=_pick_conclusion(_find_totals(new_rows)), state_after_chaos={})
        if merged.word != _find_totals(new_rows).get("verdict") and merged.conclusion in ({}, self.conclusion):
            return merged
        return replace(merged, by=command, at=store.iso_time(moment))

    def with_conclusion(self, conclusion: Row, moment: datetime) -> RunVerdict:
        """Return the verdict with what `verify` has concluded from its last check."""
        if conclusion["word"] == self.conclusion.get("word", self.word):
            return replace(self, conclusion=conclusion)
        return replace(self, conclusion=conclusion, by="verify", at=store.iso_time(moment))

    def _merge_rules(self, rows: Sequence[Row], sha256: str) -> list[Row]:
        """Return the rows of a new check, with the earlier row in place of each one that knows less."""
        old_totals = _find_totals(self.verify)
        totals = _find_totals(rows)
        is_same_file = old_totals.get("size") == totals.get("size") and self.sha256 in ("", sha256)
        rules = _index_rules(rows)
        for name, old in _index_rules(self.verify).items():
            has_failed = old.get("status") == "FAIL"
            still_applies = is_same_file or (has_failed and name == _RULE_ABOUT_NODES)
            if old.get("found_by") == "grade" or (still_applies and _knows_more(old, rules.get(name, {}))):
                rules[name] = {"found_by": "verify", **old} if has_failed else old
        return _join_rows(list(rules.values()), old_totals | totals)

    def to_json(self) -> dict[str, Any]:
        """Return the contents of `verdict.json`; nothing if the run was never checked."""
        head = {"verdict": self.word, "by": self.by, "at": self.at, "sha256": self.sha256}
        body = {
            "verify": self.verify,
            "chaos": self.chaos,
            "conclusion": self.conclusion,
            "state_after_chaos": self.state_after_chaos,
        }
        return {key: value for key, value in {**head, **body}.items() if value}


def make_failure_row(rule: str, what: str, found_by: str, moment: int | None = None) -> Row:
    """Return the row for a failure that a command saw while the nodes ran. `moment` is on the monotonic clock."""
    example = {"what": what, "places": [], "votes": [{"mono": moment}] if moment else []}
    return {"rule": rule, "status": "FAIL", "detail": what, "violations": 1, "counterexample": example, "found_by": found_by}


def _knows_more(old: Row, new: Row) -> bool:
    """Return whether the new row lacks evidence that the old row had."""
    if new.get("status") in ("PASS", "FAIL"):
        return False
    return old.get("status") in ("PASS", "FAIL") or _count_checked(old) > _count_checked(new)


def _count_checked(row: Row) -> int:
    match row:
        case {"coverage": {"checked": int(count)}}:
            return count
    return 0


def _index_rules(rows: Sequence[Row]) -> dict[str, Row]:
    return {str(row["rule"]): row for row in rows if "rule" in row}


def _find_totals(rows: Sequence[Row]) -> Row:
    return next((row for row in reversed(rows) if "verdict" in row), {})


def _join_rows(rules: Sequence[Row], totals: Row) -> list[Row]:
    """Return the rows of the rules, followed by totals that agree with them."""
    failed = [row["rule"] for row in rules if row.get("status") == "FAIL"]
    unchecked = [row["rule"] for row in rules if row.get("status") == "NOT CHECKED"]
    word = "FAIL" if failed else totals.get("verdict", "INCONCLUSIVE")
    return [*rules, totals | {"verdict": word, "failed": failed, "not_checked": unchecked}]


# --- on disk ---


def read_verdict(directory: Path) -> RunVerdict:
    """Return the verdict of the run in a directory. It is empty if `verdict.json` is missing or damaged."""
    data = upgrade_record(store.VERDICT, store.read_json(directory / store.VERDICT), directory)
    verify = _select_rows(data.get("verify"))
    sha256, by, at = (str(data.get(key) or "") for key in ("sha256", "by", "at"))
    chaos = _select_rows(data.get("chaos"))
    fields = data.get("conclusion")
    conclusion = _pick_conclusion(fields) if isinstance(fields, dict) else {}
    state = data.get("state_after_chaos")
    return RunVerdict(verify, chaos, sha256, by, at, conclusion, state if isinstance(state, dict) else {})


def _pick_conclusion(totals: Row) -> Row:
    return {key: totals[key] for key in _CONCLUSION_KEYS if key in totals}


def _select_rows(value: object) -> list[Row]:
    return [row for row in value if isinstance(row, dict)] if isinstance(value, list) else []


def write_verdict(directory: Path, verdict: RunVerdict, private: Iterable[Path] = ()) -> None:
    """Write `verdict.json` without the `private` directories, since a packed run is for others. Raises: EnvironmentFault."""
    content = remove_directories(verdict.to_json(), [directory, *private])
    write_file(directory / store.VERDICT, json.dumps(content, indent=1, ensure_ascii=False, default=str) + "\n")


def hash_checked_bytes(file: Path, size: int) -> str:
    """Return the SHA-256 of the first `size` bytes of a file. A missing file counts as empty. Raises: OSError."""
    digest = hashlib.sha256()
    if file.is_file():
        with file.open("rb") as stream:
            for offset in range(0, size, _CHUNK_BYTES):
                digest.update(stream.read(min(_CHUNK_BYTES, size - offset)))
    return digest.hexdigest()
