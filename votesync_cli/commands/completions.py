"""Shell completion for nodes and services of the compose file, keywords, and names of recorded runs.

Completion must be instant, so no cluster is queried and the compose file is searched, not parsed.
"""

import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path

import typer

from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.compose.sources import DEFAULT_FILE, find_sources
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.errors import VotesyncError
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
lazy from votesync_cli.chaos.fault_parser import ROLES

_MAX_CHARACTERS = 1024 * 1024  # characters of a compose file that are searched
_SERVICE = re.compile(r"(?m)^( +|\t)([\w.-]+):[ \t]*(?:#.*)?$")

Completer = Callable[[typer.Context, str], list[str]]


def from_choices(*choices: str) -> Completer:
    """Return a completer for these words. It also completes comma-separated lists: `kill,pa` becomes `kill,pause`."""

    def complete(ctx: typer.Context, incomplete: str) -> list[str]:
        earlier, comma, last = incomplete.rpartition(",")
        return [f"{earlier}{comma}{word}" for word in _with_prefix(choices, last) if word not in earlier.split(",")]

    return complete


def nodes(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete a node's id, service name or role."""
    names = [name for name in _read_service_names(ctx) if not name.startswith("client_")]
    # Beside the nodes of a generated file, any other name is that of another service.
    services = [name for name in names if parse_node_service_name(name) is not None] or names
    return _with_prefix([*map(str, range(len(services))), *ROLES, *services], incomplete)


def runs(ctx: typer.Context, incomplete: str) -> list[str]:
    """Complete the name of a recorded run."""
    try:
        names = [path.name for path in StatePaths.of(_compose_file(ctx).parent).runs.iterdir() if path.is_dir()]
    except OSError:
        log_suppressed_error()
        return []
    if not names:
        return []
    return _with_prefix(sorted({"latest", *names}, reverse=True), incomplete)


def _with_prefix(choices: Iterable[str], incomplete: str) -> list[str]:
    return [word for word in choices if word.startswith(incomplete)]


def _read_service_names(ctx: typer.Context) -> list[str]:
    """Return the names under `services:`, or none if the file cannot be read."""
    try:
        with _compose_file(ctx).open(encoding="utf-8", errors="replace") as stream:
            text = stream.read(_MAX_CHARACTERS)
    except OSError:
        log_suppressed_error()
        return []
    section = re.search(r"(?m)^services:[ \t]*(?:#.*)?\n((?:[ \t#].*\n|\n)*)", text + "\n")
    names = _SERVICE.findall(section[1]) if section is not None else []
    return [name for indent, name in names if indent == names[0][0]]


def _compose_file(ctx: typer.Context) -> Path:
    with suppress_and_log(VotesyncError):  # a damaged .env, which the command itself will report
        return find_sources(ctx.obj.file, os.environ).main
    return Path(DEFAULT_FILE)
