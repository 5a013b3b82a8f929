"""Renders a compose file that fits the project's override files, which may have been written for an older form of it."""

from __future__ import annotations

from functools import partial

from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.cluster.engines.context import compose_sources
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.file import read_text, render
from votesync_cli.cluster.project.compose.images import has_one_builder, is_generated_name
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.first_members import load_project
from votesync_cli.cluster.project.journals import is_compacted
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import ClusterSpec, node_service_name
from votesync_cli.errors import ComposeFileError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.progress import print_progress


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
        builders = _choose_builders(load_text(render_text(builders=[first_service])), first_service)
    text = render_text(builders=builders)
    project = load_text(text)
    if project.exposed_service is not None and not project.is_secured:  # an override file may publish the ports, too
        text = render_text(builders=builders, is_exposed=True)
        project = load_text(text)
    return text, project


def _has_old_form(sources: ComposeSources) -> bool:
    if not sources.main.exists():
        return False
    try:
        return has_one_builder(ComposeDocument((sources.main.name, read_text(sources.main))))
    except ComposeFileError:  # the new file does not depend on an old one that cannot be read
        return False


def _choose_builders(project: ComposeProject, first_service: str) -> list[str]:
    """Return the services that get `build` in the form of 0.7.0, or none if the overrides do not need that form.

    That is the first service. If an override gives it another image, the next one that runs the generated image builds that.
    """
    if not project.overrides_images:
        return []
    users = [service for service in project.services if is_generated_name(project, service.image)]
    needs_builder = all(service.build is None for service in users)
    return [first_service, *(service.name for service in users[:1] if needs_builder)]


def warn_of_different_images(project: ComposeProject) -> None:
    """Warn if an override gives only some nodes another image. In a file of 0.7.0, the first service's build reached all."""
    if project.settings.get("node_image") or not project.overrides_images:
        return
    compared = list(project.nodes)
    if project.links is not None:  # with nodes of the user's own, this is the first service
        is_changed_alone = all(_has_generated_build(project, node) for node in project.nodes)
        compared = [project.links, *compared] if is_changed_alone else compared
    first, *others = compared
    different = [service.name for service in others if not _has_same_image(project, service, first)]
    if different:
        files = " or ".join(file.name for file in project.overrides)
        more = f" and {len(different) - 1} more" if len(different) > 1 else ""
        print_progress(
            f"warning: With {files}, {first.name} runs another image than {different[0]}{more}."
            " If they are to run the same one, give each of them that `build` or `image`."
        )


def _has_generated_build(project: ComposeProject, service: Service) -> bool:
    if service.build is None or service.name in project.with_own_image:
        return False
    return service.build.context == (project.directory if project.settings.get("standalone") else project.managed_context)


def _has_same_image(project: ComposeProject, one: Service, other: Service) -> bool:
    are_built = one.build is not None and project.with_own_image.isdisjoint({one.name, other.name})
    return one.image == other.image or (are_built and one.build == other.build)
