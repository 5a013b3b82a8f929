"""The checker's results: a verdict for each rule, the first counterexample, and the report."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any

from votesync_cli.jsonlines import pick
from votesync_cli.result import Part, Quote, Table, plural
from votesync_cli.verify.promises import promise_of
from votesync_cli.verify.summary import Summary, describe, summarize

MAX_REPEATED = 60  # characters of a description of missing evidence that is repeated in several rows
STRICT = "--strict requires every rule to be fully checked."


class Status(StrEnum):
    """PASS and FAIL are proven; NOT_CHECKED means that evidence is missing, for all of the file or for a part."""

    PASS = "PASS"
    FAIL = "FAIL"
    NOT_CHECKED = "NOT CHECKED"


@dataclass(frozen=True, slots=True)
class Place:
    """A line (from 1; 0: unknown) of `source`, or of the checked file if `source` is empty."""

    line: int
    text: str
    source: str = ""

    def to_json(self) -> dict[str, Any]:
        """For `--json`."""
        place: dict[str, Any] = {"line": self.line, "text": self.text}
        return place | {"source": self.source} if self.source else place


@dataclass(frozen=True, slots=True)
class Counterexample:
    """One violation: what is wrong in a sentence, the blocks that show it, the votes behind them, and what to do."""

    what: str
    places: tuple[Place, ...] = ()
    votes: tuple[Mapping[str, Any], ...] = ()
    hint: str = ""

    @property
    def quote(self) -> Quote:
        """The lines that show it: of the file with their numbers, then of the vote logs."""
        lines = [
            (f"{place.source} {number or ''}".strip(), line)
            for place in self.places
            for number, line in enumerate(place.text.split("\n"), place.line)
        ]
        votes = (json.dumps(dict(vote), ensure_ascii=False, separators=(",", ":")) for vote in self.votes)
        return Quote((*lines, *(("vote log", vote) for vote in votes)))

    def to_json(self) -> dict[str, Any]:
        """For `--json`."""
        row = {"what": self.what, "places": [place.to_json() for place in self.places], "votes": [dict(v) for v in self.votes]}
        return row | {"hint": self.hint} if self.hint else row


@dataclass(frozen=True, slots=True)
class Coverage:
    """The evidence covers `checked` of `total` things for a rule. `unit` names one of them, such as "message"."""

    checked: int
    total: int
    unit: str

    @property
    def is_complete(self) -> bool:
        """Whether there was something to check, and all of it was checked."""
        return 0 < self.total <= self.checked

    def __str__(self) -> str:
        return f"{self.checked:,} of {plural(self.total, self.unit)}"


@dataclass(frozen=True, slots=True)
class Verdict:
    """Of one rule. `detail` says what was looked at, `needs` what is missing, `violations` how many were found.

    `damaged` names the evidence that is at fault, if the rule fails for no fault of the file.
    """

    rule: str
    status: Status
    detail: str
    needs: str = ""
    violations: int = 0
    counterexample: Counterexample | None = None
    coverage: Coverage | None = None
    damaged: str = ""

    @property
    def is_partly_checked(self) -> bool:
        """Whether the rule holds for a part of the run, and evidence is missing for the rest."""
        return self.status is Status.NOT_CHECKED and self.coverage is not None and self.coverage.checked > 0

    @property
    def summary(self) -> str:
        """The violations, what was looked at, and what is missing."""
        parts = [
            plural(self.violations, "violation") if self.violations else "",
            f"checked for only {self.coverage}" if self.is_partly_checked else "",
            self.detail,
            f"needs {self.needs}" if self.needs else "",
        ]
        return "; ".join(filter(None, parts))

    def to_json(self) -> dict[str, Any]:
        """For `--json`; empty parts are left out."""
        optional = pick(self, "needs", "violations", "damaged")
        optional["counterexample"] = self.counterexample and self.counterexample.to_json()
        optional["coverage"] = self.coverage and pick(self.coverage, "checked", "total", "unit")
        row = {"rule": self.rule, "status": str(self.status), "detail": self.detail}
        return row | {name: value for name, value in optional.items() if value}


@dataclass(frozen=True, slots=True)
class Report:
    """The result of one `verify`; sizes are in bytes, `seconds` is the running time.

    `unchecked_bytes` follow the first `size` bytes of a recorded file, and are newer than its evidence.
    """

    file: str
    size: int
    blocks: int
    rounds: int
    sessions: int
    seconds: float
    verdicts: tuple[Verdict, ...]
    notes: tuple[str, ...] = ()
    unchecked_bytes: int = 0
    is_strict: bool = False

    @property
    def failed(self) -> tuple[Verdict, ...]:
        """The rules that the file breaks."""
        return tuple(verdict for verdict in self.verdicts if verdict.status is Status.FAIL)

    @property
    def unchecked(self) -> tuple[Verdict, ...]:
        """The rules that are not proven for the whole file."""
        return tuple(verdict for verdict in self.verdicts if verdict.status is Status.NOT_CHECKED)

    @property
    def is_empty(self) -> bool:
        """Whether there was nothing to check."""
        return self.size == 0 and not self.failed

    @property
    def is_fully_checked(self) -> bool:
        """Whether the evidence covered every rule for all of the file."""
        return not self.unchecked and not self.unchecked_bytes

    @property
    def exit_code(self) -> int:
        """0: no rule failed; 1: at least one did; 3: there was nothing to check, or not everything if `is_strict`."""
        if self.failed:
            return 1
        if self.is_empty or (self.is_strict and not self.is_fully_checked):
            return 3
        return 0

    @property
    def sentence(self) -> str:
        """The result in one sentence that names the file."""
        return describe(list(self.to_json()), self.file)

    @property
    def summary(self) -> Summary:
        """The result without the name of the file."""
        summary = summarize(list(self.to_json()))
        assert summary is not None
        return summary

    @property
    def page(self) -> tuple[Part, ...]:
        """A row for each rule, the first counterexample of each that fails, the sentence."""
        if self.is_empty:
            return (self.sentence,)
        rules = Table(("rule", "verdict", "detail"), tuple(self._rows()))
        blamed = [verdict for verdict in self.failed if not verdict.damaged]
        broken = dict.fromkeys(f"Broken promise: {promise_of(verdict.rule)}." for verdict in blamed)
        strict = [STRICT] if self.exit_code == 3 else []
        return (rules, *self.counterexamples(), "", *broken, *self.notes, *strict, self.sentence)

    def _rows(self) -> Iterator[tuple[str, str, str]]:
        """Yield the row of each rule. Missing evidence that several rules need is named once."""
        first_to_need: dict[str, str] = {}
        for verdict in self.verdicts:
            first = first_to_need.setdefault(verdict.needs, verdict.rule)
            is_repeated = first != verdict.rule and len(verdict.needs) > MAX_REPEATED
            shown = replace(verdict, needs=f"the same as {first}") if is_repeated else verdict
            yield verdict.rule, str(verdict.status), shown.summary

    def counterexamples(self, *, votes: bool = True) -> Iterator[Part]:
        """The violations and the lines that show them, with an empty line before each rule.

        `votes`: also the lines of the vote log behind them.
        """
        for verdict in self.failed:
            shown = verdict.counterexample
            if shown is None:
                continue
            more = f" (the first of {verdict.violations:,})" if verdict.violations > 1 else ""
            yield f"\n{verdict.rule}: {shown.what}{more}"
            yield shown.quote if votes else replace(shown, votes=()).quote
            if shown.hint:
                yield shown.hint

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object per rule, then one for the whole."""
        for verdict in self.verdicts:
            yield verdict.to_json()
        yield {
            "verdict": {0: "PASS", 1: "FAIL", 3: "INCONCLUSIVE"}[self.exit_code],
            **pick(self, "file", "size", "blocks", "rounds", "sessions", "unchecked_bytes"),
            "seconds": round(self.seconds, 3),
            "failed": [verdict.rule for verdict in self.failed],
            "not_checked": [verdict.rule for verdict in self.unchecked],
            "notes": list(self.notes),
        }
