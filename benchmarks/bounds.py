"""`python -m benchmarks bounds`: votesync on narrow links (`links`) and with many sessions."""

from __future__ import annotations

import contextlib
import json
import random
import re
import socket
import time
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from pathlib import Path

from benchmarks.links import Shape, ShapedLinks
from benchmarks.procs import BenchmarkError, python
from benchmarks.store import Result, fact
from benchmarks.systems.base import Mode, Span
from benchmarks.systems.votesync import BareCluster, formed, prepared
from node_runtime.protocol.config import format_peers

NODES = 3
TEXT = 16_000  # bytes of a bulk message's text
IN_FLIGHT = 256  # bulk messages that a client has under way

LOAD = 0.2  # of the link's rate: what clients write while a node catches up
AWAY_S = (10.0, 600 * LOAD)  # so long the link takes at least to send what a node has missed; the second: after ten minutes
RATES = (10, 50, 200)  # Mbit/s
SHAPES = tuple(Shape(*pair) for pair in zip(RATES, (5, 20, 100), strict=True))
ALL_SHAPES = tuple(Shape(mbit, delay) for mbit in RATES for delay in (5, 20, 100))

RETRIES = 1000
CHUNK = 4096  # messages that a session's sender has under way, twice over


_FIRST = b'{"op":"append","session":"%d","seq":1,"time":1,"message":"x"}\n'


@contextlib.contextmanager
def _linked(directory: Path) -> Iterator[tuple[BareCluster, ShapedLinks]]:
    """Three nodes that speak to each other over links that can be narrowed.

    Raises: BenchmarkError.
    """
    with (
        prepared(directory, NODES, "turns") as cluster,
        contextlib.closing(ShapedLinks({node: config.peer_address for node, config in cluster.configs.items()})) as links,
    ):
        for node, environment in cluster.environments.items():
            environment["PEERS"] = format_peers(links.peers(node))
            cluster.start(node)
        cluster.form()
        yield cluster, links


# --- a node that was away ---


def catch_up(directory: Path, *, full: bool) -> Result:
    """A follower is down while data is written, and comes back over narrow links to clients that go on."""
    facts = []
    for shape in ALL_SHAPES if full else SHAPES:
        missed = int(AWAY_S[full] * shape.rate)
        with _linked(directory) as (cluster, links):
            share = _catch_up(cluster, links, shape, missed)
        what = f"{shape.mbit:g} Mbit/s, {shape.delay_ms:g} ms each way, {missed / 1e6:,.0f} MB missed"
        facts.append(fact(what, "of the link's rate", [share]))
    notes = [f"The clients' load is {LOAD:.0%} of the link's rate; the node has to be sent that too."]
    return {"facts": facts, "notes": notes}


def _catch_up(cluster: BareCluster, links: ShapedLinks, shape: Shape, missed: int) -> float:
    """The bytes of the log that the node gets in a second, over the link's rate."""

    def written(node: int) -> int:
        return cluster.status(node).get("written", 0)

    leader = cluster.leader()
    absent, other = (node for node in cluster.configs if node != leader)
    process = cluster.group.running[f"node{absent}"]
    process.kill()
    process.wait()
    size = written(leader) + missed
    while written(leader) < size:
        _bulk(cluster, (leader, other), 2.0)
    links.narrow(shape)
    with _paced(cluster, (leader, other), LOAD * shape.rate):
        cluster.start(absent)
        cluster.group.wait_until(lambda: written(absent) > 0, 120.0, "a node that is back")
        before = written(absent)
        cluster.group.wait_until(lambda: written(absent) > before, 60.0, "the first round that it has missed")
        began, start = time.monotonic(), written(absent)
        enough, limit = shape.rate / 10, 60 + 10 * missed / shape.rate
        cluster.group.wait_until(lambda: written(leader) - written(absent) < enough, limit, "catching up")
        return (written(absent) - start) / (time.monotonic() - began) / shape.rate


def _bulk(cluster: BareCluster, nodes: Sequence[int], seconds: float) -> int:
    """One client a node that sends as much as is taken; returns how many messages were acknowledged."""
    return cluster.load(Mode("bulk", len(nodes), IN_FLIGHT), Span(seconds, 0.0, TEXT), nodes)["acked"]


