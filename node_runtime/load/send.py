"""`python -m node_runtime client send`: runs a `Sender` next to a node, for the lines of standard input."""

from __future__ import annotations

import argparse
import contextlib
import math
import os
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from node_runtime.client.credentials import Access, Credentials
from node_runtime.client.history import shared_dir
from node_runtime.client.places import ClusterLocation
from node_runtime.errors import NodeError
from node_runtime.load.batch import SIGNAL_EXIT_CODES, print_json
from node_runtime.load.lines import LineSplitter
from node_runtime.load.sender import Sender, SendJob, new_session_name
from node_runtime.protocol.config import HISTORY_DIR, Address, order_nodes_for_client, parse_peers
from node_runtime.protocol.messages import NodeId


def main(argv: Sequence[str]) -> int:
    """Run `client send`, and return the exit code. After a fatal error, the last line of output gives the reason."""
    for number in SIGNAL_EXIT_CODES:
        signal.signal(number, lambda received, _: sys.exit(SIGNAL_EXIT_CODES[signal.Signals(received)]))
    options = _parse_arguments(argv)
    first = options.first if options.session else None
    session = options.session or new_session_name()
    job = SendJob(session, first, options.timeout, not options.session, options.match_time, options.window)
    try:
        location = _locate_nodes(options.node)
        with contextlib.closing(Sender(job, location)) as sender:
            return _send_input(sender, options.time)
    except NodeError as error:
        print_json({"event": "failed", "error": str(error), "file": None})
        return error.exit_code


def _parse_arguments(argv: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="client send", description="Append each line of standard input, and print one JSON line per acknowledgement."
    )
    parser.add_argument(
        "--node",
        action="append",
        metavar="[ID=]HOST:PORT",
        help="node to send to; repeat it for others to fail over to, in order",
    )
    parser.add_argument("--session", help="session to continue (default: a new one)")
    parser.add_argument("--first", type=int, help="number of the first line, if an earlier run may already have sent it")
    parser.add_argument("--time", type=int, help="Unix time of the first line, in microseconds (default: now)")
    parser.add_argument("--match-time", action="store_true", help="with --first: a line with another time is another line")
    parser.add_argument("--timeout", type=float, default=math.inf, help="seconds to wait for an ack (default: forever)")
    parser.add_argument("--window", type=int, default=64, help="maximum number of unacknowledged messages (default: 64)")
    return parser.parse_args(argv)


def _locate_nodes(arguments: Sequence[str] | None) -> ClusterLocation:
    """Return the cluster of this service's environment, with the nodes of the `--node` options if there are any."""
    env = os.environ
    if arguments:
        nodes = tuple(_parse_node(index, text) for index, text in enumerate(arguments))
    else:
        number = env.get("ID", "0")
        nodes = order_nodes_for_client(int(number) if number.isdigit() else 0, parse_peers("NODES", env.get("NODES", "")))
    directory = shared_dir(env)
    history = None if directory is None else Path(directory, HISTORY_DIR)
    return ClusterLocation(Access(env.get("CLUSTER"), nodes, Credentials.from_env(env)), None, history)


def _parse_node(index: int, text: str) -> tuple[NodeId, Address]:
    """Parse `[ID=]HOST:PORT`. The id defaults to `index`, the position among the `--node` options."""
    name, _, address = text.rpartition("=")
    node = int(name) if name.isdecimal() else index
    return node, parse_peers("--node", f"0={address}")[0]


def _send_input(sender: Sender, first_time: int | None) -> int:
    """Send standard input as it arrives, print the replies, and return the exit code."""
    line_count = 0
    written = 0
    for data in _read_whole_lines():
        for reply in sender.send(data, time.time_ns() // 1000 if first_time is None else first_time + written):
            if "line" in reply:
                reply["line"] += line_count
            print_json(dict(reply))
            if reply.get("retry"):
                return 1
            written += reply["ok"]
        line_count += data.count(b"\n")
    return 0 if written == line_count else 1


def _read_whole_lines() -> Iterator[bytes]:
    splitter = LineSplitter()
    while chunk := os.read(sys.stdin.fileno(), 1 << 16):
        yield splitter.split(chunk)
    yield splitter.finish()
