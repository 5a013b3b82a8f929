"""Chooses the node that a session talks to, and decides when to try another one. No I/O: times are arguments."""

from __future__ import annotations

import json
import math
from collections.abc import Sequence
from typing import Any

from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import NodeId

CONNECT_TIMEOUT_S = 2.0
HOME_PROBE_INTERVAL_S = 2.0  # how often the session's home node is probed while another node is in use
BACKOFF_S = (0.0, 0.02, 0.05, 0.1, 0.2, 0.5)
_MAX_REPLY = 1024 * 1024  # bytes; a longer line does not come from a node

_decode = json.JSONDecoder().raw_decode


def backoff(failures: int, nodes: int) -> float:
    """Return the seconds to wait after this many consecutive failures: 0 until each node has been tried once."""
    return BACKOFF_S[min(failures // nodes, len(BACKOFF_S) - 1)]


class Link:
    """What a session knows about one connection. A driver keeps a real connection open for each link."""

    def __init__(self, node: NodeId, address: Address, deadline: float) -> None:
        self.node = node
        self.address = address
        self.deadline = deadline  # the link is dropped if the node has not answered by then
        self.is_ready = False  # the node has answered `hello`
        self.acked_before_hello = 0
        self.sent_seq = 0  # the highest number that was sent on this connection
        self._partial_line = b""

    def parse(self, data: bytes) -> list[dict[str, Any]]:
        """Return the replies that these bytes complete. A line that is not a JSON object becomes an empty reply."""
        lines = (self._partial_line + data).split(b"\n")
        self._partial_line = lines.pop()
        if len(self._partial_line) > _MAX_REPLY:
            lines.append(b"")
        replies = []
        for line in lines:
            try:
                reply, _ = _decode(line.decode())
            except (ValueError, RecursionError):
                reply = None
            replies.append(reply if isinstance(reply, dict) else {})
        return replies


class Failover:
    """Tries the nodes in turn. The first is the home node: it gets `patience_s` to start, and the session returns to it.

    `link` carries the messages. While it leads to another node, `probe` periodically checks whether the home node is back.
    """

    def __init__(self, nodes: Sequence[tuple[NodeId, Address]], patience_s: float) -> None:
        self.nodes = nodes
        self.link: Link | None = None
        self.probe: Link | None = None
        self.links: tuple[Link, ...] = ()  # `link` and `probe`, if set; a new tuple after each change
        self.failures = 0  # since the last acknowledgement
        self._patience_s = patience_s
        self._patient_until: float | None = None
        self._node_index = 0
        self._open_at = 0.0  # when the next link or probe is opened

    @property
    def wake_at(self) -> float:
        """When `open_due` has something to do, or a link times out."""
        wake_at = self._open_at if self.nodes else math.inf
        for link in self.links:
            wake_at = min(wake_at, link.deadline)
        return wake_at

    def open_due(self, now: float) -> None:
        """Open a link or a probe if it is time for one."""
        if now < self._open_at or not self.nodes:
            return
        if self._patient_until is None:
            self._patient_until = now + self._patience_s
        self._open_at = math.inf
        if self.link is not None:
            self._set_links(self.link, Link(*self.nodes[0], now + CONNECT_TIMEOUT_S))
            return
        position = self._node_index % len(self.nodes)
        self._set_links(Link(*self.nodes[position], now + CONNECT_TIMEOUT_S), None)
        if position != 0:
            self._open_at = now + HOME_PROBE_INTERVAL_S

    def drop(self, link: Link, now: float) -> None:
        """Drop a link or a probe, and schedule the next one."""
        if link is self.probe:
            self._set_links(self.link, None)
            self._open_at = now + HOME_PROBE_INTERVAL_S
            return
        self._set_links(None, None)
        if now < (self._patient_until or 0.0):
            self._open_at = now + backoff(self.failures, 1)
        else:
            self._node_index += 1
            self._open_at = now + backoff(self.failures, len(self.nodes))
        self.failures += 1

    def return_home(self) -> None:
        """Make the probe the link: the home node has answered, which it does only while it reaches a majority."""
        self._node_index = 0
        self.failures = 0
        self._set_links(self.probe, None)

    def note_success(self) -> None:
        """Note that a message was acknowledged."""
        self.failures = 0
        self._patient_until = 0.0

    def stop(self) -> None:
        """Drop all links and open no more."""
        self._open_at = math.inf
        self._set_links(None, None)

    def _set_links(self, link: Link | None, probe: Link | None) -> None:
        self.link = link
        self.probe = probe
        self.links = tuple(filter(None, (link, probe)))
