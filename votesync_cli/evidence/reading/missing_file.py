"""Says what to do about a project whose nodes have not written their file."""

from __future__ import annotations

from votesync_cli.advice import format_command, format_command_line
from votesync_cli.cluster.project.services import ComposeProject


def advise_on_missing_output(project: ComposeProject, *, is_running: bool) -> str:
    """Return the hint for a missing file. `is_running` says that nodes are known to run.

    `send` is advised only for nodes that are declared to understand it: others may hang or crash on its request.
    """
    if project.node_protocol == "json":
        if is_running:
            return f"It appears with the first message: {format_command_line('send hello')}"
        return f"It appears with the first message: run {format_command('up')}, and then {format_command('send hello')}."
    hint = f"If the nodes have got a message, check that they write to {_describe_place(project)}."
    return hint if is_running else f"{format_command('up')} starts the nodes. {hint}"


def _describe_place(project: ComposeProject) -> str:
    """Return where the first node has to write, in the words of the compose file."""
    file = project.output
    for mount in project.nodes[0].volumes:
        if mount.source == file.parent:
            return f"{file.name} in the directory that is mounted at {mount.target}"
    return "that file"
