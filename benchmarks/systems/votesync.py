"""Votesync: nodes as the local engine runs them (the same program, environment and files), and load through the client port."""

import contextlib
import importlib.util
import json
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.procs import Processes, child_environment, free_ports, python
from benchmarks.systems.base import CLOSED, MEMBERS, PIPELINED, Measure, Meter, Mode, Span, collect, measurement
from node_runtime.net import admin_client
from node_runtime.protocol.config import Address, NodeConfig, Tunables
from node_runtime.protocol.messages import NodeId

_FORMED_S = 60.0


class Restart(NamedTuple):
    """The seconds from the start of a node's process until two later moments."""

    loaded: float  # it has read its journal, has checked the file, and answers
    rejoined: float  # the leader has connected to it again, and it has every decided round


@dataclass(slots=True)
class BareCluster:
    """Nodes that run, and where they are."""

    group: Processes
    configs: dict[int, NodeConfig]
    environments: dict[int, dict[str, str]]

    @property
    def ports(self) -> list[int]:
        """Client ports, by node."""
        return [config.client_address.port for _, config in sorted(self.configs.items())]

    def start(self, node: int) -> subprocess.Popen[bytes]:
        """Start a node (again)."""
        return self.group.start(f"node{node}", python("-m", "node_runtime", "node"), self.environments[node])

    def form(self) -> None:
        """Wait until every node can decide, and all are in touch with the leader.

        Raises: BenchmarkError.
        """
        self.group.wait_until(self._has_formed, _FORMED_S, "a cluster in touch")

    def _has_formed(self) -> bool:
        statuses = [self.status(node) for node in self.configs]
        leads = [status for status in statuses if status.get("role") == "leader"]
        if not all(status.get("healthy") for status in statuses) or len(leads) != 1:
            return False
        return all(peer["connected"] and peer["lag"] == 0 for peer in leads[0]["peers"].values())

    def leader(self) -> int:
        """The node that leads; see `form`."""
        return next(node for node in self.configs if self.status(node).get("role") == "leader")

    def status(self, node: int) -> dict[str, Any]:
        """Return the status of a node, which is empty if the node does not answer."""
        with contextlib.suppress(OSError, ValueError):
            return admin_client.send_request(self.configs[node].data_dir, {"op": "status"}, 2.0)
        return {}

    def load(self, mode: Mode, span: Span, nodes: Sequence[int] = ()) -> dict[str, Any]:
        """Run the clients of `votesync bench` against these nodes, by default against all, and return their report.

        Raises: BenchmarkError.
        """
        words = [f"--node=127.0.0.1:{self.ports[node]}" for node in nodes or self.configs]
        words += ["--clients", str(mode.clients), "--in-flight", str(mode.in_flight), "--size", str(span.size)]
        command = python("-m", "node_runtime", "bench", "--for", str(span.seconds), "--warm-up", str(span.warm_up), *words)
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=child_environment())
        return collect([process], span.warm_up + span.seconds + 60)[0]

    def measure(self, mode: Mode, span: Span) -> dict[str, Any]:
        """See `Measure`."""
        meter = Meter(self.group)
        return measurement([self.load(mode, span)], meter)

    def restart(self, node: int) -> Restart:
        """Stop a node, start it again, and return how long the start took."""
        process = self.group.running[f"node{node}"]
        process.terminate()
        process.wait(60)
        wanted = max(self.status(other).get("decided", 0) for other in self.configs if other != node)
        began = time.monotonic()
        self.start(node)
        self.group.wait_until(lambda: bool(self.status(node)), 900.0, "an answer of the node")
        loaded = time.monotonic() - began

        def is_back() -> bool:
            status = self.status(node)
            return bool(status.get("healthy")) and status["decided"] >= wanted

        self.group.wait_until(is_back, 900.0, "a node that is back")
        return Restart(round(loaded, 3), round(time.monotonic() - began, 3))


@contextlib.contextmanager
def formed(directory: Path, nodes: int, writer: str) -> Iterator[BareCluster]:
    """A formed cluster in a temporary directory below this one; leaving the context ends it.

    Raises: BenchmarkError.
    """
    with prepared(directory, nodes, writer) as cluster:
        for node in cluster.configs:
            cluster.start(node)
        cluster.form()
        yield cluster


@contextlib.contextmanager
def prepared(directory: Path, nodes: int, writer: str) -> Iterator[BareCluster]:
    """Yield a cluster like that of `formed`, whose nodes have not been started."""
    with tempfile.TemporaryDirectory(prefix="votesync-bench-", dir=directory) as place, Processes(Path(place)) as group:
        configs = _configs(Path(place), nodes, writer)
        yield BareCluster(group, configs, {node: config.to_env() for node, config in configs.items()})


@contextlib.contextmanager
def conversation(port: int) -> Iterator[Any]:
    """Connect to a node, and yield a function that sends it a line and returns the reply."""
    with socket.create_connection(("127.0.0.1", port), timeout=30.0) as link, link.makefile("rwb") as file:

        def ask(line: str) -> dict[str, Any]:
            file.write(line.encode() + b"\n")
            file.flush()
            reply: dict[str, Any] = json.loads(file.readline())
            return reply

        yield ask


def _configs(directory: Path, nodes: int, writer: str) -> dict[int, NodeConfig]:
    ports = free_ports(2 * nodes)
    peers = {NodeId(node): Address("127.0.0.1", ports[nodes + node]) for node in range(nodes)}
    configs = {}
    for node in peers:
        config = NodeConfig(
            node=node,
            cluster="bench",
            client_address=Address("127.0.0.1", ports[node]),
            peer_address=peers[node],
            peers=peers,
            shared_dir=str(directory / "shared_data"),
            data_dir=str(directory / "data" / f"node{node}"),
            tunables=Tunables(writer=writer),
        )
        configs[int(node)] = config
        Path(config.data_dir).mkdir(parents=True)
    (directory / "shared_data").mkdir()
    return configs


class Votesync:
    """Five nodes; client i speaks to node i."""

    modes = (CLOSED, PIPELINED)

    def __init__(self, writer: str) -> None:
        self.name = f"votesync-{writer}"
        self.title = f"votesync, writer = {writer}"
        self._writer = writer

    def missing(self) -> str | None:
        """Return None, because votesync is always installed."""
        return None

    def settings(self) -> Mapping[str, str]:
        """Return the settings that the tables name. All others have their defaults."""
        loop = "uvloop" if importlib.util.find_spec("uvloop") else "asyncio"
        return {"members": str(MEMBERS), "options": f"WRITER={self._writer}, defaults", "loop": loop}

    @contextlib.contextmanager
    def running(self, directory: Path) -> Iterator[Measure]:
        """See `System`."""
        with formed(directory.parent, MEMBERS, self._writer) as cluster:
            yield cluster.measure
