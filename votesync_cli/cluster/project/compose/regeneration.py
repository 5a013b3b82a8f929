"""Suggests the `generate` command that writes a compose file again, with the options that the file has stored."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from node_runtime.file_system import is_same_path
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.spec import OPTIONS, STANDALONE_DEFAULTS, format_option
from votesync_cli.errors import ComposeFileError
from votesync_cli.output.advice import format_command
from votesync_cli.support.debug_log import suppress_and_log

_SETTINGS_SECTION = re.compile(r"^x-votesync:\n(?:  .*\n)+", re.MULTILINE)


def format_generate_command(settings: Mapping[str, Any], directory: Path) -> str:
    """Return `generate --force` with the options that keep the `settings` of the project in `directory`.

    Return "" if no such command works in the current directory, which `generate` makes that of a custom node.
    """
    if settings.get("node") and not is_same_path(directory / str(settings.get("node_dir", ".")), Path.cwd()):
        return ""
    defaults = {name: option.default for name, option in OPTIONS.items()}
    parts = ["generate", "--force"]
    if settings.get("standalone"):
        defaults |= STANDALONE_DEFAULTS
        parts.append("--standalone")
    for name, default in defaults.items():
        value = settings.get(name, OPTIONS[name].default)
        if value not in (None, default):
            parts.append(format_option(name, value.replace("$$", "$") if isinstance(value, str) else value))
    return format_command(" ".join(parts))


def advise_on_invalid_line(path: Path, text: str) -> str:
    """Return the hint for a mistake in the compose file at `path`, which has this `text`.

    The stored settings are read on their own, since the rest may not be YAML. Without them, nothing says which program the
    nodes run, so the file cannot be written again.
    """
    section = _SETTINGS_SECTION.search(text)
    settings: Mapping[str, Any] = {}
    with suppress_and_log(ComposeFileError):
        settings = ComposeDocument((path.name, section[0])).settings if section else {}
    command = format_generate_command(settings, path.parent) if settings else ""
    return f"Fix that line, or recreate the file with {command}." if command else "Fix that line."
