"""Says what to do about a project whose nodes have not written their file."""

from __future__ import annotations

import contextlib
import os
import re

from node_runtime.file_system import file_size
from votesync_cli.advice import format_command, format_command_line, quote_word
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.result import shorten_path

_BLOCK = re.compile(rb"Container \d+ ?\r?\nMensagem:")
_SEARCHED_BYTES = 4096
_KEPT_FILE = re.compile(r"output-(kept-|\d{8}T)")  # an earlier file that votesync has moved aside


def advise_on_missing_output(project: ComposeProject, *, is_running: bool) -> str:
    """Return the hint for a missing file. `is_running` says that nodes are known to run.

    `send` is advised only for nodes that are declared to understand it: others may hang or crash on its request.
    """
    if sentence := describe_other_files(project):
        return sentence
    if project.node_protocol == "json":
        if is_running:
            return f"It appears with the first message: {format_command_line('send hello')}"
        return f"It appears with the first message: run {format_command('up')}, and then {format_command('send hello')}."
    hint = f"If the nodes have got a message, check that they write to {_describe_place(project)}."
    return hint if is_running else f"{format_command('up')} starts the nodes. {hint}"


def describe_other_files(project: ComposeProject, since: float = 0.0) -> str:
    """Return which other files have messages while the project's has none, or "". They were written `since` that Unix time."""
    output = project.output
    if project.node_kind.is_built_in or (os.path.exists(output) and file_size(output)):
        return ""
    found = []
    paths = {*output.parent.glob("*"), *output.parent.glob(f"*/{output.name}")}
    for path in sorted(paths):
        with contextlib.suppress(OSError):  # a container may keep its files private
            if not _KEPT_FILE.match(path.name) and path.is_file() and path.stat().st_mtime >= since:
                with path.open("rb") as file:
                    found += [shorten_path(path)] if _BLOCK.search(file.read(_SEARCHED_BYTES)) else []
    if not found:
        return ""
    command = format_command_line(f"verify {quote_word(found[0])}")
    return f"There are messages in {', '.join(found[:5])}. To check {'the first' if found[1:] else 'them'}: {command}"


def _describe_place(project: ComposeProject) -> str:
    """Return where the first node has to write, in the words of the compose file."""
    file = project.output
    for mount in project.nodes[0].volumes:
        if mount.source == file.parent:
            return f"{file.name} in the directory that is mounted at {mount.target}"
    return "that file"
