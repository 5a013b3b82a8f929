"""Reads, hashes and compares what a node image is built from: a Dockerfile, and `node_runtime` beside it."""

import hashlib
import re
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from node_runtime import __file__ as _PACKAGE_FILE
from node_runtime import __version__
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.output.advice import ProjectFlags, format_command

DOCKERFILE = "Dockerfile"
PACKAGE = "node_runtime"
LINE_FORM_FILE = f"{PACKAGE}/protocol/blocks.py"  # renders the lines of the shared file
VERSION_FILE = f"{PACKAGE}/__init__.py"
OLDEST_SUPPORTED = "0.15.0"  # on the local engine, an older node cannot find a member that is added or replaced

_MAX_NAMED_FILES = 3
_RELEASE = re.compile(r"\d{1,9}\.\d{1,9}\.\d{1,9}")
_VERSION = re.compile(rb'^__version__ = "(.*)"', re.MULTILINE)


class SourceEdits(NamedTuple):
    """The `files` of a project's source that differ from the installed ones. In another version, they need not be edited."""

    files: tuple[str, ...] = ()
    is_other_version: bool = False

    def describe(self) -> str:
        """Return a sentence about the differences, of which there has to be at least one."""
        if self.is_other_version:
            return f"This project's {PACKAGE} is from another version of votesync, and may have been edited."
        named = sorted(self.files, key=lambda file: file != LINE_FORM_FILE)[:_MAX_NAMED_FILES]
        more = f" and {len(self.files) - len(named)} more" if len(self.files) > len(named) else ""
        return f"The source of the nodes was edited: {', '.join(named)}{more}."


def is_source_file(path: str) -> bool:
    """Return whether a relative path is source. Bytecode and the hidden files of editors and file managers are not."""
    return not any(part == "__pycache__" or part.startswith(".") for part in path.split("/"))


def read_files(directory: Path, paths: Iterable[Path]) -> dict[str, bytes]:
    """Return the content of those of `paths` that are files, by their path relative to `directory`.

    Raises: EnvironmentFault.
    """
    try:
        return {path.relative_to(directory).as_posix(): path.read_bytes() for path in sorted(paths) if path.is_file()}
    except OSError as error:
        raise EnvironmentFault(f"{error.filename} cannot be read: {error.strerror}.", "Fix its permissions.") from None


def read_source(directory: Path) -> dict[str, bytes]:
    """Return the Dockerfile and the files of `node_runtime` in a directory, as far as they exist.

    Raises: EnvironmentFault.
    """
    paths = [directory / DOCKERFILE, *(directory / PACKAGE).rglob("*")]
    return read_files(directory, (path for path in paths if is_source_file(path.relative_to(directory).as_posix())))


@cache
def read_installed_source() -> Mapping[str, bytes]:
    """Return the files of the installed `node_runtime`, by path."""
    package = Path(_PACKAGE_FILE).parent
    return read_files(package.parent, package.rglob("[!.]*.py"))


def find_source_edits(directory: Path | None) -> SourceEdits:
    """Compare the source in a standalone project's directory with the installed one, apart from line ends, which git converts.

    Raises: EnvironmentFault.
    """
    if directory is None or not (directory / PACKAGE).is_dir():
        return SourceEdits()
    own = {path: data.splitlines() for path, data in read_source(directory).items()}
    files = tuple(path for path, data in read_installed_source().items() if own.get(path) != data.splitlines())
    version = _VERSION.search(b"\n".join(own.get(VERSION_FILE, ())))
    return SourceEdits(files, is_other_version=version is not None and version[1] != __version__.encode())


def require_supported_source(directory: Path | None) -> None:
    """Refuse the source in a standalone project's directory if it is too old for this version of votesync.

    Raises: UsageError, EnvironmentFault.
    """
    if directory is not None:
        text = read_files(directory, [directory / VERSION_FILE]).get(VERSION_FILE, b"")
        remedy = f"Run {format_command('down')}, which keeps the data, and replace {PACKAGE} with a new copy"
        require_supported_version(text, f"This project's {PACKAGE}", remedy)


def require_supported_version(text: bytes, subject: str, remedy: str) -> None:
    """Refuse the source whose `VERSION_FILE` has this text, if that names a release before `OLDEST_SUPPORTED`.

    Raises: UsageError.
    """
    found = _VERSION.search(text)
    version = found[1].decode(errors="replace") if found else ""
    if _RELEASE.fullmatch(version) and _split_version(version) < _split_version(OLDEST_SUPPORTED):
        generate = format_command("generate --standalone", ProjectFlags())  # without the options that select this project
        raise UsageError(
            f"{subject} is from votesync {version}, but this version needs {OLDEST_SUPPORTED} or later.",
            f"{remedy}. To get one, run {generate} in an empty directory. It has none of your edits.",
        )


def _split_version(version: str) -> list[int]:
    return [int(number) for number in version.split(".")]


def hash_files(files: Mapping[str, bytes]) -> str:
    """Return twelve hex digits that identify these files. Each file's length separates it from the next."""
    digest = hashlib.sha256()
    for path, data in sorted(files.items()):
        digest.update(f"{path}\0{len(data)}\0".encode(errors="backslashreplace") + data)
    return digest.hexdigest()[:12]
