"""Renders a compose file that fits the project's override files."""

from votesync_cli.cluster.project.compose.file import render
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.loading import load_project
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import ClusterSpec


def render_project(sources: ComposeSources, name: str | None, spec: ClusterSpec) -> tuple[str, ComposeProject]:
    """Return the text of the compose file, and the project that it describes together with the override files.

    Raises: ComposeFileError.
    """
    text = render(spec)
    project = load_project(sources, name, text)
    if project.exposed_services and not project.is_secured:  # an override file may publish the ports, too
        text = render(spec, is_exposed=True)
        project = load_project(sources, name, text)
    return text, project
