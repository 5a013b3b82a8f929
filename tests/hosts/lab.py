"""A project on several hosts, as a test watches it."""

import json
import os
import re
import secrets
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

from tests.released.versions import code_of
from tests.support.waiting import until
from votesync_cli.cluster.project.certificates import open_authority


class Lab:
    """A project with a name of its own; `manager` is the host whose engine the operator talks to."""

    def __init__(self, machines, directory, name=None):
        self.machines = machines
        self.directory = directory / (name or f"lab{secrets.token_hex(3)}")
        self.manager = 1
        self.directory.mkdir(parents=True)

    def run(self, *words, code=0):
        """Run a command. Commands that change nodes get a long timeout, since the machine may be busy."""
        if words[0] in {"up", "replace"}:
            words = (*words, "--timeout", "600")
        return self.machines.votesync(self.directory, *words, manager=self.manager, code=code)

    def votesync(self, *words, code=0):
        """Run a command and return its output."""
        return self.run(*words, code=code).stdout

    def fail(self, *words):
        """Run a command that fails, and return what it says."""
        done = self.run(*words, code=None)
        assert done.returncode not in {0, 124}, done
        return done.stderr

    def run_version(self, version, *words):
        """Run a command with the code of a release, or with today's if `version` is None."""
        if version is None:
            self.run(*words)
            return
        environment = {
            "PYTHONPATH": str(code_of(version)),
            "DOCKER_HOST": self.machines.engine(1),
        }
        timeout = ("--timeout", "600") if words[0] in {"up", "replace"} else ()
        with self.machines.as_operator():
            command = [sys.executable, "-m", "votesync_cli", *words, *timeout]
            subprocess.run(command, cwd=self.directory, env=os.environ | environment, check=True)

    def paste(self, text):
        """Run the commands that a text suggests, one after the other, and return them."""
        commands = re.findall("`([^`]+)`", text)
        for program, *words in map(shlex.split, commands):
            if program == "votesync":
                self.run(*words)
            else:
                environment = os.environ | {"DOCKER_HOST": self.machines.engine(self.manager)}
                subprocess.run([program, *words], cwd=self.directory, env=environment, check=True)
        return commands

    def back_up(self, name=None):
        """Return the project as it is restored in another directory, from the files that the guide says to keep."""
        backup = Lab(self.machines, self.directory.parent / secrets.token_hex(3), name or self.directory.name)
        shutil.copy(self.directory / "compose.yml", backup.directory)
        shutil.copytree(self.directory / ".votesync" / "tls", backup.directory / ".votesync" / "tls")
        return backup

    def read_from_nodes(self):
        """Return the messages as the nodes send them over the network."""
        access = self.directory / "team.votesync"
        access.write_text(self.votesync("access"))
        return self.votesync("file", "--access", str(access), "--messages").splitlines()

    def authority(self):
        """The project's certificates."""
        return open_authority(self.directory / ".votesync", self.directory.name)

    def lose_disk(self, node):
        """Empty a node's volume, and wait until the swarm has given the node a new container."""
        row = self.nodes()[node]
        host = row["host"].rpartition("-")[2]
        self.votesync("kill", str(node))
        volumes = Path(f"/var/lib/hosts-{self.machines.name}/{host}/data/volumes")
        for lost in ("data", "shared"):
            shutil.rmtree(*volumes.glob(f"{self.directory.name}_{row['service']}_*/_data/{lost}"))
        self.machines.docker(host, "rm", "--force", row["container"])
        until(lambda: "its journal is gone" in self.nodes()[node]["problem"], "somebody notices")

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
