"""Writes and checks the archive of a backup (docs/reference/file-formats.md). No member is held in memory."""

import contextlib
import gzip
import hashlib
import json
import os
import re
import struct
import tarfile
import tempfile
import time
import zlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import IO, Any, cast, get_origin, get_type_hints

from node_runtime import platform
from node_runtime.file_system import ignore_refusal
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.engines.selection import ENGINES
from votesync_cli.cluster.project.project_files import (
    chown_to_invoking_user,
    file_error,
    remove_unlocked_drafts,
    translate_os_errors,
)
from votesync_cli.cluster.project.services import OUTPUT_FILE
from votesync_cli.errors import CheckFailed, UsageError, check_format
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log

FORMAT = 1
MANIFEST = "manifest.json"
TEXT_BLOCKS = "text-blocks.txt"
CHECKPOINT = "checkpoint"
PROJECT = "project/"

_CHUNK = 256 * 1024
_SYNC_BYTES = 4 * 1024 * 1024  # on the same disk, one sync of a large archive would delay the syncs of the nodes
_MAX_MANIFEST = 4 * 1024 * 1024
_MAX_HEADER = 64 * 1024  # bytes between the contents of two members, and after the last one
_LEVEL = 1  # the fastest compression leaves the most processor time to the nodes
_GZIP_HEADER = bytes.fromhex("1f8b 08 00 00000000 00 ff")  # RFC 1952: deflate, with no name and no time
_DRAFT_PREFIX = ".votesync-backup-"
_DRAFT_SUFFIX = ".partial"


@dataclass(frozen=True, slots=True)
class Manifest:
    """The first member of an archive. `files` has the `size` and the `sha256` of each other member, by name."""

    format: int
    version: str
    created: str
    project: str
    engine: str
    nodes: int
    generation: int
    tag: str
    messages: int
    compose_files: list[str]
    revoked_keys: list[str]
    left_out: list[str]
    files: dict[str, dict[str, Any]]

    @property
    def size(self) -> int:
        """The size of the shared file."""
        return int(self.files[OUTPUT_FILE]["size"])

    def encode(self) -> bytes:
        """Return the content of its member."""
        return json.dumps(asdict(self), indent=1).encode() + b"\n"


class Spool:
    """A member whose size is not known yet. It waits, compressed, in a file without a name, which no crash leaves behind."""

    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        self._directory = directory
        with translate_os_errors(directory):
            self._file = stack.enter_context(tempfile.TemporaryFile(dir=directory))  # noqa: SIM115 - the stack closes it
        self._compressor = zlib.compressobj(_LEVEL, wbits=-zlib.MAX_WBITS)  # deflate blocks without a header
        self._crc = 0
        self.hasher = hashlib.sha256()
        self.size = 0

    def write(self, data: bytes) -> None:
        """Append to the content. Raises: EnvironmentFault."""
        self.hasher.update(data)
        self._crc = zlib.crc32(data, self._crc)
        self.size += len(data)
        if compressed := self._compressor.compress(data):
            with translate_os_errors(self._directory):
                self._file.write(compressed)

    def copy_to(self, archive: IO[bytes], path: Path) -> None:
        """Append the compressed content to the open archive at `path`, so that more can follow. Raises: OSError."""
        self._file.seek(0)
        while part := self._file.read(_SYNC_BYTES):
            archive.write(part)
            archive.flush()
            system.sync_path(path)
        archive.write(self._compressor.flush(zlib.Z_FULL_FLUSH))

    def extend_crc(self, crc: int) -> int:
        """Return `zlib.crc32(content, crc)` without reading the content, as `crc32_combine` of the C library does."""
        crc ^= 0xFFFFFFFF
        for start in range(0, self.size, _CHUNK):
            crc = zlib.crc32(bytes(min(_CHUNK, self.size - start)), crc)
        return crc ^ 0xFFFFFFFF ^ self._crc


def describe_content(content: Spool | bytes) -> dict[str, Any]:
    """Return a member's entry in the manifest."""
    if isinstance(content, Spool):
        return {"size": content.size, "sha256": content.hasher.hexdigest()}
    return {"size": len(content), "sha256": hashlib.sha256(content).hexdigest()}


def require_unused(path: Path) -> None:
    """Raise UsageError if there is something at this path."""
    if os.path.lexists(path):
        raise UsageError(f"{path} already exists, and a backup replaces no file.", "Choose another name.")


