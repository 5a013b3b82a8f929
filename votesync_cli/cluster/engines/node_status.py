"""The status of every node, queried in parallel."""

from __future__ import annotations

from dataclasses import replace

from votesync_cli.advice import format_command
from votesync_cli.cluster.engines.base import Engine, NodeStatus, ServiceState
from votesync_cli.cluster.engines.node_probe import REDIRECTS, probe_status
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import CommandFailed


def ask_node(
    engine: Engine, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0
) -> dict[str, object]:
    """Send a request to a node's admin socket. A custom node has none: the `links` service answers for it, if there is one.

    Raises: CommandFailed, TimedOut, EnvironmentFault.
    """
    if links := project.links:
        return engine.admin_request(project, links.name, request | {"node": project.service(name).id}, timeout)
    if project.is_hand_written:
        return _ask_unlinked_node(engine, project, project.service(name), request, timeout)
    return engine.admin_request(project, name, request, timeout)


def _ask_unlinked_node(
    engine: Engine, project: ComposeProject, node: Service, request: dict[str, object], timeout: float
) -> dict[str, object]:
    """Answer a request about a custom node that has no links, and therefore no faults."""
    match request.get("op"):
        case "status" if project.settings.get("node_protocol") == "text":  # it would write a request into the file
            return {"ok": True, "healthy": True, "why": ""}
        case "status":
            return probe_status(lambda: engine.connect_to_node(project, node), timeout)
        case "faults" | "heal":
            return {"ok": True, "faults": [], "healed": []}
    raise no_links_error(project)


def no_links_error(project: ComposeProject) -> CommandFailed:
    """Return the error for a fault in a project whose nodes connect to each other directly."""
    return CommandFailed(
        f"The nodes of {project.file.name} connect to each other directly, so votesync cannot disturb their messages.",
        f"Use {format_command(f'kill {project.nodes[-1].id}')} or {format_command(f'pause {project.nodes[-1].id}')} here."
        " For faults in the network, start your program with --node in another directory (docs/guides/your-node.md).",
    )


def query_node_statuses(engine: Engine, project: ComposeProject, timeout: float) -> tuple[NodeStatus, ...]:
    """Return the status of every node of the project, or why there is none; `timeout` in seconds.

    Raises: CommandFailed if the project has no nodes on this engine.
    """

    def ask(name: str) -> dict[str, object]:
        answer = ask_node(engine, project, name, {"op": "status"}, timeout)
        if answer.get("ok") is False:  # from the command in its container, which could not reach the node
            raise CommandFailed(f"{name} does not respond: {answer.get('error')}", f"See {format_command('ps')}.")
        return answer

    if project.has_custom_nodes:  # the links would also answer for nodes that are down
        observed = observe_nodes(engine, project)
        running = [node.service for node in observed if node.state == "running" and not node.problem]
        statuses, errors = query_in_parallel(running, ask)
    else:
        statuses, errors = query_in_parallel((node.name for node in project.nodes), ask)
        if statuses and not errors:  # all nodes answered, so all are running
            return tuple(NodeStatus(node.name, node.id, "running", statuses[node.name]) for node in project.nodes)
        observed = observe_nodes(engine, project)
    nodes = []
    for node in observed:
        status = None
        problem = f"{node.problem} {node.remedy}".strip() or no_response_reason(node.state)
        if node.oom_killed:
            problem = "killed for lack of memory; raise its `mem_limit` in the compose file, or free some memory"
        if node.state == "running":
            status = statuses.get(node.service)
            if node.service in errors:
                problem = errors[node.service].message
        nodes.append(NodeStatus(node.service, node.id, node.state, status, "" if status else problem, project.has_custom_nodes))
    if any(node.is_healthy for node in nodes):
        return tuple(map(_accept_redirection, nodes))
    return tuple(nodes)


def _accept_redirection(node: NodeStatus) -> NodeStatus:
    """Count a node as healthy if it sends its clients on. The caller knows that another node serves them."""
    if node.status is None or node.get("why") != REDIRECTS:
        return node
    return replace(node, status={**node.status, "healthy": True, "why": ""})


def observe_nodes(engine: Engine, project: ComposeProject) -> list[ServiceState]:
    """Return the state of each node of the compose file. A node that the engine does not have is `absent`.

    Raises: CommandFailed if it finds none.
    """
    nodes = {service.service: service for service in engine.observe(project) if service.role == "node"}
    if not nodes:
        raise CommandFailed(
            f"Project {project.name} has no nodes on the {engine.name} engine.", f"Start them with {format_command('up')}."
        )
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


def no_response_reason(state: str) -> str:
    """Return why a service in this state cannot respond."""
    return "not running" if state == "exited" else state
