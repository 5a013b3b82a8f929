"""A project on several hosts, as a test watches it."""

import json
import secrets
import time

from tests.support.waiting import until


class Lab:
    """A project with a name of its own; `manager` is the host whose engine the operator talks to."""

    def __init__(self, machines, directory):
        self.machines = machines
        self.directory = directory / f"lab{secrets.token_hex(3)}"
        self.manager = 1
        self.directory.mkdir()

    def votesync(self, *words, code=0):
        """Run a command and return its output. Commands that change nodes get a long timeout, since the machine may be busy."""
        if words[0] in {"up", "replace"}:
            words = (*words, "--timeout", "600")
        return self.machines.votesync(self.directory, *words, manager=self.manager, code=code).stdout

    def up(self, *options):
        """Start a node on each host, and clients that go on for as long as any test lasts."""
        self.votesync("up", "--engine", "swarm", "--nodes", "3", "--messages", "1000000", "--rate", "5", *options)

    def rows(self, *words):
        """Return the rows of a command with --json."""
        return [json.loads(line) for line in self.votesync(*words, "--json", code=None).splitlines()]

    def nodes(self):
        """The nodes, as `ps` finds them."""
        return {row["id"]: row for row in self.rows("ps") if row["role"] == "node"}

    def grows(self, what, least=1):
        """Wait until the file has grown by that many bytes, as its furthest node knows it."""

        def written():
            return max((row.get("written") or 0 for row in self.rows("status")), default=0)

        before = written()
        until(lambda: written() >= before + least, f"the file grows {what}")
        print(f"{time.strftime('%T')} the file has grown {what}")

    def is_healthy(self, node):
        """Whether a node can get messages decided."""
        return self.nodes().get(node, {}).get("health") == "healthy"

    def is_whole(self):
        """Whether every service answers, and every node can get messages decided."""
        return all(not row["problem"] and row["health"] in {"", "healthy"} for row in self.rows("ps"))

    def finish(self, *, lost_votes=False):
        """Stop the clients, verify the file with all evidence, and remove the cluster.

        `lost_votes`: a host was lost for good, with the last lines of its node's vote log.
        """
        self.votesync("stop", "clients")
        verdicts = {row["rule"]: row["status"] for row in self.rows("verify") if "rule" in row}
        unknown = {"majority", "one-writer"} if lost_votes else set()
        assert len(verdicts) == 12
        assert all(status == "PASS" or (rule in unknown and status != "FAIL") for rule, status in verdicts.items()), verdicts
        self.votesync("down")
