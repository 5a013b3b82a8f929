"""The temporary clusters of `grade` and `compare`: local processes, or containers if that is not possible."""

from __future__ import annotations

import os
import random
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from node_runtime import platform
from node_runtime.protocol.config import Address
from votesync_cli.actions.services import apply_action
from votesync_cli.commands.up import up
from votesync_cli.engines.context import open_project
from votesync_cli.engines.local.ports import is_port_free
from votesync_cli.lab.cluster import Cluster, Node
from votesync_cli.project.spec import LINKS_SERVICE, LOOPBACK, node_service_name

_MAX_LINE = 1 << 20  # bytes


def _find_free_ports(count: int) -> int:
    """Return the first of `count` consecutive free ports."""
    candidates = range(20_000, 32_000, 100)
    shuffled = random.sample(candidates, len(candidates))  # so that clusters that start at the same time do not collide
    return next(port for port in shuffled if all(map(is_port_free, range(port, port + count))))


class TemporaryCluster(Cluster):
    """A cluster whose nodes this process can reach, at addresses that stay the same after a restart."""

    def __init__(self, nodes: int, command: str | None, engine: str | None) -> None:
        self.is_local = platform.IS_POSIX and engine != "docker"
        self._published: dict[int, Address] = {}
        if self.is_local:
            super().__init__(nodes, command)
            return
        first_port = _find_free_ports(nodes)
        self._published = {node: Address(LOOPBACK, first_port + node) for node in range(nodes)}
        if command:
            command = command.replace(os.sep, "/")
        super().__init__(nodes, command, engine="docker", publish=first_port)

    @property
    def peers(self) -> dict[int, Address]:
        """Where each node accepts clients, even if it has exited."""
        return self._published or super().peers

    def launch(self) -> None:
        """Start custom nodes without waiting for them or sending them anything. Their logs stay if they exit.

        Raises: VotesyncError.
        """
        self._options["probe"] = False
        self.directory.mkdir(parents=True, exist_ok=True)
        self._guard = self._start_guard()
        try:
            self._call(up, self._options, wait=False)
        except BaseException:
            self._remove_temporary_directory()
            self._release_guard()
            raise

    def start(self, *which: Node) -> list[int]:
        """Start nodes without waiting for them. If one exits at once, that is for the caller to notice and to judge."""
        results = self._call(apply_action, "start", [str(node) for node in which], check=False)
        return [int(result.facts["id"]) for result in results]

    def request_links(self, op: str) -> Mapping[str, Any]:
        """Send a request to the service that holds the links between the nodes. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            return engine.admin_request(project, LINKS_SERVICE, {"op": op}, 30.0)

    def read_output(self) -> Iterator[tuple[int, Iterator[str]]]:
        """Yield each node with what it has printed, in parts of many whole lines. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            for node in project.nodes:
                yield node.id, _decode_whole_lines(engine.raw_log(project, node_service_name(node.id)))


def _decode_whole_lines(chunks: Iterable[bytes]) -> Iterator[str]:
    """Yield the text of a log in parts that end before a newline. A line that is longer than `_MAX_LINE` is split."""
    rest = b""
    for chunk in chunks:
        lines, newline, rest = (rest + chunk).rpartition(b"\n")
        if newline:
            yield lines.decode(errors="replace")
        if len(rest) > _MAX_LINE:
            yield rest.decode(errors="replace")
            rest = b""
    if rest:
        yield rest.decode(errors="replace")
