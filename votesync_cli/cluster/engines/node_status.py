"""The status of every node, queried in parallel."""

import time
from collections.abc import Sequence
from dataclasses import replace

from votesync_cli.cluster.engines.any_engine import inspect_hosts
from votesync_cli.cluster.engines.base import Engine, NodeStatus, ServiceState, State
from votesync_cli.cluster.engines.node_probe import StatusAnswer, probe_status
from votesync_cli.cluster.engines.node_report import NodeReport, decode_report
from votesync_cli.cluster.engines.open_ports import (
    EXPECTED_PORT_SECONDS,
    OpenPorts,
    describe_hidden,
    find_missing_port,
    has_to_find_ports,
    list_hidden_addresses,
    may_be_asked,
    may_be_starting,
)
from votesync_cli.cluster.engines.polling import poll_for, query_in_parallel
from votesync_cli.cluster.project.services import ComposeProject, NodeKind, Service
from votesync_cli.errors import CommandFailed, VotesyncError
from votesync_cli.output.advice import format_command, format_retry
from votesync_cli.output.escapes import escape_codes
from votesync_cli.output.progress import print_progress

_ELECTION_SECONDS = 3.0
_PORT_POLL_SECONDS = 0.5
_UNSEEN_START_SECONDS = 1.0  # for a node to fail, if it cannot be seen whether it listens
_HEALTHY = StatusAnswer({"ok": True, "healthy": True, "why": ""})


def ask_node(
    engine: Engine, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0
) -> dict[str, object]:
    """Send a request to a node's admin socket. A custom node has none: the `links` service answers for it, if there is one.

    Raises: CommandFailed, TimedOut, EnvironmentFault.
    """
    if links := project.links:
        return engine.admin_request(project, links.name, request | {"node": project.service(name).id}, timeout)
    if project.node_kind.is_built_in:
        return engine.admin_request(project, name, request, timeout)
    if request.get("op") in {"faults", "heal"}:  # without links, there are no faults
        return {"ok": True, "faults": [], "healed": []}
    raise no_links_error(project)


def _ask_for_status(engine: Engine, project: ComposeProject, name: str, timeout: float) -> StatusAnswer:
    """Ask a node through an admin socket, or else as a client. One that may not get a request is only looked at."""
    if project.node_kind.has_admin_socket:
        return StatusAnswer(ask_node(engine, project, name, {"op": "status"}, timeout))
    if project.node_protocol == "text":  # it would write a request into the file
        return _HEALTHY
    node = project.service(name)
    ports = _read_ports(engine, project, node)
    hidden = [] if ports is None else list_hidden_addresses(ports)
    if any(address.endswith(f":{node.client_port}") for address in hidden):
        raise CommandFailed(f"It {describe_hidden(hidden)}. Let it listen on 0.0.0.0.", "")
    answer = _judge_by_ports(project, node, ports)
    if project.node_protocol or may_be_asked(project, ports):
        return probe_status(lambda: engine.connect_to_node(project, node), timeout)
    if answer.port_wait == "required" and not answer.status["healthy"]:
        raise CommandFailed(f"Cannot connect to {node.display_name}: {answer.status['why']}.", "")
    return _HEALTHY if answer.port_wait == "possible" else answer


def _read_ports(engine: Engine, project: ComposeProject, node: Service) -> OpenPorts | None:
    return engine.processes.read_open_ports(project, node) if engine.processes else None


def _judge_by_ports(project: ComposeProject, node: Service, ports: OpenPorts | None) -> StatusAnswer:
    missing = None if ports is None else find_missing_port(project, node, ports)
    if missing is None:
        return _HEALTHY
    return StatusAnswer({"ok": True, "healthy": False, "why": missing.why}, port_wait=missing.wait)


def ask_if_started(engine: Engine, project: ComposeProject, name: str, timeout: float) -> NodeReport:
    """Return what a node that was just started reports. Raises: as `ask_node`."""
    return decode_report(_ask_starting_node(engine, project, name, timeout).status)


def _ask_starting_node(engine: Engine, project: ComposeProject, name: str, timeout: float) -> StatusAnswer:
    """Return the status of a node that was just started. One whose protocol is not declared is only looked at.

    It might write any request into the file, or accept only one connection. It counts as healthy once it listens.

    Raises: as `ask_node`.
    """
    if project.node_protocol:
        return _ask_for_status(engine, project, name, timeout)
    node = project.service(name)
    ports = _read_ports(engine, project, node)
    if ports is None:
        time.sleep(_UNSEEN_START_SECONDS)
    return _judge_by_ports(project, node, ports)._replace(ports=ports)


def wait_for_client_ports(engine: Engine, project: ComposeProject) -> None:
    """Give nodes without PORT the rest of their time to open a port for clients, before a command that needs that port.

    `up` does not wait long for a node that already has another port, because it may never open a second one.

    Raises: VotesyncError.
    """
    if not has_to_find_ports(project):
        return
    for count, _ in enumerate(poll_for(EXPECTED_PORT_SECONDS, _PORT_POLL_SECONDS)):
        late = [node.service for node in observe_nodes(engine, project) if _may_still_open_port(engine, project, node)]
        if not late:
            return
        if count == 0:
            print_progress(f"Waiting for a port for clients in {', '.join(late)}. If it has one already, set its PORT.")


def _may_still_open_port(engine: Engine, project: ComposeProject, state: ServiceState) -> bool:
    if state.state != "running" or not may_be_starting(time.time() - (state.started_at or 0)):
        return False
    node = project.service(state.service)
    return _judge_by_ports(project, node, _read_ports(engine, project, node)).port_wait == "possible"


