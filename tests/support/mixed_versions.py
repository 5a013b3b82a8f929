"""A cluster whose nodes run the code of different versions."""

import json
import os
import socket
import subprocess
import sys

import pytest

from tests.support.ports import free_ports
from tests.support.waiting import until

NODES = range(3)


class Mixed:
    """Three nodes that are started with the code of one version or another, and a client that sends to each in turn."""

    def __init__(self, root):
        self.root = root
        ports = free_ports(6)
        self.clients, self.peers = ports[:3], ports[3:]
        self.running = {}
        self.sent = []

    def start(self, node, code):
        """Start a node with the code in this directory; stop it before, if it runs."""
        self.stop(node)
        variables = {
            "ID": str(node),
            "PORT": str(self.clients[node]),
            "CLUSTER_PORT": str(self.peers[node]),
            "BIND": "127.0.0.1",
            "PEERS": ",".join(f"{peer}=127.0.0.1:{port}" for peer, port in enumerate(self.peers)),
            "SHARED_DIR": str(self.root / "shared"),
            "DATA_DIR": str(self.root / f"data{node}"),
            "PYTHONPATH": str(code),
        }
        with (self.root / f"log{node}").open("ab") as log:
            self.running[node] = subprocess.Popen(
                [sys.executable, "-m", "node_runtime", "node"], cwd=code, env=os.environ | variables, stdout=log, stderr=log
            )

    def stop(self, node):
        """SIGTERM."""
        if node in self.running:
            process = self.running.pop(node)
            process.terminate()
            process.wait()

    def ask(self, node, request):
        """One request on a connection of its own; empty if nobody answers."""
        try:
            with socket.create_connection(("127.0.0.1", self.clients[node]), 10) as wire:
                wire.sendall(json.dumps(request).encode() + b"\n")
                return json.loads(wire.makefile().readline() or "{}")
        except OSError:
            return {}

    def write(self):
        """A message through every node that runs is acknowledged."""
        for node in sorted(self.running):
            number = len(self.sent) + 1
            request = {"op": "append", "session": "s", "seq": number, "time": number, "message": f"text {number}"}
            until(lambda node=node, request=request: self.ask(node, request).get("ok"), f"node {node} writes message {number}")
            self.sent.append(f"text {number}")

    def texts(self):
        """What is in the file."""
        lines = (self.root / "shared" / "output.txt").read_text("utf-8").splitlines()
        return [line.rpartition("message: ")[2] for line in lines if line.startswith("Mensagem")]


@pytest.fixture
def mixed(tmp_path):
    """Stopped at the end."""
    cluster = Mixed(tmp_path)
    yield cluster
    for node in NODES:
        cluster.stop(node)
