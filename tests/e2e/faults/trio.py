"""Three real nodes without an engine, so that one can run under strace, which kills it or injects an error at a chosen call."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from node_runtime.net import admin_client
from node_runtime.protocol.config import Address, format_peers
from tests.support.ports import free_ports
from tests.support.waiting import LIMIT, until
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.history import read_histories
from votesync_cli.verify.verdict import Status
from votesync_cli.views.page import render_page_text as text_of

ROOT = Path(__file__).resolve().parents[3]
VICTIM = 0
MESSAGES = 20  # one at a time, so each is a round of its own
QUICK = {"ELECTION_MIN_MS": "200", "ELECTION_MAX_MS": "260"}  # a node with these settings starts an election first and wins
SLOW = {"ELECTION_MIN_MS": "700", "ELECTION_MAX_MS": "1000"}


class Trio:
    """Nodes 0, 1, 2 in one directory; node 0 is the victim.

    `leads`: whether the victim is to win the first election. `copies`: each node has a copy of the file.
    """

    def __init__(self, directory: Path, *, leads: bool = False, copies: bool = False) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.shared = directory / "shared"
        self._leads = leads
        self.outputs = [self.shared / f"node_{node}" / "output.txt" for node in range(3)] if copies else []
        self._ports = free_ports(6)
        self._name = f"trio-{os.urandom(4).hex()}"  # the port of a stopped node may go to a node of another trio
        self._running: dict[int, subprocess.Popen[bytes]] = {}

    # --- processes ---

    def data(self, node: int) -> Path:
        """A node's data directory."""
        return self.directory / f"data{node}"

    def start(self, node: int, *strace: str) -> None:
        """Start a node, under strace where its options are given."""
        assert node not in self._running
        for path in (self.shared, self.data(node)):
            path.mkdir(exist_ok=True)
        # seccomp makes tracing faster, but Linux then delivers no injected signal
        quick = [] if any("signal=" in word for word in strace) else ["--seccomp-bpf"]
        tracer = ["strace", "-f", *quick, "-qq", "-o", str(self.calls), *strace] if strace else []
        peers = {peer: Address("127.0.0.1", self._ports[peer]) for peer in range(3)}
        environment = {
            "ID": str(node),
            "BIND": "127.0.0.1",
            "PORT": str(self._ports[3 + node]),
            "CLUSTER_PORT": str(self._ports[node]),
            "PEERS": format_peers(peers),
            "SHARED_DIR": str(self.shared),
            "DATA_DIR": str(self.data(node)),
            "CLUSTER": self._name,
        }
        if self.outputs:
            environment |= {
                "SHARED_DIR": str(self.outputs[node].parent),
                "MARKS_DIR": str(self.shared / "marks"),
                "FILE": "copies",
            }
        if self._leads:
            environment |= QUICK if node == VICTIM else SLOW
        with (self.directory / f"out{node}").open("ab") as out, self.errors(node).open("ab") as errors:
            command = [*tracer, sys.executable, "-m", "node_runtime", "node"]
            self._running[node] = subprocess.Popen(command, cwd=ROOT, env=_environment(environment), stdout=out, stderr=errors)

    def errors(self, node: int) -> Path:
        """What a node wrote to stderr."""
        return self.directory / f"err{node}"

    @property
    def calls(self) -> Path:
        """What strace wrote."""
        return self.directory / "calls"

    def code(self, node: int) -> int | None:
        """Return a node's exit code (negative for a signal), or None while it runs."""
        return self._running[node].poll()

    def forget(self, node: int) -> None:
        """Reap a node that has exited, so that it can be started again."""
        assert self._running.pop(node).wait(LIMIT) is not None

    def end(self, node: int, number: signal.Signals = signal.SIGTERM) -> int:
        """Send a signal to the node itself, which may be strace's child, and wait for the end."""
        process = self._running[node]
        for pid in _children(process.pid) or [process.pid]:
            os.kill(pid, number)
        code = process.wait(LIMIT)
        self.forget(node)
        return code

    def close(self) -> None:
        """Kill all running nodes."""
        for node in list(self._running):
            if self.code(node) is None:
                self.end(node, signal.SIGKILL)
            else:
                self.forget(node)

    # --- observing and sending ---

    def status(self, node: int) -> dict[str, Any]:
        """The status of a node; empty if it does not respond."""
        try:
            return dict(admin_client.send_request(str(self.data(node)), {"op": "status"}, 1.0))
        except (OSError, ValueError):
            return {}

    def is_well(self, node: int) -> bool:
        """Return True if a node reports that it is healthy."""
        return self.status(node).get("healthy") is True

    def send(self, through: int = 1) -> None:
        """Send `MESSAGES` messages one at a time through this node, failing over if it dies.

        Raises: AssertionError where not all are acknowledged.
        """
        nodes = format_peers({node: Address("127.0.0.1", self._ports[3 + node]) for node in range(3)})
        environment = {
            "ID": str(through),
            "CLUSTER": self._name,
            "NODES": nodes,
            "MESSAGES": str(MESSAGES),
            "SHARED_DIR": str(self.shared),
        }
        command = [sys.executable, "-m", "node_runtime", "client"]
        done = subprocess.run(command, cwd=ROOT, env=_environment(environment), capture_output=True, timeout=LIMIT, check=False)
        assert done.returncode == 0, done.stdout.decode() + done.stderr.decode()

    def agree(self, nodes: Sequence[int] = (0, 1, 2)) -> None:
        """Wait until these nodes have decided the same and all of it is in the file."""

        def same() -> bool:
            statuses = [self.status(node) for node in nodes]
            outputs = [self.outputs[node] for node in nodes] if self.outputs else [self.shared / "output.txt"]
            sizes = {output.stat().st_size if output.exists() else 0 for output in outputs}
            if not all(status.get("healthy") for status in statuses):
                return False
            reported = {(status["decided"], status["written"]) for status in statuses}
            return reported == {(statuses[0]["decided"], size) for size in sizes}

        until(same, f"nodes {list(nodes)} agree")

    def judge(self) -> None:
        """Stop everything and verify the file against histories and journals."""
        for node in list(self._running):
            assert self.end(node) == 0, self.errors(node).read_text()
        self.compare()

    def compare(self) -> None:
        """Verify the file against histories and journals; nothing may be decided in the meantime."""
        histories = read_histories(sorted((self.shared / "history").glob("*.jsonl")))
        output = self.outputs[0] if self.outputs else self.shared / "output.txt"
        copies = dict(enumerate(self.outputs))
        report = check(output, Evidence(histories, journals=[self.data(node) for node in range(3)], copies=copies))
        assert report.failed == (), text_of(report.page)
        verdicts = {verdict.rule: verdict.status for verdict in report.verdicts}
        for rule in ("framing", "order", "session-order", "complete", "no-loss", "no-duplicate", "no-invention", "agreement"):
            assert verdicts[rule] is Status.PASS, text_of(report.page)


def _environment(environment: dict[str, str]) -> dict[str, str]:
    return {**os.environ, **environment, "PYTHONPATH": str(ROOT), "PYTHONDONTWRITEBYTECODE": "1"}


def _children(pid: int) -> list[int]:
    pids = []
    for path in Path(f"/proc/{pid}/task").glob("*/children"):
        pids += [int(word) for word in path.read_text().split()]
    return pids
