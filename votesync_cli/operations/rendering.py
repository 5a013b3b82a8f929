"""Renders a compose file that fits the project's override files, which may have been written for an older form of it."""

from __future__ import annotations

from functools import partial

from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.cluster.engines.context import compose_sources
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.file import read_text, render
from votesync_cli.cluster.project.compose.images import is_generated_name, read_shared_settings
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.journals import is_compacted
from votesync_cli.cluster.project.loading import load_project
from votesync_cli.cluster.project.old_images import choose_builders, has_one_builder
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import ClusterSpec, node_service_name
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import ComposeFileError
from votesync_cli.global_options import GlobalOptions


def render_project(
    global_options: GlobalOptions, sources: ComposeSources, spec: ClusterSpec, *, fresh: bool
) -> tuple[str, ComposeProject]:
    """Return the text of the compose file, and the project that it describes together with the override files.

    A file in the form of 0.7.0 keeps that form while an override sets an `image` or a `build`, whose meaning depends on it.

    Raises: ComposeFileError.
    """
    render_text = partial(render, spec, is_compacted=not fresh and is_compacted(sources.directory / STATE_DIR_NAME))
    load_text = partial(load_project, sources, global_options.project)
    builders: list[str] = []
    if len(sources.files) > 1 and _has_old_form(compose_sources(global_options)):
        first_service = "links" if spec.has_links else node_service_name(0)
        old_form = load_text(render_text(builders=[first_service]))
        generated = [service for service in old_form.services if is_generated_name(old_form, service.image)]
        builders = choose_builders(old_form, first_service, generated)
    text = render_text(builders=builders)
    project = load_text(text)
    if project.exposed_services and not project.is_secured:  # an override file may publish the ports, too
        text = render_text(builders=builders, is_exposed=True)
        project = load_text(text)
    return text, project


def _has_old_form(sources: ComposeSources) -> bool:
    if not sources.main.exists():
        return False
    with suppress_and_log(ComposeFileError):  # the new file does not depend on an old one that cannot be read
        return has_one_builder(read_shared_settings(ComposeDocument((sources.main.name, read_text(sources.main)))))
    return False
