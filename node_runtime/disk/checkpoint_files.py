"""The checkpoints in a journal's directory, each named after its round (docs/CHECKPOINTS.md).

`<round>.checkpoint` is the same on every node. `<round>.index` is this node's own: where the journal goes on behind that
round, and where it has the rounds since the checkpoint before. Renaming a checkpoint to `<round>.base` is the one step that
makes the log begin there (rule 92); whatever is older may then be deleted in any order.

`restart` and `restart.index` have the same formats. They are this node's restart point: a later round from which a start can
replay. No other node sees it and no checkpoint is made from it, so checkpoints stay the same on all nodes (rule 107).
"""

from __future__ import annotations

import hashlib
import re
from bisect import bisect_left
from collections.abc import Callable, Container, Iterator
from typing import NamedTuple

from node_runtime.disk.index import Resume, RoundMap
from node_runtime.disk.storage import Storage, create_durably, is_unreadable, opened, remove, write_all
from node_runtime.errors import NewerFormatError, PeerProtocolError
from node_runtime.protocol.checkpoint import HEADER, SEAL_BYTES, Checkpoint, decode_head, head_size, is_newer, seal
from node_runtime.protocol.messages import Round

CHECKPOINT, BASE, INDEX = "checkpoint", "base", "index"
MADE, FETCHED, REMADE = "made.tmp", "fetched.tmp", "remade.tmp"  # drafts: checkpoints that are not complete yet
RESTART, RESTART_INDEX = "restart", "restart.index"
_NAME = re.compile(rf"(\d{{12,}})\.({CHECKPOINT}|{BASE}|{INDEX})\Z")
SESSIONS_CHUNK = 768 * 1024  # a whole number of sessions


class CheckpointFile(NamedTuple):
    """A sound checkpoint on the disk."""

    checkpoint: Checkpoint
    path: str
    sessions: range  # where they are in the file
    seal: bytes

    @property
    def round(self) -> Round:
        """The last round that it covers."""
        return self.checkpoint.round

    @property
    def size(self) -> int:
        """The size of the file."""
        return self.sessions.stop + SEAL_BYTES


class RestartPoint(NamedTuple):
    """The state of the log at a round after the newest checkpoint, and where the journal has the rounds in between."""

    file: CheckpointFile
    resume: Resume
    rounds: RoundMap


