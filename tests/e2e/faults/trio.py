"""Three real nodes without an engine, so that one can run under strace, which kills it or injects an error at a chosen call."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from node_runtime.protocol.config import format_peers
from tests.support.nodes import ROOT, Nodes
from tests.support.waiting import LIMIT, until
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.verify.rules.check import Evidence, check
from votesync_cli.verify.verdict import Status

VICTIM = 0
MESSAGES = 20  # one at a time, so each is a round of its own
QUICK = {"ELECTION_MIN_MS": "200", "ELECTION_MAX_MS": "260"}  # a node with these settings starts an election first and wins
SLOW = {"ELECTION_MIN_MS": "700", "ELECTION_MAX_MS": "1000"}


class Trio(Nodes):
    """Nodes 0, 1, 2 in one directory; node 0 is the victim.

    `leads`: whether the victim is to win the first election. `copies`: each node has a copy of the file.
    """

    def __init__(self, directory: Path, *, leads: bool = False, copies: bool = False) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self._name = f"trio-{os.urandom(4).hex()}"  # the port of a stopped node may go to a node of another trio
        # Writing bytecode would add to the system calls that strace counts.
        super().__init__(directory, 3, {"CLUSTER": self._name, "PYTHONDONTWRITEBYTECODE": "1"})
        self._leads = leads
        self.outputs = [self.shared / f"node_{node}" / "output.txt" for node in range(3)] if copies else []

    def environment_of(self, node: int) -> dict[str, str]:
        environment = super().environment_of(node)
        if self.outputs:
            environment |= {
                "SHARED_DIR": str(self.outputs[node].parent),
                "MARKS_DIR": str(self.shared / "marks"),
                "FILE": "copies",
            }
        if self._leads:
            environment |= QUICK if node == VICTIM else SLOW
        return environment

    def start(self, node: int, *strace: str) -> subprocess.Popen[bytes]:
        """Start a node, under strace where its options are given."""
        # seccomp makes tracing faster, but Linux then delivers no injected signal
        quick = [] if any("signal=" in word for word in strace) else ["--seccomp-bpf"]
        tracer = ["strace", "-f", *quick, "-qq", "-o", str(self.calls), *strace] if strace else []
        return super().start(node, wrapper=tracer)

    @property
    def calls(self) -> Path:
        """What strace wrote."""
        return self.directory / "calls"

    def send(self, through: int = 1) -> None:
        """Send `MESSAGES` messages one at a time through this node, failing over if it dies.

        Raises: AssertionError where not all are acknowledged.
        """
        nodes = format_peers(dict(enumerate(self.addresses)))
        environment = {
            "ID": str(through),
            "CLUSTER": self._name,
            "NODES": nodes,
            "MESSAGES": str(MESSAGES),
            "SHARED_DIR": str(self.shared),
        }
        command = [sys.executable, "-m", "node_runtime", "client"]
        done = subprocess.run(command, cwd=ROOT, env=os.environ | environment, capture_output=True, timeout=LIMIT, check=False)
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
        for node in list(self.running):
            assert self.end(node) == 0, self.errors(node).read_text()
        self.compare()

    def compare(self) -> None:
        """Verify the file against histories and journals; nothing may be decided in the meantime."""
        histories = read_histories(sorted((self.shared / "history").glob("*.jsonl")))
        output = self.outputs[0] if self.outputs else self.shared / "output.txt"
        copies = dict(enumerate(self.outputs))
        report = check(output, Evidence(histories, journals=[self.data(node) for node in range(3)], copies=copies))
        assert report.failed == (), (report.sentence, report.causes)
        verdicts = {verdict.rule: verdict.status for verdict in report.verdicts}
        for rule in ("framing", "order", "session-order", "complete", "no-loss", "no-duplicate", "no-invention", "agreement"):
            assert verdicts[rule] is Status.PASS, (report.sentence, report.causes)
