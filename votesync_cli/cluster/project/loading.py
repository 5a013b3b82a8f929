"""The stages in which a project is read from its files. `engines/context` adds those that have to ask an engine."""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from votesync_cli.cluster.project.compose.file import load, read_project_name, read_text
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.compose_reading import complete_with_compose, retry_with_compose
from votesync_cli.cluster.project.declared_file import recall_declared_file
from votesync_cli.cluster.project.first_members import resolve_fresh_peers
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.upgrade import is_one_builder_replaced, upgrade_overrides
from votesync_cli.errors import ComposeFileError, UsageError
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.programs import find_compose


def load_project(
    sources: ComposeSources, name: str | None = None, text: str | None = None, *, starts_over: bool = False
) -> ComposeProject:
    """Parse the files, ask Compose for what only it can read, and give the nodes the PEERS that fit their data.

    `text` stands for the content of the main file. With `starts_over`, the data is about to be moved aside. If
    VOTESYNC_OUTPUT is not set, hand-written files are read with the value with which their cluster was started.

    Raises: UsageError if there is no such file, ComposeFileError if one is invalid, EnvironmentFault if it cannot be read.
    """
    try:
        project = _read_files(sources, name, text)
    except ComposeFileError:
        if started := _read_as_started(sources, name, text):
            log_suppressed_error()
            return started
        raise
    if project.node_kind.is_hand_written:
        project = _read_as_started(sources, name, text) or project
    return resolve_fresh_peers(project, starts_over=starts_over)


def _read_as_started(sources: ComposeSources, name: str | None, text: str | None) -> ComposeProject | None:
    """Return the project with the file that was declared for its open run, or None if there is no such file."""
    with suppress_and_log(UsageError):  # the files have changed since the start, so they count as they are now
        if recalled := recall_declared_file(sources, read_project_name(sources, name)):
            return _read_files(recalled, name, text)
    return None


def _read_files(sources: ComposeSources, name: str | None, text: str | None) -> ComposeProject:
    try:
        parsed = load(sources, name, text)
    except ComposeFileError as error:
        return retry_with_compose(error, sources, name, text)
    if text is not None and (upgraded := _upgrade_overrides(sources, text)):  # after the first reading, whose errors name lines
        parsed = load(replace(sources, upgraded=upgraded), name, text)
    return complete_with_compose(parsed, sources, name, text)


def _upgrade_overrides(sources: ComposeSources, text: str) -> Mapping[Path, str]:
    """Return the texts that override files need in order to keep their meaning when `text` replaces the main file."""
    if len(sources.files) > 1 and sources.main.exists():
        with suppress_and_log(ComposeFileError):  # a main file that cannot be read has given them no meaning
            old_text = read_text(sources.main)
            if is_one_builder_replaced(old_text, text):
                _, version = find_compose()
                overrides = {path: read_text(path) for path in sources.files[1:]}
                return upgrade_overrides(old_text, text, overrides, can_reset=not version.startswith("1."))
    return {}