class CheckpointFiles:
    """The checkpoints of one journal. Every method may raise OSError."""

    def __init__(self, storage: Storage, directory: str, tag: bytes) -> None:
        self._storage = storage
        self.directory = directory
        self.tag = tag
        self.files: dict[int, CheckpointFile] = {}  # by round
        self.base: CheckpointFile | None = None  # None while the journal has every round
        self._indexed: list[int] = []  # the rounds that have an index, ascending
        self._open_map = RoundMap()  # of the index that was read last
        self._indexes: dict[int, bytes] = {}  # of the `files`, so that a damaged one can be written again
        self.unusable: list[int] = []  # the rounds of checkpoints that `load` had to pass over
        self.has_restart_point = False

    @property
    def newest(self) -> CheckpointFile | None:
        """The one that a start begins with."""
        return self.files.get(max(self.files, default=0))

    @property
    def last_two(self) -> tuple[Round, ...]:
        """The rounds of the two newest, the older one first."""
        return tuple([self.files[index].round for index in sorted(self.files)[-2:]])

    def path(self, index: int, kind: str) -> str:
        """Where the file of a round is, or would be."""
        return f"{self.directory}/{_name(index, kind)}"

    # --- reading ---

    def listed(self, kind: str) -> list[int]:
        """The rounds that have a file of this kind, sound or not, ascending."""
        matches = map(_NAME.match, self._storage.listdir(self.directory))
        return sorted(int(match[1]) for match in matches if match and match[2] == kind)

    def load(self, is_in_journal: Callable[[Resume, Round | None], bool]) -> None:
        """Find the base and the two newest checkpoints, if they are sound and fit the segments; changes nothing."""
        bases = self.listed(BASE)[-1:]
        later = [index for index in self.listed(CHECKPOINT)[-2:] if index > max(bases, default=0)]
        for index in bases + later:
            file, resume = self.examine(self.path(index, BASE if index in bases else CHECKPOINT)), self.resume(index)
            if file is not None and resume is not None and is_in_journal(resume, None if index in bases else file.round):
                self.files[index] = file
                self._indexes[index] = self._read_file(self.path(index, INDEX))
            else:
                self.unusable.append(index)
        self.base = self.files.get(max(bases, default=0))

    def load_restart_point(self, is_in_journal: Callable[[Resume, Round | None], bool]) -> RestartPoint | None:
        """Return the restart point if it is sound, follows the newest checkpoint and fits the segments."""
        path = f"{self.directory}/{RESTART}"
        content = RoundMap.decode(self._read_file(f"{self.directory}/{RESTART_INDEX}"))
        if content is None or self._storage.info_at(path) is None:
            return None
        resume, rounds = content
        file = self.examine(path) if rounds.floor == max(self.files, default=0) else None
        if file is None or file.round.index != rounds.last or not is_in_journal(resume, file.round):
            return None
        self.has_restart_point = True
        return RestartPoint(file, resume, rounds)

    def examine(self, path: str) -> CheckpointFile | None:
        """Read a checkpoint from end to end; None if it is damaged or another cluster's.

        Raises: NewerFormatError.
        """
        storage, content = self._storage, hashlib.sha256()
        with opened(storage, path) as handle:
            end = storage.info(handle).size - SEAL_BYTES
            for offset in range(0, end, SESSIONS_CHUNK):
                content.update(storage.pread(handle, min(SESSIONS_CHUNK, end - offset), offset))
            if end < HEADER.size or storage.pread(handle, SEAL_BYTES, end) != seal(content):
                return None
            header = storage.pread(handle, HEADER.size, 0)
            if is_newer(header):
                raise NewerFormatError(path)
            head = storage.pread(handle, min(head_size(header), end), 0)
        try:
            return CheckpointFile(decode_head(head, self.tag), path, range(len(head), end), seal(content))
        except PeerProtocolError:
            return None

    def read(self, file: CheckpointFile, offset: int, size: int) -> bytes:
        """Some bytes of a checkpoint, which may have become the base meanwhile."""
        with opened(self._storage, self.files.get(file.round.index, file).path) as handle:
            return self._storage.pread(handle, size, offset)

    def read_if_possible(self, file: CheckpointFile, offset: int, size: int) -> bytes:
        """Return what `read` does, or nothing if the file is gone or the disk cannot read it."""
        try:
            return self.read(file, offset, size)
        except OSError as error:
            if not is_unreadable(error):
                raise
            return b""

    def sessions(self, file: CheckpointFile) -> Iterator[bytes]:
        """The sessions of a checkpoint, many at a time."""
        for offset in file.sessions[::SESSIONS_CHUNK]:
            yield self.read(file, offset, min(SESSIONS_CHUNK, file.sessions.stop - offset))

    def resume(self, index: int) -> Resume | None:
        """Where the journal goes on behind a checkpoint; None if its index is missing or damaged."""
        content = self._read_index(index)
        return None if content is None else content[0]

    def map_of(self, index: int) -> RoundMap | None:
        """The map that has a round which is older than the newest checkpoint; None if it is missing or damaged."""
        if not self._open_map.has(index):
            content = self._read_index(self._indexed[bisect_left(self._indexed, index)])
            self._open_map = RoundMap() if content is None else content[1]
        return self._open_map if self._open_map.has(index) else None

    def _read_index(self, index: int) -> tuple[Resume, RoundMap] | None:
        return RoundMap.decode(self._indexes.get(index) or self._read_file(self.path(index, INDEX)))

    def _read_file(self, path: str) -> bytes:
        """Return all of a small file, or nothing if there is none."""
        info = self._storage.info_at(path)
        if info is None:
            return b""
        with opened(self._storage, path) as handle:
            return self._storage.pread(handle, info.size, 0)

    # --- writing ---

    def write_draft(self, draft: str, offset: int, data: bytes) -> None:
        """Write the next part of a draft and fsync it; a draft that cannot be finished gives its room back."""
        with opened(self._storage, f"{self.directory}/{draft}", create=True) as handle:
            self._storage.truncate(handle, offset)
            try:
                write_all(self._storage, handle, data, offset)
                self._storage.fdatasync(handle)
            except OSError:
                self._storage.truncate(handle, 0)
                raise

    def publish(self, draft: CheckpointFile, index: bytes, kind: str) -> None:
        """Give a complete draft its name, once its index is durable (rule 92)."""
        self._storage.close(create_durably(self._storage, self.directory, _name(draft.round.index, INDEX), index))
        self.rename(draft, kind)
        self._indexed.append(draft.round.index)
        self._indexes[draft.round.index] = index

    def publish_restart_point(self, draft: CheckpointFile, index: bytes) -> None:
        """Make a complete draft the restart point. After a crash between the two steps, a start uses the checkpoint."""
        self._storage.close(create_durably(self._storage, self.directory, RESTART_INDEX, index))
        self._storage.rename(draft.path, f"{self.directory}/{RESTART}")
        self._storage.fsync_dir(self.directory)
        self.has_restart_point = True

    def replace(self, draft: CheckpointFile) -> None:
        """Put a draft in place of the damaged checkpoint of the same round, if that is still in use."""
        if draft.round.index in self.files:
            self._storage.rename(draft.path, self.files[draft.round.index].path)
            self._storage.fsync_dir(self.directory)

    def restore_index(self, index: int) -> bool:
        """Write the index of a checkpoint again if it is damaged. Returns whether that was necessary."""
        try:
            if self._read_file(self.path(index, INDEX)) == self._indexes[index]:
                return False
        except OSError as error:
            if not is_unreadable(error):
                raise
        self._storage.close(create_durably(self._storage, self.directory, _name(index, INDEX), self._indexes[index]))
        return True

    def rename(self, file: CheckpointFile, kind: str) -> None:
        """Make a file a checkpoint, or the base."""
        renamed = file._replace(path=self.path(file.round.index, kind))
        self._storage.rename(file.path, renamed.path)
        self._storage.fsync_dir(self.directory)
        self.files[file.round.index] = renamed
        if kind == BASE:
            self.base = renamed

    def forget_all_but_base(self) -> None:
        """The journal has to be replayed from its beginning; `tidy` deletes what is forgotten."""
        self.files = {} if self.base is None else {self.base.round.index: self.base}
        self._indexes = {index: self._indexes[index] for index in self.files}
        self.has_restart_point = False

    def set_aside(self) -> None:
        """No segment is left: keep all files as `.broken`, like the segments."""
        self.base = None
        self.forget_all_but_base()
        for name in filter(_NAME.match, self._storage.listdir(self.directory)):
            self._storage.rename(f"{self.directory}/{name}", f"{self.directory}/{name}.broken")
            self._storage.fsync_dir(self.directory)

    def tidy(self) -> None:
        """Delete checkpoints that are not in use, and indexes that lead past the newest."""
        newest, indexed = max(self.files, default=0), self.listed(INDEX)
        unused = [
            self.path(index, kind) for kind in (CHECKPOINT, BASE) for index in self.listed(kind) if index not in self.files
        ]
        for path in unused + [self.path(index, INDEX) for index in indexed if index > newest]:
            self._storage.unlink(path)
        self._indexed = [index for index in indexed if index <= newest]
        if not self.has_restart_point:
            remove(self._storage, f"{self.directory}/{RESTART_INDEX}")
            remove(self._storage, f"{self.directory}/{RESTART}")

    def delete_one(self, needed: Container[int]) -> bool:
        """Delete an old checkpoint that is not `needed`, or an index before the base; False if there is none."""
        base = 0 if self.base is None else self.base.round.index
        for index in sorted(self.files)[:-2]:
            if index != base and index not in needed:
                remove(self._storage, self.files.pop(index).path)
                del self._indexes[index]
                return True
        if self._indexed and self._indexed[0] < base:
            remove(self._storage, self.path(self._indexed.pop(0), INDEX))
            return True
        return False


def _name(index: int, kind: str) -> str:
    return f"{index:012d}.{kind}"