def remove_abandoned_drafts(directory: Path) -> None:
    """Remove the unfinished archives of backups that were killed."""
    remove_unlocked_drafts(directory.glob(f"{_DRAFT_PREFIX}*{_DRAFT_SUFFIX}"))


def write_archive(path: Path, members: Mapping[str, Spool | bytes], modes: Mapping[str, int]) -> None:
    """Write an archive that only its owner can read. It gets its name when it is complete and synced.

    Raises: UsageError, OSError.
    """
    handle, name = tempfile.mkstemp(prefix=_DRAFT_PREFIX, suffix=_DRAFT_SUFFIX, dir=path.parent)
    draft = Path(name)
    try:
        with open(handle, "wb") as archive:
            with suppress_and_log(OSError):
                platform.try_lock(handle)
            chown_to_invoking_user(draft)
            _write_gzip_stream(archive, draft, _list_tar_parts(members, modes))
            archive.flush()
            system.sync_path(draft)
            is_linked = False
            with ignore_refusal():
                os.link(draft, path)  # unlike a rename, this fails if the name is taken
                is_linked = True
        if not is_linked:  # the file system has no hard links
            require_unused(path)
            draft.rename(path)
        system.sync_path(path.parent)
    finally:
        draft.unlink(missing_ok=True)


def _list_tar_parts(members: Mapping[str, Spool | bytes], modes: Mapping[str, int]) -> Iterator[Spool | bytes]:
    for name, content in members.items():
        header = tarfile.TarInfo(name)
        header.size = describe_content(content)["size"]
        header.mode = modes.get(name, 0o600)
        header.mtime = int(time.time())
        yield from (header.tobuf(), content, bytes(-header.size % tarfile.BLOCKSIZE))
    yield bytes(2 * tarfile.BLOCKSIZE)


def _write_gzip_stream(archive: IO[bytes], path: Path, parts: Iterable[Spool | bytes]) -> None:
    """Join the parts in one gzip stream, since a browser drops any further stream. No spool is compressed again."""
    compressor = zlib.compressobj(wbits=-zlib.MAX_WBITS)
    crc = size = 0
    archive.write(_GZIP_HEADER)
    for part in parts:
        if isinstance(part, Spool):
            archive.write(compressor.flush(zlib.Z_FULL_FLUSH))  # later blocks then refer to no earlier bytes
            part.copy_to(archive, path)
            crc = part.extend_crc(crc)
            size += part.size
        else:
            archive.write(compressor.compress(part))
            crc = zlib.crc32(part, crc)
            size += len(part)
    archive.write(compressor.flush() + struct.pack("<II", crc, size % 2**32))


