"""Locates the violations that `verify` found in a diagram. Pure.

A counterexample quotes lines of the file, of histories or of vote logs. Each of them leads to a round or a time.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any

from votesync_cli.insight.timeline.diagram import Timeline, Violation
from votesync_cli.insight.timing import Spell
from votesync_cli.jsonlines import json_object
from votesync_cli.votes.blocks import rounds_in
from votesync_cli.votes.recording import Recording


def read_verdict(lines: Iterable[str]) -> list[dict[str, Any]]:
    """Parse the output of `verify --json`: its rows.

    Raises: ValueError if it is something else.
    """
    rows = [json.loads(line) for line in lines if line.strip()]
    if not rows or not all(isinstance(row, dict) for row in rows) or not any("verdict" in row for row in rows):
        raise ValueError("no line has a verdict")
    return rows


def mark(
    picture: Timeline,
    recording: Recording,
    verdict: Iterable[Mapping[str, Any]],
    file: Iterable[bytes],
    rounds_by_offset: Mapping[int, int] | None = None,
) -> None:
    """Add the violations in the rows of a verdict to the diagram, or a note if they are outside of it.

    `rounds_by_offset` is needed if the recording does not have the rounds of the diagram.
    """
    numbers = recording.rounds_by_offset if rounds_by_offset is None else rounds_by_offset
    failed = [(row, row.get("counterexample") or {}) for row in verdict if row.get("status") == "FAIL"]
    round_of_line = _rounds_of_lines({line for _, example in failed for line in _lines(example)}, numbers, file)
    spells = {spell.round: spell for spell in picture.rounds}
    for row, example in failed:
        rule, many = str(row.get("rule")), row.get("violations") or 1
        text = str(example.get("what") or row.get("detail") or "it is broken") + (
            f" (the first of {many:,})" if many > 1 else ""
        )
        rounds, times = _clues(example, recording)
        shown = [
            spells[index] for index in dict.fromkeys([*map(round_of_line.get, _lines(example)), *rounds]) if index in spells
        ]
        if shown:
            picture.violations += [Violation(rule, spell.start, spell.end, spell.round, text) for spell in shown]
        elif not times:
            picture.notes.append(f"verify found a violation of {rule} outside this diagram: {text}")
        elif 0 <= (t := times[0] - picture.zero) <= picture.end:
            picture.violations.append(Violation(rule, t, t, None, text))
    picture.violations.sort(key=lambda violation: violation.start)


def locate_violations(
    spells: list[Spell], rounds_by_offset: Mapping[int, int], verdict: Iterable[Mapping[str, Any]], file: Iterable[bytes]
) -> list[Violation]:
    """Return the violations of a whole run at their rounds, without drawing it."""
    picture = Timeline(rounds=spells)
    mark(picture, Recording(), verdict, file, rounds_by_offset)
    return picture.violations


def _lines(example: Mapping[str, Any]) -> list[int]:
    """The lines of the file that a counterexample quotes."""
    return [place["line"] for place in example.get("places") or () if place.get("line") and not place.get("source")]


def _rounds_of_lines(lines: set[int], numbers: Mapping[int, int], file: Iterable[bytes]) -> dict[int, int | None]:
    out: dict[int, int | None] = {}
    for round_ in rounds_in(file if lines else ()):
        out |= {line: numbers.get(round_.start) for line in lines if round_.first <= line <= (round_.last or line)}
        if len(out) == len(lines):
            break
    return out


def _clues(example: Mapping[str, Any], recording: Recording) -> tuple[list[int | None], list[int]]:
    """The rounds and the times of the votes and messages that a counterexample quotes."""
    quoted = [json_object(place["text"]) for place in example.get("places") or () if place.get("source")]
    votes, times = example.get("votes") or (), []
    rounds = [event["round"] for event in (*quoted, *votes) if isinstance(event.get("round"), int)]
    for event in quoted:
        if sent := recording.sent.get((str(event.get("session")), event.get("seq", 0))):
            rounds.append(sent.round)
            times.append(sent.answered if event.get("event") == "ok" and sent.answered is not None else sent.invoked)
    return rounds, [*times, *(vote["mono"] for vote in votes if "mono" in vote)]
