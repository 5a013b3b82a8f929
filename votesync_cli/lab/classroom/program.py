"""Finds the folder of a submission in which the teacher's command starts the node."""

from __future__ import annotations

import os
import re
import shlex
from itertools import product
from pathlib import Path

from node_runtime import platform
from votesync_cli.lab.classroom.folders import list_entries
from votesync_cli.lab.work_dirs import link_surroundings


def place_copy(submission: Path, scratch: Path) -> Path:
    """Return a place in `scratch` for the copy of a submission, where a path such as `../../lib` still works."""
    return link_surroundings(submission, scratch) if platform.IS_POSIX else scratch / "submission"


def _list_paths(command: str) -> list[str]:
    """Return the parts of a command that may be paths in a submission. Raises: ValueError if a quote is not closed."""
    words = shlex.split(command)
    parts = {*words, *re.split(r"[\s=:;&|]+", " ".join(words))}
    program = next((word for word in words if "=" not in word), "")
    if "/" not in program:  # it is looked up in PATH, even if a folder is named `python` or `java`
        parts.discard(program)
    return [part for part in parts if part.strip("./") and not os.path.isabs(part) and not part.startswith("../")]


def has_program(command: str, folder: Path) -> bool:
    """Return whether a folder has a file, a module or a class that the command names, perhaps in a directory that it names."""
    paths = _list_paths(command)
    files = [path for path in paths if "." in path or "/" in path]
    endings = (".py", "/__main__.py") if "-m" in paths else (".class",)
    files += [path.replace(".", "/") + ending for path, ending in product(paths, endings) if not path.startswith(".")]
    return any(os.path.isfile(folder / directory / file) for directory, file in product(["", *paths], files))


def guess_folder(command: str, submission: Path) -> Path:
    """Return where to try a command whose program was not found, such as `make run`. An archive often adds one more folder."""
    paths = _list_paths(command)
    folder = submission
    guess = submission
    while not any(os.path.lexists(folder / path) for path in paths):
        entries = list_entries(folder)
        subfolders = [path for path in entries if path.is_dir()]
        if len(subfolders) != 1:
            return guess
        if folder == guess and entries == subfolders:
            guess = subfolders[0]
        folder = subfolders[0]
    return folder
