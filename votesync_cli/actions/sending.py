"""Finds a way to the nodes for `send`: over the network from this process, or else through a client next to a node.

Both run the same `Sender`. Next to a node (`docker exec`, or a supervisor), each batch starts a process, which can die with its
container. Then it is run again next to another node with the same session and numbers: what was written already is
acknowledged again and not written again.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Protocol

from node_runtime.client.credentials import Access, Credentials
from node_runtime.client.places import ClusterLocation
from node_runtime.client.queries import IdentityQuery
from node_runtime.client.sockets import run_query
from node_runtime.errors import NodeError
from node_runtime.load.sender import Replies, Sender, SendJob
from node_runtime.protocol.config import parse_peers
from votesync_cli.actions.access_file import load_access
from votesync_cli.engines.base import Engine
from votesync_cli.engines.cluster_id import read_cluster_id
from votesync_cli.engines.context import running_nodes
from votesync_cli.engines.selection import REMOTE_ENGINES
from votesync_cli.errors import CommandFailed, EnvironmentFault, UsageError, VotesyncError
from votesync_cli.progress import print_progress
from votesync_cli.project.project_files import HISTORY_DIR, make_directory
from votesync_cli.project.services import ComposeProject, Service

_MIN_LINES_PER_SECOND = 50  # a slower client counts as lost
_STARTUP_SECONDS = 10.0
_PROBE_SECONDS = 2.0


class Route(Protocol):
    """Sends the batches of one job; see `Sender`."""

    def send(self, data: bytes, first_time: int) -> Replies: ...
    def close(self) -> None: ...


def open_access_route(file: Path, node: str | None, job: SendJob, *, failover: bool) -> Route:
    """Return a route to the nodes of an access file, beginning with `node`."""
    access = load_access(file)
    nodes = sorted(access.nodes, key=lambda entry: str(entry[0]) != node)
    if node is not None and str(nodes[0][0]) != node:
        raise UsageError(f"{file} does not list node {node}.", f"Nodes: {', '.join(str(entry) for entry, _ in access.nodes)}.")
    return Sender(job, ClusterLocation(access._replace(nodes=tuple(nodes if failover else nodes[:1]))))


class ProjectRoute:
    """The route to a project's nodes, beginning with `node` or else the first running one. Its first batch chooses the way.

    `send` raises CommandFailed if no node is running.
    """

    def __init__(self, engine: Engine, project: ComposeProject, node: str | None, job: SendJob, *, failover: bool) -> None:
        self._engine = engine
        self._project = project
        self._preferred = project.find_node(node) if node is not None else None
        self._job = job
        self._failover = failover
        self._route: Route | None = None

    def send(self, data: bytes, first_time: int) -> Replies:
        if self._route is None:
            self._route = self._connect_directly() or ExecRoute(self._engine, self._project, self._choose_nodes, self._job)
        return self._route.send(data, first_time)

    def close(self) -> None:
        if self._route is not None:
            self._route.close()

    def _choose_nodes(self) -> list[Service]:
        """Return the running nodes to send through, the preferred one first."""
        preferred = self._preferred
        nodes = sorted(running_nodes(self._engine, self._project), key=lambda service: service != preferred)
        if preferred is not None and preferred not in nodes:
            if not self._failover:
                raise CommandFailed(f"{preferred.display_name} is not running.", f"Run `votesync start {preferred.id}` first.")
            print_progress(f"{preferred.display_name} is not running. Sending through {nodes[0].display_name}.")
        self._preferred = nodes[0]
        return nodes if self._failover else nodes[:1]

    def _connect_directly(self) -> Sender | None:
        """Return a sender in this process if it can keep the history, and the first node's address leads to this cluster.

        The ports of a remote Docker, for example, are not on this machine, where another cluster may have the same ones.
        """
        if self._project.has_custom_nodes or self._engine.name in REMOTE_ENGINES or read_cluster_id(self._project) is None:
            return None
        try:
            location = self._locate_nodes()
            access = location.access
            if not run_query(IdentityQuery(), access._replace(nodes=access.nodes[:1]), _PROBE_SECONDS):
                return None
            history = self._project.shared_dir / HISTORY_DIR
            make_directory(history)
        except (NodeError, EnvironmentFault):  # no address, no answer, or files of another user
            return None
        return Sender(self._job, location, self._locate_nodes) if os.access(history, os.W_OK) else None

    def _locate_nodes(self) -> ClusterLocation:
        """Return how this machine reaches the nodes.

        Raises: NodeError if one has no address, or their keys cannot be read.
        """
        project = self._project
        services = self._choose_nodes()
        addresses = {state.service: state.client_address for state in self._engine.observe(project)}
        nodes = tuple((node.id, parse_peers(node.name, f"0={addresses.get(node.name)}")[0]) for node in services)
        first = services[0]
        names = first.environment.keys() & {"TLS_CA", "CLIENT_TOKEN_FILE"}
        files = {name: str(first.host_path(first.environment[name])) for name in names}
        credentials = Credentials.from_env(files)._replace(cluster_id=read_cluster_id(project))
        return ClusterLocation(Access(project.cluster, nodes, credentials), None, project.shared_dir / HISTORY_DIR)


class ExecRoute:
    """Runs `client send` next to a node for each batch. That may be a client of an older release."""

    def __init__(
        self, engine: Engine, project: ComposeProject, choose_nodes: Callable[[], list[Service]], job: SendJob
    ) -> None:
        self._engine = engine
        self._project = project
        self._choose_nodes = choose_nodes
        self._timeout = job.timeout
        self._session = job.session
        self._next_seq = 1 if job.is_new else job.first
        self._may_be_shared = self._next_seq is None  # with other writers, so the client has to choose the numbers

    def send(self, data: bytes, first_time: int) -> Replies:
        """Run the client next to one node after another until every line has a reply.

        Raises: EnvironmentFault if its disk is full; CommandFailed if it cannot be run next to any node.
        """
        nodes = self._choose_nodes()
        command = ["python", "-m", "node_runtime", "client", "send", f"--session={self._session}", f"--timeout={self._timeout}"]
        command += [f"--time={first_time}", *(f"--node={node.id}={node.client_address}" for node in nodes)]
        count = data.count(b"\n")
        timeout = self._timeout + _STARTUP_SECONDS + count / _MIN_LINES_PER_SECOND
        acks: dict[tuple[str, int], Any] = {}
        refused: Replies = []
        problem: VotesyncError | None = None
        for node in nodes:
            numbering = self._choose_numbering([*acks], is_repeated=problem is not None)
            if numbering is None:
                break
            try:
                finished = self._engine.run_command(self._project, node.name, [*command, *numbering], data, timeout)
            except VotesyncError as error:
                problem = error
                continue
            replies = list(_parse_replies(finished.stdout))
            acks = acks | {(reply["session"], reply["seq"]): reply for reply in replies if reply.get("ok")} | acks
            refused = [reply for reply in replies if not reply.get("ok")]
            all_answered = len(acks) + len(refused) >= count
            ended_normally = bool(acks or refused) and finished.code in (0, 1, 2)
            if all_answered or ended_normally:
                problem = None
                break
            reason = finished.stderr.decode(errors="replace").strip().splitlines() or [f"exit code {finished.code}"]
            problem = CommandFailed(f"The client next to {node.display_name} failed: {reason[-1]}.", "See `votesync ps`.")
            print_progress(f"Lost {node.display_name}. Trying another node.")
        if problem is not None and not acks:
            raise problem
        if acks:
            self._session, last_seq = [*acks][-1]
            self._next_seq = last_seq + 1
        return [*acks.values(), *refused]

    def close(self) -> None:
        """Do nothing: each client has ended."""

    def _choose_numbering(self, acked: Sequence[tuple[str, int]], *, is_repeated: bool) -> list[str] | None:
        """Return the options that number a batch, of which `acked` is written. None if a second run could duplicate lines."""
        if not self._may_be_shared:
            return [f"--first={self._next_seq}"]
        if not is_repeated:
            return []
        first = acked[0][1] if acked else self._next_seq
        if first is None or any(session != self._session for session, _ in acked):
            return None
        return [f"--first={first}", "--match-time"]


def _parse_replies(output: bytes) -> Iterator[dict[str, Any]]:
    """Yield the client's replies. Raises: EnvironmentFault or CommandFailed if it reports that it cannot continue."""
    for line in output.splitlines():
        with contextlib.suppress(ValueError):  # the client died while it wrote this
            match json.loads(line):
                case {"event": "failed", "error": reason, "file": str(file)}:
                    raise EnvironmentFault(f"Cannot write {file}: {reason}.", "Free some disk space and try again.")
                case {"event": "failed", "error": reason}:
                    raise CommandFailed(f"Cannot send: {reason}.", "See `votesync status`.")
                case reply:
                    yield reply
