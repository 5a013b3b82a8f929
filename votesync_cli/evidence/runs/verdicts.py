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
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any

from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.upgrade import upgrade_record
from votesync_cli.jsonlines import pick_attributes
from votesync_cli.verify.answers import Finding, Reply, TurnCount
from votesync_cli.verify.conclusion import Conclusion, Result, read_conclusion

Row = dict[str, Any]  # a line that `verify` or `chaos` prints with --json

FORMAT = 2  # of verdict.json
_CHUNK_BYTES = 1024 * 1024
_NO_TURNS = TurnCount()
# Once two nodes have written at the same time, that stays true. So a failure of this rule is kept even if the file changes.
_RULE_ABOUT_NODES = "one-writer"
_CONCLUSION_KEYS = ("verdict", "reason", "sentence", "next_step", "answers", "findings", "idle_nodes")  # stored only once


@dataclass(frozen=True, slots=True)
class RunVerdict:
    """What the checks of a run have found. The command `by` gave the `conclusion`, at the time `at`."""

    verify: Sequence[Row] = ()  # a row for each rule, and then one with the totals
    chaos: Sequence[Row] = ()
    sha256: str = ""  # of the bytes that the rows of `verify` are about, if that is known
    by: str = ""
    at: str = ""
    conclusion: Conclusion | None = None
    observations: Sequence[Finding] = ()  # the findings of `chaos` that no later check can find again
    observed_at: float = 0.0  # the Unix time at which that test ended
    turns: TurnCount = _NO_TURNS
    expected_messages: int | None = None  # the last number of `--messages` that was given for these bytes

    @property
    def result(self) -> Result | None:
        """PASS, FAIL or INCONCLUSIVE; None if the run was never checked."""
        return self.conclusion.result if self.conclusion else None

    @property
    def has_failures(self) -> bool:
        """Whether a rule is broken or a test has proven a failure, which a later test with other faults does not undo."""
        has_broken_rule = any(row.get("status") == "FAIL" for row in self.verify)
        return has_broken_rule or any(finding.answer is Reply.NO for finding in self.observations)

    @property
    def rows(self) -> list[Row]:
        """The verdict in the form of `verify --json`."""
        if self.conclusion is None:
            return []
        return [*_index_rules(self.verify).values(), _find_totals(self.verify) | self.conclusion.to_json()]

    def with_rules(self, rows: Iterable[Row], sha256: str = "") -> RunVerdict:
        """Return the verdict after one more check of the bytes with this hash, which has these rows of `verify --json`."""
        checked = replace(self, verify=self._merge_rules(_shorten_paths(rows), sha256), sha256=sha256)
        if sha256 == self.sha256:
            return checked
        return replace(checked, expected_messages=None, turns=self.turns._replace(is_complete=False))

    def with_chaos(
        self, rows: Iterable[Row], observations: Iterable[Finding], turns: TurnCount, moment: datetime
    ) -> RunVerdict:
        """Return the verdict after one more test. Other faults say nothing about those that the nodes did not survive."""
        failures = [finding for finding in self.observations if finding.answer is Reply.NO]
        return replace(
            self,
            chaos=self.chaos if failures else _shorten_paths(rows),
            observations=[*failures, *observations],
            observed_at=moment.timestamp(),
            turns=turns,
        )

    def with_conclusion(self, conclusion: Conclusion, command: str, moment: datetime) -> RunVerdict:
        """Return the verdict with the result of the last check."""
        return replace(self, conclusion=conclusion, by=command, at=store.iso_time(moment))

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
        if self.conclusion is None:
            return {}
        fields = {
            "format": FORMAT,
            "verdict": self.conclusion.result.value,
            **pick_attributes(self, "by", "at", "sha256", "verify", "chaos", "observed_at", "expected_messages"),
            "turns": self.turns._asdict() if self.turns.seen else None,
            "conclusion": self.conclusion.to_json(),
            "observations": [finding.to_json() for finding in self.observations],
        }
        return {key: value for key, value in fields.items() if value}


def _shorten_paths(rows: Iterable[Row]) -> list[Row]:
    return [row | {key: os.path.basename(row[key]) for key in row.keys() & {"file", "record"}} for row in rows]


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
    return next((row for row in reversed(rows) if "rule" not in row), {})


def _join_rows(rules: Sequence[Row], totals: Row) -> list[Row]:
    """Return the rows of the rules, followed by totals that agree with them."""
    failed = [row["rule"] for row in rules if row.get("status") == "FAIL"]
    unchecked = [row["rule"] for row in rules if row.get("status") == "NOT CHECKED"]
    counts = {key: value for key, value in totals.items() if key not in _CONCLUSION_KEYS}
    return [*rules, counts | {"failed": failed, "not_checked": unchecked}]


# --- on disk ---


def read_verdict(directory: Path) -> RunVerdict:
    """Return the verdict of the run in a directory. It is empty if `verdict.json` is missing or damaged."""
    data = upgrade_record(store.VERDICT, store.read_json(directory / store.VERDICT), directory)
    sha256, by, at = (str(data.get(key) or "") for key in ("sha256", "by", "at"))
    verdict = RunVerdict(_select_rows(data.get("verify")), _select_rows(data.get("chaos")), sha256, by, at)
    with suppress_and_log(KeyError, TypeError, ValueError):
        verdict = replace(verdict, conclusion=read_conclusion(data.get("conclusion") or {}))
        return replace(
            verdict,
            observations=[Finding.from_json(row) for row in _select_rows(data.get("observations"))],
            observed_at=float(data.get("observed_at", 0)),
            turns=_read_turns(dict(data.get("turns", {}))),
            expected_messages=int(data.get("expected_messages", 0)) or None,
        )
    return verdict


def _read_turns(row: Row) -> TurnCount:
    seen, first_contents, is_rewritten, is_complete, earlier_lines = (int(row.get(key, 0)) for key in TurnCount._fields)
    return TurnCount(seen, first_contents, bool(is_rewritten), bool(is_complete), earlier_lines)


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
