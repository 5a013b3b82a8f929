"""Indexes the vote logs of a run, so that a few of its rounds can be decoded without the others. Does no I/O.

Decoded, the events of a round take about 18 kB. The index keeps the lines about rounds compressed, in chunks that know their
rounds. Every other line is kept as it is and is part of every selection: elections, faults, rejections, stalled turns, and any
line that does not have exactly the form in which votesync's own nodes write it.
"""

import re
import zlib
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from votesync_cli.evidence.votelog.downtimes import Downtime
from votesync_cli.evidence.votelog.events import RoundEvent
from votesync_cli.evidence.votelog.recording import Recording, build_recording, find_clock_base, read_events
from votesync_cli.evidence.votelog.rounds import MAX_LOST_ROUNDS

CHUNK_LINES = 256
WINDOW_ROUNDS = 2000  # rounds that are decoded at a time when all of them are needed
CONTEXT = 8  # rounds on either side that are decoded too, since the events of neighboring rounds depend on each other

_ROUND_LINE = re.compile(
    rb'\{"ts":[\d.]+,"mono":\d+,"node":(?P<node>\d+),"event":"(?:'
    rb'(?:ballot|decided|grant|turn|written)","term":\d+|vote","term":\d+,"first":(?P<first>\d{1,18})(?=.*"ok":true)'
    rb'),"round":(?P<round>\d{1,18}),'
)
_WRITERS_LINE = re.compile(rb'\{"ts":[\d.]+,"mono":\d+,"node":\d+,"event":"(?:grant|turn)","term":\d+,"round":(\d{1,18}),')
_OFFSET = re.compile(rb'"offset":(\d{1,18}),')

_NodeLine = tuple[bytes, bytes]  # the number of a node, and a line of its log


@dataclass(frozen=True, slots=True)
class _Chunk:
    """Consecutive lines about `rounds`, whose ballots begin at `offsets` in the file.

    `outline` has the first and the last line of each node, which tell when that node was alive.
    """

    rounds: range
    offsets: range
    outline: tuple[_NodeLine, ...]
    compressed: bytes


