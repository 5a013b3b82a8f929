"""Chooses the node that a session talks to, and decides when to try another one. No I/O: times are arguments."""

import json
import math
from collections.abc import Sequence
from json.scanner import make_scanner
from typing import Any, NamedTuple

from node_runtime.protocol.config import Address
from node_runtime.protocol.messages import NodeId

CONNECT_TIMEOUT_S = 2.0
ADDRESS_TIMEOUT_S = 0.5  # for an address of a host that has further ones
HOME_PROBE_INTERVAL_S = 2.0  # how often the home node or the leader is probed while another node is in use
LATE_S = 0.5  # how long a session waits for one node while another one might serve it
_ELECTION_PROBE_INTERVAL_S = 0.1  # while the leader is late, and the other nodes know of no new one yet
BACKOFF_S = (0.0, 0.02, 0.05, 0.1, 0.2, 0.5)
_MAX_REPLY = 1024 * 1024  # bytes; a longer line does not come from a node

_scan_json = make_scanner(json.JSONDecoder())  # type: ignore[arg-type]  # typeshed is wrong


def backoff(failures: int, nodes: int) -> float:
    """Return the seconds to wait after this many consecutive failures: 0 until each node has been tried once."""
    return BACKOFF_S[min(failures // nodes, len(BACKOFF_S) - 1)]


class HelloReply(NamedTuple):
    """A node's answer to `hello`. `is_in_use` means that another writer is using the session right now."""

    last_seq: int
    is_in_use: bool = False
    has_offsets: bool = False  # the node tells the offset of each message of a batch


class Link:
    """What a session knows about one connection. A driver keeps a real connection open for each link."""

    def __init__(self, node: NodeId, address: Address, deadline: float) -> None:
        self.node = node
        self.address = address
        self.deadline = deadline  # the link is dropped if the node has not answered by then
        self.hello_reply: HelloReply | None = None
        self.needs_demo_hello = False
        self.is_ready = False  # it carries the session's messages
        self.waiting_since = math.inf  # for an acknowledgement; or, before it is ready, for a link to the leader
        self.acked_before_hello = 0
        self.resent_seq = 0  # numbers up to this one were also sent on earlier connections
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
                reply, _ = _scan_json(line.decode(), 0)
            except ValueError, RecursionError, StopIteration:
                reply = None
            replies.append(reply if isinstance(reply, dict) else {})
        return replies


class Failover:
    """Tries the nodes in turn, and moves to the best one: the leader if `note_leader` has named it, or else the home node.

    The home node is the first one. It gets `patience_s` to start. `link` carries the messages, and continues to do so while
    `probe` checks a better node. If the link leads to the leader and that is late, the probe asks whether there is a new one.
    """

    def __init__(self, nodes: Sequence[tuple[NodeId, Address]], patience_s: float) -> None:
        self.nodes = nodes  # the ids may be guesses: a list of addresses has none, and ports move
        self.link: Link | None = None
        self.probe: Link | None = None
        self.links: tuple[Link, ...] = ()  # `link` and `probe`, if set; a new tuple after each change
        self.failures = 0  # since the last acknowledgement
        self._patience_s = patience_s
        self._patient_until: float | None = None
        self._node_index = 0
        self._open_at = 0.0  # when the next link or probe is opened
        self._leader: NodeId | None = None
        self._confirmed_ids: dict[Address, NodeId] = {}  # as the nodes have answered
        self._probed_at: dict[Address, float] = {}
        self._failed_at: dict[NodeId, float] = {}  # when a link that carried messages was dropped

    @property
    def wake_at(self) -> float:
        """When `open_due` or `choose_link` has something to do, or a link times out."""
        link = self.link
        probe = self.probe
        if link is None:
            return self._open_at if self.nodes else math.inf
        if probe is None:
            return min(link.deadline, self._probe_at(link))
        wake_at = min(link.deadline, probe.deadline)
        if probe.hello_reply is not None or not link.is_ready:
            return min(wake_at, link.waiting_since + LATE_S)
        return wake_at

    def is_settled(self, now: float) -> bool:
        """Return True if a link carries the messages, and there is nothing else to do. This is a shortcut for each message."""
        link = self.link
        if link is None or not link.is_ready or self.probe is not None or now >= link.deadline:
            return False
        return now < self._open_at or (link.node == self._leader and now < link.waiting_since + LATE_S)

    def set_nodes(self, nodes: Sequence[tuple[NodeId, Address]]) -> None:
        """Set the nodes for all later connections, the home node first."""
        self.nodes = nodes
        self._confirmed_ids.clear()

    def open_due(self, now: float) -> None:
        """Open a link or a probe if it is time for one."""
        if now < self._open_at or not self.nodes:
            return
        link = self.link
        if link is None:
            if self._patient_until is None:
                self._patient_until = now + self._patience_s
            self._node_index %= len(self.nodes)
            self._set_links(Link(*self.nodes[self._node_index], now + CONNECT_TIMEOUT_S), None)
            self._open_at = now + HOME_PROBE_INTERVAL_S
        elif self.probe is None and now >= self._probe_at(link):
            self._open_probe(link, now)

    def choose_link(self, now: float) -> Link | None:
        """Return the link that has to carry the messages from now on, or None if nothing changes."""
        link = self.link
        probe = self.probe
        if link is None:
            return None
        is_late = now >= link.waiting_since + LATE_S
        if probe is not None and probe.hello_reply is not None:
            has_messages_in_flight = link.is_ready and link.waiting_since != math.inf
            if has_messages_in_flight and not is_late:
                return None  # their acknowledgements come first, so that nothing is sent twice
            addresses = [address for _, address in self.nodes]
            self._node_index = addresses.index(probe.address) if probe.address in addresses else 0
            self._open_at = now
            self.failures = 0
            self._set_links(probe, None)
            return probe
        if link.is_ready or link.hello_reply is None:
            return None
        waits_for_leader = probe is not None and self._leader is not None and not is_late
        return None if waits_for_leader else link

    def note_hello(self, link: Link, reply: HelloReply, leader: NodeId | None, now: float) -> None:
        """Note that a node has answered `hello`, which it does only while it reaches a majority."""
        is_news = link.address not in self._confirmed_ids or leader not in (None, self._leader)
        self._confirmed_ids[link.address] = link.node
        self.note_leader(leader, now)
        if link is self.link:
            link.waiting_since = now
        elif self._leader is not None and leader != link.node:
            self._set_links(self.link, None)
            if not is_news or (self.link is not None and self.link.node == self._leader):
                self._open_at = now + HOME_PROBE_INTERVAL_S
        link.hello_reply = reply
        link.deadline = math.inf
        self.open_due(now)

    def note_leader(self, leader: NodeId | None, now: float) -> None:
        """Note which node leads, if that is known. A leader that has just failed this session is not tried again at once."""
        if leader is not None and leader != self._leader:
            self._leader = leader
            self._open_at = max(now, self._failed_at.get(leader, -math.inf) + HOME_PROBE_INTERVAL_S)

    def note_success(self) -> None:
        """Note that a message was acknowledged."""
        self.failures = 0
        self._patient_until = 0.0

    def drop(self, link: Link, now: float) -> None:
        """Drop a link or a probe, and schedule the next one."""
        if link is self.probe:
            self._set_links(self.link, None)
            suspects_leader = self.link is not None and self.link.node == self._leader
            self._open_at = now + (_ELECTION_PROBE_INTERVAL_S if suspects_leader else HOME_PROBE_INTERVAL_S)
            return
        if link.is_ready:
            self._failed_at[link.node] = now
        self.reconnect()
        if now < (self._patient_until or 0.0):
            self._open_at = now + backoff(self.failures, 1)
        else:
            self._node_index += 1
            self._open_at = now + backoff(self.failures, len(self.nodes))
        self.failures += 1

    def reconnect(self) -> None:
        """Drop all links, and connect to the same node again."""
        self._leader = None
        self._open_at = 0.0
        self._set_links(None, None)

    def stop(self) -> None:
        """Drop all links and open no more."""
        self._open_at = math.inf
        self._set_links(None, None)

    def _probe_at(self, link: Link) -> float:
        if link.node == self._leader:
            return max(self._open_at, link.waiting_since + LATE_S)
        return self._open_at

    def _open_probe(self, link: Link, now: float) -> None:
        candidates = self._list_candidates(link)
        if not candidates:
            self._open_at = math.inf
            return
        node, address = min(candidates, key=lambda candidate: self._probed_at.get(candidate[1], -math.inf))
        self._probed_at[address] = now
        self._set_links(link, Link(node, address, now + CONNECT_TIMEOUT_S))

    def _list_candidates(self, link: Link) -> list[tuple[NodeId, Address]]:
        """Return the nodes that are worth a probe while `link` is in use, the most promising first."""
        if self._leader is None:
            return [self.nodes[0]] if self._node_index else []
        others = [(node, address) for node, address in self.nodes if address != link.address]
        if link.node == self._leader:
            return others
        confirmed = [(node, address) for node, address in others if self._confirmed_ids.get(address) == self._leader]
        unconfirmed = [(node, address) for node, address in others if address not in self._confirmed_ids]
        return confirmed or sorted(unconfirmed, key=lambda candidate: candidate[0] != self._leader)

    def _set_links(self, link: Link | None, probe: Link | None) -> None:
        self.link = link
        self.probe = probe
        self.links = tuple(filter(None, (link, probe)))