class ArchiveReader:
    """Reads an archive once, from front to back, and never further than its manifest allows.

    Everything raises CheckFailed for an archive that is not intact, and EnvironmentFault for a newer format or a failed read.
    """

    def __init__(self, path: Path, file: IO[bytes]) -> None:
        self._path = path
        _reject_uncompressed(path, file)
        file.seek(0)
        self._stream = gzip.GzipFile(fileobj=file)
        self._allowed = _MAX_HEADER
        with self._convert_errors():
            self._tar = tarfile.open(fileobj=cast(IO[bytes], self), mode="r|")  # noqa: SIM115 - the caller closes the file
            first = self._tar.next()
            if first is None or first.name != MANIFEST or first.size > _MAX_MANIFEST:
                raise ValueError(f"it does not begin with {MANIFEST}")
            stored = json.load(self._open_member(first))
            check_format(str(path), stored.get("format") if isinstance(stored, dict) else None, FORMAT)
            self.manifest = _parse_manifest(stored)

    def read(self, size: int) -> bytes:
        """Return the next bytes for `tarfile`, which would otherwise load a header of any size."""
        data = self._stream.read(size)
        self._allowed -= len(data)
        if self._allowed < 0:
            raise ValueError("it has more bytes than its manifest says")
        return data

    def read_members(self) -> Iterator[tuple[tarfile.TarInfo, Iterator[bytes]]]:
        """Yield each member with its content. Content that the caller leaves unread is checked too."""
        missing = dict(self.manifest.files)
        with self._convert_errors():
            while (member := self._tar.next()) is not None:
                entry = missing.pop(member.name, None)
                if entry is None:
                    raise ValueError(f"{member.name!r} is not in its manifest")
                if member.size != entry["size"]:
                    raise ValueError(f"{member.name!r} does not have the size that its manifest says")
                chunks = self._read_content(member, entry["sha256"])
                yield member, chunks
                for _ in chunks:
                    pass
            while self.read(_CHUNK):
                pass  # gzip checks its sum at the end
            if missing:
                raise ValueError(f"{min(missing)!r} is missing")
            if self._stream.tell() < self._tar.offset + 2 * tarfile.BLOCKSIZE:
                raise EOFError

    def _read_content(self, member: tarfile.TarInfo, sha256: str) -> Iterator[bytes]:
        hasher = hashlib.sha256()
        with self._convert_errors():
            content = self._open_member(member)
            while chunk := content.read(_CHUNK):
                hasher.update(chunk)
                yield chunk
            if hasher.hexdigest() != sha256:
                raise ValueError(f"{member.name!r} does not have the SHA-256 sum that its manifest says")

    def _open_member(self, member: tarfile.TarInfo) -> IO[bytes]:
        if not member.isreg() or member.issparse():
            raise ValueError(f"{member.name!r} is a link or a special file")
        self._allowed = member.size + _MAX_HEADER
        return cast(IO[bytes], self._tar.extractfile(member))

    @contextlib.contextmanager
    def _convert_errors(self) -> Iterator[None]:
        try:
            yield
        except (ValueError, RecursionError, EOFError, gzip.BadGzipFile, zlib.error, tarfile.TarError) as error:
            reason = "it is truncated" if isinstance(error, EOFError) else error
            hint = "If it was unpacked and packed again, use the original archive. Otherwise use another backup."
            raise CheckFailed(f"{self._path} is not an intact backup: {reason}.", hint) from None
        except OSError as error:
            raise file_error(self._path, error) from None


def _reject_uncompressed(path: Path, file: IO[bytes]) -> None:
    """Raise CheckFailed for a backup that is a plain tar archive. That begins with the name of its first member."""
    file.seek(0)
    if file.read(len(MANIFEST)) == MANIFEST.encode():
        hint = "Compress it again with gzip, and name the new file."
        raise CheckFailed(f"{path} was decompressed, which some browsers do after a download.", hint)


def _parse_manifest(stored: Any) -> Manifest:
    """Return the manifest in a JSON value, without the fields that later versions may add. Raises: ValueError."""
    for name, kind in get_type_hints(Manifest).items():
        value = stored.get(name) if isinstance(stored, dict) else None
        if type(value) is not (get_origin(kind) or kind) or (isinstance(value, list) and {*map(type, value)} - {str}):
            raise ValueError(f"its manifest has no valid `{name}`")
    manifest = Manifest(*(stored[field.name] for field in fields(Manifest)))
    for name, entry in manifest.files.items():
        if name not in {OUTPUT_FILE, TEXT_BLOCKS, CHECKPOINT} and not is_project_member(name):
            raise ValueError(f"the path {name!r} is not allowed in a backup")
        if not isinstance(entry, dict) or not isinstance(entry.get("size"), int) or "sha256" not in entry:
            raise ValueError(f"its manifest has no valid entry for {name!r}")
    needed = {OUTPUT_FILE, TEXT_BLOCKS, *(PROJECT + name for name in manifest.compose_files)}
    checks = {
        "files": manifest.compose_files and needed <= manifest.files.keys(),
        "engine": manifest.engine in ENGINES,
        "tag": re.fullmatch("[0-9a-f]{16}", manifest.tag),
        "revoked_keys": all(re.fullmatch("[0-9a-f]{64}", key) for key in manifest.revoked_keys),
    }
    for name, is_valid in checks.items():
        if not is_valid:
            raise ValueError(f"its manifest has no valid `{name}`")
    return manifest


def is_project_member(name: str) -> bool:
    """Return whether a member stays in the project's directory. Of `.votesync`, only the keys and the identity are allowed."""
    if not name.startswith(PROJECT) or "\0" in name or {"", ".", ".."} & set(name.split("/")):
        return False
    path = Path(name.removeprefix(PROJECT).lower())  # some file systems ignore the case
    paths = StatePaths.of(Path())
    return not path.is_relative_to(paths.root) or path == paths.cluster_id or paths.tls in path.parents
