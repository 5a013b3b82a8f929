"""Finds the nodes for `send`, and finds them again whenever none answers.

One `Sender` in this process numbers the lines and sends them. Where this machine cannot reach the nodes' ports, its connections
go through the engine instead: `docker exec`, or the supervisors of a swarm.
"""

import contextlib
import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Protocol

from node_runtime.client.credentials import Access, Credentials, read_access
from node_runtime.client.places import ClusterLocation, locate, locate_access
from node_runtime.client.queries import IdentityQuery
from node_runtime.client.sockets import TunnelAddress, run_query
from node_runtime.errors import NodeError
from node_runtime.load.replies import SendFailure
from node_runtime.load.sender import LineBatch, Replies, Sender, SendJob
from votesync_cli.chaos.fault_parser import ROLES
from votesync_cli.chaos.inject import resolve_role
from votesync_cli.cluster.engines.base import Engine, ServiceState, advise_on_idle_nodes
from votesync_cli.cluster.engines.cluster_id import do_nodes_tell_id, read_cluster_id
from votesync_cli.cluster.engines.context import last_lines, running_nodes
from votesync_cli.cluster.engines.node_status import look_at_nodes, observe_nodes, wait_for_client_ports
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, make_directory
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import CommandFailed, EnvironmentFault, UsageError, VotesyncError
from votesync_cli.evidence.cluster_advice import advise_on_obstacles
from votesync_cli.operations.client_access import find_client_addresses, read_client_credentials
from votesync_cli.operations.sending.access_file import load_access
from votesync_cli.operations.sending.protocol_watch import ProtocolWatch, require_json_protocol
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import suppress_and_log

_PROBE_SECONDS = 2.0
_WATCHED_LINES = 200  # at the end of the log of a node whose protocol is not declared

ProjectOpener = Callable[[], contextlib.AbstractContextManager[tuple[Engine, ComposeProject]]]


class Route(Protocol):
    """A way to the nodes, over which one run of `send` delivers all of its batches."""

    def deliver(self, batch: LineBatch) -> SendFailure | None:
        """Append the messages of a batch. Return None if all of them are acknowledged, and otherwise the reason."""

    def close(self) -> None:
        """End the session, and close the connections."""


def open_access_route(file: Path, node: str | None, job: SendJob, *, failover: bool) -> Route:
    """Return a route to the nodes of an access file, beginning with `node`. Raises: UsageError."""
    location = locate_access(load_access(file))
    return _open_listed_route(str(file), location, lambda: locate_access(read_access(str(file))), node, job, failover)


def open_named_route(where: str, node: str | None, job: SendJob, *, failover: bool) -> Route:
    """Return a route to the cluster that $VOTESYNC names, which is found as the library finds it. Raises: UsageError."""
    try:
        location = locate(where)
    except NodeError as error:
        raise UsageError(f"$VOTESYNC names no cluster: {str(error).rstrip('.')}.", "Correct it, or unset it.") from None
    return _open_listed_route(where, location, partial(locate, where), node, job, failover)


def _open_listed_route(
    name: str, location: ClusterLocation, find: Callable[[], ClusterLocation], node: str | None, job: SendJob, failover: bool
) -> Sender:
    def choose_nodes(found: ClusterLocation) -> ClusterLocation:
        nodes = sorted(found.access.nodes, key=lambda entry: str(entry[0]) != node)
        return found._replace(access=found.access._replace(nodes=tuple(nodes if failover else nodes[:1])))

    listed = [str(entry) for entry, _ in location.access.nodes]
    if node is not None and node not in listed:
        raise UsageError(f"{name} does not list node {node}.", f"Nodes: {', '.join(listed)}.")
    return Sender(job, choose_nodes(location), lambda: choose_nodes(find()))


def _find_node(engine: Engine, project: ComposeProject, text: str) -> Service:
    """Return the node that an id, a name or a role selects. Of several nodes with the role, return the first one that runs.

    Raises: UsageError for an unknown node; CommandFailed if no node has the role.
    """
    if text not in ROLES:
        return project.find_node(text)
    matching = [project.find_node(str(node)) for node in resolve_role(engine, project, text)]
    running = running_nodes(engine, project)
    return next((node for node in matching if node in running), matching[0])


