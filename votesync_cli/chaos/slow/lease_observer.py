"""Turns what a lease shows into the events of the slow test. That is only who opens the file, so here are the guesses."""

import itertools
import time
from collections.abc import Collection
from contextlib import AbstractContextManager
from pathlib import Path
from typing import NamedTuple, Protocol

from node_runtime.file_system import file_size
from votesync_cli.chaos.slow.accesses import Arrived, Done
from votesync_cli.chaos.slow.lease import Lease
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.evidence.reading.stall import STALL_SECONDS
from votesync_cli.support.debug_log import suppress_and_log

_POLL_S = 0.01
_COMPARED_BYTES = 4096


class NodeControl(Protocol):
    """What the observer needs of the run, since a lease knows only processes, and lets all of them go at once."""

    def find_node(self, family: Collection[int]) -> str:
        """Return the name of the service that has one of these processes, or ""."""

    def pause_nodes(self, names: Collection[str]) -> AbstractContextManager[bool]:
        """Return a context in which these services are paused. Its value is False if they could not be."""


class _Content(NamedTuple):
    size: int
    start: bytes


class LeaseObserver:
    """An `Observer` for which each `open` for writing is a call."""

    def __init__(self, lease: Lease, file: Path, control: NodeControl) -> None:
        self._lease = lease
        self._file = file
        self._control = control
        self._numbers = itertools.count(-1, -1)  # a tracer may have used the positive ones in this test
        self._calls: dict[str, int] = {}  # of the nodes that wait
        self._results: list[Arrived | Done] = []
        self._openers: set[str] = set()
        self._writers: set[str] = set()  # the openers that have changed the file, other than to set it up
        lease.send_request("take")

    @property
    def problem(self) -> str:
        """Why there is no lease."""
        return self._lease.problem

    def read_events(self, seconds: float) -> list[Arrived | Done]:
        """Implement `Observer.read_events`."""
        if not self._results:
            time.sleep(seconds)
        waiting = self._list_waiting_nodes()
        events = self._results
        self._results = []
        for node in [node for node in self._calls if node not in waiting]:  # a signal or a pause has interrupted it
            events.append(Done(self._calls.pop(node), node, None, time.time()))
        for node in [node for node in waiting if node not in self._calls]:
            self._calls[node] = next(self._numbers)
            events.append(Arrived(self._calls[node], node, "open", time.time()))
        if self._lease.waiting and not waiting:  # a process outside the project
            self._lease.send_request("take")
        return events

    def release_call(self, call: int) -> None:
        """Let one node open the file while the others that wait are paused, and see what it does."""
        node = next((node for node, number in self._calls.items() if number == call), None)
        if node is None:
            return
        others = set(self._list_waiting_nodes()) - {node}
        before = self._read_content()
        with self._control.pause_nodes(others) as is_alone:
            self._lease.send_request("take")
            self.wait_for_lease()
            after = self._read_content()
        released = {node} if is_alone else {node, *others}
        self._writers |= _guess_writers(released, self._openers, before, after)
        self._openers |= released
        for name in self._calls.keys() & released:
            self._results.append(Done(self._calls.pop(name), name, "open" if name in self._writers else None, time.time()))
        for _ in poll_for(STALL_SECONDS if is_alone and others else 0, _POLL_S):  # an interrupted `open` begins again
            if others.issubset(self._list_waiting_nodes()) or self._lease.size is None:
                break

    def close(self) -> None:
        """Implement `Observer.close`."""
        self._lease.close()

    def wait_for_lease(self) -> None:
        """Wait until nobody has the file open for writing, but not for long."""
        for _ in poll_for(STALL_SECONDS, _POLL_S):
            self._lease.send_request("look")
            if self._lease.size is not None or self._lease.problem:
                return

    def _list_waiting_nodes(self) -> list[str]:
        self._lease.send_request("look")
        return list(dict.fromkeys(filter(None, map(self._control.find_node, self._lease.waiting))))

    def _read_content(self) -> _Content:
        start = b""
        with suppress_and_log(OSError), self._file.open("rb") as file:  # a container may keep it private
            start = file.read(_COMPARED_BYTES)
        return _Content(file_size(self._file), start)


def _guess_writers(released: set[str], openers: set[str], before: _Content, after: _Content) -> set[str]:
    """Return the `released` nodes that seem to have written. The `openers` had opened the file before.

    A node's first `open` may only set the file up, so that counts only if the node was alone and has appended. A later one may
    rewrite a counter. Once a node has changed the file, each of its opens counts, because a lost update changes nothing.
    """
    if len(released) == 1 and after.size > before.size and after.start.startswith(before.start):
        return released
    return released & openers if after.size and after != before else set()
