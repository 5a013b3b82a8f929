"""`python -m node_runtime bench`: generates load on running nodes, and counts the acknowledged messages.

Each client is a connection with its own session, and keeps `in_flight` messages unacknowledged. When acks arrive, it sends the
same number of new messages as one batch. A client that loses its node continues at the next one.
"""

import argparse
import errno
import json
import os
import re
import secrets
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from node_runtime.client.credentials import NO_CREDENTIALS, Credentials
from node_runtime.client.history import shared_dir
from node_runtime.errors import ConfigError, NodeError
from node_runtime.load import bench_history
from node_runtime.load.bench_clients import BenchClient, BenchPlan, BenchProtocolError, BenchRunner, BenchStats, summarize
from node_runtime.load.bench_history import SessionRecord
from node_runtime.platform import open_file_limit
from node_runtime.protocol.client_lines import hello_request
from node_runtime.protocol.config import HISTORY_DIR, Address
from node_runtime.protocol.messages import NodeId

_MAX_REQUEST = 60 * 1024  # bytes of one request, below a node's limit of 64 KiB
_match_single_ack = re.compile(rb'{"ok":true,"session":"[^"]*","seq":([0-9]+),.*\n').fullmatch


class VotesyncProtocol:
    """The `BenchProtocol` for votesync's JSON Lines. `nodes` are the ids of the nodes that the client tries, in order."""

    def __init__(
        self,
        session: str,
        size: int,
        token: str | None = None,
        record: SessionRecord | None = None,
        nodes: Sequence[NodeId] = (0,),
    ) -> None:
        self._token = token
        self._record = record
        self._nodes = nodes
        self._reconnects = 0
        self._session = session
        self._size = size
        self._next_seq = 1
        self._acked = 0
        self._partial_line = b""
        self._single_template = f'{{"op":"append","session":"{session}","seq":%d,"time":%d,"message":"%0{size}d"}}\n'.encode()
        self._batch_template = f'{{"op":"append","session":"{session}","seq":%d,"messages":[%s]}}\n'
        self._max_batch = max(1, _MAX_REQUEST // (size + 24))

    def greeting(self) -> bytes:
        """Return a `hello` if the nodes require a token. Otherwise a new session needs no handshake."""
        if self._token is None:
            return b""
        return hello_request(self._session, token=self._token)

    def reconnect_greeting(self) -> bytes:
        """Return a `hello`, and rewind to the first unacknowledged message. Reusing the numbers prevents duplicates."""
        self._partial_line = b""
        self._next_seq = self._acked + 1
        self._reconnects += 1  # the client moves on to the next node
        return hello_request(self._session, token=self._token)

    def requests(self, count: int) -> bytes:
        """Return the next `count` messages. Their texts are their numbers, and they all have the same time."""
        first = self._next_seq
        size = self._size
        stamp = time.time_ns() // 1000
        self._next_seq += count
        if self._record is not None:
            if first <= self._record.last:
                return self._resend(first, count)
            self._record.record_sent(first, count, stamp, self._node)
        if count == 1:
            return self._single_template % (first, stamp, first)
        lines = []
        for start in range(first, first + count, self._max_batch):
            stop = min(start + self._max_batch, first + count)
            pairs = ",".join([f'[{stamp},"{seq:0>{size}}"]' for seq in range(start, stop)])
            lines.append(self._batch_template % (start, pairs))
        return "".join(lines).encode()

    @property
    def _node(self) -> NodeId:
        return self._nodes[self._reconnects % len(self._nodes)]

    def _resend(self, first: int, count: int) -> bytes:
        """Return `count` messages, of which the first were sent before. Those keep their times, to match the history."""
        assert self._record is not None
        last = first + count - 1
        last_resent = min(last, self._record.last)
        stamps = self._record.record_resent(first, last_resent, self._node)
        data = b"".join(self._single_template % (seq, stamp, seq) for seq, stamp in enumerate(stamps, first))
        self._next_seq = last_resent + 1
        if last_resent < last:
            data += self.requests(last - last_resent)
        return data

    def feed(self, data: bytes) -> tuple[int, bytes]:
        """See `BenchProtocol`. Acks are cumulative, because a session's messages are decided in order."""
        if not self._partial_line and (
            ack := _match_single_ack(data)
        ):  # fast path: usually it is one ack, which needs no JSON parser
            return self._advance_acked(int(ack[1]))
        *lines, self._partial_line = (self._partial_line + data).split(b"\n")
        acked = self._acked
        for line in lines:
            reply: dict[str, Any] = json.loads(line)
            if not reply["ok"]:
                raise BenchProtocolError(str(reply.get("code", "refused")))
            acked = max(acked, reply.get("seq") or reply.get("last_seq") or 0)
        return self._advance_acked(acked)

    def _advance_acked(self, acked: int) -> tuple[int, bytes]:
        """Record that all messages up to `acked` are acknowledged. Return the result for `feed`."""
        if acked <= self._acked:
            return 0, b""
        newly_acked = acked - self._acked
        self._acked = acked
        if self._next_seq <= acked:
            self._next_seq = acked + 1
        if self._record is not None:
            self._record.record_acked(acked)
        return newly_acked, b""


def run(
    plan: BenchPlan,
    addresses: Sequence[Address],
    name: str,
    first: int = 0,
    credentials: Credentials = NO_CREDENTIALS,
    nodes: Sequence[NodeId] = (),
    history: Path | None = None,
) -> dict[str, Any]:
    """Run the benchmark, and return its `summarize` result. Client i connects to address i, wrapping around.

    If `history` is given, the history for `verify` is written to that directory, and `nodes` must be the ids that belong to
    `addresses`. The result's `history_fields` is then the number of messages in the history.

    Raises: OSError if a node cannot be reached at the start.
    """
    records: list[SessionRecord] = []

    def make_client_factory(client: int) -> Callable[[BenchStats], BenchClient]:
        session = f"{name}.{first + client}"
        home = client % len(addresses)
        rotated_addresses = [*addresses[home:], *addresses[:home]]
        rotated_nodes = [*nodes[home:], *nodes[:home]]
        record = None
        if history is not None:
            record = SessionRecord(session, plan.size, bench_history.messages_per_client(plan.clients, plan.size))
            records.append(record)
        protocol = VotesyncProtocol(session, plan.size, credentials.token, record, rotated_nodes)
        return lambda stats: BenchClient(protocol, rotated_addresses, plan.in_flight, stats, credentials.tls)

    load = BenchRunner(plan, [make_client_factory(client) for client in range(plan.clients)], failover=True)
    try:
        load.run()
    finally:
        history_fields = _save_history(history, f"{name}.{first}" if first else name, records)
    return {**summarize(plan, load), **history_fields}


def _save_history(history: Path | None, name: str, records: Sequence[SessionRecord]) -> dict[str, int]:
    """Write the history if one is wanted, and return its fields for the result. A failure does not fail the benchmark."""
    if history is None or not any(records):
        return {}
    try:
        bench_history.write(history, name, records)
    except OSError:
        return {"noted": 0}
    return {"noted": sum(map(len, records))}


def _explain_failure(error: NodeError | OSError, plan: BenchPlan) -> str:
    """Return why the clients could not connect, and what to do about it."""
    if isinstance(error, OSError) and error.errno == errno.EMFILE:
        return (
            f"each of the {plan.clients:,} clients needs a socket, but only {open_file_limit():,} open files are allowed."
            " Use fewer clients, or raise the hard limit on open files (`ulimit -Hn`) where the nodes run."
        )
    return f"cannot connect to a node: {error}. Is the cluster running?"


def parse_nodes(texts: Sequence[str]) -> dict[NodeId, Address]:
    """Read the values of `--node`. The ids may be any numbers: some nodes may be down, and a user's may count from 1.

    Raises: ConfigError.
    """
    nodes: dict[NodeId, Address] = {}
    for index, text in enumerate(texts):
        node, _, address = text.rpartition("=")
        try:
            nodes[int(node or index)] = Address.parse(address)
        except ValueError:
            raise ConfigError("--node", text, "host:port, or id=host:port") from None
    if len(nodes) < len(texts):
        raise ConfigError("--node", ",".join(texts), "a different id for each node")
    return nodes


def main(argv: Sequence[str]) -> int:
    """Run `bench`, and print the result as one JSON line. Return 0 if any message was acknowledged."""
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
    parser.add_argument("--warm-up", type=float, default=0.5, help="how long to warm up first, in seconds (default: 0.5)")
    parser.add_argument("--name", default=f"bench-{secrets.token_hex(4)}", help="prefix of the session names")
    parser.add_argument("--first", type=int, default=0, help="number of the first client")
    parser.add_argument("--no-history", action="store_true", help="do not write a history for `verify` to the shared directory")
    options = parser.parse_args(argv)
    plan = BenchPlan(options.clients, options.in_flight, options.size, options.seconds, options.warm_up)
    try:
        nodes = parse_nodes(options.node)
        shared = None if options.no_history else shared_dir(os.environ)
        history = None if shared is None else Path(shared) / HISTORY_DIR
        credentials = Credentials.from_env(os.environ)
        result = run(plan, [*nodes.values()], options.name, options.first, credentials, [*nodes], history)
    except ConfigError as error:
        sys.stderr.write(f"bench: {error}\n")
        return error.exit_code
    except (NodeError, OSError) as error:
        sys.stderr.write(f"bench: {_explain_failure(error, plan)}\n")
        return 1
    sys.stdout.write(json.dumps({"name": options.name, **result}) + "\n")
    return 0 if result["messages"] else 1
