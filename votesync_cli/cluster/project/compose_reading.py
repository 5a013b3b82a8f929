"""Lets Compose read a hand-written project whose files votesync can read only in part, as with `extends` and `include`."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from votesync_cli.cluster.project.compose.file import authorship, load, load_flattened, read_project_name, read_text
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import ComposeFileError
from votesync_cli.programs import command_output, find_compose

QUERY_TIMEOUT = 60.0  # seconds for a command of Compose that changes nothing
# These keys take parts of a service from another place. `format` is that of an `env_file`.
_UNREAD_KEY = re.compile(r"""^[^#\n]*\b(?:extends|include|format)["']?[ \t]*:""", re.MULTILINE)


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


def load_with_compose(sources: ComposeSources, name: str | None, text: str | None) -> ComposeProject:
    """Read a project as `load` does, and ask Compose for what that leaves out. Only Compose can start such a project.

    Raises: as `load`.
    """
    try:
        project = load(sources, name, text)
    except ComposeFileError as error:
        whole = _ask_compose(sources, name, None) if _has_unread_keys(sources, text) else None
        if whole is None:
            raise
        error.is_left_to_compose = True
        return replace(whole, start_obstacle=error)
    obstacle = project.start_obstacle
    if obstacle is None or not project.node_kind.is_hand_written or not _has_unread_keys(sources, text):
        return project
    whole = _ask_compose(sources, name, None if project.has_assumed_roles else project)
    if whole is None:
        return replace(project, is_partly_read=obstacle.is_left_to_compose)
    has_more_services = len(whole.services) > len(project.services)
    if not (obstacle.is_left_to_compose or has_more_services):
        return project
    obstacle.is_left_to_compose = True
    return replace(whole, start_obstacle=obstacle, inactive_services=project.inactive_services)


def _has_unread_keys(sources: ComposeSources, text: str | None) -> bool:
    texts = [read_text(sources.main) if text is None else text, *map(read_text, sources.files[1:])]
    return authorship(texts[0]) == "foreign" and any(map(_UNREAD_KEY.search, texts))


def _ask_compose(sources: ComposeSources, name: str | None, known: ComposeProject | None) -> ComposeProject | None:
    """Return the project as Compose reads it, if it has nodes of the user's. `known` is what votesync has read of it."""
    command = find_current_compose()
    name = read_project_name(sources, name)
    options = list_compose_options(name, sources.files, is_found=sources.is_found)
    # As YAML, because the JSON lacks the `x-votesync` of a service.
    flattened = command_output([*command, *options, "config"], QUERY_TIMEOUT) if command else ""
    with contextlib.suppress(ComposeFileError):  # its line is in no file of the user's, so the first reading counts
        project = load_flattened(sources, name, flattened, known.other_services if known else ())
        return project if project.node_kind.is_hand_written else None
    return None