@contextlib.contextmanager
def _paced(cluster: BareCluster, nodes: Sequence[int], rate: float) -> Iterator[None]:
    """One client a node; together they write so many bytes a second, as long as the context lasts."""
    addresses = {node: config.client_address for node, config in cluster.configs.items()}
    common = {
        "NODES": format_peers(addresses),
        "SHARED_DIR": cluster.configs[nodes[0]].shared_dir,
        "TEXT": "x" * TEXT,
        "RATE": str(rate / TEXT / len(nodes)),
        "IN_FLIGHT": str(IN_FLIGHT),
        "MESSAGES": str(10**9),
    }
    clients = [
        cluster.group.start(f"client{node}", python("-m", "node_runtime", "client"), {**common, "ID": str(node)})
        for node in nodes
    ]
    yield
    for client in clients:
        client.terminate()
    for node, client in zip(nodes, clients, strict=True):
        client.wait(30)
        del cluster.group.running[f"client{node}"]


# --- load alone ---


def steady(directory: Path, seconds: float) -> Result:
    """Clients send as much as is taken, over links that they fill: does the leader stay?"""
    facts = []
    for mbit in RATES:
        with _linked(directory) as (cluster, links):
            shape = Shape(mbit, 5)
            links.narrow(shape)
            before, began = cluster.status(0)["term"], time.monotonic()
            acked = _bulk(cluster, range(NODES), seconds)
            used = acked * TEXT / (time.monotonic() - began) / shape.rate
            cluster.form()
            changes = cluster.status(0)["term"] - before
        facts.append(fact(f"changes of leader in {seconds:,.0f} s at {mbit} Mbit/s", "", [changes]))
        facts.append(fact(f"acknowledged meanwhile ({acked * TEXT / 1e6:,.0f} MB)", "of a link's rate", [used]))
    return {"facts": facts}


# --- sessions ---


def many_sessions(directory: Path, count: int) -> Result:
    """Sessions of one message each; memory, also after a restart, and old messages that come again."""
    with formed(directory, NODES, "winner") as cluster:
        leader = cluster.leader()
        began = time.monotonic()
        _send(cluster.ports[leader], range(count))
        took = time.monotonic() - began
        peaks = [_peak(process.pid) for process in cluster.group.running.values()]
        follower = (leader + 1) % NODES
        cluster.restart(follower)
        file = Path(cluster.configs[leader].shared_dir, "output.txt")
        size = file.stat().st_size
        for node in cluster.configs:
            _send(cluster.ports[node], sorted(random.sample(range(count), RETRIES)))
        doubled = file.stat().st_size - size
        again = _peak(cluster.group.running[f"node{follower}"].pid)
    facts = [
        fact(f"peak memory of the largest node, {count:,} sessions", "MiB", [max(peaks)]),
        fact("the same after a restart", "MiB", [again]),
        fact(f"bytes written for {NODES * RETRIES:,} old messages that came again", "B", [doubled]),
    ]
    return {"facts": facts, "notes": [f"The sessions were made in {took:,.0f} s, by one message each."]}


def _send(port: int, sessions: Iterable[int]) -> None:
    """The first message of each of these sessions, until all are acknowledged.

    Raises: BenchmarkError.
    """
    fresh, again, waiting = iter(sessions), list[int](), 0
    with socket.create_connection(("127.0.0.1", port)) as link, link.makefile("rb") as replies:
        while True:
            if waiting <= CHUNK and (chunk := [*again, *islice(fresh, CHUNK)]):
                again.clear()
                waiting += len(chunk)
                link.sendall(b"".join([_FIRST % session for session in chunk]))
            if not waiting:
                return
            reply = replies.readline()
            waiting -= 1
            if not reply.startswith(b'{"ok":true'):
                refusal = json.loads(reply or b"{}")
                if not refusal.get("retry"):
                    raise BenchmarkError(f"a message was refused: {refusal}")
                again.append(int(refusal["session"]))


def _peak(pid: int) -> float:
    """The most memory that a process has had so far, MiB."""
    match = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    assert match is not None
    return int(match[1]) / 1024
