"""The pipeline of `tail`: reads the nodes' log lines, orders them, selects from them, and passes them to an output.

A `ClusterFollower` reads the lines in threads, and drops those that will not be shown. The main thread decodes, orders and
prints, at most ten times a second. If it cannot keep up, the follower waits. Nodes write to their log and not to its readers,
so a slow terminal or pipe never slows the cluster.
"""

import json
import math
import sys
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from node_runtime.protocol.fault_tracker import FaultNews
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.evidence.reading.following import VIEWER_NICENESS, ClusterFollower
from votesync_cli.evidence.votelog.events import Event
from votesync_cli.evidence.votelog.rounds import RoundView, StreamItem
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.evidence.votelog.stream import HOLD_BACK_SECONDS, Selection, VoteStream
from votesync_cli.evidence.votelog.voters import VoterHistory
from votesync_cli.output.progress import print_progress
from votesync_cli.output.streams import stop_if_output_is_closed
from votesync_cli.support import system

REDRAW_SECONDS = 0.1  # between two updates of the output
QUIET_SECONDS = 1.5  # without a line, after which `tail` tries to explain why
MAX_BACKLOG_EVENTS = 1000  # cluster events that the backlog holds besides its rounds
SAMPLING_NOTE_SECONDS = 10.0  # between repetitions of the note that rounds are sampled


class TailOutput(Protocol):
    """Where `tail` prints to."""

    def print_items(self, items: Sequence[StreamItem]) -> None:
        """Print rounds and events."""

    def print_sampling_note(self, sampler: Sampler) -> None:
        """Print that not every round is shown."""

    def finish(self) -> None:
        """Complete what was printed so far. More items may follow."""


class LastLine(Protocol):
    """A line below the output that follows the events, such as the `StatusLine` of a terminal."""

    def apply(self, event: Event) -> None:
        """Learn from the next event of a log."""

    def update(self) -> None:
        """Draw the line, if it was erased or has changed."""


class JsonOutput:
    """Prints all rounds and cluster events as JSON Lines."""

    def print_items(self, items: Sequence[StreamItem]) -> None:
        """Print one object per line."""
        sys.stdout.write("".join(json.dumps(item.to_json(), ensure_ascii=False) + "\n" for item in items))
        sys.stdout.flush()

    def print_sampling_note(self, sampler: Sampler) -> None:
        """Do nothing: JSON output is never sampled."""

    def finish(self) -> None:
        """Do nothing: every line is already complete."""


class Backlog:
    """Holds back old items and keeps only the last `keep` rounds of them (None: all). Once released, it passes everything on.

    If no rounds are selected, items of the type `counted` are counted instead.
    """

    def __init__(self, keep: int | None, counted: type[StreamItem] = RoundView) -> None:
        self._limit = keep or 0
        self._counted = counted
        self._held: deque[StreamItem] = deque()
        self._held_count = 0
        self.is_released = keep is None

    def filter_items(self, items: Iterable[StreamItem], until: float) -> list[StreamItem]:
        """Return the items to show now. The first item whose time is `until` or later releases the backlog."""
        shown: list[StreamItem] = []
        for item in items:
            if not self.is_released and item.ts >= until:
                shown += self.release()
            if self.is_released:
                shown.append(item)
            else:
                self._hold(item)
        return shown

    def release(self) -> list[StreamItem]:
        """Stop holding items back, and return those that were held."""
        self.is_released = True
        held = list(self._held)
        self._held.clear()
        return held

    def _hold(self, item: StreamItem) -> None:
        self._held.append(item)
        if isinstance(item, self._counted):
            self._held_count += 1
        while self._held_count > self._limit or len(self._held) > self._limit + MAX_BACKLOG_EVENTS:
            oldest = self._held.popleft()
            if isinstance(oldest, self._counted):
                self._held_count -= 1


@dataclass
class TailPipeline:
    """The stages between log lines and the output. Items older than `live_from` (Unix seconds) go to the backlog."""

    stream: VoteStream
    selection: Selection
    output: TailOutput
    backlog: Backlog
    voters: VoterHistory = field(default_factory=VoterHistory)
    live_from: float = field(default_factory=time.time)
    is_empty: bool = True
    printed_rounds: int = 0
    fault_news: FaultNews = field(default_factory=FaultNews)

    def print_selected(self, items: Iterable[StreamItem]) -> None:
        """Print the items that are selected, unless the backlog holds them back. Any new item releases the backlog."""
        wanted = []
        has_new_item = False
        for item in items:
            has_new_item |= item.ts >= self.live_from
            self.voters.observe(item)
            if self.selection.matches(item) and not self._is_told(item):
                wanted.append(item)
        self._write(self.backlog.filter_items(wanted, self.live_from))
        if has_new_item:
            self.release_backlog()

    def _is_told(self, item: StreamItem) -> bool:
        """Return whether an item repeats what another node reported of a fault. JSON has the reports of all nodes."""
        return isinstance(item, Event) and not isinstance(self.output, JsonOutput) and self.fault_news.is_repeated(item)

    def release_backlog(self) -> None:
        """Print the items that the backlog still holds."""
        self._write(self.backlog.release())

    def _write(self, items: Sequence[StreamItem]) -> None:
        if items:
            self.is_empty = False
            self.printed_rounds += sum(1 for item in items if isinstance(item, RoundView))
            self.output.print_items(items)
            stop_if_output_is_closed()


