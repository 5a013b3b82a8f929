"""The stages in which a project is read from its files. `engines/context` adds those that have to ask an engine."""

from __future__ import annotations

from votesync_cli.cluster.project.compose.file import load
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.compose_reading import complete_with_compose, retry_with_compose
from votesync_cli.cluster.project.first_members import resolve_fresh_peers
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import ComposeFileError


def load_project(
    sources: ComposeSources, name: str | None = None, text: str | None = None, *, starts_over: bool = False
) -> ComposeProject:
    """Parse the files, ask Compose for what only it can read, and give the nodes the PEERS that fit their data.

    `text` stands for the content of the main file. With `starts_over`, the data is about to be moved aside.

    Raises: UsageError if there is no such file, ComposeFileError if one is invalid, EnvironmentFault if it cannot be read.
    """
    try:
        parsed = load(sources, name, text)
    except ComposeFileError as error:
        project = retry_with_compose(error, sources, name, text)
    else:
        project = complete_with_compose(parsed, sources, name, text)
    return resolve_fresh_peers(project, starts_over=starts_over)
