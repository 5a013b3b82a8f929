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

MOST_NAMED = 3  # rules that were not checked, in the sentence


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
    """One violation: what is wrong in a sentence, the blocks that show it, and the votes behind them."""

    what: str
    places: tuple[Place, ...] = ()
    votes: tuple[Mapping[str, Any], ...] = ()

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
        return {"what": self.what, "places": [place.to_json() for place in self.places], "votes": [dict(v) for v in self.votes]}


@dataclass(frozen=True, slots=True)
class Verdict:
    """Of one rule. `detail` says what was looked at, `needs` what is missing, `violations` how many were found."""

    rule: str
    status: Status
    detail: str
    needs: str = ""
    violations: int = 0
    counterexample: Counterexample | None = None

    @property
    def summary(self) -> str:
        """The violations, what was looked at, and what is missing."""
        violations = plural(self.violations, "violation") if self.violations else ""
        return "; ".join(filter(None, [violations, self.detail, f"needs {self.needs}" if self.needs else ""]))

    def to_json(self) -> dict[str, Any]:
        """For `--json`; empty parts are left out."""
        more = pick(self, "needs", "violations") | {"counterexample": self.counterexample and self.counterexample.to_json()}
        return {"rule": self.rule, "status": str(self.status), "detail": self.detail} | {k: v for k, v in more.items() if v}


@dataclass(frozen=True, slots=True)
class Report:
    """The result of one `verify`; sizes are in bytes, `seconds` is the running time."""

    file: str
    size: int
    blocks: int
    rounds: int
    sessions: int
    seconds: float
    verdicts: tuple[Verdict, ...]
    notes: tuple[str, ...] = ()

    @property
    def failed(self) -> tuple[Verdict, ...]:
        """The rules that the file breaks."""
        return tuple(verdict for verdict in self.verdicts if verdict.status is Status.FAIL)

    @property
    def unchecked(self) -> tuple[Verdict, ...]:
        """The rules that are not proven for the whole file."""
        return tuple(verdict for verdict in self.verdicts if verdict.status is Status.NOT_CHECKED)

    @property
    def exit_code(self) -> int:
        """0: no rule failed; 1: at least one did; 3: there was nothing to check."""
        if self.size == 0 and not self.failed:
            return 3
        return 1 if self.failed else 0

    @property
    def sentence(self) -> str:
        """The result in one sentence."""
        if self.exit_code == 3:
            return f"{self.file} is empty, so there is nothing to check."
        counts = f"{plural(self.blocks, 'block')} in {plural(self.rounds, 'round')}"
        if self.failed:
            return f"{self.file} violates {', '.join(verdict.rule for verdict in self.failed)} ({counts})."
        every, missing = len(self.verdicts), [verdict.rule for verdict in self.unchecked]
        if not missing:
            return f"{self.file} passes {plural(every, 'rule')} ({counts})."
        rest = f"not checked: {', '.join(missing)}" if len(missing) <= MOST_NAMED else f"{len(missing)} were not checked"
        return f"{self.file} passes {every - len(missing)} of {plural(every, 'rule')}; {rest} ({counts})."

    @property
    def page(self) -> tuple[Part, ...]:
        """A row for each rule, the first counterexample of each that fails, the sentence."""
        if self.exit_code == 3:
            return (self.sentence,)
        rules = Table(
            ("rule", "verdict", "detail"),
            tuple((verdict.rule, str(verdict.status), verdict.summary) for verdict in self.verdicts),
        )
        broken = dict.fromkeys(f"Broken promise: {promise_of(verdict.rule)}." for verdict in self.failed)
        return (rules, *self.counterexamples(), "", *broken, *self.notes, self.sentence)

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

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object per rule, then one for the whole."""
        for verdict in self.verdicts:
            yield verdict.to_json()
        yield {
            "verdict": {0: "PASS", 1: "FAIL", 3: "INCONCLUSIVE"}[self.exit_code],
            **pick(self, "file", "size", "blocks", "rounds", "sessions"),
            "seconds": round(self.seconds, 3),
            "failed": [verdict.rule for verdict in self.failed],
            "not_checked": [verdict.rule for verdict in self.unchecked],
            "notes": list(self.notes),
        }
