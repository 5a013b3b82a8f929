"""Runs the teacher's command in the folder of a submission that has the program.

The names of files only suggest a folder. A node that starts there confirms it, and so does an error in one of its files.
"""

import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Callable, Sequence
from itertools import product
from pathlib import Path

from node_runtime import platform
from votesync_cli.grading.classroom.folders import (
    NotGraded,
    UnreadableArchive,
    describe_files,
    is_empty_folder,
    list_entries,
    list_files,
    prepare_copy,
)
from votesync_cli.lab.work_dirs import link_surroundings
from votesync_cli.support.debug_log import log_suppressed_error

# A command with one of these tools needs the file that the tool reads.
_BUILD_FILES = {
    "make": ("Makefile", "GNUmakefile"),
    "cargo": ("Cargo.toml",),
    "go": ("go.mod",),
    "npm": ("package.json",),
    "mvn": ("pom.xml",),
    "gradle": ("build.gradle", "build.gradle.kts", "settings.gradle", "settings.gradle.kts"),
}
_NOT_FOUND = re.compile(r"no such file|not found|not find", re.IGNORECASE)

# Takes a temporary directory, the folder in it where the command has to run, and the path of that folder in the submission.
# Returns the lines that say why the node did not start; none if it did.
TryFolder = Callable[[Path, Path, Path], Sequence[str]]


def run_program(submission: Path, command: str, try_folder: TryFolder) -> None:
    """Try the folders that may have the program, each in a new copy. The last attempt is the one that deserves the mark.

    Raises: NotGraded if the packing may be why the node does not start; OSError; ValueError if a quote is not closed.
    """
    search = _Search(submission, command)
    errors: list[str] = []
    lacks_file = False
    while True:
        with tempfile.TemporaryDirectory(prefix="votesync-class-") as scratch:
            copy = _place_copy(submission, Path(scratch))
            folder = search.prepare_next_folder(copy)
            if folder is None:
                break
            present = [file.relative_to(folder).as_posix() for file in list_files(folder) if file.suffix]
            absent = [name for name in _list_named_files(command) if not _find_files(command, folder, [name])]
            lines = try_folder(Path(scratch), folder, folder.relative_to(copy))
        lacks_file = any(_mentions_file(line, absent) for line in lines if _NOT_FOUND.search(line))
        blames_file = any(_mentions_file(line, present) for line in lines if not _NOT_FOUND.search(line))
        if not lines or (blames_file and not lacks_file) or is_empty_folder(submission):
            return
        errors += lines
    if lacks_file or not search.seen_names or len(search.tried) > 1:
        problem = f"`{command}` does not start, and the cause may be the names or the places of the files."
        raise NotGraded("\n".join(filter(None, [problem, search.content, search.archive_error, *dict.fromkeys(errors)])))


def _mentions_file(line: str, files: Sequence[str]) -> bool:
    return any(re.search(rf"(?<![\w.-]){re.escape(file)}(?!\w)", line) for file in files if file in line)


class _Search:
    """Chooses folders from the outside in. Each has a file that the command names, and that the earlier ones lacked."""

    def __init__(self, submission: Path, command: str) -> None:
        self._submission = submission
        self._command = command
        self._names = _list_named_files(command)
        self.seen_names: set[str] = set()
        self.tried: list[Path] = []
        self.content = ""
        self.archive_error = ""

    def _has_new_file(self, folder: Path) -> bool:
        return any(file.name not in self.seen_names for file in _find_files(self._command, folder, self._names).values())

    def prepare_next_folder(self, copy: Path) -> Path | None:
        """Make a copy, and return the folder to try in it, if one is left. Raises: NotGraded, OSError."""
        try:
            folder = prepare_copy(self._submission, copy, self._has_new_file)
        except UnreadableArchive as error:
            if not self._submission.is_dir():
                raise
            log_suppressed_error()
            folder, self.archive_error = None, str(error)
        self.content = describe_files(copy)
        if folder is None and not self.seen_names:
            guesses = _guess_folders(self._command, copy)
            folder = next((guess for guess in guesses if guess.relative_to(copy) not in self.tried), None)
        if folder is not None:
            self.tried.append(folder.relative_to(copy))
            for named, file in _find_files(self._command, folder, self._names).items():
                self.seen_names.add(file.name)
                if not os.path.lexists(named) and named.resolve().is_relative_to(copy.resolve()):
                    shutil.copy(file, named, follow_symlinks=False)
        return folder


def _place_copy(submission: Path, scratch: Path) -> Path:
    """Return a place in `scratch` for the copy of a submission, where a path such as `../../lib` still works."""
    place = link_surroundings(submission, scratch) if platform.IS_POSIX else scratch / "submission"
    return place.with_name(place.name.encode(errors="replace").decode())  # Docker needs UTF-8


def _list_paths(command: str) -> list[str]:
    """Return the parts of a command that may be paths in a submission. Raises: ValueError if a quote is not closed."""
    words = shlex.split(command)
    parts = {*words, *re.split(r"[\s=:;&|]+", " ".join(words))}
    program = next((word for word in words if "=" not in word), "")
    if "/" not in program:  # the program is looked up in PATH, even if a folder is named `python` or `java`
        parts.discard(program)
    return [part for part in parts if part.strip("./") and not os.path.isabs(part) and not part.startswith("../")]


def _list_named_files(command: str) -> list[str]:
    """Return the files that a command may mean: by their paths, as modules or classes, or by the tool that reads them."""
    paths = _list_paths(command)
    files = [path for path in paths if "." in path or "/" in path]
    endings = (".py", "/__main__.py") if "-m" in paths else (".class",)
    files += [path.replace(".", "/") + ending for path, ending in product(paths, endings) if not path.startswith(".")]
    for step in re.split(r"[;&|]+", " ".join(shlex.split(command))):
        if not re.search(r"[\s=](\.\.)?/", step.strip()):  # `make -f /course/Makefile` reads the teacher's file
            files += [file for word in step.split() for file in _BUILD_FILES.get(Path(word).name, ())]
    return files


def _find_files(command: str, folder: Path, names: Sequence[str]) -> dict[Path, Path]:
    """Return the files with these names in a folder, or in a directory that the command names, by the command's spelling.

    A student on Windows or macOS does not notice that `node.py` is called `Node.py`.
    """
    found = {}
    for directory, name in product(["", *_list_paths(command)], names):
        named = folder / directory / name
        if os.path.isfile(named):
            found[named] = named
        elif os.path.isdir(named.parent):
            similar = [file for file in named.parent.iterdir() if file.name.lower() == named.name.lower() and file.is_file()]
            if len(similar) == 1:
                found[named] = similar[0]
    return found


def _guess_folders(command: str, submission: Path) -> list[Path]:
    """Return where to try a command none of whose files was found: at the top, and then in each only subfolder."""
    paths = _list_paths(command)
    folders = [submission]
    while not any(os.path.lexists(folders[-1] / path) for path in paths):
        subfolders = [path for path in list_entries(folders[-1]) if path.is_dir()]
        if len(subfolders) != 1:
            return folders
        folders += subfolders
    return folders[-1:]
