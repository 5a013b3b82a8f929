"""The file `verdict.json`: the facts of a run, which only grow, and the result of its last check, which no check reads."""

import hashlib
import json
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

lazy import msgspec

from node_runtime.file_system import file_size
from votesync_cli.cluster.engines.base import EXITED_STATES, ServiceState
from votesync_cli.cluster.project.path_text import remove_directories
from votesync_cli.cluster.project.project_files import hold_lock, write_file
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.evidence.runs.upgrade import list_rows, upgrade_record
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.verify.decision import Conclusion, read_conclusion
from votesync_cli.verify.finding import Code
from votesync_cli.verify.result.stored_facts import StoredFacts

Row = dict[str, Any]  # a line that `verify` or `chaos` prints with --json

FORMAT = 3  # of verdict.json
OUTDATED = "outdated"  # a stamp that no run has
_LOCK_WAIT = 5.0  # seconds
_CHUNK_BYTES = 1024 * 1024
_LASTING = (Code.CRASH, Code.TWO_WRITERS, Code.LOST_UPDATE)  # each later check of the run fails too


@dataclass(frozen=True, slots=True)
class RunVerdict:
    """The `facts` of a run, by kind. The command `by` gave the `conclusion` at the time `at`, when the run had this `stamp`."""

    facts: Mapping[str, Sequence[Row]] = field(default_factory=dict)
    conclusion: Conclusion | None = None
    by: str = ""
    at: str = ""
    stamp: str = ""  # see `stamp_run`; empty if it is not known
    verify: Sequence[Row] = ()  # a row for each rule, and then one with the totals
    chaos: Sequence[Row] = ()  # of the last test
    sha256: str = ""  # of the bytes that the rows of `verify` are about

    @property
    def totals(self) -> Row:
        """The last row of `verify`."""
        return next((row for row in reversed(self.verify) if "rule" not in row), {})

    @property
    def rows(self) -> list[Row]:
        """The last result in the form of `verify --json`."""
        rules = [row for row in self.verify if "rule" in row]
        return [*rules, self.totals | self.conclusion.to_json()] if self.conclusion else []

    def is_current(self, directory: Path, file: Path, size: int, services: Iterable[ServiceState]) -> bool:
        """Return whether the last result still holds for the run in `directory`, which now has this file and these services."""
        if self.conclusion is None:
            return False
        if self.conclusion.reason in _LASTING or self.by == "grade":
            return True
        if self.stamp:
            return self.stamp == stamp_run(directory, file, size, services)
        return bool(self.totals.get("size", size) == size)

    def read_facts(self) -> StoredFacts:
        """Return the facts. One that is damaged is left out."""
        if not self.facts:
            return StoredFacts()
        kinds: dict[str, list[object]] = {}
        for kind, rows in self.facts.items():
            for row in rows:
                with suppress_and_log(msgspec.ValidationError, AttributeError):
                    kinds.setdefault(kind, []).extend(getattr(msgspec.convert({kind: [row]}, StoredFacts), kind))
        known = {kind: tuple(facts) for kind, facts in kinds.items() if facts}
        return StoredFacts(**known)  # type: ignore[arg-type]  # each kind was converted to the type of its field

    def add_facts(self, new: StoredFacts) -> RunVerdict:
        """Return the verdict with these facts after its own."""
        facts = {kind: [*self.facts.get(kind, ()), *rows] for kind, rows in json.loads(json.dumps(asdict(new))).items()}
        return replace(self, facts={kind: rows for kind, rows in facts.items() if rows})

    def with_result(self, conclusion: Conclusion, command: str, rows: Iterable[Row], stamp: str = "") -> RunVerdict:
        """Return the verdict with the result of a check, which has these rows of `verify --json`."""
        *rules, totals = shorten_paths(rows)
        kept = {key: value for key, value in self.totals.items() if key == "origin_mono"}  # `grade` counts seconds from it
        counts = kept | {key: value for key, value in totals.items() if key not in conclusion.to_json()}
        return replace(
            self, conclusion=conclusion, by=command, at=store.iso_time(store.now()), stamp=stamp, verify=[*rules, counts]
        )

    def to_json(self) -> dict[str, Any]:
        """Return the contents of `verdict.json`; nothing if the run has neither facts nor a result."""
        tests = self.facts.get("tests") or [{}]
        fields = {
            "verdict": self.conclusion and self.conclusion.result.value,
            **pick_attributes(self, "by", "at", "stamp", "sha256", "verify", "chaos", "facts"),
            "conclusion": self.conclusion and self.conclusion.to_json(),
            # These sum up the facts for other programs, and are never read.
            "observations": [finding.to_json() for test in self.read_facts().tests for finding in test.findings],
            "observed_at": tests[-1].get("ended_at"),
            "turns": tests[-1].get("turns"),
            "expected_messages": (self.facts.get("file_states") or [{}])[-1].get("expected"),
        }
        present = {key: value for key, value in fields.items() if value}
        return {"format": FORMAT, **present} if present else {}


def stamp_run(directory: Path, file: Path, size: int, services: Iterable[ServiceState]) -> str:
    """Return a hash that changes if the file is written, a service starts or ends, or a fault is injected. Raises: OSError."""
    recorded = (each for each in services if each.role == "node" or each.restarts or each.state in EXITED_STATES)
    states = sorted(f"{each.service} {each.state} {each.exit_code} {float(each.started_at or 0)}" for each in recorded)
    parts = size, Start.at(file, size).digest, file_size(directory / store.MANUAL_ACTIONS), states
    return hashlib.sha256(repr(parts).encode()).hexdigest()


def shorten_paths(rows: Iterable[Row]) -> list[Row]:
    """Return the rows with only the names of the file and of the record."""
    return [row | {key: os.path.basename(row[key]) for key in row.keys() & {"file", "record"}} for row in rows]


def read_verdict(directory: Path) -> RunVerdict:
    """Return the verdict of the run in a directory. It is empty if `verdict.json` is missing or damaged."""
    data = upgrade_record(store.VERDICT, store.read_json(directory / store.VERDICT), directory)
    by, at, stamp, sha256 = (str(data.get(key) or "") for key in ("by", "at", "stamp", "sha256"))
    facts, conclusion = (value if isinstance(value, dict) else {} for value in (data.get("facts"), data.get("conclusion")))
    rows_by_kind = {kind: list_rows(facts, kind) for kind in facts}
    verify, chaos = (list_rows(data, key) for key in ("verify", "chaos"))
    return RunVerdict(rows_by_kind, read_conclusion(conclusion), by, at, stamp, verify, chaos, sha256)


def update_verdict(directory: Path, change: Callable[[RunVerdict], RunVerdict], private: Iterable[Path] = ()) -> None:
    """Change `verdict.json`, or print why that failed. It never names the `private` directories, since others may get it."""
    with (
        store.warn_on_failure("the verdict is not recorded"),
        hold_lock(directory / store.LOCK, _LOCK_WAIT, f"Run {directory.name} is being recorded"),
    ):
        content = remove_directories(change(read_verdict(directory)).to_json(), [directory, *private])
        write_file(directory / store.VERDICT, json.dumps(content, indent=1, ensure_ascii=False, default=str) + "\n")


def hash_checked_bytes(file: Path, size: int) -> str:
    """Return the SHA-256 of the first `size` bytes of a file. A missing file counts as empty. Raises: OSError."""
    digest = hashlib.sha256()
    if file.is_file():
        with file.open("rb") as stream:
            for offset in range(0, size, _CHUNK_BYTES):
                digest.update(stream.read(min(_CHUNK_BYTES, size - offset)))
    return digest.hexdigest()
