"""The completions after TAB: nodes and services of the compose file, keywords, names of recorded runs.

A TAB must be answered at once, so no cluster is asked and the compose file is searched, not parsed.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path

import typer

from votesync_cli.chaos.fault_words import ROLES
from votesync_cli.errors import VotesyncError
from votesync_cli.project.sources import DEFAULT_FILE, find

_LONGEST = 1024 * 1024  # characters of a compose file that are searched
_SERVICE = re.compile(r"(?m)^( +|\t)([\w.-]+):[ \t]*(?:#.*)?$")

Completer = Callable[[typer.Context, str], list[str]]


def listed(*choices: str) -> Completer:
    """Offers these words, in a list with commas too: `kill,pa` becomes `kill,pause`."""

    def offered(ctx: typer.Context, incomplete: str) -> list[str]:
        done, comma, last = incomplete.rpartition(",")
        return [f"{done}{comma}{word}" for word in _beginning(choices, last) if word not in done.split(",")]

    return offered


def nodes(ctx: typer.Context, incomplete: str) -> list[str]:
    """A node's id, its service or its role."""
    services = [name for name in _services(ctx) if not name.startswith("client_")]
    roles = (role for role in ROLES if role != "holder")
    return _beginning([*map(str, range(len(services))), *roles, *services], incomplete)


def runs(ctx: typer.Context, incomplete: str) -> list[str]:
    """A recorded run."""
    try:
        names = [path.name for path in (_compose_file(ctx).parent / ".votesync/runs").iterdir() if path.is_dir()]
    except OSError:
        return []
    return _beginning(sorted({"latest", *names} if names else names, reverse=True), incomplete)


def _beginning(choices: Iterable[str], incomplete: str) -> list[str]:
    return [word for word in choices if word.startswith(incomplete)]


def _services(ctx: typer.Context) -> list[str]:
    """The names under `services:`; none where the file cannot be read."""
    try:
        with _compose_file(ctx).open(encoding="utf-8", errors="replace") as stream:
            text = stream.read(_LONGEST)
    except OSError:
        return []
    section = re.search(r"(?m)^services:[ \t]*(?:#.*)?\n((?:[ \t#].*\n|\n)*)", text + "\n")
    names = _SERVICE.findall(section[1]) if section is not None else []
    return [name for indent, name in names if indent == names[0][0]]


def _compose_file(ctx: typer.Context) -> Path:
    try:
        return find(ctx.obj.file, os.environ).main
    except VotesyncError:  # a damaged .env, which the command itself will report
        return Path(DEFAULT_FILE)
