"""The temporary clusters of `grade` and `compare`: local processes, or containers if that is not possible."""

import contextlib
import os
import random
import socket
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path, PurePosixPath
from typing import Any

from node_runtime import platform
from node_runtime.file_system import ignore_refusal
from node_runtime.protocol.config import Address
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import open_project, read_project
from votesync_cli.cluster.project.project_files import make_directory, translate_os_errors
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import LINKS_SERVICE, LOOPBACK, node_service_name
from votesync_cli.errors import EnvironmentFault
from votesync_cli.evidence.reading.evidence import NO_OVERRIDES, ROUND_END_WAIT_SECONDS
from votesync_cli.evidence.reading.finders import open_run_evidence
from votesync_cli.evidence.reading.locate import find_evidence_source
from votesync_cli.evidence.runs.printed import read_printed_records
from votesync_cli.evidence.votelog.activity import ActivityReader, PrintedLine
from votesync_cli.lab.cluster import Cluster, Node, _OperationScope
from votesync_cli.lab.work_dirs import copy_folder, link_surroundings
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import conclude_run
from votesync_cli.operations.verification import check_run
from votesync_cli.sections.reader import read_sections
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.system import is_port_free
from votesync_cli.verify.verdict import Report
lazy from votesync_cli.cluster.engines.docker.partition import set_partition
lazy from votesync_cli.cluster.engines.local.strays import kill_processes_in

_MAX_LINE = 1 << 20  # bytes
_TAIL_BYTES = 4096
_PORT_BLOCK = 100
_ORIGINAL = PurePosixPath("/original")  # where a container sees the folder that it has a copy of

LinksRequest = Callable[[dict[str, object]], Mapping[str, Any]]


def _reserve_ports(count: int) -> tuple[int, socket.socket]:
    """Return the first of `count` consecutive free ports, and a socket that keeps other temporary clusters from taking them.

    The port of a container that was killed is free, but clients still try it, and must not reach the nodes of another cluster.
    """
    candidates = range(20_000, 32_000, _PORT_BLOCK)
    for first in random.sample(candidates, len(candidates)):
        reservation = socket.socket()
        with suppress_and_log(OSError):
            reservation.bind((LOOPBACK, first + _PORT_BLOCK - 1))
            if all(map(is_port_free, range(first, first + count))):
                return first, reservation
        reservation.close()
    raise EnvironmentFault(f"There are no {count} free ports in a row.", "Stop the programs that use those from 20000 up.")


class NodeControl:
    """Pauses nodes quickly, and without a record in the run. Its methods raise VotesyncError."""

    def __init__(self, engine: Engine, project: ComposeProject) -> None:
        self._engine = engine
        self._project = project

    @contextlib.contextmanager
    def pause(self, node: int) -> Iterator[None]:
        """Keep a node paused during the block."""
        self.set_paused(node, is_paused=True)
        try:
            yield
        finally:
            self.set_paused(node, is_paused=False)

    def set_paused(self, node: int, *, is_paused: bool) -> None:
        """Pause a node, or let it continue."""
        action = self._engine.pause if is_paused else self._engine.unpause
        action(self._project, node_service_name(node))

    def is_in_section(self, node: int) -> bool:
        """Return whether a node has printed ENTER, and no LEAVE since."""
        output = b"".join(self._engine.raw_log(self._project, node_service_name(node)))
        sections = read_sections([(node, [output[-_TAIL_BYTES:].decode(errors="replace")])]).sections
        return bool(sections) and not sections[-1].has_left


