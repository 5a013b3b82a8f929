"""Locates the violations that `verify` found in a diagram. Does no I/O.

A counterexample quotes lines of the file, of histories or of vote logs. Each of them leads to a round or a time.
"""

import json
from collections.abc import Iterable, Mapping
from typing import Any

from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.evidence.votelog.recording import Recording
from votesync_cli.evidence.votelog.timing import RoundSpan
from votesync_cli.support.jsonlines import parse_json_object
from votesync_cli.views.timeline.diagram import Timeline, Violation


def read_verdict(lines: Iterable[str]) -> list[dict[str, Any]]:
    """Parse the output of `verify --json`: its rows.

    Raises: ValueError if it is something else.
    """
    rows = [json.loads(line) for line in lines if line.strip()]
    if not rows or not all(isinstance(row, dict) for row in rows) or not any("verdict" in row for row in rows):
        raise ValueError("no line has a verdict")
    return rows


def add_violations(
    diagram: Timeline,
    recording: Recording,
    verdict: Iterable[Mapping[str, Any]],
    file: Iterable[bytes],
    rounds_by_offset: Mapping[int, int] | None = None,
) -> None:
    """Add the violations in the rows of a verdict to the diagram, or a note if they are outside of it.

    `rounds_by_offset` is needed if the recording does not have the rounds of the diagram.
    """
    if rounds_by_offset is None:
        rounds_by_offset = recording.rounds_by_offset
    failed = [(row, row.get("counterexample") or {}) for row in verdict if row.get("status") == "FAIL"]
    quoted_lines = {line for _, example in failed for line in _quoted_lines(example)}
    round_of_line = _rounds_of_lines(quoted_lines, rounds_by_offset, file)
    spans = {span.round: span for span in diagram.rounds}
    for row, example in failed:
        rule = str(row.get("rule"))
        text = str(example.get("what") or row.get("detail") or "it is broken")
        count = row.get("violations") or 1
        if count > 1:
            text += f" (the first of {count:,})"
        rounds, times = _find_rounds_and_times(example, recording)
        round_numbers = dict.fromkeys([*map(round_of_line.get, _quoted_lines(example)), *rounds])
        shown = [spans[number] for number in round_numbers if number in spans]
        if shown:
            diagram.violations += [Violation(rule, span.start, span.end, span.round, text) for span in shown]
        elif not times:
            diagram.notes.append(f"verify found a violation of {rule} outside this diagram: {text}")
        else:
            t = max(times) - diagram.origin
            if 0 <= t <= diagram.end:
                diagram.violations.append(Violation(rule, t, t, None, text))
    diagram.violations.sort(key=lambda violation: violation.start)


def locate_violations(
    spans: list[RoundSpan], rounds_by_offset: Mapping[int, int], verdict: Iterable[Mapping[str, Any]], file: Iterable[bytes]
) -> list[Violation]:
    """Return the violations of a whole run at their rounds, without drawing it."""
    diagram = Timeline(rounds=spans)
    add_violations(diagram, Recording(), verdict, file, rounds_by_offset)
    return diagram.violations


def _quoted_lines(example: Mapping[str, Any]) -> list[int]:
    """Return the numbers of the file's lines that a counterexample quotes."""
    return [location["line"] for location in example.get("places") or () if location.get("line") and not location.get("source")]


def _rounds_of_lines(lines: set[int], rounds_by_offset: Mapping[int, int], file: Iterable[bytes]) -> dict[int, int | None]:
    """Return the number of the round that contains each of these lines."""
    rounds: dict[int, int | None] = {}
    for round_ in parse_file_rounds(file if lines else ()):
        rounds |= {
            line: rounds_by_offset.get(round_.start)
            for line in lines
            if round_.first_line <= line <= (round_.last_line or line)
        }
        if len(rounds) == len(lines):
            break
    return rounds


def _find_rounds_and_times(example: Mapping[str, Any], recording: Recording) -> tuple[list[int | None], list[int]]:
    """Return the rounds and the times of the votes and messages that a counterexample quotes."""
    quoted = [parse_json_object(location["text"]) for location in example.get("places") or () if location.get("source")]
    votes = example.get("votes") or ()
    rounds = [event["round"] for event in (*quoted, *votes) if isinstance(event.get("round"), int)]
    times = []
    for event in quoted:
        if sent := recording.sent.get((str(event.get("session")), event.get("seq", 0))):
            rounds.append(sent.round)
            if event.get("event") == "ok" and sent.answered_at is not None:
                times.append(sent.answered_at)
            else:
                times.append(sent.first_sent_at)
    times += [vote["mono"] for vote in votes if "mono" in vote]
    return rounds, times
