"""`python -m node_runtime bench`: loads running nodes through the client port, and counts the acknowledged messages.

A client is a connection with a session of its own that keeps `in_flight` messages unacknowledged. What it may send
when answers have come goes out as one batch. A client whose node goes away continues at the next one.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import secrets
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from node_runtime.client import bench_history
from node_runtime.client.bench_history import Notes
from node_runtime.client.bench_lanes import Lane, Load, Plan, Tally, WireError, report
from node_runtime.client.credentials import PLAIN, Credentials
from node_runtime.client.history import shared_dir
from node_runtime.errors import ConfigError, NodeError
from node_runtime.protocol.client_lines import hello_request
from node_runtime.protocol.config import HISTORY_DIR, Address, parse_peers
from node_runtime.protocol.messages import NodeId

_LINE = 60 * 1024  # bytes of one request, below the 64 KiB that a node takes
_one_ack = re.compile(rb'{"ok":true,"session":"[^"]*","seq":([0-9]+),.*\n').fullmatch


class VotesyncWire:
    """The native protocol: a line for one message, a batch for more. `nodes` are those that it speaks to, in turn."""

    def __init__(
        self, session: str, size: int, token: str | None = None, notes: Notes | None = None, nodes: Sequence[NodeId] = (0,)
    ) -> None:
        self._token = token
        self._notes, self._nodes, self._turn = notes, nodes, 0
        self._session = session
        self._size = size
        self._next = 1
        self._acked = 0
        self._rest = b""
        self._single = f'{{"op":"append","session":"{session}","seq":%d,"time":%d,"message":"%0{size}d"}}\n'.encode()
        self._batch = f'{{"op":"append","session":"{session}","seq":%d,"messages":[%s]}}\n'
        self._most = max(1, _LINE // (size + 24))

    def greet(self) -> bytes:
        """A new session needs no handshake, except where nodes want a token."""
        return b"" if self._token is None else hello_request(self._session, token=self._token)

    def again(self) -> bytes:
        """Unacknowledged messages are sent again with the same numbers, so nothing is written twice."""
        self._rest, self._next = b"", self._acked + 1
        self._turn += 1  # the lane tries one node after the other
        return hello_request(self._session, token=self._token)

    def requests(self, count: int) -> bytes:
        """See `Wire`. A text is the number of its message; messages of a call have the same time, which numbers order."""
        first, size, stamp = self._next, self._size, time.time_ns() // 1000
        self._next += count
        if self._notes is not None:
            if first <= self._notes.last:
                return self._once_more(first, count)
            self._notes.sent(first, count, stamp, self._node)
        if count == 1:
            return self._single % (first, stamp, first)
        lines = []
        for start in range(first, first + count, self._most):
            pairs = ",".join([f'[{stamp},"{seq:0>{size}}"]' for seq in range(start, min(start + self._most, first + count))])
            lines.append(self._batch % (start, pairs))
        return "".join(lines).encode()

    @property
    def _node(self) -> NodeId:
        return self._nodes[self._turn % len(self._nodes)]

    def _once_more(self, first: int, count: int) -> bytes:
        """Messages that were sent before, with the times that they had, for the history; then new ones."""
        assert self._notes is not None
        last = min(first + count - 1, self._notes.last)
        stamps = enumerate(self._notes.sent_again(first, last, self._node), first)
        again = b"".join(self._single % (seq, stamp, seq) for seq, stamp in stamps)
        self._next = last + 1
        return again + (self.requests(first + count - 1 - last) if last < first + count - 1 else b"")

    def feed(self, data: bytes) -> tuple[int, bytes]:
        """See `Wire`. Acks are cumulative: a session's messages are decided in order."""
        if not self._rest and (ack := _one_ack(data)):  # mostly one line, read at a glance
            return self._took(int(ack[1]))
        *lines, self._rest = (self._rest + data).split(b"\n")
        acked = self._acked
        for line in lines:
            reply: dict[str, Any] = json.loads(line)
            if not reply["ok"]:
                raise WireError(str(reply.get("code", "refused")))
            acked = max(acked, reply.get("seq") or reply.get("last_seq") or 0)
        return self._took(acked)

    def _took(self, acked: int) -> tuple[int, bytes]:
        """Everything up to this number is acknowledged."""
        if acked <= self._acked:
            return 0, b""
        news, self._acked = acked - self._acked, acked
        if self._next <= acked:
            self._next = acked + 1
        if self._notes is not None:
            self._notes.acked(acked)
        return news, b""


