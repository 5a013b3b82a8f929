"""Nodes with the memory that they say they need go on, however much their clients pour in (invariant 65)."""

import contextlib
import json
import resource
import socket
import threading
from pathlib import Path

import pytest

from node_runtime.protocol import budget
from node_runtime.protocol.budget import MIB
from tests.support.nodes import Nodes
from tests.support.waiting import LIMIT, until

LIMIT_OF_COMPOSE = 512 * MIB
BYTES = 32 * MIB  # to be written while the clients go on pouring
TEXT = "x" * 16_000

# Estimates of what a node uses besides its queues.
PROCESS = 40 * MIB  # Python, the node's code, and its buffers
CONNECTION = 12 * 1024  # an idle client connection
CHECKPOINTS = 24 * MIB  # a range of the file that is being fetched, and the sessions that the next checkpoint adds
INBOUND = 2 * MIB  # a frame that is being received from a peer, and its decoded content


def max_memory(nodes, clients):
    """Return the maximum memory use of a node, not counting the session table (24 bytes per session)."""
    queues = budget.REQUEST_BUFFERS + budget.REPLIES + budget.PENDING_MESSAGES + budget.SEARCH_MESSAGES + budget.SEARCH_INDEX
    queues += budget.UNWRITTEN + budget.LOG_CACHE + CHECKPOINTS
    return PROCESS + clients * CONNECTION + queues + (2 * budget.LINK + INBOUND) * (nodes - 1)


class Pouring(threading.Thread):
    """A client that sends as fast as the node takes it, and begins a new session where a number was refused."""

    def __init__(self, nodes: Nodes, node: int) -> None:
        super().__init__(daemon=True)
        self._link = nodes.dial(node)
        self._name, self._seq, self._session = f"pour{node}", 0, 0
        self.acked = 0

    def run(self) -> None:
        reader = threading.Thread(target=self._read, daemon=True)
        reader.start()
        try:
            while True:
                self._seq += 1
                session = f"{self._name}.{self._session}"
                request = {"op": "append", "session": session, "seq": self._seq, "time": 1, "message": TEXT}
                self._link.sendall(json.dumps(request).encode() + b"\n")
        except OSError:
            reader.join()

    def _read(self) -> None:
        with self._link.makefile("rb") as replies:
            try:
                for line in replies:
                    self.acked += b'"ok":true' in line
                    if b'"ok":false' in line and f'{self._name}.{self._session}"'.encode() in line:
                        self._session, self._seq = self._session + 1, 0
            except OSError:
                return

    def end(self) -> None:
        """Hang up."""
        with contextlib.suppress(OSError):  # a node that is short of memory closes a connection whose line arrives too slowly
            self._link.shutdown(socket.SHUT_RDWR)
        self.join(LIMIT)
        self._link.close()


def peak(pid: int) -> int:
    """The most memory that a process has had, in bytes."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) * 1024 for line in lines if line.startswith("VmHWM"))


@pytest.mark.parametrize("count", [3, pytest.param(7, marks=pytest.mark.long)])
def test_invariant_65_large_messages_poured_into_every_node_end_none(tmp_path, count):
    """It prints how much the nodes took, for docs/reference/limits.md."""
    with Nodes(tmp_path, count) as nodes:
        for node in range(count):
            process = nodes.start(node)
            resource.prlimit(process.pid, resource.RLIMIT_AS, (LIMIT_OF_COMPOSE, LIMIT_OF_COMPOSE))
        nodes.leader()
        clients = [Pouring(nodes, node) for node in range(count)]
        for client in clients:
            client.start()
        until(lambda: len(TEXT) * sum(client.acked for client in clients) > BYTES, "the nodes go on writing")
        peaks = [peak(process.pid) for process in nodes.running.values()]
        for client in clients:
            client.end()
        assert [process.poll() for process in nodes.running.values()] == [None] * count
        most = max_memory(count, count)
        print(f"{count} nodes: {min(peaks) / MIB:.0f} to {max(peaks) / MIB:.0f} MiB; needed at most: {most / MIB:.0f}")
        assert max(peaks) < most < LIMIT_OF_COMPOSE
