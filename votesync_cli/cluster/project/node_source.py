"""Reads and hashes what a node image is built from: a Dockerfile, and `node_runtime` beside it."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from pathlib import Path

import node_runtime
from votesync_cli.errors import EnvironmentFault

DOCKERFILE = "Dockerfile"
PACKAGE = "node_runtime"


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


def read_installed_source() -> dict[str, bytes]:
    """Return the files of the installed `node_runtime`, by path."""
    package = Path(node_runtime.__file__).parent
    return read_files(package.parent, package.rglob("[!.]*.py"))


def hash_files(files: Mapping[str, bytes]) -> str:
    """Return twelve hex digits that identify these files. Each file's length separates it from the next."""
    digest = hashlib.sha256()
    for path, data in sorted(files.items()):
        digest.update(f"{path}\0{len(data)}\0".encode(errors="backslashreplace") + data)
    return digest.hexdigest()[:12]
