"""Copies the shared file with its companions, in which a database keeps a part of its content, and says how to put them back.

The copy of a companion has the name of the file's copy and the companion's suffix, so the database opens where it is copied.
"""

import contextlib
import errno
import os
import shutil
from collections.abc import Mapping
from pathlib import Path

from node_runtime import platform
from node_runtime.file_system import file_size, ignore_refusal
from votesync_cli.cluster.project.declared_file import COMPANION_SUFFIXES
from votesync_cli.cluster.project.project_files import (
    chown_to_invoking_user,
    file_starts_with,
    make_directory,
    relative_to_cwd,
    replace_atomically,
    translate_os_errors,
)
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.advice import format_command_line, quote_word
from votesync_cli.support import system

_INDEX_SUFFIX = "-shm"  # SQLite rebuilds this file from the others, and changes it even to read


class NoRoom(EnvironmentFault):
    """The disk has too little free space for a copy."""


def list_with_companions(file: Path) -> list[Path]:
    """Return a file, and after it the companions that it has if it is a database. They need not exist."""
    return [file, *(file.with_name(file.name + suffix) for suffix in COMPANION_SUFFIXES)]


def pair_files(file: Path, copy: Path) -> dict[Path, Path]:
    """Return the place of the copy for a file and for each companion. None of them need exist."""
    return dict(zip(list_with_companions(file), list_with_companions(copy), strict=True))


def measure_files(file: Path) -> int:
    """Return the bytes of a file and its companions."""
    return sum(map(file_size, list_with_companions(file)))


def has_same_companions(file: Path, copy: Path) -> bool:
    """Return whether each companion has the content of its copy. A missing file counts as an empty one. Raises: OSError."""
    _, *companions = pair_files(file, copy).items()
    return all(has_same_content(*pair) for pair in companions if pair[0].name != file.name + _INDEX_SUFFIX)


def has_same_content(file: Path, copy: Path) -> bool:
    """Return whether two files have the same bytes. A missing file counts as an empty one. Raises: OSError."""
    return file_size(file) == file_size(copy) and (not file_size(file) or file_starts_with(file, copy))


def copy_files(copies: Mapping[Path, Path], *, reserve: int = 0) -> None:
    """Copy files that belong together into one directory, durably: all of them, or none. `copies` maps each to its copy.

    So many bytes of `reserve` have to stay free on the disk.

    Raises: NoRoom, which names the space that is needed; EnvironmentFault.
    """
    if not copies:
        return
    first = next(iter(copies))
    directory = copies[first].parent
    needed = sum(map(file_size, copies)) + reserve
    no_room = NoRoom(
        f"There is no room for a copy of {relative_to_cwd(first)}: that needs {needed:,} free bytes"
        f" in {relative_to_cwd(directory)}.",
        "Free some disk space, and run the command again.",
    )
    make_directory(directory)
    with translate_os_errors(directory), ignore_refusal():
        disk = shutil.disk_usage(directory)
        if disk.total and disk.free < needed:  # a FUSE file system that does not know its size reports 0
            raise no_room
    with contextlib.ExitStack() as undo:
        for file, copy in reversed(list(copies.items())):  # after a crash, no copy of a database lacks a companion
            undo.callback(copy.unlink, missing_ok=True)
            with replace_atomically(copy) as draft, translate_os_errors(file):
                try:
                    _fill_draft(file, draft)
                except OSError as error:
                    if error.errno in {errno.ENOSPC, errno.EDQUOT}:
                        raise no_room from None
                    raise
        undo.pop_all()


def _fill_draft(file: Path, draft: Path) -> None:
    """Copy a file, and let nobody read the copy who cannot read the file. Raises: OSError."""
    draft.touch(0o600)
    with file.open("rb") as source, draft.open("wb") as target:
        platform.try_lock(target.fileno())  # tells other commands that this draft is still being written
        shutil.copyfileobj(source, target)
    chown_to_invoking_user(draft)  # first, because the mode depends on the group
    with ignore_refusal():
        draft.chmod(_choose_mode(file.stat(), draft.stat()))


def _choose_mode(original: os.stat_result, copy: os.stat_result) -> int:
    """Return the permissions of the original. If the copy has another group, that group gets only what everybody has."""
    mode = original.st_mode & 0o666 | 0o600
    return mode if copy.st_gid == original.st_gid else mode & 0o707 | (mode & 0o007) << 3


def advise_on_putting_back(project: ComposeProject, copy: Path) -> str:
    """Return a sentence, and below it a line of commands that stop the project and give its file the content of this copy.

    All companions are removed, since a database would apply a newer log to the old file. That follows the first `cp`, so that
    nothing is removed if the copy is gone.
    """
    pairs = pair_files(project.output, copy)
    words = {path: quote_word(relative_to_cwd(path)) for path in (*pairs, *pairs.values())}
    file, *companions = pairs
    commands = [format_command_line("down"), f"{system.OVERWRITE_COMMAND} {words[copy]} {words[file]}"]
    if project.declared_file or measure_files(copy) > file_size(copy):
        commands.append(" ".join([system.REMOVE_COMMAND, *(words[path] for path in companions)]))
    commands += [f"{system.COPY_COMMAND} {words[pairs[path]]} {words[path]}" for path in companions if pairs[path].is_file()]
    return f"To put the old {file.name} back, run:\n  {' && '.join(commands)}"