class TemporaryCluster(Cluster):
    """A cluster whose nodes this process can reach, at addresses that stay the same after a restart.

    Each custom node runs in a copy of the current directory. `has_whole_copies` is False if that was too large.
    """

    _shows_warnings = False  # `grade` and `compare` say themselves what has failed, and which node they run

    def __init__(self, nodes: int, command: str | None, engine: str | None) -> None:
        self.is_local = platform.IS_POSIX and engine != "docker"
        self.has_whole_copies = True
        self._published: dict[int, Address] = {}
        self._reservation: socket.socket | None = None
        if self.is_local:
            super().__init__(nodes, command)
        else:
            first_port, self._reservation = _reserve_ports(nodes)
            self._published = {node: Address(LOOPBACK, first_port + node) for node in range(nodes)}
            super().__init__(nodes, command and command.replace(os.sep, "/"), engine="docker", publish=first_port)
        self._work = self.directory / "work"  # the compose template names it too
        if command is not None:
            self._options["private_dirs"] = True

    def _prepare_directory(self) -> None:
        """Make the nodes' working directories. Raises: EnvironmentFault."""
        super()._prepare_directory()
        if "node" not in self._options or self._work.exists():
            return
        source = Path.cwd()
        with translate_os_errors(source):
            make_directory(self._work)
            with ignore_refusal():
                self._work.chmod(0o700)  # the original may be in a directory that other users cannot enter
            for node in range(self._options["nodes"]):
                work_dir = self._work / str(node)
                if self.is_local:
                    copy = link_surroundings(source, self._work / f"above_{node}")
                    self.has_whole_copies = copy_folder(source, copy, source)
                    work_dir.symlink_to(copy)
                else:
                    self.has_whole_copies = copy_folder(source, work_dir, _ORIGINAL)

    def check_rules(self) -> Report:
        """Return the report of `verify` with each rule as the file has it. `grade` judges an open round itself."""
        with _OperationScope(self) as options:
            subject = find_evidence_source(options, None, needs_votes=False)
            with open_run_evidence(options, subject, NO_OVERRIDES, None, ROUND_END_WAIT_SECONDS) as found:
                checked = check_run(found)
                return replace(conclude_run(checked, Request(is_read_only=True)), verdicts=checked.report.verdicts)

    def close(self, *, keep: bool | None = None) -> None:
        """Remove the cluster, and whatever its nodes have left running."""
        super().close(keep=keep)
        self._release_resources()

    def _remove_temporary_directory(self) -> None:
        self._release_resources()
        super()._remove_temporary_directory()

    def _release_resources(self) -> None:
        if self._reservation is not None:
            self._reservation.close()
        if self.is_local and self._work.exists():
            kill_processes_in(self._work)

    def _shorten_paths(self, node: int, text: str) -> str:
        """Return what a node has printed, with paths that are relative to its working directory."""
        return text.replace(f"{(self._work / str(node)).resolve()}/", "") if self.is_local else text

    @property
    def peers(self) -> dict[int, Address]:
        """Where each node accepts clients, even if it has exited."""
        return self._published or super().peers

    def launch(self, absent: Iterable[int] = ()) -> None:
        """Start custom nodes without waiting for them or sending them anything. Their logs stay if they exit.

        The `absent` nodes are in PEERS, but their program does not run. Raises: VotesyncError.
        """
        self._options["probe"] = False
        self._options["absent_nodes"] = tuple(absent)
        self._start_cluster(wait=False)

    def start(self, *which: Node) -> list[int]:
        """Start nodes without waiting for them. If one exits at once, that is for the caller to notice and to judge."""
        return self._apply_action("start", which, check=False)

    def start_paused(self, node: int) -> None:
        """Start a node, and pause it before its program has got far. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            self.start(node)
            engine.pause(project, node_service_name(node))

    def request_links(self, op: str) -> Mapping[str, Any]:
        """Send a request to the service that holds the links between the nodes. Raises: VotesyncError."""
        with self.open_links() as request:
            return request({"op": op})

    @contextlib.contextmanager
    def open_links(self) -> Iterator[LinksRequest]:
        """Yield a function that sends requests to the links, without reading the project each time. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            yield lambda request: engine.admin_request(project, LINKS_SERVICE, request, 30.0)

    @contextlib.contextmanager
    def open_node_control(self) -> Iterator[NodeControl]:
        """Yield what pauses nodes without reading the project each time. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            yield NodeControl(engine, project)

    def partition_network(self, sides: Sequence[Sequence[int]]) -> None:
        """Let the containers of these groups of nodes reach only those of their own group. Raises: EnvironmentFault."""
        services = [[node_service_name(node) for node in side] for side in sides]
        set_partition(read_project(self._global_options), services)

    def read_output(self) -> Iterator[tuple[int, Iterator[str]]]:
        """Yield each node with what it has printed, in parts of many whole lines. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            for node in project.nodes:
                parts = _decode_whole_lines(engine.raw_log(project, node_service_name(node.id)))
                yield node.id, map(partial(self._shorten_paths, node.id), parts)

    def read_link_records(self) -> Iterator[str]:
        """Yield the lines in which the links have recorded the messages between custom nodes. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            for part in _decode_whole_lines(engine.raw_log(project, LINKS_SERVICE)):
                yield from (line for line in part.split("\n") if '"printed":' not in line)

    def read_printed_lines(self) -> list[PrintedLine]:
        """Return what custom nodes have printed, with Unix times. Raises: VotesyncError."""
        with open_project(self._global_options) as (engine, project):
            records = engine.raw_log(project, LINKS_SERVICE) if self.is_local else read_printed_records(engine, project)
            lines = (line for part in _decode_whole_lines(records) for line in part.split("\n") if '"printed":' in line)
            printed = [item for item in map(ActivityReader().read, lines) if isinstance(item, PrintedLine)]
        return [line._replace(text=self._shorten_paths(line.node, line.text)) for line in printed]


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
