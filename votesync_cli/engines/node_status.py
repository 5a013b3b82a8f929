"""The status of every node, queried in parallel."""

from __future__ import annotations

from votesync_cli.engines.base import Engine, NodeStatus, Observed
from votesync_cli.engines.polling import each
from votesync_cli.errors import CommandFailed, VotesyncError
from votesync_cli.project.compose_file import ComposeProject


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

    answers = each([node.name for node in project.nodes], ask) if project.links is None else {}
    statuses = {name: answer for name, answer in answers.items() if isinstance(answer, dict)}
    if answers and len(statuses) == len(answers):  # then all of them are running
        return tuple(NodeStatus(node.name, node.id, "running", statuses[node.name], "") for node in project.nodes)
    observed = {service.service: service for service in engine.observe(project) if service.role == "node"}
    if not observed:
        raise CommandFailed(
            f"Project {project.name} has no nodes on the {engine.name} engine.", "Start them with `votesync up`."
        )
    running = [name for name, service in observed.items() if service.state == "running" and not service.problem]
    answers |= each([name for name in running if name not in answers], ask)
    nodes = []
    for node in project.nodes:
        state = observed[node.name].state if node.name in observed else "absent"
        answer = answers.get(node.name) if state == "running" else None
        host_problem = observed[node.name].problem if node.name in observed else ""
        problem = answer.message if isinstance(answer, VotesyncError) else host_problem or why_silent(state)
        status = answer if isinstance(answer, dict) else None
        nodes.append(NodeStatus(node.name, node.id, state, status, "" if status else problem))
    return tuple(nodes)


def why_idle(service: Observed) -> str:
    """Why a service that has not ended does not work, and where it is; empty if it does."""
    ways = {"paused": f"it is paused: `votesync unpause {service.service}`", "created": "it was never started: `votesync up`"}
    why = (
        service.problem
        or ways.get(service.state, "")
        or ("it ends and is started again" if service.state == "restarting" else "")
    )
    if not why or why.startswith(service.service):
        return why
    where = f" on {service.host}" if service.host else ""
    return f"{service.service}{where} does not run: {why.removesuffix('.')}."


def why_silent(state: str) -> str:
    """Why a service in this state cannot respond."""
    return "not running" if state == "exited" else state
