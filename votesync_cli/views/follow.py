"""The pipeline of `tail`: reads the nodes' log lines, orders them, selects from them, and passes them to an output.

A thread reads the lines and drops those that will not be shown. The main thread decodes, orders and prints, at most ten
times a second. If it cannot keep up, the reader waits. Nodes write to their log and not to its readers, so a slow
terminal or pipe never slows the cluster.
"""

from __future__ import annotations

import contextlib
import json
import math
import sys
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from node_runtime import platform
from votesync_cli.engines.base import LogLine
from votesync_cli.progress import say
from votesync_cli.runs.following import NICE, LogThread
from votesync_cli.streams import stop_if_output_is_closed
from votesync_cli.votes.rounds import Item, RoundView
from votesync_cli.votes.sampling import Sampler
from votesync_cli.votes.stream import Selection, VoteStream
from votesync_cli.votes.voters import VoterHistory

REDRAW = 0.1  # between two updates of the output
SETTLED = 0.5  # without a line, after which all old lines are assumed to have been read
QUIET = 1.5  # without a line, after which `tail` tries to explain why
MOST_BETWEEN = 1000  # cluster events that the backlog holds besides its rounds
SAY_AGAIN = 10.0  # between repetitions of the note that rounds are sampled


class Output(Protocol):
    """Where `tail` prints to."""

    def items(self, items: Sequence[Item]) -> None:
        """Print rounds and events."""

    def sampled(self, sampler: Sampler) -> None:
        """Print that not every round is shown."""

    def finish(self) -> None:
        """Complete what was printed so far. More items may follow."""


class JsonOutput:
    """Prints all rounds and cluster events as JSON Lines."""

    def items(self, items: Sequence[Item]) -> None:
        """Print one object per line."""
        sys.stdout.write("".join(json.dumps(item.to_json(), ensure_ascii=False) + "\n" for item in items))
        sys.stdout.flush()

    def sampled(self, sampler: Sampler) -> None:
        """Do nothing: JSON output is never sampled."""

    def finish(self) -> None:
        """Do nothing: every line is already complete."""


class LastRounds:
    """Holds back old items and keeps only the last `keep` rounds of them (None: all). Once released, it passes everything on.

    If no rounds are selected, items of the type `counted` are counted instead.
    """

    def __init__(self, keep: int | None, counted: type[Item] = RoundView) -> None:
        self._limit = keep or 0
        self._counted = counted
        self._held: deque[Item] = deque()
        self._held_count = 0
        self.over = keep is None

    def take(self, items: Iterable[Item], until: float) -> list[Item]:
        """Return the items to show now. The first item whose time is `until` or later releases the backlog."""
        shown: list[Item] = []
        for item in items:
            if not self.over and item.ts >= until:
                shown += self.end()
            if self.over:
                shown.append(item)
            else:
                self._hold(item)
        return shown

    def end(self) -> list[Item]:
        """Stop holding items back, and return those that were held."""
        self.over = True
        held = list(self._held)
        self._held.clear()
        return held

    def _hold(self, item: Item) -> None:
        self._held.append(item)
        if isinstance(item, self._counted):
            self._held_count += 1
        while self._held_count > self._limit or len(self._held) > self._limit + MOST_BETWEEN:
            oldest = self._held.popleft()
            if isinstance(oldest, self._counted):
                self._held_count -= 1


@dataclass
class Show:
    """The stages between log lines and the output. Items older than `live_from` (Unix seconds) go to the backlog."""

    stream: VoteStream
    selection: Selection
    output: Output
    past: LastRounds
    voters: VoterHistory = field(default_factory=VoterHistory)
    began: float = field(default_factory=time.time)
    is_empty: bool = True
    rounds: int = 0

    def print(self, items: Iterable[Item]) -> None:
        """Print the items that are selected, unless the backlog holds them back."""
        wanted = []
        for item in items:
            self.voters.observe(item)
            if self.selection.has(item):
                wanted.append(item)
        self._write(self.past.take(wanted, self.began))

    def end_past(self) -> None:
        """Print the items that the backlog still holds."""
        self._write(self.past.end())

    def _write(self, items: Sequence[Item]) -> None:
        if items:
            self.is_empty = False
            self.rounds += sum(1 for item in items if isinstance(item, RoundView))
            self.output.items(items)


