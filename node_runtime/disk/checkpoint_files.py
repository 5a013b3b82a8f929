"""The checkpoints in a journal's directory, each named after its round (docs/internals/journal-format.md).

`<round>.checkpoint` is identical on every node. `<round>.index` is specific to this node: it stores where a replay resumes
after that round, and the journal positions of the rounds since the previous checkpoint. Renaming a checkpoint to `<round>.base`
atomically makes it the start of the log (invariant 92). Older files may then be deleted in any order.

`restart` and `restart.index` have the same formats. They are this node's restart point: a later round from which it can replay.
No other node sees it and no checkpoint is made from it, so checkpoints stay identical on all nodes (invariant 107).
"""

import hashlib
import re
from bisect import bisect_left
from collections.abc import Callable, Container, Iterator
from typing import NamedTuple

from node_runtime.disk.index import ResumePosition, RoundMap
from node_runtime.disk.storage import Storage, create_durably, is_unreadable, open_file, remove_if_exists, write_all
from node_runtime.errors import NewerFormatError, PeerProtocolError
from node_runtime.protocol.checkpoint import HEADER, SEAL_BYTES, Checkpoint, decode_head, head_size, is_newer, seal
from node_runtime.protocol.messages import Round

# File name extensions.
CHECKPOINT = "checkpoint"
BASE = "base"
INDEX = "index"

# File names of drafts, which are checkpoints that are not complete yet.
CREATED_DRAFT = "made.tmp"
FETCHED_DRAFT = "fetched.tmp"
REPAIR_DRAFT = "remade.tmp"

RESTART = "restart"
RESTART_INDEX = "restart.index"
_NAME = re.compile(rf"(\d{{12,}})\.({CHECKPOINT}|{BASE}|{INDEX})\Z")
SESSIONS_CHUNK = 768 * 1024  # a whole number of sessions


class CheckpointFile(NamedTuple):
    """An intact checkpoint on disk."""

    checkpoint: Checkpoint
    path: str
    sessions: range  # the byte range of the encoded sessions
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
    """The state of the log at a round after the newest checkpoint, and the positions of the rounds in between."""

    file: CheckpointFile
    resume: ResumePosition
    round_map: RoundMap


