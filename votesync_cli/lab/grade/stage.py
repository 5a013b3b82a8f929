"""The cluster that a scenario is played on: `Cluster`, in the words of the scenarios."""

from __future__ import annotations

import contextlib
import re
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from node_runtime.protocol.config import Address
from votesync_cli.lab.cluster import Cluster

_BLOCK = re.compile(rb"^Container (\d+) $", re.MULTILINE)
_ACTIONS = {"kill": "running", "pause": "running", "unpause": "paused", "start": "exited"}


class TrialCluster:
    """A running cluster. `seed` makes the random choices of its links repeatable."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.output: Path = cluster.output
        self.cluster = cluster
        self._seed = seed
        self._pids: Sequence[int] = ()
        self.addresses: Mapping[int, Address] = cluster.peers
        self._nodes()

    def do(self, words: str) -> str:
        """Do something to the cluster, in the words of the command line; what was done, or "" if it had no effect.

        Raises: VotesyncError.
        """
        verb, *rest = words.split()
        if verb in _ACTIONS:
            return self._act(verb, rest[0])
        if verb == "fill-disk":
            return self._fill_disk(int(rest[0]))
        done = self.cluster.heal() if verb == "heal" else self.cluster.fault(words, seed=self._seed)
        return done.text if done.applied else ""

    def talk(self) -> int:
        """How many messages the nodes have sent each other; it never stands still where nobody counts them."""
        nodes = self.cluster.status()
        return sum(int(node["sent"]) for node in nodes) if all("sent" in node for node in nodes) else time.monotonic_ns()

    def lag(self) -> float:
        """How many seconds the running nodes have waited for a processor until now; 0 if the system does not tell."""
        waited = 0
        for pid in self._pids:
            for task in Path(f"/proc/{pid}/task").glob("*/schedstat"):
                with contextlib.suppress(OSError):  # a thread that has just ended
                    waited += int(task.read_text("ascii").split()[1])
        return waited / 1e9

    def _act(self, verb: str, which: str) -> str:
        """Act on those nodes that are in the right state: some may have ended by themselves."""
        meant = list(self.addresses) if which == "all" else [self._writer() if which == "writer" else int(which)]
        nodes = [row["id"] for row in self._nodes() if row["state"] == _ACTIONS[verb] and row["id"] in meant]
        if nodes:
            getattr(self.cluster, verb)(*nodes)
            self._nodes()
        return f"{verb} {' '.join(map(str, nodes))}" if nodes else ""

    def _nodes(self) -> Sequence[Mapping[str, Any]]:
        """The nodes as they are now."""
        nodes = [row for row in self.cluster.ps() if row["role"] == "node"]
        self._pids = [row["pid"] for row in nodes if row["pid"] is not None and row["engine"] == "local"]
        return nodes

    def _writer(self) -> int:
        """The node that wrote last."""
        writers: Sequence[bytes] = _BLOCK.findall(self.output.read_bytes()) if self.output.exists() else ()
        return int(writers[-1]) if writers else 0

    def _fill_disk(self, room: int) -> str:
        """Let no node write further than `room` bytes behind the end of the shared file, as on a disk that is full then."""
        if sys.platform != "linux" or not self._pids:
            return ""
        import resource

        size = self.output.stat().st_size if self.output.exists() else 0
        for pid in self._pids:
            with contextlib.suppress(ProcessLookupError):
                _, most = resource.prlimit(pid, resource.RLIMIT_FSIZE)
                resource.prlimit(pid, resource.RLIMIT_FSIZE, (size + room, most))
        return f"the disk is full {room} bytes behind the end of the file"