def print_logs_to_end(lines: Iterator[LogLine], pipeline: TailPipeline, written: Callable[[int], int] | None = None) -> int:
    """Print the logs up to their current end, and return the exit code.

    While a cluster writes, its logs do not all end with the same round, so the last rounds seem unfinished. `written` is called
    with the last of those, and returns up to which round the cluster has written by now. The rounds up to there are left out.
    """
    pipeline.live_from = math.inf  # all items are backlog, even those that are logged meanwhile or dated in the future
    for items in pipeline.stream.read_old_lines(line.line for line in lines):
        pipeline.print_selected(items)
    remaining = pipeline.stream.close()
    last_unwritten = max(map(_unwritten_round, remaining), default=0)
    written_by_now = 0
    if last_unwritten and written is not None:
        written_by_now = written(last_unwritten)
    pipeline.print_selected(item for item in remaining if not 0 < _unwritten_round(item) <= written_by_now)
    pipeline.release_backlog()
    pipeline.output.finish()
    if pipeline.is_empty:
        print_progress("No matching rounds or events.")
    return 0


def _unwritten_round(item: StreamItem) -> int:
    """Return the number of a round that the logs do not show as written yet, and 0 for any other item."""
    if isinstance(item, RoundView) and item.state in ("open", "decided"):
        return item.round
    return 0


def take_batches(follower: ClusterFollower) -> Iterator[Iterator[LogLine]]:
    """Yield the new lines once for each update of the output, until all nodes have exited or the output is closed."""
    system.lower_priority(VIEWER_NICENESS)  # nodes on this machine get the processor first
    with follower:
        while not follower.has_ended:
            time.sleep(REDRAW_SECONDS)
            yield follower.take_lines()
            stop_if_output_is_closed()


def follow_logs(
    follower: ClusterFollower,
    pipeline: TailPipeline,
    sampler: Sampler,
    *,
    sample: bool,
    why_quiet: Callable[[], str] = lambda: "",
    status_line: LastLine | None = None,
) -> int:
    """Print old and new rounds until all nodes have exited or the output is closed, and return the exit code.

    `why_quiet` returns the reason why no lines arrive, or "" if it is not known.
    """
    last_line_at = time.monotonic()
    last_sampling_note_at = last_line_at
    last_asked_at = 0.0
    caught_up_at = math.inf
    rounds_when_explained = -1  # a pause is explained only once, until there are new rounds
    for lines in take_batches(follower):
        for line in lines:
            last_line_at = time.monotonic()
            event = pipeline.stream.add_line(line.line, last_line_at)
            if event and status_line:
                status_line.apply(event)
        now = time.monotonic()
        pipeline.print_selected(pipeline.stream.take_ready(now))
        if follower.has_caught_up:
            caught_up_at = min(caught_up_at, now)
        if now - caught_up_at >= HOLD_BACK_SECONDS:  # so the stream no longer holds back any old item
            pipeline.release_backlog()
        if sample and pipeline.backlog.is_released:
            has_changed = sampler.update_rate(now)
            is_note_due = sampler.interval > 1 and now - last_sampling_note_at > SAMPLING_NOTE_SECONDS
            if (has_changed or is_note_due) and pipeline.selection.wants_rounds:
                last_sampling_note_at = now
                pipeline.output.print_sampling_note(sampler)
        is_quiet = now - max(last_line_at, last_asked_at) > QUIET_SECONDS
        if is_quiet and pipeline.backlog.is_released and pipeline.printed_rounds != rounds_when_explained:
            last_asked_at = now
            if reason := why_quiet():
                rounds_when_explained = pipeline.printed_rounds
                pipeline.output.finish()
                print_progress(reason)
        if status_line and pipeline.backlog.is_released:
            status_line.update()
    pipeline.print_selected(pipeline.stream.close())
    pipeline.release_backlog()
    return 0