class CheckpointFiles:
    """The checkpoints of one journal. Every method may raise OSError."""

    def __init__(self, storage: Storage, directory: str, tag: bytes) -> None:
        self._storage = storage
        self.directory = directory
        self.tag = tag
        self.files: dict[int, CheckpointFile] = {}  # by round
        self.base: CheckpointFile | None = None  # None while the journal has every round
        self._indexed_rounds: list[int] = []  # the rounds that have an index, ascending
        self._cached_map = RoundMap()  # from the index that was read last
        self._indexes: dict[int, bytes] = {}  # the encoded indexes of `files`, kept to rewrite a damaged one
        self.unusable: list[int] = []  # the rounds of checkpoints that `load` had to skip
        self.has_restart_point = False

    @property
    def newest(self) -> CheckpointFile | None:
        """The newest checkpoint, from which the next start replays."""
        return self.files.get(max(self.files, default=0))

    @property
    def last_two(self) -> tuple[Round, ...]:
        """The rounds of the two newest checkpoints, the older one first."""
        return tuple([self.files[index].round for index in sorted(self.files)[-2:]])

    def path(self, index: int, kind: str) -> str:
        """Return the path of a round's checkpoint, base or index, whether it exists or not."""
        return f"{self.directory}/{_file_name(index, kind)}"

    # --- reading ---

    def list_rounds(self, kind: str) -> list[int]:
        """Return the rounds that have a file of this kind, intact or not, in ascending order."""
        matches = map(_NAME.match, self._storage.listdir(self.directory))
        return sorted(int(match[1]) for match in matches if match and match[2] == kind)

    def load(self, is_in_journal: Callable[[ResumePosition, Round | None], bool]) -> None:
        """Load the base and the two newest checkpoints, if they are intact and match the segments. Write nothing."""
        bases = self.list_rounds(BASE)[-1:]
        later = [index for index in self.list_rounds(CHECKPOINT)[-2:] if index > max(bases, default=0)]
        for index in bases + later:
            is_base = index in bases
            file = self.read_and_verify(self.path(index, BASE if is_base else CHECKPOINT))
            resume = self.resume_position(index)
            if file is not None and resume is not None and is_in_journal(resume, None if is_base else file.round):
                self.files[index] = file
                self._indexes[index] = self._read_file(self.path(index, INDEX))
            else:
                self.unusable.append(index)
        self.base = self.files.get(max(bases, default=0))

    def load_restart_point(self, is_in_journal: Callable[[ResumePosition, Round | None], bool]) -> RestartPoint | None:
        """Return the restart point if it is intact, follows the newest checkpoint and matches the segments."""
        path = f"{self.directory}/{RESTART}"
        decoded = RoundMap.decode(self._read_file(f"{self.directory}/{RESTART_INDEX}"))
        if decoded is None or self._storage.stat(path) is None:
            return None
        resume, round_map = decoded
        if round_map.floor != max(self.files, default=0):
            return None
        file = self.read_and_verify(path)
        if file is None or file.round.index != round_map.last or not is_in_journal(resume, file.round):
            return None
        self.has_restart_point = True
        return RestartPoint(file, resume, round_map)

    def read_and_verify(self, path: str) -> CheckpointFile | None:
        """Read a whole checkpoint and verify its seal. Return None if it is damaged or belongs to another cluster.

        Raises: NewerFormatError.
        """
        storage = self._storage
        hasher = hashlib.sha256()
        with open_file(storage, path) as handle:
            end = storage.fstat(handle).size - SEAL_BYTES
            for offset in range(0, end, SESSIONS_CHUNK):
                hasher.update(storage.pread(handle, min(SESSIONS_CHUNK, end - offset), offset))
            if end < HEADER.size or storage.pread(handle, SEAL_BYTES, end) != seal(hasher):
                return None
            header = storage.pread(handle, HEADER.size, 0)
            if is_newer(header):
                raise NewerFormatError(path)
            head = storage.pread(handle, min(head_size(header), end), 0)
        try:
            return CheckpointFile(decode_head(head, self.tag), path, range(len(head), end), seal(hasher))
        except PeerProtocolError:
            return None

    def read(self, file: CheckpointFile, offset: int, size: int) -> bytes:
        """Read bytes from a checkpoint, under its current name: it may have become the base meanwhile."""
        current = self.files.get(file.round.index, file)
        with open_file(self._storage, current.path) as handle:
            return self._storage.pread(handle, size, offset)

    def read_if_possible(self, file: CheckpointFile, offset: int, size: int) -> bytes:
        """Like `read`, but return no bytes if the file is missing or the disk cannot read it."""
        try:
            return self.read(file, offset, size)
        except OSError as error:
            if not is_unreadable(error):
                raise
            return b""

    def read_sessions(self, file: CheckpointFile) -> Iterator[bytes]:
        """Yield the encoded sessions of a checkpoint in chunks."""
        for offset in file.sessions[::SESSIONS_CHUNK]:
            yield self.read(file, offset, min(SESSIONS_CHUNK, file.sessions.stop - offset))

    def resume_position(self, index: int) -> ResumePosition | None:
        """Return where a replay resumes after a checkpoint, or None if its index is missing or damaged."""
        decoded = self._read_index(index)
        if decoded is None:
            return None
        resume, _ = decoded
        return resume

    def map_containing(self, index: int) -> RoundMap | None:
        """Return the map that covers a round before the newest checkpoint, or None if it is missing or damaged."""
        if not self._cached_map.covers(index):
            next_checkpoint = self._indexed_rounds[bisect_left(self._indexed_rounds, index)]
            decoded = self._read_index(next_checkpoint)
            self._cached_map = RoundMap() if decoded is None else decoded[1]
        return self._cached_map if self._cached_map.covers(index) else None

    def _read_index(self, index: int) -> tuple[ResumePosition, RoundMap] | None:
        return RoundMap.decode(self._indexes.get(index) or self._read_file(self.path(index, INDEX)))

    def _read_file(self, path: str) -> bytes:
        """Return all of a small file, or nothing if there is none."""
        info = self._storage.stat(path)
        if info is None:
            return b""
        with open_file(self._storage, path) as handle:
            return self._storage.pread(handle, info.size, 0)

    # --- writing ---

    def write_draft(self, draft: str, offset: int, data: bytes) -> None:
        """Write and fsync the next part of a draft. On an error, truncate the draft to free its space."""
        with open_file(self._storage, f"{self.directory}/{draft}", create=True) as handle:
            self._storage.truncate(handle, offset)
            try:
                write_all(self._storage, handle, data, offset)
                self._storage.fdatasync(handle)
            except OSError:
                self._storage.truncate(handle, 0)
                raise

    def publish(self, draft: CheckpointFile, encoded_index: bytes, kind: str) -> None:
        """Write a draft's index durably, then rename the draft. A checkpoint must never lack its index (invariant 92)."""
        self._storage.close(create_durably(self._storage, self.directory, _file_name(draft.round.index, INDEX), encoded_index))
        self.rename(draft, kind)
        self._indexed_rounds.append(draft.round.index)
        self._indexes[draft.round.index] = encoded_index

    def publish_restart_point(self, draft: CheckpointFile, encoded_index: bytes) -> None:
        """Make a complete draft the restart point. After a crash between the two steps, a start uses the checkpoint."""
        self._storage.close(create_durably(self._storage, self.directory, RESTART_INDEX, encoded_index))
        self._storage.rename(draft.path, f"{self.directory}/{RESTART}")
        self._storage.fsync_dir(self.directory)
        self.has_restart_point = True

    def replace(self, draft: CheckpointFile) -> None:
        """Replace a damaged checkpoint with a draft of the same round, if the checkpoint is still in use."""
        if draft.round.index in self.files:
            self._storage.rename(draft.path, self.files[draft.round.index].path)
            self._storage.fsync_dir(self.directory)

    def repair_index(self, index: int) -> bool:
        """Rewrite the index of a checkpoint if it is damaged. Return whether it was."""
        try:
            if self._read_file(self.path(index, INDEX)) == self._indexes[index]:
                return False
        except OSError as error:
            if not is_unreadable(error):
                raise
        self._storage.close(create_durably(self._storage, self.directory, _file_name(index, INDEX), self._indexes[index]))
        return True

    def rename(self, file: CheckpointFile, kind: str) -> None:
        """Durably rename a file to a checkpoint or to the base."""
        renamed = file._replace(path=self.path(file.round.index, kind))
        self._storage.rename(file.path, renamed.path)
        self._storage.fsync_dir(self.directory)
        self.files[file.round.index] = renamed
        if kind == BASE:
            self.base = renamed

    def drop_all_but_base(self) -> None:
        """Stop using all checkpoints except the base, so that the whole journal is replayed.

        Their files remain until `delete_unused` is called.
        """
        self.files = {} if self.base is None else {self.base.round.index: self.base}
        self._indexes = {index: self._indexes[index] for index in self.files}
        self.has_restart_point = False

    def mark_all_broken(self) -> None:
        """Rename all checkpoints and indexes to `.broken`. Called when no segment is left."""
        self.base = None
        self.drop_all_but_base()
        for name in filter(_NAME.match, self._storage.listdir(self.directory)):
            self._storage.rename(f"{self.directory}/{name}", f"{self.directory}/{name}.broken")
            self._storage.fsync_dir(self.directory)

    def delete_unused(self) -> None:
        """Delete the checkpoints that are not in use, and the indexes of rounds after the newest checkpoint."""
        newest = max(self.files, default=0)
        indexed = self.list_rounds(INDEX)
        unused = []
        for kind in (CHECKPOINT, BASE):
            unused += [self.path(index, kind) for index in self.list_rounds(kind) if index not in self.files]
        unused += [self.path(index, INDEX) for index in indexed if index > newest]
        for path in unused:
            self._storage.unlink(path)
        self._indexed_rounds = [index for index in indexed if index <= newest]
        if not self.has_restart_point:
            remove_if_exists(self._storage, f"{self.directory}/{RESTART_INDEX}")
            remove_if_exists(self._storage, f"{self.directory}/{RESTART}")

    def delete_obsolete_file(self, needed: Container[int]) -> bool:
        """Delete an old checkpoint that is not `needed`, or an index before the base. Return False if there is none."""
        base = 0 if self.base is None else self.base.round.index
        for index in sorted(self.files)[:-2]:
            if index != base and index not in needed:
                remove_if_exists(self._storage, self.files.pop(index).path)
                del self._indexes[index]
                return True
        if self._indexed_rounds and self._indexed_rounds[0] < base:
            remove_if_exists(self._storage, self.path(self._indexed_rounds.pop(0), INDEX))
            return True
        return False


def _file_name(index: int, kind: str) -> str:
    return f"{index:012d}.{kind}"
