"""Follows the vote logs of a running cluster without slowing it down, for `tail`, `top` and `live`."""

import math
import queue
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Self

from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, LineFilter, LogLine, ServiceState
from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.votelog.cluster_state import ProcessState
from votesync_cli.global_options import GlobalOptions
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

MAX_QUEUED_LINES = 20_000  # lines read and not yet decoded
VIEWER_NICENESS = 5  # by how much a viewer lowers its priority
REOPEN_SECONDS = 0.3  # between two checks whether a service whose log has ended runs again
OBSERVE_SECONDS = 2.0  # between two checks of the processes, unless a node reports that it has lost another

_PROCESSES: dict[str, ProcessState] = {"running": "running", "paused": "paused"}  # by the engine's state; all others are down


def list_processes(services: Iterable[ServiceState], known_nodes: Iterable[int]) -> dict[int, ProcessState]:
    """Return which nodes run according to the engine, because no log shows a `kill -9` or a pause.

    A known node that the engine lacks is down.
    """
    processes: dict[int, ProcessState] = dict.fromkeys(known_nodes, "down")
    for service in services:
        if service.role == "node":
            processes[service.id] = _PROCESSES.get(service.state, "down")
    return processes


def read_file_stamp(path: Path) -> tuple[int, int]:
    """Return the size of a file and the time of its last change; zeros if there is no file."""
    with suppress_and_log(OSError):
        status = path.stat()
        return (status.st_size, status.st_mtime_ns)
    return (0, 0)


class _CaughtUp:
    """Marks the place in the queue at which the old lines end."""


class ClusterFollower:
    """Follows the vote logs of all nodes, including those that are added or restarted later, inside a `with` block.

    `project` is kept up to date with the compose file. An engine follows a fixed list of services until all of them have
    exited. So the first nodes are one group, the nodes that are added together are another, and each group has a thread.

    `since` is in Unix seconds. An engine may apply `line_filter`; `wants_line` is applied to every line.
    `removed_lines` are those of nodes that no longer exist, in the order of time. They are put among the old lines.
    """

    def __init__(
        self,
        global_options: GlobalOptions,
        engine: Engine,
        project: ComposeProject,
        since: float | None = None,
        line_filter: LineFilter | None = None,
        wants_line: Callable[[str], bool] = lambda _: True,
        removed_lines: Iterable[LogLine] = (),
    ) -> None:
        self.project = project
        self._since = since or 0.0
        self._global_options = global_options
        self._engine = engine
        self._line_filter = line_filter
        self._wants_line = wants_line
        self._removed_lines = iter(removed_lines)
        self._next_removed = next(self._removed_lines, None)
        self._queue: queue.Queue[LogLine | VotesyncError | _CaughtUp] = queue.Queue(MAX_QUEUED_LINES)
        self._first_group = tuple(project.vote_loggers)
        self.has_caught_up = False  # all lines that the logs had at the start were taken
        self._compose_stamp: tuple[int, int] | None = None  # so that a change since `project` was read is not missed
        self._followed: set[str] = set()
        self._open_groups: set[tuple[str, ...]] = set()  # those whose logs have not ended
        self._stopped = threading.Event()

    def __enter__(self) -> Self:
        self._open_groups.add(self._first_group)
        self._start_group(self._first_group)
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()

    @property
    def has_ended(self) -> bool:
        """Whether all nodes have exited and all their lines were taken. More lines follow if a node is started."""
        return not self._open_groups and self._queue.empty()

    def take_lines(self) -> Iterator[LogLine]:
        """Yield the lines that have arrived, without waiting. The call that catches up ends with the last old line.

        Raises: VotesyncError if a log could not be read. It is opened again, so this may be called again.
        """
        self._follow_added_nodes()
        for _ in range(self._queue.qsize()):
            item = self._queue.get()
            if isinstance(item, VotesyncError):
                raise item
            if isinstance(item, _CaughtUp):
                yield from self._take_removed_lines(math.inf)
                self.has_caught_up = True
                return
            yield from self._take_removed_lines(item.ts)
            yield item

    def _take_removed_lines(self, until: float) -> Iterator[LogLine]:
        while (line := self._next_removed) is not None and line.ts <= until:
            self._next_removed = next(self._removed_lines, None)
            if self._wants_line(line.line):
                yield line

    def _follow_added_nodes(self) -> None:
        stamp = read_file_stamp(self.project.file)
        if stamp == self._compose_stamp:
            return
        self._compose_stamp = stamp
        with suppress_and_log(VotesyncError):  # somebody is editing the file; the nodes that run are the same
            project = read_project(self._global_options)
            if (project.name, project.file) == (self.project.name, self.project.file):
                self.project = project
        if added := tuple(name for name in self.project.vote_loggers if name not in self._followed):
            self._start_group(added)

    def _start_group(self, names: tuple[str, ...]) -> None:
        self._followed.update(names)
        threading.Thread(target=self._follow_group, args=[names], name="logs", daemon=True).start()

    def _follow_group(self, names: tuple[str, ...]) -> None:
        """Read the logs of these services whenever one of them runs."""
        since = self._since
        while not self._stopped.is_set():
            if names in self._open_groups or self._is_any_running(names):
                self._open_groups.add(names)
                since = self._read_to_end(names, since)
                self._open_groups.discard(names)
            self._stopped.wait(REOPEN_SECONDS)

    def _is_any_running(self, names: tuple[str, ...]) -> bool:
        if set(names).isdisjoint(self.project.vote_loggers):
            return False
        try:
            services = self._engine.observe(self.project)
        except VotesyncError:  # the error that ended the logs has been reported
            log_suppressed_error()
            return False
        return any(service.service in names and service.state not in {*EXITED_STATES, "created"} for service in services)

    def _read_to_end(self, names: tuple[str, ...], since: float) -> float:
        """Queue lines until these services have exited, waiting while the queue is full. Return the time to resume from."""

        def mark_end() -> None:
            if names == self._first_group and not self.has_caught_up:
                self._queue.put(_CaughtUp())

        try:
            for line in self._engine.logs(
                self.project, names, follow=True, since=since or None, line_filter=self._line_filter, on_caught_up=mark_end
            ):
                if self._stopped.is_set():
                    break
                since = max(since, min(line.ts, time.time()) + 1e-6)  # the clock of a node may be ahead
                if self._wants_line(line.line):
                    self._queue.put(line)
        except VotesyncError as error:
            self._queue.put(error)
        return since
