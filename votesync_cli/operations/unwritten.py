"""Saves the messages that only the journals have, before `down -v` removes them."""

from collections.abc import Collection, Sequence
from pathlib import Path
from typing import BinaryIO

from node_runtime.file_system import file_size
from node_runtime.recovery.salvage import LogSink, Salvage
from node_runtime.recovery.survivors import Survivor
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.project_files import (
    complete_file,
    file_starts_with,
    relative_to_cwd,
    replace_atomically,
    separate_file,
)
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault, VotesyncError
from votesync_cli.operations.recovery.remains import Remains, convert_recovery_errors, read_remains
from votesync_cli.output.progress import print_progress, print_warning
from votesync_cli.result import plural
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.majority import count_minority


class _FileWriter(LogSink):
    """Writes the first `size` bytes of the salvaged file."""

    def __init__(self, stream: BinaryIO, size: int) -> None:
        self._stream = stream
        self._size = size

    def write_file(self, offset: int, data: bytes) -> None:
        self._stream.write(data[: max(0, self._size - offset)])


def save_unwritten_messages(engine: Engine, project: ComposeProject) -> None:
    """Complete the file if it is behind the journals of stopped nodes. If these cannot be used, warn of the loss.

    Raises: EnvironmentFault if they have such messages, and the disk does not take them. The journals have to stay then.
    """
    is_behind = False
    try:
        remains = read_remains(engine, project, (), quick=True)
        size = find_acknowledged_size(remains.survivors, remains.quorum.voters)
        if is_behind := size > max((file.size for file in remains.files), default=0):
            with convert_recovery_errors(project):
                _complete_output(project, remains, size)
    except VotesyncError as error:
        if is_behind and isinstance(error, EnvironmentFault):
            problem = "The journals were kept, because they have messages that the file lacks, and those cannot be saved."
            raise EnvironmentFault(f"{problem} {error.message}", error.hint) from None
        log_suppressed_error()
        print_warning(f"The journals may have had messages that the file lacks. {error.message}")


def find_acknowledged_size(survivors: Sequence[Survivor], voters: Collection[int]) -> int:
    """Return how much of the file may have been acknowledged: what is known to be decided, or a majority may have had."""
    ends = sorted(survivor.last.end for survivor in survivors if survivor.is_readable and survivor.node in voters)
    if len(ends) <= count_minority(len(voters)):  # the lost journals are a majority, and may have had any round
        return max((survivor.last.end for survivor in survivors), default=0)
    return max(ends[count_minority(len(voters))], *(survivor.last_decided.end for survivor in survivors))


def _complete_output(project: ComposeProject, remains: Remains, size: int) -> None:
    """Append the missing bytes. A file that was deleted or changed stays so, and the messages go to another one."""
    output = project.output
    kept = output.with_name(f"output-{journals.timestamp()}.txt")
    _write_log(project, remains, size, kept)
    old_size = file_size(output)
    if old_size and file_starts_with(kept, output):
        separate_file(output)
        complete_file(kept, output)
        kept.unlink()
        print_progress(f"Added {plural(size - old_size, 'byte')} to {relative_to_cwd(output)} that only the journals had.")
    else:
        print_progress(f"The journals had messages that the file lacks. They are kept in {relative_to_cwd(kept)}.")


def _write_log(project: ComposeProject, remains: Remains, size: int, path: Path) -> None:
    with replace_atomically(path, original=project.output) as draft, draft.open("wb") as stream:
        Salvage(remains.survivors, remains.files, _FileWriter(stream, size)).run(remains.configs[project.nodes[0].id].policy)
