"""Copies files and empties them in place, and fills them again, without losing what another program writes meanwhile.

A file that is mounted on its own cannot be renamed, because a container would keep the old one.
`removal` decides what is emptied.
"""

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path

from node_runtime.file_system import file_size
from votesync_cli.cluster.project.file_set import copy_files
from votesync_cli.cluster.project.project_files import complete_file, file_starts_with, relative_to_cwd
from votesync_cli.errors import CommandFailed
from votesync_cli.support import system


def copy_and_empty(copies: Mapping[Path, Path]) -> None:
    """Empty files that belong together, once each is whole in its copy on the disk. `copies` maps each file to that copy.

    Raises: CommandFailed if another program writes one of them, and nothing is changed then; EnvironmentFault, OSError.
    """
    versions = {file: _read_version(file) for file in copies}
    with contextlib.ExitStack() as opened, contextlib.ExitStack() as undo:
        for file, copy in copies.items():
            if system.is_open_for_writing(file):
                raise _refuse_written_file(file)
            undo.callback(copy.unlink, missing_ok=True)
        copy_files(copies)
        streams = []
        for file, copy in copies.items():
            # The times of a file are too coarse to show every write, and need not show one through `mmap`.
            if not file_starts_with(file, copy) or system.is_open_for_writing(file):
                raise _refuse_written_file(file)
            streams.append(opened.enter_context(file.open("r+b")))
            system.delay_other_opens(streams[-1].fileno())
        for file in copies:
            if _read_version(file) != versions[file]:
                raise _refuse_written_file(file)
        undo.pop_all()
        for stream in streams:
            stream.truncate(0)


def _read_version(file: Path) -> tuple[int, int, int, int]:
    """Return numbers that change when a file is written or replaced."""
    status = os.stat(file)
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def _refuse_written_file(file: Path) -> CommandFailed:
    return CommandFailed(
        f"{relative_to_cwd(file)} is being written by another program, so it was neither moved nor emptied.",
        "Stop that program, and run the command again. If it runs in a container, `docker ps` lists it.",
    )


def refill_file(file: Path, copy: Path) -> None:
    """Give a file the content of its copy again, and delete the copy. If the file has other content by now, both stay.

    Raises: EnvironmentFault, OSError.
    """
    if not file_size(file) or file_starts_with(copy, file):
        complete_file(copy, file)
    if file_starts_with(file, copy):
        copy.unlink()
