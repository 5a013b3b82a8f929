"""From the nodes' log lines to what `tail` prints: a reader thread, the stream of votes, the past and the present.

The thread reads the lines and leaves out those that nobody will see; the main thread decodes, orders and prints, ten
times a second at most. When it cannot keep up, the reader waits: nodes write to their log and to nobody who reads it,
so a slow terminal or pipe never slows the cluster.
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

REDRAW = 0.1  # seconds between two looks at what has come
SETTLED = 0.5  # seconds without a line after which the past is over
QUIET = 1.5  # seconds without a line after which there may be a reason for it
MOST_BETWEEN = 1000  # happenings of the past that are kept
SAY_AGAIN = 10.0  # seconds after which a sampled table says again that it is one


class Output(Protocol):
    """Where `tail` prints to."""

    def items(self, items: Sequence[Item]) -> None:
        """Print rounds and events."""

    def sampled(self, sampler: Sampler) -> None:
        """Print that not every round is shown."""

    def finish(self) -> None:
        """Complete what was printed so far. More items may follow."""


class JsonOutput:
    """JSON Lines: all rounds, all happenings."""

    def items(self, items: Sequence[Item]) -> None:
        """One object a line."""
        sys.stdout.write("".join(json.dumps(item.to_json(), ensure_ascii=False) + "\n" for item in items))
        sys.stdout.flush()

    def sampled(self, sampler: Sampler) -> None:
        """Nothing is ever left out here."""

    def finish(self) -> None:
        """Every line is complete."""


class LastRounds:
    """The past, of which only the last `keep` rounds are shown (None: all); then it lets everything through.

    Where no rounds are wanted, `counted` is what is counted instead.
    """

    def __init__(self, keep: int | None, counted: type[Item] = RoundView) -> None:
        self._keep = keep
        self._counted = counted
        self._kept: deque[Item] = deque()
        self._rounds = 0
        self.over = keep is None

    def take(self, items: Iterable[Item], until: float) -> list[Item]:
        """What may be shown by now; the past is over with the first item whose time is `until` or later."""
        out: list[Item] = []
        for item in items:
            if not self.over and item.ts >= until:
                out += self.end()
            if self.over:
                out.append(item)
            else:
                self._hold(item)
        return out

    def end(self) -> list[Item]:
        """The past is over: what was kept of it."""
        self.over = True
        kept = list(self._kept)
        self._kept.clear()
        return kept

    def _hold(self, item: Item) -> None:
        self._kept.append(item)
        self._rounds += isinstance(item, self._counted)
        while self._rounds > (self._keep or 0) or len(self._kept) > (self._keep or 0) + MOST_BETWEEN:
            self._rounds -= isinstance(self._kept.popleft(), self._counted)


@dataclass
class Show:
    """From log lines to what is printed."""

    stream: VoteStream
    selection: Selection
    output: Output
    past: LastRounds
    voters: VoterHistory = field(default_factory=VoterHistory)
    began: float = field(default_factory=time.time)
    is_empty: bool = True
    rounds: int = 0

    def print(self, items: Iterable[Item]) -> None:
        """Print what is wanted of these."""
        wanted = []
        for item in items:
            self.voters.observe(item)
            if self.selection.has(item):
                wanted.append(item)
        self._put(self.past.take(wanted, self.began))

    def end_past(self) -> None:
        """Print what was kept of the past, if that is not done."""
        self._put(self.past.end())

    def _put(self, items: Sequence[Item]) -> None:
        if items:
            self.is_empty = False
            self.rounds += sum(isinstance(item, RoundView) for item in items)
            self.output.items(items)


def read_all(lines: Iterator[LogLine], show: Show, written: Callable[[int], int] | None = None) -> int:
    """All that is there, then the end: all of it is the past, also what comes while it is read, or is dated ahead.

    The logs of a cluster that writes do not end with the same round, so that rounds at the end seem open. `written` is given
    the last of them, and returns up to which round the cluster has written by now: those are left out.
    """
    show.began = math.inf
    for number, line in enumerate(lines):
        if '"event":"turn"' not in line.line:
            show.stream.read(line.line)
        if number % 500 == 0:
            show.print(show.stream.take())
    show.print(show.stream.take())
    rest = show.stream.close()
    last = max(map(_open_round, rest), default=0)
    done = written(last) if last and written is not None else 0
    show.print(item for item in rest if not 0 < _open_round(item) <= done)
    show.end_past()
    show.output.finish()
    if show.is_empty:
        say("No matching rounds or events.")
    return 0


def _open_round(item: Item) -> int:
    """The number of a round that is not in the file yet, as far as the logs tell; 0 for all else."""
    return item.round if isinstance(item, RoundView) and item.state in ("open", "decided") else 0


def while_output_is_open(lines: Iterator[LogLine]) -> Iterator[LogLine]:
    """Yield the lines until they end. While none comes, end the command if nobody reads its output any more."""
    reader = LogThread(lines, Sampler())
    reader.start()
    with contextlib.suppress(EOFError):
        while True:
            yield from reader.lines(REDRAW)
            stop_if_output_is_closed()


def follow_logs(
    lines: Iterator[LogLine], show: Show, sampler: Sampler, *, sample: bool, why_quiet: Callable[[], str] = lambda: ""
) -> int:
    """What is there and what comes, until the logs end or nobody reads. `why_quiet`: why nothing comes, if that is known."""
    platform.let_others_go_first(NICE)  # the nodes, where they are on this machine
    reader = LogThread(lines, sampler)
    reader.start()
    heard = announced = time.monotonic()
    asked, explained_at, ended = 0.0, -1, False
    while not ended:
        try:
            for line in reader.lines(REDRAW):
                heard = time.monotonic()
                show.stream.read(line.line, heard)
        except EOFError:
            ended = True
        now = time.monotonic()
        show.print(show.stream.close() if ended else show.stream.take(now))
        if ended or now - heard > SETTLED:
            show.end_past()
        if sample and show.past.over and (sampler.look(now) or (sampler.every > 1 and now - announced > SAY_AGAIN)):
            announced = now
            show.output.sampled(sampler)
        if now - max(heard, asked) > QUIET and show.past.over and show.rounds != explained_at:  # once after each last round
            asked = now
            if why := why_quiet():
                explained_at = show.rounds
                show.output.finish()
                say(why)
        stop_if_output_is_closed()
    return 0
