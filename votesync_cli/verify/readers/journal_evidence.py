"""Reads a node's journal as evidence: its rounds, whether the file has the same bytes, and whether the journal is whole.

Journals are read read-only and without their lock. Memory: 25 bytes per round. If a journal is compacted, the hashes in
its base checkpoint replace the deleted rounds.
"""

import os
from array import array
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from node_runtime import platform
from node_runtime.disk.checkpoint_files import BASE, CHECKPOINT, CheckpointFile, CheckpointFiles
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
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.layout import STATE_NAME
from node_runtime.protocol.messages import DIGEST_SIZE, Round
from node_runtime.protocol.round_codec import decode_round, digest_of, file_bytes_of, peek_index_and_term
from votesync_cli.cluster.project.services import JOURNAL_DIR

_PAYLOAD_LENGTH = slice(8, 12)  # its position in the head of a frame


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


class NodeJournal:
    """One node's journal: digest and end of each round from `first` on, and whether the file has the same bytes there.

    Its length is the index of its last round. It proves that its node had no later rounds only if it `is_complete`.
    The bytes of each round are also written to `target`, at their offset. Rounds that the journal `known` has too are
    read and hashed, but not decoded and compared with the file a second time.
    """

    def __init__(self, file: int, data_dir: Path, target: BinaryIO | None = None, known: NodeJournal | None = None) -> None:
        self._file = file
        self._target = target
        self._known = known
        self.data_dir = data_dir
        self.node = -1
        self.damage = ""  # describes bytes that were corrupted after they were written
        self.gap = ""  # describes a part that cannot be read for another reason
        self.is_complete = False
        self.has_all_votes = False  # it still has every round that a node with this id voted for
        self.first_members: frozenset[int] = frozenset()
        self.first = 1
        self.base: Checkpoint | None = None
        self.checkpoints: list[CheckpointFile] = []
        self.digests = bytearray()
        self.ends = array("Q")
        self.matches_file = bytearray()  # for each round: 1 if the file has the same bytes
        self.decided = 0
        self.synced = 0
        self._mismatch: dict[int, tuple[int, bytes]] = {}  # by index, for the first round that differs from the file
        self._voters: dict[int, frozenset[int]] = {}  # by the index of the round that changed them

    def __len__(self) -> int:
        return self.first - 1 + len(self.matches_file)

    @property
    def owner(self) -> str:
        """The name of the journal's node, for messages."""
        return f"node {self.node}" if self.node >= 0 else self.data_dir.name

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
        self.checkpoints = list(files.files.values())
        if files.base is not None:
            self._start_at(files.base.checkpoint)
        for kind in (BASE, CHECKPOINT):
            for index in files.list_rounds(kind)[-2:]:
                if index not in files.files and files.read_and_verify(files.path(index, kind)) is None:
                    self.damage = self.damage or f"the checkpoint {files.path(index, kind)} is unreadable"

    def _start_at(self, base: Checkpoint) -> None:
        self.base = base
        self.first = self.decided = self.synced = base.round.index
        self._voters = {change.index: _voters_of(change) for change in base.changes}
        self._add(base.round)

    def _decode(self, encoded: bytes) -> Round | _KnownRound:
        """Return a round of this journal. Raises: PeerProtocolError."""
        known = self._known
        if known is not None:
            index, term = peek_index_and_term(encoded)
            digest = digest_of(encoded)
            if digest == known.digest(index) and known.matches_file[index - known.first] and index not in known._voters:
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
        if not fits and not self._mismatch:
            difference = next(index for index, byte in enumerate(actual) if byte != data[index])
            line_start = data.rfind(b"\n", 0, difference) + 1
            expected_line = data[line_start:].partition(b"\n")[0]
            self._mismatch[round_.index] = (round_.offset + difference, expected_line)
        if self._target is not None:
            self._target.seek(round_.offset)
            self._target.write(data)
        if round_.members:
            self._voters[round_.index] = _voters_of(round_)
        return fits

    def _truncate(self, after: int) -> None:
        """Remove the rounds after `after`, which were replaced."""
        count = after + 1 - self.first
        del self.digests[count * DIGEST_SIZE :]
        del self.ends[count:]
        del self.matches_file[count:]
        self._mismatch = {index: mismatch for index, mismatch in self._mismatch.items() if index <= after}
        self._voters = {index: voters for index, voters in self._voters.items() if index <= after}

    def digest(self, index: int) -> bytes:
        """Return the digest of a round, or empty bytes if the journal does not have it."""
        start = (index - self.first) * DIGEST_SIZE
        return bytes(self.digests[start : start + DIGEST_SIZE]) if start >= 0 else b""

    def end(self, index: int) -> int:
        """Return the offset at which a round ends in the file, or 0 for a round before `first`."""
        return self.ends[index - self.first] if index >= self.first else 0

    def voters(self, index: int) -> frozenset[int]:
        """Return the voters of a round. The set is empty if they are the initial members, which no round lists."""
        last_change = max((change for change in self._voters if change <= index), default=0)
        return self._voters.get(last_change, frozenset())

    def first_difference(self, index: int) -> tuple[int, bytes]:
        """Return the offset at which the file first differs from a round, and the expected line if it is known."""
        return self._mismatch.get(index, (self.end(index - 1), b""))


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
