"""Reads a node's journal as evidence: its rounds, whether the file has the same bytes, and whether the journal is whole.

Journals are read read-only and without their lock. Memory: 25 bytes per round. If a journal is compacted, the hashes in
its base checkpoint replace the deleted rounds.
"""

from __future__ import annotations

import hashlib
import os
from array import array
from collections.abc import MutableSequence, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node_runtime import platform
from node_runtime.disk.checkpoint_files import BASE, CHECKPOINT, CheckpointFiles
from node_runtime.disk.data_dir import WATERMARK_NAME
from node_runtime.disk.frames import (
    FRAME_HEADER_BYTES,
    FRAME_MAGIC,
    SEGMENT_HEADER_BYTES,
    FrameReader,
    JournalOwner,
    decode_watermark,
    read_segment_owner,
)
from node_runtime.disk.replay import JOURNAL_START, JournalEnd, JournalScan, list_segments, segment_name
from node_runtime.disk.state_file import read_slot
from node_runtime.disk.storage import OsStorage, open_file
from node_runtime.errors import JournalError
from node_runtime.protocol.checkpoint import Checkpoint, HashedRange
from node_runtime.protocol.layout import STATE_NAME
from node_runtime.protocol.messages import DIGEST_SIZE, Round
from node_runtime.protocol.round_codec import decode_round, digest_of, file_bytes_of, peek_index_and_term
from votesync_cli.cluster.project.services import JOURNAL_DIR

_PAYLOAD_LENGTH = slice(8, 12)  # its position in the head of a frame
_READ_ATTEMPTS = 3  # a running node may delete old files while its journal is read


class _ReadOnly(OsStorage):
    """The real disk, read-only."""

    def open(self, path: str, *, create: bool = False) -> int:
        """Open for reading."""
        assert not create
        return os.open(path, os.O_RDONLY | platform.O_BINARY)


@dataclass(slots=True)
class _KnownRound:
    """A round with the same digest as one that was decoded from another journal, and that the file has."""

    index: int
    term: int
    digest: bytes
    end: int


class StoredCheckpoint(NamedTuple):
    """A checkpoint of a `round`. `spacing` is a hash of the rounds at which it and the earlier ones were taken."""

    round: int
    spacing: bytes
    seal: bytes


@dataclass(eq=False)
class NodeJournal:
    """One node's journal: digest and end of each round from `first` on, and whether the file has the same bytes there.

    Its length is the index of its last round. It proves that its node had no later rounds only if it `is_complete`.
    """

    data_dir: Path
    node: int = -1
    damage: str = ""  # describes bytes that were corrupted after they were written
    gap: str = ""  # describes a part that cannot be read for another reason
    is_complete: bool = False
    has_all_votes: bool = False  # it still has every round that a node with this id voted for
    first_members: frozenset[int] = frozenset()
    first: int = 1
    base: list[HashedRange] | None = None  # if it is compacted: the hashes of the file up to round `first`
    checkpoints: list[StoredCheckpoint] = field(default_factory=list)
    digests: bytearray = field(default_factory=bytearray)
    ends: MutableSequence[int] = field(default_factory=lambda: array("Q"))
    matches_file: bytearray = field(default_factory=bytearray)  # for each round: 1 if the file has the same bytes
    decided: int = 0
    synced: int = 0
    mismatch: dict[int, tuple[int, bytes]] = field(default_factory=dict)  # by index, for the first round that differs
    voter_changes: dict[int, frozenset[int]] = field(default_factory=dict)  # by the index of their round

    def __len__(self) -> int:
        return self.first - 1 + len(self.matches_file)

    @property
    def owner(self) -> str:
        """The name of the journal's node, for messages."""
        return f"node {self.node}" if self.node >= 0 else self.data_dir.name

    def digest(self, index: int) -> bytes:
        """Return the digest of a round, or empty bytes if the journal does not have it."""
        start = (index - self.first) * DIGEST_SIZE
        return bytes(self.digests[start : start + DIGEST_SIZE]) if start >= 0 else b""

    def end(self, index: int) -> int:
        """Return the offset at which a round ends in the file, or 0 for a round before `first`."""
        return self.ends[index - self.first] if index >= self.first else 0

    def voters(self, index: int) -> frozenset[int]:
        """Return the voters of a round. The set is empty if they are the initial members, which no round lists."""
        last_change = max((change for change in self.voter_changes if change <= index), default=0)
        return self.voter_changes.get(last_change, frozenset())

    def first_difference(self, index: int) -> tuple[int, bytes]:
        """Return the offset at which the file first differs from a round, and the expected line if it is known."""
        return self.mismatch.get(index, (self.end(index - 1), b""))


