"""A project's files: who owns them, and how they are written and locked."""

from __future__ import annotations

import contextlib
import itertools
import os
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from node_runtime import platform
from votesync_cli.errors import EnvironmentFault
from votesync_cli.programs import output_of
from votesync_cli.project.services import Service

HISTORY = "history"
MARKS = ".votesync"
MEMBERS = "members"
IGNORE = ".gitignore"


def person() -> tuple[int, int]:
    """The (uid, gid) of the user who runs this, before sudo."""
    if platform.is_root():
        uid, gid = os.environ.get("SUDO_UID", ""), os.environ.get("SUDO_GID", "")
        if uid.isdigit():
            return int(uid), int(gid) if gid.isdigit() else int(uid)
    return platform.user()


def user_of(service: Service) -> tuple[int, int] | None:
    """The user that a service runs as; None unless this is root, who alone can start processes for others."""
    uid, _, gid = service.user.partition(":")
    if not platform.is_root() or not uid.isdigit():
        return None
    return int(uid), int(gid) if gid.isdigit() else int(uid)


def give(path: Path, owner: tuple[int, int] | None = None) -> None:
    """Change the owner of `path`, by default to the user who called sudo. Only root can, so nothing happens otherwise."""
    owner = owner if owner is not None else person()
    if platform.is_root() and owner != (0, 0):
        platform.change_owner(path, *owner)


def make_directory(path: Path, owner: tuple[int, int] | None = None) -> None:
    """Make `path` and missing parents, for `owner` as in `give`. Existing directories stay as they are.

    Raises: EnvironmentFault.
    """
    missing = list(itertools.takewhile(lambda directory: not directory.exists(), (path, *path.parents)))
    with using(path):
        path.mkdir(parents=True, exist_ok=True)
        for made in missing:
            give(made, owner)


def open_state_dir(directory: Path) -> str:
    """Make a project's `.votesync` if there is none, and let git leave it alone: it has keys, and journals that nodes write.

    Returns a note where git tracks it already, or "". Raises: EnvironmentFault.
    """
    is_new, ignore = not directory.exists(), directory / IGNORE
    make_directory(directory)
    if ignore.exists():
        return ""
    with contextlib.suppress(EnvironmentFault):  # a full disk: the next `up` tries again
        write_file(ignore, "*\n")
    if is_new or not output_of(["git", "ls-files", "--", "."], cwd=directory):
        return ""
    return (
        f"Git tracks files in {directory.name}, which has journals and may have keys. Let it forget them, but not delete them:"
        f" git rm -r -q --cached {directory.name}"
    )


def from_here(path: Path) -> Path:
    """A path relative to the current directory, if it is below that."""
    return path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path


def unusable(path: Path, error: OSError) -> EnvironmentFault:
    """The error for a file or directory that cannot be read or written."""
    hint = "Make it writable (it may belong to root), free some disk space, or use another directory."
    return EnvironmentFault(f"Cannot use {path}: {error.strerror or error}.", hint)


@contextlib.contextmanager
def using(path: Path) -> Iterator[None]:
    """Raise that error in place of an OSError of the block."""
    try:
        yield
    except OSError as error:
        raise unusable(path, error) from None


@contextlib.contextmanager
def replacing(path: Path) -> Iterator[Path]:
    """A name to write a file under; when the block succeeds, that file replaces `path`, atomically and durably.

    Raises: EnvironmentFault.
    """
    make_directory(path.parent)
    draft = path.with_name(f".{os.urandom(6).hex()}.new")
    try:
        with using(path):
            yield draft
            give(draft)
            platform.sync_path(draft)
            draft.replace(path)
            with contextlib.suppress(PermissionError):  # a directory that may be written, but not read
                platform.sync_path(path.parent)
    finally:
        with contextlib.suppress(OSError):
            draft.unlink()


def starts_with(path: Path, beginning: Path) -> bool:
    """Whether the content of one file is the beginning of another, or all of it.

    Raises: OSError.
    """
    with path.open("rb") as whole, beginning.open("rb") as part:
        while chunk := part.read(1024 * 1024):
            if chunk != whole.read(len(chunk)):
                return False
    return True


def write_file(path: Path, text: str) -> None:
    """Write a file atomically: under another name first, then renamed.

    Raises: EnvironmentFault.
    """
    write_parts(path, [text])


def write_parts(path: Path, parts: Iterable[str]) -> None:
    """Write a file atomically from pieces of text, as they come. Raises: EnvironmentFault."""
    with replacing(path) as draft, draft.open("w", encoding="utf-8", newline="\n") as file:
        file.writelines(parts)


@contextlib.contextmanager
def locked(path: Path, wait: float, busy: str) -> Iterator[None]:
    """Hold the lock file `path` while the block runs; `busy` is the error for anybody else who wants it.

    No child inherits the lock, so it is released when this process ends, however it ends. If the lock file is removed while we
    wait for it, the new one counts.

    Raises: EnvironmentFault where it is still taken after `wait` seconds; it names the holder's pid.
    """
    deadline = time.monotonic() + wait
    while True:
        with using(path.parent):
            handle = _open_lock(path)
        try:
            if _take_lock(handle, path):
                yield
                return
            holder = platform.read_at(handle, 32, 0).decode("ascii", "replace").strip() or "unknown"
        finally:
            os.close(handle)
        if time.monotonic() >= deadline:
            raise EnvironmentFault(f"{busy} (process {holder}).", "Wait until it has finished, or stop it with Ctrl-C.")
        time.sleep(0.02)


def _open_lock(path: Path) -> int:
    """A lock file; one that `sudo` left to root can still be read, and to lock it takes no more.

    Raises: OSError.
    """
    try:
        handle = os.open(path, os.O_RDWR | os.O_CREAT, 0o644)
    except PermissionError:
        return os.open(path, os.O_RDONLY)
    give(path)
    return handle


def _take_lock(handle: int, path: Path) -> bool:
    try:
        if not platform.lock(handle) or not os.path.samestat(os.fstat(handle), path.stat()):
            return False
    except FileNotFoundError:
        return False
    with contextlib.suppress(OSError):  # a full disk: then nobody knows who holds it
        os.truncate(handle, 0)
        platform.write_at(handle, b"%d\n" % os.getpid(), 0)
    return True
