"""Lets Compose read a hand-written project whose files votesync can read only in part, as with `extends` and `include`."""

import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.file import authorship, load_flattened, read_project_name, read_text
from votesync_cli.cluster.project.compose.missing_nodes import NoNodeService
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.node_source import PACKAGE
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import ComposeFileError, VotesyncError
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.programs import command_output, find_compose

QUERY_TIMEOUT = 60.0  # seconds for a command of Compose that changes nothing
# These keys take parts of a service from another place. `format` is that of an `env_file`.
_UNREAD_KEY = re.compile(r"""^[^#\n]*\b(?:extends|include|format)["']?[ \t]*:""", re.MULTILINE)
_EXTENDS = re.compile(r"""^[^#\n]*\bextends["']?[ \t]*:""", re.MULTILINE)


def find_current_compose() -> tuple[str, ...]:
    """Return the command of Compose 2 or newer, or nothing. Version 1 cannot recreate a container on a current engine."""
    command, version = find_compose()
    return () if version.startswith(("0.", "1.")) else command


def list_compose_options(name: str, files: Sequence[Path], *, is_found: bool) -> list[str]:
    """Return the options with which Compose reads a project in the current directory."""
    return ["-p", name, *list_file_options(files, is_found=is_found)]


def list_file_options(files: Sequence[Path], *, is_found: bool) -> list[str]:
    """Return `-f` for each file, unless Compose finds them by itself: with `-f` it would not read this directory's `.env`."""
    return [word for file in files if not is_found for word in ("-f", str(file))]


def retry_with_compose(error: ComposeFileError, sources: ComposeSources, name: str | None, text: str | None) -> ComposeProject:
    """Return what Compose makes of files in which votesync has found an error. Raise that error if Compose cannot help."""
    whole = _ask_compose(sources, name, text, ()) if _has_key(_UNREAD_KEY, sources, text) else None
    if isinstance(whole, NoNodeService) and isinstance(error, NoNodeService) and not error.inactive_nodes:
        error.hint = whole.hint  # it describes the services with what they inherit
    # What Compose prints lacks the services of other profiles.
    if not isinstance(whole, ComposeProject) or (
        whole.has_assumed_roles and isinstance(error, NoNodeService) and error.inactive_nodes
    ):
        raise error
    error.is_left_to_compose = True
    return replace(whole, start_obstacle=error)


def complete_with_compose(
    project: ComposeProject, sources: ComposeSources, name: str | None, text: str | None
) -> ComposeProject:
    """Return what Compose makes of a hand-written project if parts of it come from other places, or else the project itself."""
    obstacle = project.start_obstacle
    may_have_more = obstacle is not None or bool(project.other_services)
    key = _EXTENDS if obstacle is None else _UNREAD_KEY
    if not (project.node_kind.is_hand_written and may_have_more and _has_key(key, sources, text)):
        return project
    whole = _ask_compose(sources, name, text, () if project.has_assumed_roles else project.other_services)
    if not isinstance(whole, ComposeProject):
        return replace(project, is_partly_read=obstacle is not None and obstacle.is_left_to_compose)
    has_same_services = {each.name for each in whole.services} == {each.name for each in project.services}
    if has_same_services and not (obstacle and obstacle.is_left_to_compose):
        return replace(
            project, composed_services=whole.composed_services, dependencies=whole.dependencies, given_names=whole.given_names
        )
    if obstacle is None:
        return _keep_written_services(whole, project)
    obstacle.is_left_to_compose = True
    return replace(whole, start_obstacle=obstacle)


def _keep_written_services(whole: ComposeProject, written: ComposeProject) -> ComposeProject:
    """Return the `whole` project with the services as votesync has read them, so that its own containers stay up to date."""
    known = {(service.name, service.role, service.id): service for service in written.services}
    services = tuple(known.get((service.name, service.role, service.id), service) for service in whole.services)
    return replace(whole, services=services, with_own_image=written.with_own_image, never_pulled=written.never_pulled)


def _read_texts(sources: ComposeSources, text: str | None) -> list[str]:
    return [read_text(sources.main) if text is None else text, *map(read_text, sources.files[1:])]


def _has_key(key: re.Pattern[str], sources: ComposeSources, text: str | None) -> bool:
    texts = _read_texts(sources, text)
    return authorship(texts[0]) == "foreign" and any(map(key.search, texts))


def _ask_compose(
    sources: ComposeSources, name: str | None, text: str | None, others: Sequence[str]
) -> ComposeProject | NoNodeService | None:
    """Return the project as Compose reads it, if it has nodes of the user's, or why it has none. The `others` have no role."""
    command = find_current_compose()
    name = read_project_name(sources, name)
    options = list_compose_options(name, sources.files, is_found=sources.is_found)
    # As YAML, because the JSON lacks the `x-votesync` of a service.
    flattened = command_output([*command, *options, "config"], QUERY_TIMEOUT) if command else ""
    try:
        project = load_flattened(sources, name, _read_texts(sources, text), flattened, others)
    except ComposeFileError as error:  # then the first reading counts
        log_suppressed_error()
        return error if flattened and isinstance(error, NoNodeService) else None
    return project if project.node_kind.is_hand_written else None


def is_left_to_compose(sources: ComposeSources) -> bool:
    """Return whether the files are valid YAML that the user has written for programs of their own."""
    try:
        texts = _read_texts(sources, None)
        ComposeDocument(*zip((path.name for path in sources.files), texts, strict=True))
    except VotesyncError:
        log_suppressed_error()
        return False
    return authorship(texts[0]) == "foreign" and not any(PACKAGE in text for text in texts)
