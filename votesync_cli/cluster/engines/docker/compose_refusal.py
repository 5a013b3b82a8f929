"""Gives Compose's reason for a file that votesync refuses too. votesync may see only what follows from the mistake."""

import copy
from pathlib import Path

from votesync_cli.cluster.engines.docker.tool_output import ToolOutput, query_docker_tool
from votesync_cli.cluster.project.compose.file import read_project_name
from votesync_cli.cluster.project.compose.limits import SIMPLIFY_HINT
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.compose_reading import (
    QUERY_TIMEOUT,
    find_current_compose,
    is_left_to_compose,
    list_compose_options,
)
from votesync_cli.errors import ComposeFileError, UsageError


def describe_refusal(file: Path, config: ToolOutput) -> UsageError:
    """Return the error for a `compose config` that has failed."""
    return UsageError(f"Compose refuses {file.name}: {config.last_line}.", "Correct the file.")


def blame_on_refusal(error: ComposeFileError, refusal: UsageError) -> ComposeFileError:
    """Return votesync's error with the text of Compose's. It keeps its class, which programs may catch."""
    blamed = copy.copy(error)
    blamed.args = refusal.args
    blamed.message = refusal.message
    blamed.hint = refusal.hint
    return blamed


def explain_with_compose(error: ComposeFileError, sources: ComposeSources, name: str | None) -> ComposeFileError:
    """Return the error of a project that cannot be loaded, with Compose's reason if there is one."""
    is_too_large = error.hint == SIMPLIFY_HINT  # Compose has no such limits, and may take minutes
    command = find_current_compose() if is_left_to_compose(sources) and not is_too_large else ()
    if not command:
        return error
    options = list_compose_options(read_project_name(sources, name), sources.files, is_found=sources.is_found)
    config = query_docker_tool([*command, *options, "config", "--quiet"], {"COMPOSE_ANSI": "never"}, QUERY_TIMEOUT)
    if not config.has_failed or config.has_timed_out:
        return error
    return blame_on_refusal(error, describe_refusal(sources.main, config))
