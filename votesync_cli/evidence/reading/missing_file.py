"""Says what to do about a project whose nodes have not written their file."""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path

from votesync_cli.advice import format_command, format_command_line, quote_word
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.result import shorten_path

_BLOCK = re.compile(rb"Container \d+ ?\r?\nMensagem:")
_SEARCHED_BYTES = 4096


def advise_on_missing_output(project: ComposeProject, *, is_running: bool) -> str:
    """Return the hint for a missing file. `is_running` says that nodes are known to run.

    `send` is advised only for nodes that are declared to understand it: others may hang or crash on its request.
    """
    if not project.node_kind.is_built_in and (others := _find_other_files(project.output)):
        command = format_command_line(f"verify {quote_word(others[0])}")
        return f"There are messages in {', '.join(others[:5])}. To check {'the first' if others[1:] else 'them'}: {command}"
    if project.node_protocol == "json":
        if is_running:
            return f"It appears with the first message: {format_command_line('send hello')}"
        return f"It appears with the first message: run {format_command('up')}, and then {format_command('send hello')}."
    hint = f"If the nodes have got a message, check that they write to {_describe_place(project)}."
    return hint if is_running else f"{format_command('up')} starts the nodes. {hint}"


def _find_other_files(output: Path) -> list[str]:
    """Return the files that have messages, in the directory that lacks `output`."""
    found = []
    for path in () if os.path.exists(output) else sorted(output.parent.glob("*")):
        with contextlib.suppress(OSError):  # a container may keep its files private
            if path.is_file():
                with path.open("rb") as file:
                    found += [shorten_path(path)] if _BLOCK.search(file.read(_SEARCHED_BYTES)) else []
    return found


def _describe_place(project: ComposeProject) -> str:
    """Return where the first node has to write, in the words of the compose file."""
    file = project.output
    for mount in project.nodes[0].volumes:
        if mount.source == file.parent:
            return f"{file.name} in the directory that is mounted at {mount.target}"
    return "that file"
