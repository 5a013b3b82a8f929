"""Packs a run into an archive and reads it back. The same run always gives the same bytes.

An archive is a gzipped tar file: the files of one directory with the run's name, sorted, without owners, times or links.
Anything else in an archive is refused.
"""

import gzip
import hashlib
import os
import re
import tarfile
import tempfile
import zlib
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node_runtime.permissions import PRIVATE_FILE
from votesync_cli.cluster.project.project_files import chown_to_invoking_user
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.sharing import unshare_files
from votesync_cli.output.advice import format_command
from votesync_cli.support.system import sync_path

MAX_FILES = 10_000
MAX_ARCHIVE_BYTES = 16 * 1024**3  # unpacked
MAX_HEADER_BYTES = 64 * 1024  # of the tar headers of one file
_SAFE_PATH_PART = re.compile(r"[A-Za-z0-9][A-Za-z0-9._:@+-]{0,199}\Z")
_MAX_DEPTH = 5
_CHUNK_BYTES = 1024 * 1024
_unpacked: dict[Path, tuple[tempfile.TemporaryDirectory[str], Path]] = {}  # removed when the program ends


class PackedArchive(NamedTuple):
    """A new archive; `left_out` are files whose names are not valid on every system."""

    path: Path
    files: int
    size: int
    sha256: str
    left_out: tuple[str, ...]


def archive_name(run: store.Run) -> str:
    """Return `votesync-<project>-<run>.tar.gz`."""
    project = re.sub(r"[^A-Za-z0-9_-]+", "-", run.project)[:60]
    return f"votesync-{project}-{run.name}.tar.gz"


def pack_run(run: store.Run, target: Path, *, force: bool) -> PackedArchive:
    """Write the archive, whole or not at all. It is private, like the run.

    Raises: UsageError if `target` exists, EnvironmentFault.
    """
    if target.is_dir():
        raise UsageError(f"{target} already exists and is a directory.", "Choose another file with -o.")
    if target.exists() and not force:
        raise UsageError(f"{target} already exists.", "Choose another file with -o, or overwrite it with --force.")
    run = unshare_files(run)  # a file that is hard-linked with a later run may have grown since
    temporary = target.with_name(f".{target.name}.{os.getpid()}.new")
    try:
        with open(temporary, "xb", opener=partial(os.open, mode=PRIVATE_FILE)) as out:
            files, left_out = _write_archive(run, out)
        chown_to_invoking_user(temporary)
        sync_path(temporary)
        with temporary.open("rb") as stream:
            digest = hashlib.file_digest(stream, "sha256").hexdigest()
        size = temporary.stat().st_size
        temporary.replace(target)
    except OSError as error:
        raise EnvironmentFault(f"{target} cannot be written: {error.strerror}.", "Choose another file with -o.") from None
    finally:
        temporary.unlink(missing_ok=True)
    return PackedArchive(target, files, size, digest, left_out)


def _write_archive(run: store.Run, out: BinaryIO) -> tuple[int, tuple[str, ...]]:
    """Write the archive. Return the number of files in it, and the names of those that were left out."""
    files = 0
    left_out = []
    with (
        gzip.GzipFile(filename="", mode="wb", compresslevel=6, fileobj=out, mtime=0) as compressed,
        tarfile.open(fileobj=compressed, mode="w", format=tarfile.PAX_FORMAT) as tar,
    ):
        for name, _ in store.walk_files(run.path):
            if name == store.LOCK:
                continue
            if not _is_safe_name(f"{run.name}/{name}"):
                left_out.append(name)
                continue
            with store.open_no_follow(run.path / name) as stream:
                entry = tarfile.TarInfo(f"{run.name}/{name}")
                entry.size = os.fstat(stream.fileno()).st_size
                entry.mode = PRIVATE_FILE
                tar.addfile(entry, stream)
            files += 1
    return files, tuple(left_out)


