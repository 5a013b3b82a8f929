"""Finds out where a node is and whether it listens, without a connection that the node would have to handle."""

import asyncio
import socket
import time

from node_runtime.protocol.config import Address
from node_runtime.relay.sockets import list_listening_ports, probe_port

LOOPBACK = "127.0.0.1"
LOOKUP_S = 0.3  # how long a check waits for a name; that of a stopped container may take seconds to fail
SUSPICION_S = 2.0  # between two probes because of closed connections


class Presence:
    """What is known about one port of a node. `ip` is None while the node's name is unknown.

    A node may notice a probe. So one that listens is probed only for a reason; otherwise it is enough that its name still has
    the same address.
    """

    def __init__(self, address: Address) -> None:
        self.address = address
        self.ip = LOOPBACK if address.host == LOOPBACK else None
        self.is_listening = False
        self._needs_probe = False
        self._suspected_at = -SUSPICION_S
        self._lookup: asyncio.Future[str | None] | None = None

    def suspect(self, *, was_refused: bool) -> None:
        """Note that the node has refused or closed a connection."""
        if was_refused or time.monotonic() - self._suspected_at >= SUSPICION_S:
            self._suspected_at = time.monotonic()
            self._needs_probe = True

    async def check(self) -> bool:
        """Update `ip` and `is_listening`, and return the latter. Raises: OSError if file descriptors or memory run out."""
        if self.ip == LOOPBACK and (ports := list_listening_ports()) is not None:
            self.is_listening = self.address.port in ports
            return self.is_listening
        lookup = self._lookup or asyncio.get_running_loop().run_in_executor(None, _look_up, self.address.host)
        self._lookup = lookup
        await asyncio.wait([lookup], timeout=LOOKUP_S)
        found = None
        if lookup.done():
            found = lookup.result()
            self._lookup = None
        if self.is_listening and found == self.ip and not self._needs_probe:
            return True
        self._needs_probe = False
        self.ip = found or self.ip
        answer = await probe_port(self.ip, self.address.port) if self.ip else False
        is_gone = lookup.done() and lookup.result() is None and not answer
        if is_gone:
            self.ip = None
        if is_gone or answer is not None:  # a node whose backlog is full does not answer either
            self.is_listening = bool(answer)
        return self.is_listening


def _look_up(host: str) -> str | None:
    try:
        return socket.gethostbyname(host)
    except OSError:
        return None
