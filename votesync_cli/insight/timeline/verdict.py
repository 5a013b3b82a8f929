"""Locates the violations that `verify` found in a diagram. Pure.

A counterexample quotes lines of the file, of histories or of vote logs. Each of them leads to a round or a time.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from votesync_cli.insight.timeline.diagram import Timeline, Violation
from votesync_cli.votes.blocks import rounds_in
from votesync_cli.votes.recording import Recording


class Failure(NamedTuple):
    """A rule that failed, and what its counterexample refers to: lines of the file, messages, rounds, times of votes.

    A message is (session, number, whether its acknowledgement is quoted). Times are from the monotonic clock.
    """

    rule: str
    text: str
    lines: tuple[int, ...] = ()
    messages: tuple[tuple[str, int, bool], ...] = ()
    rounds: tuple[int, ...] = ()
    times: tuple[int, ...] = ()


def read_verdict(lines: Iterable[str]) -> list[dict[str, Any]]:
    """Parse the output of `verify --json`: its rows.

    Raises: ValueError if it is something else.
    """
    rows = [json.loads(line) for line in lines if line.strip()]
    if not rows or not all(isinstance(row, dict) for row in rows) or not any("verdict" in row for row in rows):
        raise ValueError("no line has a verdict")
    return rows


def failures(rows: Iterable[Mapping[str, Any]]) -> list[Failure]:
    """The rules that failed, from the JSON of a verdict."""
    return [_failure(row) for row in rows if row.get("status") == "FAIL"]


def _failure(row: Mapping[str, Any]) -> Failure:
    shown, many = row.get("counterexample") or {}, row.get("violations") or 1
    text = str(shown.get("what") or row.get("detail") or "it is broken")
    places, votes = shown.get("places") or (), shown.get("votes") or ()
    quoted = [_event(place["text"]) for place in places if place.get("source")]
    return Failure(
        str(row.get("rule")),
        f"{text} (the first of {many:,})" if many > 1 else text,
        tuple(place["line"] for place in places if place.get("line") and not place.get("source")),
        tuple((str(event["session"]), event["seq"], event.get("event") == "ok") for event in quoted if "seq" in event),
        tuple(event["round"] for event in (*quoted, *votes) if isinstance(event.get("round"), int)),
        tuple(vote["mono"] for vote in votes if "mono" in vote),
    )


def _event(text: str) -> Mapping[str, Any]:
    """Parse a quoted line, which may be truncated."""
    try:
        event = json.loads(text)
    except ValueError:
        return {}
    return event if isinstance(event, dict) else {}


def _offsets_of(file: Iterable[bytes], failed: Iterable[Failure]) -> dict[int, int]:
    """Map the quoted lines of the file to the offsets at which their rounds begin."""
    lines = {line for failure in failed for line in failure.lines}
    out: dict[int, int] = {}
    for round_ in rounds_in(file if lines else ()):
        out |= {line: round_.start for line in lines if round_.first <= line <= (round_.last or line)}
        if len(out) == len(lines):
            break
    return out


def mark(picture: Timeline, recording: Recording, verdict: Iterable[Mapping[str, Any]], file: Iterable[bytes]) -> None:
    """Add the violations in the rows of a verdict to the diagram, or a note if they are outside of it."""
    failed = failures(verdict)
    offsets = _offsets_of(file, failed)
    starts = recording.rounds_by_offset
    spells = {spell.round: spell for spell in picture.rounds}
    for failure in failed:
        shown = [spells[index] for index in dict.fromkeys(_rounds(failure, recording, offsets, starts)) if index in spells]
        times = [] if shown else [t - picture.zero for t in _times(failure, recording)]
        for spell in shown:
            picture.violations.append(Violation(failure.rule, spell.start, spell.end, spell.round, failure.text))
        for t in (t for t in times[:1] if 0 <= t <= picture.end):
            picture.violations.append(Violation(failure.rule, t, t, None, failure.text))
        if not shown and not times:
            where = "outside this diagram"
            picture.notes.append(f"verify found a violation of {failure.rule} {where}: {failure.text}")
    picture.violations.sort(key=lambda violation: violation.start)


def _rounds(failure: Failure, recording: Recording, offsets: Mapping[int, int], starts: Mapping[int, int]) -> Iterator[int]:
    yield from (starts[offsets[line]] for line in failure.lines if offsets.get(line) in starts)
    yield from failure.rounds
    for session, seq, _ in failure.messages:
        sent = recording.sent.get((session, seq))
        if sent is not None and sent.round is not None:
            yield sent.round


def _times(failure: Failure, recording: Recording) -> Iterator[int]:
    """The times of the messages and votes that a counterexample quotes."""
    for session, seq, is_acked in failure.messages:
        sent = recording.sent.get((session, seq))
        if sent is not None:
            yield sent.answered if is_acked and sent.answered is not None else sent.invoked
    yield from failure.times
