"""Explains why no client is sending, and how to get more messages."""

import math
from collections.abc import Sequence

from node_runtime.file_system import file_size
from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, ServiceState
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.output.advice import advise_fresh_start, format_command, format_command_line, format_command_list
from votesync_cli.result import plural
from votesync_cli.support.debug_log import log_suppressed_error


def idle_clients_reason(engine: Engine, project: ComposeProject) -> str:
    """Return why no client is sending. Empty if one runs, if some were not created yet, or if the engine cannot tell."""
    if project.leaves_clients_to_compose:
        return ""
    if not project.clients:
        return "This cluster has no clients."
    names = {client.name for client in project.clients}
    try:
        clients = [service for service in engine.observe(project) if service.service in names]
    except VotesyncError:
        log_suppressed_error()
        return ""
    if len(clients) < len(names) or any(client.state not in EXITED_STATES for client in clients):
        return ""
    return describe_ended_clients(clients)


def describe_ended_clients(clients: Sequence[ServiceState]) -> str:
    """Return a sentence about the clients of a project, none of which runs."""
    finished = [client for client in clients if client.exit_code == 0]
    if len(finished) < len(clients):
        return f"No client is running ({len(finished)} of {len(clients)} have finished)."
    if len(clients) == 1:
        return "The client has finished."
    return f"All {plural(len(clients), 'client')} have finished."


def describe_untested_nodes(project: ComposeProject, observed: Sequence[ServiceState]) -> str:
    """Return the advice to start over if the file has lines, but all clients had ended before the user's nodes were started."""
    senders = {client.name for client in project.repeatable_clients}
    clients = [each for each in observed if each.service in senders]
    nodes = [each for each in observed if each.role == "node"]
    if project.node_kind.is_built_in or not (clients and nodes and file_size(project.output)):
        return ""
    ended_at = max(client.ended_at or math.inf for client in clients)
    if any(node.commanded_at <= ended_at for node in nodes):
        return ""
    return f"No client has run since the nodes were started.\n{advise_fresh_start(project.directory)}"


def idle_clients_hint(engine: Engine, project: ComposeProject) -> str:
    """Return why nothing is being sent, and the commands that send more. Empty while a client runs."""
    reason = idle_clients_reason(engine, project)
    suggestions = _list_suggestions(project)
    if not reason or not suggestions:
        return reason
    return "\n".join([f"{reason} To see more (Ctrl-C ends this view):", *format_command_list(suggestions)])


def idle_clients_line(engine: Engine, project: ComposeProject) -> str:
    """Return the same in one line, with only the first command."""
    reason = idle_clients_reason(engine, project)
    suggestions = _list_suggestions(project)
    if not reason or not suggestions:
        return reason
    command, _ = suggestions[0]
    return f"{reason} To see more: {format_command_line(command)}"


def _list_suggestions(project: ComposeProject) -> list[tuple[str, str]]:
    """Return the commands that send more messages, each with its effect. Nodes with another protocol may crash on `send`."""
    suggestions = [('send "some text"', "send a line yourself")] if project.node_protocol == "json" else []
    if project.clients:
        suggestions.insert(0, ("start clients", "each sends its messages once more"))
    return suggestions


def advise_on_sending(project: ComposeProject) -> str:
    """Return a clause that says how to give running nodes new messages, if no client runs."""
    if project.repeatable_clients:
        return f"run {format_command('start clients')}"
    if project.node_kind.is_hand_written:
        return "run your clients"
    return f"run {format_command('send hello')}"