class VoteLogIndex:
    """The lines of all vote logs, in which those of each node are in order."""

    def __init__(self, lines: Iterable[str | bytes]) -> None:
        self.observed: Sequence[Downtime] = ()  # as in `Recording`. No log has these, so the caller sets them
        self._entries: list[bytes | _Chunk] = []
        matches: list[re.Match[bytes]] = []
        for text in lines:
            line = text.encode(errors="replace") if isinstance(text, str) else text
            match = _ROUND_LINE.match(line)
            if match is not None:
                matches.append(match)
            if matches and (match is None or len(matches) == CHUNK_LINES):
                self._entries.append(_build_chunk(matches))
                matches = []
            if match is None:
                self._entries.append(line)
        if matches:
            self._entries.append(_build_chunk(matches))
        self._chunks = [entry for entry in self._entries if isinstance(entry, _Chunk)]
        events = read_events(self.list_outline_lines())
        self._base = find_clock_base(events) if events else None
        self._outline = build_recording(events, self._base)
        numbers = [event.round for event in self._outline.events if isinstance(event, RoundEvent)]
        numbers += [chunk.rounds[-1] for chunk in self._chunks]
        self.rounds = range(min(numbers), max(numbers) + 1) if numbers else range(0)

    def list_outline_lines(self) -> Iterable[bytes]:
        """Return the lines between the rounds, and a few of those about rounds."""
        return self._select_lines(range(0))

    def read_outline(self) -> Recording:
        """Return everything that happened between the rounds, without any round."""
        return self._limit_recording(self._outline, range(0))

    def read_rounds(self, rounds: range, drawn: Container[int] | None = None) -> Recording:
        """Return these rounds, and everything that happened between the rounds of the whole run.

        If only some rounds are `drawn`, the others lack their grants and turns.
        """
        recording = self._decode(rounds, CONTEXT, drawn)
        if any(view.state != "written" or view.quorum_us is None for view in recording.rounds[-MAX_LOST_ROUNDS:]):
            return self._decode(rounds, MAX_LOST_ROUNDS, drawn)  # only later rounds show whether it was written or replaced
        return recording

    def split_rounds(self) -> list[range]:
        """Return ranges of at most `WINDOW_ROUNDS` rounds that together cover all rounds of the logs, in order."""
        numbers = {number // WINDOW_ROUNDS for number in self._outline.traces}
        for chunk in self._chunks:
            first_window = chunk.rounds[0] // WINDOW_ROUNDS
            last_window = chunk.rounds[-1] // WINDOW_ROUNDS
            if last_window - first_window < CHUNK_LINES:
                numbers.update(range(first_window, last_window + 1))
            else:  # a damaged number, or a long gap: do not count up to it
                lines = map(_ROUND_LINE.match, _decompress(chunk))
                numbers.update(int(match["round"]) // WINDOW_ROUNDS for match in lines if match)
        return [range(number * WINDOW_ROUNDS, (number + 1) * WINDOW_ROUNDS) for number in sorted(numbers)]

    def find_rounds_near(self, offset: int) -> range:
        """Return a range that includes every round which was proposed for this offset in the file."""
        numbers = []
        for chunk in self._chunks:
            if offset in chunk.offsets:
                numbers += [chunk.rounds[0], chunk.rounds[-1]]
        if offset in self._outline.rounds_by_offset:
            numbers.append(self._outline.rounds_by_offset[offset])
        return range(min(numbers), max(numbers) + 1) if numbers else range(0)

    def _decode(self, rounds: range, later_rounds: int, drawn: Container[int] | None) -> Recording:
        context = range(rounds.start - CONTEXT, rounds.stop + later_rounds) if rounds else rounds
        lines = self._select_lines(context)
        if drawn is not None:
            lines = (line for line in lines if not (match := _WRITERS_LINE.match(line)) or int(match[1]) in drawn)
        return self._limit_recording(build_recording(read_events(lines), self._base), rounds)

    def _limit_recording(self, recording: Recording, rounds: range) -> Recording:
        """Return a copy whose `traces` and `rounds` are only these. It has no messages yet, and shares the events."""
        traces = {number: trace for number, trace in recording.traces.items() if number in rounds}
        views = [view for view in recording.rounds if view.round in rounds]
        return replace(recording, traces=traces, rounds=views, sent={}, observed=self.observed)

    def _select_lines(self, rounds: range) -> Iterator[bytes]:
        """Yield the lines for these rounds. Of consecutive other chunks, it is enough to have one outline for all."""
        others: list[_NodeLine] = []
        for entry in self._entries:
            if isinstance(entry, _Chunk) and not rounds:
                yield from (line for _, line in entry.outline)
            elif isinstance(entry, _Chunk) and (entry.rounds.stop <= rounds.start or rounds.stop <= entry.rounds.start):
                others += entry.outline
            else:
                yield from (line for _, line in _select_outline(others))
                others = []
                yield from [entry] if isinstance(entry, bytes) else _decompress(entry)
        yield from (line for _, line in _select_outline(others))


def _select_outline(lines: Sequence[_NodeLine]) -> Iterator[_NodeLine]:
    """Yield the first and the last line of each node."""
    first_lines = dict(reversed(lines))
    for node, last in dict(lines).items():
        yield node, first_lines[node]
        if last is not first_lines[node]:
            yield node, last


def _build_chunk(matches: list[re.Match[bytes]]) -> _Chunk:
    lines = [match.string.rstrip(b"\n") for match in matches]
    nodes, firsts, lasts = zip(*map(re.Match.groups, matches), strict=True)
    rounds = list(map(int, set(lasts)))
    first_round = min([*rounds, *map(int, filter(None, set(firsts)))])
    text = b"\n".join(lines)
    offsets = list(map(int, _OFFSET.findall(text)))
    return _Chunk(
        rounds=range(first_round, max(rounds) + 1),
        offsets=range(min(offsets), max(offsets) + 1) if offsets else range(0),
        outline=tuple(_select_outline(list(zip(nodes, lines, strict=True)))),
        compressed=zlib.compress(text, 1),
    )


def _decompress(chunk: _Chunk) -> list[bytes]:
    return zlib.decompress(chunk.compressed).split(b"\n")