class ProjectRoute:
    """The route to the nodes of a project. It looks for their addresses when the first batch is delivered.

    The route begins with `node`, which is an id, a name or a role, or else with the first running node. While no node answers,
    the route calls `reopen` to read the project again, because the compose file, the keys and the engine may have changed.
    """

    def __init__(
        self,
        engine: Engine,
        project: ComposeProject,
        node: str | None,
        job: SendJob,
        *,
        failover: bool,
        reopen: ProjectOpener | None = None,
    ) -> None:
        require_json_protocol(project)
        self._engine = engine
        self._project = project
        self._preferred = _find_node(engine, project, node) if node is not None else None
        self._job = job
        self._failover = failover
        self._reopen = reopen
        self._reopened = contextlib.ExitStack()
        self._route: Sender | None = None
        self._watch: ProtocolWatch | None = None
        self._has_named_problem = False
        self._history_dir: Path | None = None
        self._problem = ""  # why the last search for the nodes or the last connection through the engine failed

    def deliver(self, batch: LineBatch) -> SendFailure | None:
        """Append the messages of a batch, as `Route.deliver` describes.

        Raises: CommandFailed if no node is running when the first batch comes; EnvironmentFault if the keys cannot be read.
        """
        self._route = self._route or self._open_route()
        self._problem = ""
        failure = self._route.deliver(batch)
        if failure is None or failure.code not in {"unknown", "no_quorum"}:
            return failure
        if self._watch is not None:
            self._watch.check_logs()
        problem = self._problem if failure.code == "unknown" else ""
        return replace(failure, hint=self._advise_on_nodes() or problem)

    def _advise_on_nodes(self) -> str:
        """Return the advice of `status` on nodes and faults. The failure matters more than an engine that cannot tell."""
        try:
            return advise_on_obstacles(look_at_nodes(self._engine, self._project))
        except VotesyncError as error:
            return f"{error.message} {error.hint}".strip()

    def _read_last_lines(self, node: Service) -> Sequence[str]:
        return last_lines(self._engine, self._project, node.name, _WATCHED_LINES)  # a log that cannot be read proves nothing

    def send(self, data: bytes, first_time: int) -> Replies:
        """Deliver whole lines, and return their replies."""
        batch = LineBatch(data, first_time)
        return batch.list_replies(self._job.session, self.deliver(batch))

    def close(self) -> None:
        with self._reopened:
            if self._route is not None:
                self._route.close()
                self._chown_histories()

    def _chown_histories(self) -> None:
        """Give the session's histories to the user who called sudo, so that a `send` without sudo can append to them."""
        if self._history_dir is None:
            return
        session = self._job.session
        for pattern in (f"{session}.jsonl", f"{session}.[0-9]*.jsonl"):  # a writer adds a number to a name that is in use
            with suppress_and_log(OSError):  # the history was pruned, or the writer has warned that it cannot keep one
                for history in self._history_dir.glob(pattern):
                    chown_to_invoking_user(history)

    def _open_route(self) -> Sender:
        nodes = self._choose_nodes()
        wait_for_client_ports(self._engine, self._project)
        if self._project.node_kind.is_built_in:
            job = replace(self._job, timeout_hint=f"is a majority of the nodes running? See {format_command('status')}")
        else:
            job = self._prepare_for_custom_nodes(len(nodes))
        return Sender(job, self._locate_nodes(nodes), self._find_again)

    def _prepare_for_custom_nodes(self, count: int) -> SendJob:
        """Return the job for nodes of the user's, and begin to watch them unless they are known to speak JSON."""
        doubt = "your nodes may be waiting for one that has ended"
        if self._project.node_protocol != "json":
            speaks_text = self._project.node_protocol == "text"
            self._watch = ProtocolWatch(self._read_last_lines, count, speaks_text=speaks_text)
            doubt = "your nodes may speak a protocol of their own, or be waiting for one that has ended"
        job = replace(self._job, timeout_hint=f"{doubt}; see {format_command('ps')}")
        # Fix the sequence numbers. Otherwise a wrong last number from a node would make the sender renumber its messages.
        return replace(job, first=1, is_new=False) if job.is_new else job

    def _find_again(self) -> ClusterLocation:
        """Read the project again, and return where its nodes are now.

        Raises: NodeError if the nodes cannot be found. The sender then keeps using the addresses that it has.
        """
        try:
            if self._reopen is not None:
                with contextlib.ExitStack() as stack:
                    self._engine, self._project = stack.enter_context(self._reopen())
                    self._reopened.close()
                    self._reopened = stack.pop_all()
            location = self._locate_nodes(self._choose_nodes())
        except VotesyncError as error:
            self._problem = f"{error.message} {error.hint}".strip()
            raise NodeError(error.message) from None
        self._problem = ""
        return location

    def _choose_nodes(self) -> list[Service]:
        """Return the running nodes to send through, the preferred one first."""
        preferred = self._preferred
        nodes = running_nodes(self._engine, self._project)
        if preferred is not None:
            nodes.sort(key=lambda service: service.name != preferred.name)
            if nodes[0].name != preferred.name:
                if not self._failover:
                    observed = observe_nodes(self._engine, self._project)
                    hint = advise_on_idle_nodes({node.id: node.state for node in observed if not node.problem})
                    raise CommandFailed(f"{preferred.display_name} is not running.", hint or f"See {format_command('status')}.")
                print_progress(f"{preferred.display_name} is not running. Sending through {nodes[0].display_name}.")
        self._preferred = nodes[0]
        return nodes if self._failover else nodes[:1]

    def _locate_nodes(self, nodes: Sequence[Service]) -> ClusterLocation:
        """Return how this machine reaches these nodes. Raises: EnvironmentFault if their keys cannot be read."""
        project = self._project
        is_remote = self._engine.hosts is not None
        states = {} if is_remote else {state.service: state for state in self._engine.observe(project)}
        first = states.get(nodes[0].name)
        credentials = read_client_credentials(self._engine, project, nodes[0])
        credentials = credentials._replace(nodes_tell_id=do_nodes_tell_id(project, states.values()))
        access = self._find_direct_access(nodes, states, credentials)
        if access is None:
            tunnels = tuple((node.id, TunnelAddress(node.name, 0, partial(self._open_tunnel, node))) for node in nodes)
            access = Access(project.cluster, tunnels, credentials._replace(cluster_id=first.cluster_id if first else None))
            if first is not None and first.is_misplaced:
                # Keep no history. The node may write another file than the project's, and `verify` would miss the messages.
                return ClusterLocation(access)
        self._history_dir = self._engine.find_history_dir(project)
        with suppress_and_log(EnvironmentFault):  # the writer warns that it cannot keep a history
            make_directory(self._history_dir)
        return ClusterLocation(access, None, self._history_dir)

    def _find_direct_access(
        self, nodes: Sequence[Service], states: Mapping[str, ServiceState], credentials: Credentials
    ) -> Access | None:
        """Return the addresses at which this machine reaches the nodes without a tunnel, or None if there are none.

        The first address is asked which cluster it belongs to. A remote Docker Engine, for example, publishes its ports on
        another machine, and on this machine a different cluster may listen on the same port numbers.
        """
        cluster_id = read_cluster_id(self._project)
        addresses = find_client_addresses(states[node.name] for node in nodes if node.name in states)
        if not self._project.node_kind.is_built_in or cluster_id is None or any(node.id not in addresses for node in nodes):
            return None
        listed = tuple((node.id, addresses[node.id]) for node in nodes)
        access = Access(self._project.cluster, listed, credentials._replace(cluster_id=cluster_id))
        with suppress_and_log(NodeError):  # no node answers at that address
            if run_query(IdentityQuery(), access._replace(nodes=listed[:1]), _PROBE_SECONDS):
                return access
        return None

    def _open_tunnel(self, node: Service) -> socket.socket:
        if self._watch is None:
            return self._connect_to_node(node)
        return self._watch.connect(node, partial(self._connect_to_node, node))

    def _connect_to_node(self, node: Service) -> socket.socket:
        try:
            tunnel: socket.socket = self._engine.connect_to_node(self._project, node)
        except VotesyncError as error:
            self._problem = self._problem or error.message
            if self._watch is not None and not self._watch.has_answer and not self._has_named_problem:
                self._has_named_problem = True
                print_progress(f"{error.message} Still trying.")
            raise ConnectionRefusedError(error.message) from None
        return tunnel
