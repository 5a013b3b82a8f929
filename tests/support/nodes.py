"""Starts real node processes on loopback, without an engine or a compose file."""

import asyncio
import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any

import psutil

from node_runtime.net import admin_client
from node_runtime.protocol.config import Address, format_peers
from tests.support.ports import free_ports
from tests.support.waiting import LIMIT, until

ROOT = Path(__file__).resolve().parents[2]


class Nodes:
    """A cluster of `count` node processes in one directory; leaving the context kills what still runs."""

    def __init__(self, directory: Path, count: int, environment: Mapping[str, str] | None = None) -> None:
        self.directory = directory
        self.shared = directory / "shared"
        self.count = count
        ports = free_ports(2 * count)
        self.client_ports = ports[:count]
        self.addresses = [Address("127.0.0.1", port) for port in self.client_ports]
        self.peer_ports = ports[count:]
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self._environment = dict(environment or {})

    def __enter__(self) -> Nodes:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def peers_of(self, node: int) -> dict[int, Address]:
        """The addresses at which this node reaches all nodes."""
        return {peer: Address("127.0.0.1", port) for peer, port in enumerate(self.peer_ports)}

    def environment_of(self, node: int) -> dict[str, str]:
        """Return the variables that configure a node."""
        return {
            "ID": str(node),
            "BIND": "127.0.0.1",
            "PORT": str(self.client_ports[node]),
            "CLUSTER": "load",
            "CLUSTER_PORT": str(self.peer_ports[node]),
            "PEERS": format_peers(self.peers_of(node)),
            "SHARED_DIR": str(self.shared),
            "DATA_DIR": str(self.data(node)),
            **self._environment,
        }

    def data(self, node: int) -> Path:
        """Return a node's data directory."""
        return self.directory / f"data{node}"

    def errors(self, node: int) -> Path:
        """Return the file with what a node has written to stderr."""
        return self.directory / f"err{node}"

    def start(self, node: int, *, stdout: Any = None, wrapper: Sequence[str] = ()) -> subprocess.Popen[bytes]:
        """Start a node. Its vote log goes to `stdout`, or to a file. `wrapper` is a command that runs it, such as strace."""
        assert node not in self.running or self.code(node) is not None, f"node {node} is still running"
        for path in (self.shared, self.data(node)):
            path.mkdir(parents=True, exist_ok=True)
        environment = {**os.environ, "PYTHONPATH": str(ROOT), **self.environment_of(node)}
        command = [*wrapper, sys.executable, "-m", "node_runtime", "node"]
        with (self.directory / f"log{node}").open("ab") as log, self.errors(node).open("ab") as errors:
            self.running[node] = subprocess.Popen(command, env=environment, stdout=stdout or log, stderr=errors)
        return self.running[node]

    def start_all(self) -> None:
        """Start every node, without waiting for any."""
        for node in range(self.count):
            self.start(node)

    def code(self, node: int) -> int | None:
        """Return a node's exit code (negative for a signal), or None while it runs."""
        return self.running[node].poll()

    def forget(self, node: int) -> int:
        """Wait for a node to exit, remove it from `running`, and return its exit code."""
        self.running[node].wait(LIMIT)
        return self.running.pop(node).returncode

    def end(self, node: int, number: signal.Signals = signal.SIGTERM) -> int:
        """Send a signal to a node, and not to its wrapper. Wait for the node to exit, and return its exit code."""
        if self.code(node) is None:
            with contextlib.suppress(psutil.NoSuchProcess):  # it has just exited by itself
                started = psutil.Process(self.running[node].pid)
                for process in started.children() or [started]:
                    process.send_signal(number)
        return self.forget(node)

    def close(self) -> None:
        """Kill all running nodes."""
        for node in list(self.running):
            self.end(node, signal.SIGKILL)

    def status(self, node: int) -> dict[str, Any]:
        """The status of a node; empty if it does not respond."""
        try:
            return dict(admin_client.send_request(str(self.data(node)), {"op": "status"}, 2.0))
        except OSError, ValueError:
            return {}

    def is_well(self, node: int) -> bool:
        """Return True if a node reports that it is healthy."""
        return self.status(node).get("healthy") is True

    def leader(self) -> int:
        """The node that leads, once all that run are healthy."""

        def are_healthy() -> bool:
            for node, process in self.running.items():
                assert process.poll() is None, self.errors(node).read_text()
            return all(self.is_well(node) for node in self.running)

        until(are_healthy, "all nodes are healthy")
        return next(node for node in self.running if self.status(node).get("role") == "leader")

    def dial(self, node: int) -> socket.socket:
        """A client's connection to a node."""
        return socket.create_connection(("127.0.0.1", self.client_ports[node]), timeout=LIMIT)

    async def connect(self, node: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Return a client's connection for asyncio, as soon as the node listens."""
        while True:
            try:
                return await asyncio.open_connection("127.0.0.1", self.client_ports[node])
            except ConnectionRefusedError:
                assert self.code(node) is None, self.errors(node).read_text()
                await asyncio.sleep(0.01)

    def append(self, node: int, session: str, count: int, first: int = 1) -> list[dict[str, Any]]:
        """Send messages one at a time, and return the replies."""
        replies = []
        with self.dial(node) as link, link.makefile("rb") as answers:
            for seq in range(first, first + count):
                request = {"op": "append", "session": session, "seq": seq, "time": seq, "message": "x"}
                link.sendall(json.dumps(request).encode() + b"\n")
                replies.append(json.loads(answers.readline()))
        return replies