def no_links_error(project: ComposeProject) -> CommandFailed:
    """Return the error for a fault in a project whose nodes connect to each other directly."""
    return CommandFailed(
        f"The nodes of {project.file.name} connect to each other directly, so votesync cannot disturb their messages.",
        f"Use {format_command(f'kill {project.nodes[-1].id}')} or {format_command(f'pause {project.nodes[-1].id}')} here."
        " For faults in the network, start your program with --node in another directory (docs/guides/your-node.md).",
    )


def query_node_statuses(
    engine: Engine, project: ComposeProject, timeout: float, *, are_starting: bool = False
) -> tuple[NodeStatus, ...]:
    """Return the status of every node of the project, or why there is none; `timeout` in seconds.

    A node of the user's gets a request from this, so only commands that need its own answer may call it, and those that wait
    for nodes which `are_starting`. docs/reference/node-contract.md lists them.

    Raises: CommandFailed if the project has no nodes on this engine.
    """

    def ask(name: str) -> StatusAnswer:
        return (_ask_starting_node if are_starting else _ask_for_status)(engine, project, name, timeout)

    if not project.node_kind.is_built_in:  # the links would also answer for nodes that are down
        observed = observe_nodes(engine, project)
        running = [node.service for node in observed if node.state == "running" and not node.problem]
        answers, errors = query_in_parallel(running, ask)
    else:
        answers, errors = query_in_parallel((node.name for node in project.nodes), ask)
        if answers and not errors:  # all nodes answered, so all are running
            return tuple(NodeStatus(node.name, node.id, "running", answers[node.name].status) for node in project.nodes)
        observed = observe_nodes(engine, project)
    nodes = [_build_status(node, answers.get(node.service), errors.get(node.service), project.node_kind) for node in observed]
    if not any(node.is_healthy for node in nodes):
        return tuple(nodes)
    redirecting = {name for name, answer in answers.items() if answer.redirects}  # another node serves their clients
    return tuple(_mark_healthy(node) if node.service in redirecting else node for node in nodes)


def look_at_nodes(engine: Engine, project: ComposeProject, timeout: float = 1.0) -> Sequence[NodeStatus]:
    """Return the status of votesync's nodes, and only the state of the user's, which get no request. Raises: CommandFailed."""
    if project.node_kind.is_built_in:
        return query_node_statuses(engine, project, timeout)
    return [_build_status(node, None, None, project.node_kind) for node in observe_nodes(engine, project)]


def _build_status(node: ServiceState, answer: StatusAnswer | None, error: VotesyncError | None, kind: NodeKind) -> NodeStatus:
    """Return the answer of a node that runs, or why there is none."""
    if node.state == "running" and answer is not None:
        return NodeStatus(
            node.service, node.id, node.state, answer.status, kind=kind, port_wait=answer.port_wait, ports=answer.ports
        )
    if node.state == "running" and error is not None:
        problem = error.message
    elif node.oom_killed:
        problem = "killed for lack of memory; raise its `mem_limit` in the compose file, or free some memory"
    else:
        problem = f"{node.problem} {node.remedy}".strip() or no_response_reason(node.state)
    status = NodeStatus(node.service, node.id, node.state, None, problem, kind, has_host_problem=bool(node.problem))
    return replace(status, has_running_replicas="running" in node.replica_states)


def _mark_healthy(node: NodeStatus) -> NodeStatus:
    return replace(node, status={**(node.status or {}), "healthy": True, "why": ""})


def query_after_election(engine: Engine, project: ComposeProject, timeout: float) -> tuple[NodeStatus, ...]:
    """Return what `query_node_statuses` does. Nodes whose answers `up` did not wait for get time to elect a leader."""
    for _ in poll_for(0.0 if project.node_protocol else _ELECTION_SECONDS):
        nodes = query_node_statuses(engine, project, timeout)
        if not any(node.report.role_name and not node.is_healthy for node in nodes):
            break
    return nodes


def observe_nodes(engine: Engine, project: ComposeProject) -> list[ServiceState]:
    """Return the state of each node of the compose file. A node that the engine does not have is `absent`.

    Raises: CommandFailed if it finds none.
    """
    nodes = {service.service: service for service in engine.observe(project) if service.role == "node"}
    if not nodes:
        advice = f"Start them with {format_retry()}."
        swarm = inspect_hosts(engine, project)
        if swarm and swarm.is_later and swarm.other_directory:  # after `up` here, `down -v` could erase that cluster
            advice = f"Start them in {escape_codes(str(swarm.other_directory))}, which runs the cluster now."
        raise CommandFailed(f"Project {project.name} has no nodes on the {engine.name} engine.", advice)
    return [nodes.get(node.name) or ServiceState(node.name, "node", node.id, "absent") for node in project.nodes]


def not_working_reason(service: ServiceState) -> str:
    """Return why a service that has not exited is not working, and on which host. Empty if it is working."""
    reasons = {
        "paused": f"it is paused: {format_command(f'unpause {service.service}')}",
        "created": f"it was never started: {format_command('up')}",
        "restarting": "it is restarting",
    }
    reason = service.problem or reasons.get(service.state, "")
    if not reason or reason.startswith(service.service):
        return reason
    where = f" on {service.host}" if service.host else ""
    return f"{service.service}{where} does not run: {reason.removesuffix('.')}."


def no_response_reason(state: State) -> str:
    """Return why a service in this state cannot respond."""
    return "not running" if state == "exited" else state
