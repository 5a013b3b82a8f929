"""Says what to do about a project whose nodes have not written their file."""

import os
import re
from collections.abc import Sequence
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.declared_file import advise_on_shell_value
from votesync_cli.cluster.project.file_advice import advise_on_declaring, advise_on_naming, list_shared_files
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.cluster.project.services import DECLARE_CLIENT_HINT, ComposeProject
from votesync_cli.evidence.runs import store
from votesync_cli.output.advice import format_command, format_command_line, quote_word
from votesync_cli.result import shorten_path
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

_BLOCK = re.compile(rb"Container \d+ ?\r?\nMensagem:")
_SEARCHED_BYTES = 4096
_KEPT_FILE = re.compile(r"output-(kept-|\d{8}T)")  # an earlier file that votesync has moved aside


def advise_on_missing_output(project: ComposeProject, *, is_running: bool) -> str:
    """Return the hint for a missing file. `is_running` says that nodes are known to run.

    `send` is advised only for nodes that are declared to understand it: others may hang or crash on its request.
    """
    if sentence := describe_other_files(project):
        return sentence
    if not is_running and (rollback := find_rollback_log(project)):
        return f"Read {shorten_path(rollback)}, and then run {format_command('up')} again."
    if project.node_protocol == "json":
        if is_running:
            return f"It appears with the first message: {format_command_line('send hello')}"
        return f"It appears with the first message: run {format_command('up')}, and then {format_command('send hello')}."
    hint = f"If the nodes say that they have written, {advise_on_writing(project)}"
    if project.leaves_clients_to_compose:
        others = ", ".join(project.other_services)
        hint = f"{format_command('up')} starts no client here, and does not start {others}. {DECLARE_CLIENT_HINT}\n{hint}"
    if project.node_kind.is_hand_written and not project.declared_file:
        hint += f"\n{advise_on_naming(project.output.parent, project.directory)}"
    if project.node_kind.is_hand_written:
        hint = f"{hint}\n{advise_on_shell_value()}".rstrip()
    return hint if is_running else f"If the nodes do not run, {format_command('up')} starts them. {hint}"


def has_no_messages(project: ComposeProject) -> bool:
    """Return whether the user's nodes have put nothing into the directory that they mount for the file."""
    if project.node_kind.is_built_in or not project.nodes[0].find_mount_of(project.declared_file or project.output.parent):
        return False
    try:
        size = project.output.stat().st_size
    except FileNotFoundError:
        log_suppressed_error()
        size = 0
    except OSError:  # a container may keep its files private
        log_suppressed_error()
        return False
    return not size and not describe_other_files(project)


def advise_on_writing(project: ComposeProject) -> str:
    """Return the end of a sentence on how a write can miss the file. Without a flush, the file would at least exist."""
    flush = "flush or close the file after each message, and that they " if os.path.exists(project.output) else ""
    return f"check that they {flush}write to {_describe_place(project)}."


def describe_rollback(project: ComposeProject) -> str:
    """Return where the log of a start is, if `up` has rolled it back and no run has followed. Otherwise ""."""
    path = find_rollback_log(project)
    return f"A start was rolled back. Its log is {shorten_path(path)}" if path else ""


def find_rollback_log(project: ComposeProject) -> Path | None:
    """Return the log of a start that `up` has rolled back, unless a run has followed."""
    path = project.paths.locate_rollback_log(project.name)
    if not os.path.isfile(path):
        return None
    saved_at = path.stat().st_mtime
    with suppress_and_log(OSError):
        if project.nodes and project.output.stat().st_mtime > saved_at:  # Compose has started the nodes since
            return None
    has_later_run = any(run.ended is None or run.ended.timestamp() > saved_at for run in store.project_runs(project))
    return None if has_later_run else path


def describe_other_files(project: ComposeProject, since: float = 0.0) -> str:
    """Return which other files have messages while the project's has none, or "". They were written `since` that Unix time."""
    output = project.output
    if project.node_kind.is_built_in or (os.path.exists(output) and file_size(output)):
        return ""
    found = []
    paths = {*output.parent.glob("*"), *output.parent.glob(f"*/{output.name}")}
    for path in sorted(paths):
        with suppress_and_log(OSError):  # a container may keep its files private
            if not _KEPT_FILE.match(path.name) and path.is_file() and path.stat().st_mtime >= since:
                with path.open("rb") as file:
                    found += [path] if _BLOCK.search(file.read(_SEARCHED_BYTES)) else []
    written = _list_written_files(project, found, since)
    advice = f"{advise_on_declaring(written, project.directory)}\n{advise_on_shell_value()}".rstrip() if written else ""
    if not found:  # beside an empty file of the right name, another one is probably a log; but votesync creates a declared one
        return "" if os.path.exists(output) and not project.declared_file else advice
    names = list(map(shorten_path, found))
    command = format_command_line(f"verify {quote_word(names[0])}")
    text = f"There are messages in {', '.join(names[:5])}. To check {'the first' if found[1:] else 'them'}: {command}"
    return f"{advice}\n{text}".lstrip()


def _list_written_files(project: ComposeProject, with_messages: Sequence[Path], since: float) -> list[Path]:
    """Return the files that the nodes have written in place of the project's, if the user can declare one of them."""
    if not project.node_kind.is_hand_written:
        return []
    if with_messages and project.output.parent == project.directory / SHARED_DIR_NAME:  # elsewhere, a README may quote some
        return [path for path in with_messages[:5] if all(node.can_write(path) for node in project.nodes)]
    files = [path for path in list_shared_files(project.nodes, project.directory) if not with_messages or path in with_messages]
    files = [path for path in files if path.parent.name.partition("-")[0] != HISTORY_DIR and not _KEPT_FILE.match(path.name)]
    return [path for path in files if file_size(path) and path.stat().st_mtime >= since]


def _describe_place(project: ComposeProject) -> str:
    """Return where the first node has to write, in the words of the compose file."""
    file = project.output
    if project.declared_file:
        return f"{project.nodes[0].find_path_of(file) or 'that file'} in the container"
    for mount in project.nodes[0].volumes:
        if mount.source == file.parent:
            return f"{file.name} in the directory that is mounted at {mount.target}"
    return "that file"
