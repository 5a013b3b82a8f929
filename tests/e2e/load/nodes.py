"""Node processes without an engine, for tests that only use their ports."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Any

from node_runtime.net import admin_client
from node_runtime.protocol.config import Address, format_peers
from tests.support.ports import free_ports
from tests.support.waiting import LIMIT, until

ROOT = Path(__file__).resolve().parents[3]


class Nodes:
    """A cluster of `count` node processes in one directory; leaving the context kills what still runs."""

    def __init__(self, directory: Path, count: int, environment: Mapping[str, str] | None = None) -> None:
        self.directory = directory
        self.count = count
        ports = free_ports(2 * count)
        self.client_ports = ports[:count]
        self.peer_ports = ports[count:]
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self._environment = dict(environment or {})

    def __enter__(self) -> Nodes:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        for node in list(self.running):
            self.end(node, signal.SIGKILL)

    def peers_of(self, node: int) -> dict[int, Address]:
        """The addresses at which this node reaches all nodes."""
        return {peer: Address("127.0.0.1", port) for peer, port in enumerate(self.peer_ports)}

    def start(self, node: int, stdout: Any = None) -> subprocess.Popen[bytes]:
        """Start a node; its vote log goes to `stdout`, or to a file."""
        shared = self.directory / "shared"
        data = self.directory / f"data{node}"
        for path in (shared, data):
            path.mkdir(parents=True, exist_ok=True)
        settings = {
            "ID": str(node),
            "BIND": "127.0.0.1",
            "PORT": str(self.client_ports[node]),
            "CLUSTER": "load",
            "CLUSTER_PORT": str(self.peer_ports[node]),
            "PEERS": format_peers(self.peers_of(node)),
            "SHARED_DIR": str(shared),
            "DATA_DIR": str(data),
        }
        environment = {**os.environ, "PYTHONPATH": str(ROOT), **settings, **self._environment}
        with (self.directory / f"log{node}").open("ab") as log:
            command = [sys.executable, "-m", "node_runtime", "node"]
            self.running[node] = subprocess.Popen(command, env=environment, stdout=stdout or log, stderr=log)
        return self.running[node]

    def end(self, node: int, number: signal.Signals = signal.SIGTERM) -> int:
        """Send a signal, wait for the node to exit, and return its exit code."""
        process = self.running.pop(node)
        process.send_signal(number)
        return process.wait(LIMIT)

    def status(self, node: int) -> dict[str, Any]:
        """The status of a node; empty if it does not respond."""
        try:
            return dict(admin_client.send_request(str(self.directory / f"data{node}"), {"op": "status"}, 2.0))
        except (OSError, ValueError):
            return {}

    def leader(self) -> int:
        """The node that leads, once all that run are healthy."""

        def are_healthy() -> bool:
            for node, process in self.running.items():
                assert process.poll() is None, (self.directory / f"log{node}").read_text()
            return all(self.status(node).get("healthy") for node in self.running)

        until(are_healthy, "all nodes are healthy")
        return next(node for node in self.running if self.status(node).get("role") == "leader")

    def dial(self, node: int) -> socket.socket:
        """A client's connection to a node."""
        return socket.create_connection(("127.0.0.1", self.client_ports[node]), timeout=LIMIT)

    def append(self, node: int, session: str, count: int, first: int = 1) -> list[dict[str, Any]]:
        """Send messages one at a time, and return the replies."""
        replies = []
        with self.dial(node) as link, link.makefile("rb") as answers:
            for seq in range(first, first + count):
                request = {"op": "append", "session": session, "seq": seq, "time": seq, "message": "x"}
                link.sendall(json.dumps(request).encode() + b"\n")
                replies.append(json.loads(answers.readline()))
        return replies
