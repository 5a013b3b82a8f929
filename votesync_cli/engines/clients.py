"""Whether the clients of a cluster still send, and how to go on when they have finished."""

from __future__ import annotations

from votesync_cli.engines.base import ENDED, Engine
from votesync_cli.engines.context import flags_of
from votesync_cli.errors import VotesyncError
from votesync_cli.project.services import ComposeProject
from votesync_cli.result import plural


def why_quiet(engine: Engine, project: ComposeProject) -> str:
    """Why no client sends anything; empty while one runs, before all of them were created, or if the engine cannot tell."""
    if not project.clients:
        return "This cluster has no clients."
    names = {client.name for client in project.clients}
    try:
        clients = [service for service in engine.observe(project) if service.service in names]
    except VotesyncError:
        return ""
    if len(clients) < len(names) or any(client.state not in ENDED for client in clients):
        return ""
    if (done := sum(client.exit_code == 0 for client in clients)) < len(clients):
        return f"No client is running ({done} of {len(clients)} have finished)."
    return "The client has finished." if len(clients) == 1 else f"All {plural(len(clients), 'client')} have finished."


def how_to_go_on(engine: Engine, project: ComposeProject) -> str:
    """Why nothing is sent, and the commands that change it; empty while a client runs."""
    if not (why := why_quiet(engine, project)):
        return ""
    flags = flags_of(project)
    ways = [("start clients", "each sends its messages once more")] if project.clients else []
    ways.append(('send "some text"', "send a line yourself"))
    return "\n".join(
        [
            f"{why} To see more (Ctrl-C ends this view):",
            *(f"  votesync {way + flags:<{16 + len(flags)}}  {what}" for way, what in ways),
        ]
    )