class _LimitedGzipFile(gzip.GzipFile):
    """A gzip reader that limits how much may be read, because tarfile loads headers of any size and number."""

    allowance = MAX_HEADER_BYTES  # bytes that may be read until it is set again

    def read(self, size: int | None = -1) -> bytes:
        """Read up to `size` bytes. Raises: tarfile.ReadError if that exceeds the allowance."""
        if size is None or not 0 <= size <= self.allowance:
            raise tarfile.ReadError("it is too large")
        self.allowance -= size
        return super().read(size)

    def finish(self) -> None:
        """Read to the end, which checks the checksum; only zeros may follow the tar file, one chunk at most."""
        self.allowance = MAX_ARCHIVE_BYTES  # the two reads below limit themselves
        if any(self.read(_CHUNK_BYTES)) or self.read(1):
            raise tarfile.ReadError("there is data after its end")


def unpack_archive(archive: Path) -> Path:
    """Unpack the run in an archive, once, into a directory that is removed when this program ends.

    Raises: UsageError if it holds no run, EnvironmentFault.
    """
    cached = _unpacked.get(archive.resolve())
    if cached is not None:
        return cached[1]
    directory = tempfile.TemporaryDirectory(prefix="votesync-run-")
    try:
        run = Path(directory.name) / _extract(archive, Path(directory.name))
    except (tarfile.TarError, EOFError, gzip.BadGzipFile, zlib.error) as error:
        directory.cleanup()
        hint = f"Name an archive written by {format_command('runs pack')}, a directory, or a recorded run."
        raise UsageError(f"{archive} is not an archive of a votesync run: {error}.", hint) from None
    except OSError as error:
        directory.cleanup()
        hint = "Set TMPDIR to a directory with free space."
        raise EnvironmentFault(f"{archive} cannot be unpacked: {error.strerror or error}.", hint) from None
    _unpacked[archive.resolve()] = (directory, run)
    return run


def _extract(archive: Path, directory: Path) -> str:
    """Write the files of the archive below `directory`. Return the name of the run's directory in it.

    Raises: tarfile.TarError if it contains something that `pack_run` never writes, OSError.
    """
    roots: set[str] = set()
    with _LimitedGzipFile(archive, "rb") as compressed:
        with tarfile.open(fileobj=compressed, mode="r:") as tar:
            for entry in _validated_entries(tar, compressed):
                tar.extract(entry, directory, set_attrs=False, filter="data")
                roots.add(entry.name.partition("/")[0])
                if len(roots) > 1:
                    raise tarfile.TarError("it has more than one directory")
        compressed.finish()
    if not roots:
        raise tarfile.TarError("it is empty")
    return roots.pop()


def _validated_entries(tar: tarfile.TarFile, compressed: _LimitedGzipFile) -> Iterator[tarfile.TarInfo]:
    seen: set[str] = set()
    size = 0
    while (entry := tar.next()) is not None:
        tar.members.clear()  # type: ignore[attr-defined]  # it would keep them all
        compressed.allowance = MAX_HEADER_BYTES
        if entry.isdir():
            continue  # they are created with their files
        size += entry.size
        if not entry.isreg() or entry.issparse() or not _is_safe_name(entry.name) or entry.name in seen:
            raise tarfile.TarError(f"{entry.name[:80]!r} is not allowed in such an archive")
        if len(seen) >= MAX_FILES or size > MAX_ARCHIVE_BYTES:
            raise tarfile.TarError("it is too large")
        seen.add(entry.name)
        # The caller extracts the entry during the `yield`. The extra chunk allows for padding and buffered reads.
        compressed.allowance = entry.size + _CHUNK_BYTES
        yield entry
        compressed.allowance = MAX_HEADER_BYTES


def _is_safe_name(name: str) -> bool:
    """Return whether this is `<run>/<file>` in plain characters: not absolute, not hidden, and without `..`."""
    parts = name.split("/")
    return 2 <= len(parts) <= _MAX_DEPTH and all(_SAFE_PATH_PART.match(part) and ".." not in part for part in parts)