def run(
    plan: Plan,
    addresses: Sequence[Address],
    name: str,
    first: int = 0,
    credentials: Credentials = PLAIN,
    nodes: Sequence[NodeId] = (),
    history: Path | None = None,
) -> dict[str, Any]:
    """Load votesync's nodes; client i connects to address i, wrapping around. Returns `report`.

    `history` is the directory for what `verify` needs to check the messages; `nodes` are then the ids of the nodes there. The
    result has how many messages were `noted`.
    Raises: OSError where a node cannot be reached at first.
    """
    notes: list[Notes] = []

    def lane(client: int) -> Callable[[Tally], Lane]:
        at, session = client % len(addresses), f"{name}.{first + client}"
        own_first = [*addresses[at:], *addresses[:at]]
        if history is not None:
            notes.append(Notes(session, plan.size, bench_history.room_for(plan.clients, plan.size)))
        noted = notes[-1] if notes else None
        wire = VotesyncWire(session, plan.size, credentials.token, noted, [*nodes[at:], *nodes[:at]])
        return lambda tally: Lane(wire, own_first, plan.in_flight, tally, credentials.tls)

    load = Load(plan, [lane(client) for client in range(plan.clients)], endure=True)
    try:
        load.run()
    finally:
        noted = _kept(history, f"{name}.{first}" if first else name, notes)
    return {**report(plan, load), **noted}


def _kept(history: Path | None, name: str, notes: Sequence[Notes]) -> dict[str, int]:
    """Write the history, where one is wanted; the benchmark is worth something without it."""
    if history is None or not any(notes):
        return {}
    try:
        bench_history.write(history, name, notes)
    except OSError:
        return {"noted": 0}
    return {"noted": sum(map(len, notes))}


def main(argv: Sequence[str]) -> int:
    """`bench`: one JSON line on stdout; exit code 0 if anything was acknowledged."""
    parser = argparse.ArgumentParser(
        prog="bench", description="Generate load on running nodes and print the result as one JSON line."
    )
    parser.add_argument(
        "--node", action="append", required=True, metavar="[ID=]HOST:PORT", help="a node's client address; repeatable"
    )
    parser.add_argument("--clients", type=int, default=5)
    parser.add_argument("--in-flight", type=int, default=1, help="unacknowledged messages per client (default: 1)")
    parser.add_argument("--size", type=int, default=16, help="length of a message in bytes (default: 16)")
    parser.add_argument("--for", type=float, default=10.0, dest="seconds", help="how long to measure, in seconds (default: 10)")
    parser.add_argument("--warm-up", type=float, default=0.5, help="how long to warm up before, in seconds (default: 0.5)")
    parser.add_argument("--name", default=f"bench-{secrets.token_hex(4)}", help="prefix of the session names")
    parser.add_argument("--first", type=int, default=0, help="number of the first client")
    parser.add_argument("--no-history", action="store_true", help="leave nothing for `verify` in the shared directory")
    options = parser.parse_args(argv)
    plan = Plan(options.clients, options.in_flight, options.size, options.seconds, options.warm_up)
    try:
        named = (text if "=" in text else f"{place}={text}" for place, text in enumerate(options.node))
        nodes = parse_peers("--node", ",".join(named))
        shared = None if options.no_history else shared_dir(os.environ)
        history = None if shared is None else Path(shared) / HISTORY_DIR
        access = Credentials.from_env(os.environ)
        done = run(plan, [*nodes.values()], options.name, options.first, access, [*nodes], history)
    except ConfigError as error:
        sys.stderr.write(f"bench: {error}\n")
        return error.exit_code
    except (NodeError, OSError) as error:
        sys.stderr.write(f"bench: cannot connect to a node: {error}. Is the cluster running?\n")
        return 1
    sys.stdout.write(json.dumps({"name": options.name, **done}) + "\n")
    return 0 if done["messages"] else 1
