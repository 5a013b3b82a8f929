"""The stages in which a project is read from its files. `engines/context` adds those that have to ask an engine."""

from __future__ import annotations

from dataclasses import replace

from node_runtime.protocol.config import DEMO_SESSIONS, list_client_sessions
from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.compose_reading import complete_with_compose, retry_with_compose
from votesync_cli.cluster.project.first_members import resolve_fresh_peers
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import ComposeFileError


def load_project(
    sources: ComposeSources, name: str | None = None, text: str | None = None, *, starts_over: bool = False
) -> ComposeProject:
    """Parse the files, ask Compose for what only it can read, and give the nodes their PEERS and DEMO_SESSIONS.

    `text` stands for the content of the main file. With `starts_over`, the data is about to be moved aside.

    Raises: UsageError if there is no such file, ComposeFileError if one is invalid, EnvironmentFault if it cannot be read.
    """
    try:
        parsed = load(sources, name, text)
    except ComposeFileError as error:
        project = retry_with_compose(error, sources, name, text)
    else:
        project = complete_with_compose(parsed, sources, name, text)
    return _declare_demo_sessions(resolve_fresh_peers(project, starts_over=starts_over))


def _declare_demo_sessions(project: ComposeProject) -> ComposeProject:
    """Name the sessions of the project's clients to each node with DEMO_ROUNDS, unless the file does.

    A node's own default, one client for each member, stays if it is right, because it follows a change of the members.
    """
    sessions = tuple(client.environment.get("SESSION") or str(client.id) for client in project.own_clients)
    if sessions == list_client_sessions(len(project.nodes)):
        return project
    services = tuple(
        replace(service, environment={DEMO_SESSIONS: ",".join(sessions), **service.environment})
        if service.runs_votesync and "DEMO_ROUNDS" in service.environment
        else service
        for service in project.services
    )
    return replace(project, services=services)