def read_all(lines: Iterator[LogLine], pipeline: Show, written: Callable[[int], int] | None = None) -> int:
    """Print the logs up to their current end, and return the exit code.

    While a cluster writes, its logs do not all end with the same round, so the last rounds seem unfinished. `written` is called
    with the last of those, and returns up to which round the cluster has written by now. The rounds up to there are left out.
    """
    pipeline.began = math.inf  # all items are backlog, even those that are logged meanwhile or dated in the future
    for number, line in enumerate(lines):
        if '"event":"turn"' not in line.line:  # `tail` takes the turns from the grants, so these need no decoding
            pipeline.stream.read(line.line)
        if number % 500 == 0:
            pipeline.print(pipeline.stream.take())
    pipeline.print(pipeline.stream.take())
    remaining = pipeline.stream.close()
    last_unwritten = max(map(_unwritten_round, remaining), default=0)
    written_by_now = 0
    if last_unwritten and written is not None:
        written_by_now = written(last_unwritten)
    pipeline.print(item for item in remaining if not 0 < _unwritten_round(item) <= written_by_now)
    pipeline.end_past()
    pipeline.output.finish()
    if pipeline.is_empty:
        say("No matching rounds or events.")
    return 0


def _unwritten_round(item: Item) -> int:
    """Return the number of a round that the logs do not show as written yet, and 0 for any other item."""
    if isinstance(item, RoundView) and item.state in ("open", "decided"):
        return item.round
    return 0


def while_output_is_open(lines: Iterator[LogLine]) -> Iterator[LogLine]:
    """Yield the lines until they end. While waiting, end the command if its output has been closed."""
    reader = LogThread(lines, Sampler())
    reader.start()
    with contextlib.suppress(EOFError):
        while True:
            yield from reader.lines(REDRAW)
            stop_if_output_is_closed()


def follow_logs(
    lines: Iterator[LogLine], pipeline: Show, sampler: Sampler, *, sample: bool, why_quiet: Callable[[], str] = lambda: ""
) -> int:
    """Print old and new rounds until the logs end or the output is closed, and return the exit code.

    `why_quiet` returns the reason why no lines arrive, or "" if it is not known.
    """
    platform.let_others_go_first(NICE)  # nodes on this machine get the processor first
    reader = LogThread(lines, sampler)
    reader.start()
    last_line_at = time.monotonic()
    last_sampling_note_at = last_line_at
    last_asked_at = 0.0
    rounds_when_explained = -1  # a pause is explained only once, until there are new rounds
    has_ended = False
    while not has_ended:
        try:
            for line in reader.lines(REDRAW):
                last_line_at = time.monotonic()
                pipeline.stream.read(line.line, last_line_at)
        except EOFError:
            has_ended = True
        now = time.monotonic()
        pipeline.print(pipeline.stream.close() if has_ended else pipeline.stream.take(now))
        if has_ended or now - last_line_at > SETTLED:
            pipeline.end_past()
        if sample and pipeline.past.over:
            has_changed = sampler.look(now)
            is_note_due = sampler.every > 1 and now - last_sampling_note_at > SAY_AGAIN
            if has_changed or is_note_due:
                last_sampling_note_at = now
                pipeline.output.sampled(sampler)
        is_quiet = now - max(last_line_at, last_asked_at) > QUIET
        if is_quiet and pipeline.past.over and pipeline.rounds != rounds_when_explained:
            last_asked_at = now
            if reason := why_quiet():
                rounds_when_explained = pipeline.rounds
                pipeline.output.finish()
                say(reason)
        stop_if_output_is_closed()
    return 0