class JournalReader(NodeJournal):
    """Reads a journal, and compares it with the open `file`. The bytes of each round are also written to `target`.

    Rounds that the journal `known` has too are read and hashed, but not decoded and compared with the file a second time.
    """

    def __init__(self, file: int, data_dir: Path, target: BinaryIO | None = None, known: NodeJournal | None = None) -> None:
        super().__init__(data_dir)
        self._file = file
        self._target = target
        self._known = known

    def read(self) -> None:
        """Read as much as can be read.

        Raises: JournalError, OSError.
        """
        storage = _ReadOnly()
        directory = str(self.data_dir / JOURNAL_DIR)
        owner, bad_headers = _read_headers(storage, directory)
        if owner is None:
            self.damage = next(iter(bad_headers.values()), "")
            self.gap = "it has no readable segment"
            return
        self.node = owner.node
        promised = self._read_state(storage, owner)  # before the segments, because a running node keeps raising it
        scan = JournalScan(storage, directory, owner, None, self.apply_frame, self._decode)
        files = CheckpointFiles(storage, directory, owner.tag)
        self._read_checkpoints(files, scan)
        if files.base is None and files.list_rounds(BASE):
            self.gap = "it begins with a checkpoint that cannot be read"
            return
        end = scan.replay(len(self), files.resume_position(len(self)) or JOURNAL_START)
        self.decided = min(self.decided, len(self))
        self.synced = min(max(self.synced, scan.synced), len(self))
        if end.segment and not self.damage:
            self.damage = _find_damage(storage, scan.path(end.segment), owner, end, promised or 0)
        if not self.damage:
            # A bad header before the end does not matter: a patch or a checkpoint replaces its segment.
            self.damage = next((damage for number, damage in bad_headers.items() if number > end.segment), "")
        # The node may have begun one more segment after the end was read.
        last_expected_segment = end.segment + 1 if end.segment else 0
        if end.frame_number < (promised or 0) or any(number > last_expected_segment for number in scan.segments):
            self.gap = f"the rounds after round {len(self):,} are missing"
        self.is_complete = promised is not None and not self.damage and not self.gap

    def _read_state(self, storage: OsStorage, owner: JournalOwner) -> int | None:
        """Read the files beside the journal. Return the number of the last frame that it must have, None if unknown."""
        if (self.data_dir / STATE_NAME).is_file() and (slot := read_slot(storage, str(self.data_dir), owner.tag, owner.node)):
            self.first_members = slot.members or frozenset()
            self.has_all_votes = owner.node in self.first_members and not slot.state.recovering
        path = self.data_dir / WATERMARK_NAME
        if not path.is_file():
            return None
        return decode_watermark(owner.checksum_seed, path.read_bytes(), str(path))

    def _read_checkpoints(self, files: CheckpointFiles, scan: JournalScan[Round | _KnownRound]) -> None:
        files.load(scan.can_resume)
        for file in files.files.values():
            rounds = array("Q", [span.last for span in file.checkpoint.hashed_ranges()])
            self.checkpoints.append(StoredCheckpoint(file.round.index, hashlib.sha256(rounds).digest(), file.seal))
        if files.base is not None:
            self._start_at(files.base.checkpoint)
        for kind in (BASE, CHECKPOINT):
            for index in files.list_rounds(kind)[-2:]:
                if index not in files.files and files.read_and_verify(files.path(index, kind)) is None:
                    self.damage = self.damage or f"the checkpoint {files.path(index, kind)} is unreadable"

    def _start_at(self, base: Checkpoint) -> None:
        self.base = list(base.hashed_ranges())
        self.first = self.decided = self.synced = base.round.index
        self.voter_changes = {change.index: _voters_of(change) for change in base.changes}
        self._add(base.round)

    def _decode(self, encoded: bytes) -> Round | _KnownRound:
        """Return a round of this journal. Raises: PeerProtocolError."""
        known = self._known
        if known is not None:
            index, term = peek_index_and_term(encoded)
            digest = digest_of(encoded)
            if digest == known.digest(index) and known.matches_file[index - known.first] and index not in known.voter_changes:
                return _KnownRound(index, term, digest, known.end(index))
        return decode_round(encoded)

    def apply_frame(self, after: int, rounds: Sequence[Round | _KnownRound], decided: int) -> None:
        """Apply one frame of the journal: `rounds` replace everything after round `after`."""
        if after < len(self):
            self._truncate(after)
        for round_ in rounds:
            self._add(round_)
        self.decided = max(self.decided, decided)

    def _add(self, round_: Round | _KnownRound) -> None:
        """Add the next round."""
        self.digests += round_.digest
        self.ends.append(round_.end)
        self.matches_file.append(isinstance(round_, _KnownRound) or self._add_content(round_))

    def _add_content(self, round_: Round) -> bool:
        """Add the members and the bytes of a round. Return whether the file has these bytes, or ends inside them."""
        data = file_bytes_of(round_)
        actual = platform.read_at(self._file, len(data), round_.offset) if data else b""
        fits = data.startswith(actual)
        if not fits and not self.mismatch:
            difference = next(index for index, byte in enumerate(actual) if byte != data[index])
            line_start = data.rfind(b"\n", 0, difference) + 1
            expected_line = data[line_start:].partition(b"\n")[0]
            self.mismatch[round_.index] = (round_.offset + difference, expected_line)
        if self._target is not None:
            self._target.seek(round_.offset)
            self._target.write(data)
        if round_.members:
            self.voter_changes[round_.index] = _voters_of(round_)
        return fits

    def _truncate(self, after: int) -> None:
        """Remove the rounds after `after`, which were replaced."""
        count = after + 1 - self.first
        del self.digests[count * DIGEST_SIZE :]
        del self.ends[count:]
        del self.matches_file[count:]
        self.mismatch = {index: mismatch for index, mismatch in self.mismatch.items() if index <= after}
        self.voter_changes = {index: voters for index, voters in self.voter_changes.items() if index <= after}


