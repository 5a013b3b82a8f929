"""Follows the vote logs of a running cluster without slowing it down, for `tail`, `top` and `live`."""

from __future__ import annotations

import contextlib
import queue
import threading
import time
from collections.abc import Iterator

from votesync_cli.engines.base import Engine, LogLine
from votesync_cli.engines.context import last_lines
from votesync_cli.errors import VotesyncError
from votesync_cli.project.services import ComposeProject
from votesync_cli.votelog.sampling import Sampler, find_start_of_last_rounds

MAX_QUEUED_LINES = 20_000  # lines read and not yet decoded
VIEWER_NICENESS = 5  # by how much a viewer lowers its priority
REOPEN_SECONDS = 1.0  # after which logs that have ended are opened again


def start_of_last_rounds(engine: Engine, project: ComposeProject, rounds: int) -> float:
    """Return when the last rounds began, in Unix seconds, or 0 if there are no earlier ones.

    Readers start there because the whole logs take long to read once a cluster has run for hours.
    """
    return (
        find_start_of_last_rounds(
            rounds, lambda count: [last_lines(engine, project, node.name, count) for node in project.nodes]
        )
        or 0.0
    )


class LogReaderThread(threading.Thread):
    """Reads the engine's lines into a queue. The last item is None at the end of the logs, or the error that ended them."""

    def __init__(self, lines: Iterator[LogLine], sampler: Sampler) -> None:
        super().__init__(name="tail", daemon=True)
        self._lines = lines
        self._sampler = sampler
        self.queue: queue.Queue[LogLine | VotesyncError | None] = queue.Queue(MAX_QUEUED_LINES)

    def run(self) -> None:
        """Read until the end; waits while the queue is full."""
        try:
            for line in self._lines:
                if self._sampler.wants_line(line.line):
                    self.queue.put(line)
            self.queue.put(None)
        except VotesyncError as error:
            self.queue.put(error)

    def lines(self, wait: float) -> Iterator[LogLine]:
        """Yield the lines that arrive within `wait` seconds.

        Raises: EOFError at the end, VotesyncError if reading failed.
        """
        deadline = time.monotonic() + wait
        with contextlib.suppress(queue.Empty):
            while (remaining := deadline - time.monotonic()) > 0:
                item = self.queue.get(timeout=remaining)
                if item is None:
                    raise EOFError
                if isinstance(item, VotesyncError):
                    raise item
                yield item


class VoteLogFollower:
    """Follows the logs from `since` (Unix seconds) on. They end when all nodes are down, and are then reopened."""

    def __init__(self, engine: Engine, project: ComposeProject, sampler: Sampler, since: float) -> None:
        self._engine = engine
        self._project = project
        self._sampler = sampler
        self._since = since
        self._thread: LogReaderThread | None = None
        self._reopen_at = 0.0

    def lines(self, wait: float) -> Iterator[str]:
        """Yield the lines that arrive within `wait` seconds. Raises: VotesyncError; it may then be called again."""
        project = self._project
        sampler = self._sampler
        if time.monotonic() < self._reopen_at:
            time.sleep(wait)
            return
        try:
            if self._thread is None:
                logs = self._engine.logs(
                    project, project.vote_loggers, follow=True, since=self._since or None, line_filter=sampler.prefilter
                )
                self._thread = LogReaderThread(logs, sampler)
                self._thread.start()
            yield from (line.line for line in self._thread.lines(wait))
        except (EOFError, VotesyncError) as error:
            self._thread = None
            self._since = time.time()
            self._reopen_at = time.monotonic() + REOPEN_SECONDS
            if isinstance(error, VotesyncError):
                raise
