"""The status of every node, queried in parallel."""

from __future__ import annotations

from votesync_cli.engines.base import Engine, NodeStatus, Observed
from votesync_cli.engines.polling import each
from votesync_cli.errors import CommandFailed
from votesync_cli.project.services import ComposeProject


def ask_node(
    engine: Engine, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0
) -> dict[str, object]:
    """Send a request to a node's admin socket, or to the links, which answer for nodes that are not votesync's own.

    Raises: CommandFailed, TimedOut, EnvironmentFault.
    """
    if project.links is None:
        return engine.admin(project, name, request, timeout)
    return engine.admin(project, project.links.name, request | {"node": project.service(name).id}, timeout)


def ask_nodes(engine: Engine, project: ComposeProject, timeout: float) -> tuple[NodeStatus, ...]:
    """The status of every node of the project, or why there is none; `timeout` in seconds.

    Raises: CommandFailed where the project has no nodes on this engine.
    """

    def ask(name: str) -> dict[str, object]:
        return ask_node(engine, project, name, {"op": "status"}, timeout)

    statuses, errors = each((node.name for node in project.nodes if project.links is None), ask)
    if statuses and not errors:  # then all of them are running
        return tuple(NodeStatus(node.name, node.id, "running", statuses[node.name]) for node in project.nodes)
    observed = observe_nodes(engine, project)
    if project.links is not None:  # they would answer for nodes that are down, too
        statuses, errors = each((node.service for node in observed if node.state == "running" and not node.problem), ask)
    nodes = []
    for node in observed:
        status, error = (statuses.get(node.service), errors.get(node.service)) if node.state == "running" else (None, None)
        problem = error.message if error else node.problem or why_silent(node.state)
        nodes.append(NodeStatus(node.service, node.id, node.state, status, "" if status else problem))
    return tuple(nodes)


def observe_nodes(engine: Engine, project: ComposeProject) -> list[Observed]:
    """The nodes of the compose file as the engine finds them; those that it does not find are `absent`.

    Raises: CommandFailed where it finds none.
    """
    nodes = {service.service: service for service in engine.observe(project) if service.role == "node"}
    if not nodes:
        raise CommandFailed(
            f"Project {project.name} has no nodes on the {engine.name} engine.", "Start them with `votesync up`."
        )
    return [nodes.get(node.name) or Observed(node.name, "node", node.id, "absent") for node in project.nodes]


def why_idle(service: Observed) -> str:
    """Why a service that has not ended does not work, and where it is; empty if it does."""
    ways = {"paused": f"it is paused: `votesync unpause {service.service}`", "created": "it was never started: `votesync up`"}
    ways["restarting"] = "it ends and is started again"
    why = service.problem or ways.get(service.state, "")
    if not why or why.startswith(service.service):
        return why
    where = f" on {service.host}" if service.host else ""
    return f"{service.service}{where} does not run: {why.removesuffix('.')}."


def why_silent(state: str) -> str:
    """Why a service in this state cannot respond."""
    return "not running" if state == "exited" else state