def read_journal(file: int, data_dir: Path, target: BinaryIO | None = None, known: NodeJournal | None = None) -> NodeJournal:
    """Read a journal as `JournalReader` does. If that fails, the result has no rounds, and its `gap` is the reason."""
    for _ in range(_READ_ATTEMPTS):
        journal = JournalReader(file, data_dir, target, known)
        try:
            journal.read()
        except (JournalError, OSError) as error:
            reason = str(error)
        else:
            return journal
    return NodeJournal(data_dir, gap=reason)


def read_journals(file: int, data_dirs: Sequence[Path]) -> list[NodeJournal]:
    """Read the journals of all nodes, and compare them with an open file."""
    journals: list[NodeJournal] = []
    for data_dir in data_dirs:
        fullest = max(journals, key=lambda journal: len(journal.ends), default=None)
        journals.append(read_journal(file, data_dir, known=fullest))
    return journals


def read_journals_of(path: Path, inode: int, data_dirs: Sequence[Path]) -> list[NodeJournal]:
    """Like `read_journals`, for a process that has not opened the file. Raises: OSError.

    Return none if the path does not lead to that file in this process, as `/dev/stdin` and `/dev/fd/7` do not.
    """
    if not path.exists() or path.stat().st_ino != inode:
        return []
    with path.open("rb", buffering=0) as file:
        return read_journals(file.fileno(), data_dirs)


def _voters_of(round_: Round) -> frozenset[int]:
    return frozenset(member.node_id for member in round_.members if member.voter)


def _read_headers(storage: OsStorage, directory: str) -> tuple[JournalOwner | None, dict[int, str]]:
    """Return the owner that the segments name, and a description of each damaged header, by segment."""
    found_owner = None
    damaged = {}
    for number in list_segments(storage, directory):
        path = f"{directory}/{segment_name(number)}"
        with open_file(storage, path) as handle:
            header = storage.pread(handle, SEGMENT_HEADER_BYTES, 0)
        owner = read_segment_owner(header, path)
        if owner is None and len(header) == SEGMENT_HEADER_BYTES and any(header):
            damaged[number] = f"the header of {path} is unreadable"
        found_owner = found_owner or owner
    return found_owner, damaged


def _find_damage(storage: OsStorage, path: str, owner: JournalOwner, end: JournalEnd, promised: int) -> str:
    """Describe the damage that stopped the reading of a segment. Return "" for its end, a torn write or a truncated file."""
    with open_file(storage, path) as handle:
        size = storage.fstat(handle).size
        has_later_frame = FrameReader(storage, handle, size, owner.checksum_seed).has_frame(end.offset, end.frame_number + 1)
        if FrameReader(storage, handle, size, owner.checksum_seed).frame_at(end.offset) is not None:
            return ""  # the node has just written it
        head = storage.pread(handle, FRAME_HEADER_BYTES, end.offset)
        frame_end = end.offset + FRAME_HEADER_BYTES + int.from_bytes(head[_PAYLOAD_LENGTH], "little")
        exceeds_file = head.startswith(FRAME_MAGIC) and frame_end > size
        is_truncated = len(head) < FRAME_HEADER_BYTES or (
            exceeds_file and any(storage.pread(handle, FRAME_HEADER_BYTES, size - FRAME_HEADER_BYTES))
        )
    if has_later_frame or (promised > end.frame_number and any(head) and not is_truncated):
        return f"{path} is unreadable from byte {end.offset:,} on"
    return ""
