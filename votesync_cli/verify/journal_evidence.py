"""Reads a node's journal as evidence: its rounds, whether the file has the same bytes, and whether the journal is whole.

Journals are read read-only and without their lock. Memory: 25 bytes per round. Where a journal is compacted, the hashes in
its base stand for the rounds that are gone.
"""

from __future__ import annotations

import os
from array import array
from collections.abc import Sequence
from pathlib import Path

from node_runtime import platform
from node_runtime.disk.checkpoint_files import BASE, CHECKPOINT, CheckpointFile, CheckpointFiles
from node_runtime.disk.data_dir import PROMISED_NAME
from node_runtime.disk.frames import FRAME_HEAD, FRAME_MAGIC, SEGMENT_HEADER, FrameReader, Owner, decode_promised, owner_of
from node_runtime.disk.replay import BEGINNING, End, Scan, segment_name, segment_numbers
from node_runtime.disk.storage import OsStorage, opened
from node_runtime.disk.term_file import STATE_NAME, read_slot
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import DIGEST_SIZE, Round
from node_runtime.protocol.round_codec import rendered
from votesync_cli.project.services import JOURNAL_DIR

_LENGTH = slice(8, 12)  # of the payload, in the head of a frame


class _ReadOnly(OsStorage):
    """The real disk, read-only."""

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> int:
        """Open for reading."""
        assert not create
        assert not exclusive
        return os.open(path, os.O_RDONLY | platform.BINARY)


class NodeJournal:
    """One node's journal: digest and end of each round from `first` on, and whether the file has the same bytes there.

    It covers the rounds up to its length. Only if it `is_whole` does it also prove that its node had no others.
    """

    def __init__(self, file: int, data_dir: Path) -> None:
        self._file = file
        self.data_dir = data_dir
        self.node = -1
        self.damage = ""  # bytes that were written and are wrong now
        self.gap = ""  # why a part cannot be read, if not for damage
        self.is_whole = False
        self.has_all_votes = False  # it still has every round that a node with this id voted for
        self.first_members: frozenset[int] = frozenset()
        self.first = 1
        self.base: Checkpoint | None = None
        self.checkpoints: list[CheckpointFile] = []
        self.digests = bytearray()
        self.ends = array("Q")
        self.fits = bytearray()
        self.decided = 0
        self.synced = 0
        self._unlike: dict[int, tuple[int, bytes]] = {}  # the first round that the file differs from
        self._voters: dict[int, frozenset[int]] = {}  # by the round that changed who they are

    def __len__(self) -> int:
        return self.first - 1 + len(self.fits)

    @property
    def owner(self) -> str:
        """Whose journal it is, for people."""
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
        promised = self._read_state(storage, owner)  # first, because a running node promises more all the time
        scan = Scan(storage, directory, owner, None, self.take)
        files = CheckpointFiles(storage, directory, owner.tag)
        self._read_checkpoints(files, scan)
        if files.base is None and files.listed(BASE):
            self.gap = "it begins with a checkpoint that cannot be read"
            return
        end = scan.replay(len(self), files.resume(len(self)) or BEGINNING)
        self.decided = min(self.decided, len(self))
        self.synced = min(max(self.synced, scan.synced), len(self))
        if end.segment:
            self.damage = self.damage or _find_damage(storage, scan.path(end.segment), owner, end, promised or 0)
        # A header before the end belongs to a segment that a patch or a checkpoint replaces.
        self.damage = self.damage or next((what for number, what in bad_headers.items() if number > end.segment), "")
        # The node may have begun the last segment after the end was read.
        if end.number < (promised or 0) or any(number > end.segment + bool(end.segment) for number in scan.segments):
            self.gap = f"the rounds after round {len(self):,} are missing"
        self.is_whole = promised is not None and not self.damage and not self.gap

    def _read_state(self, storage: OsStorage, owner: Owner) -> int | None:
        """Read the files beside the journal. Return the number of the last frame that it must have, None if unknown."""
        if (self.data_dir / STATE_NAME).is_file() and (slot := read_slot(storage, str(self.data_dir), owner.tag, owner.node)):
            self.first_members = slot.members or frozenset()
            self.has_all_votes = owner.node in self.first_members and not slot.state.recovering
        path = self.data_dir / PROMISED_NAME
        return decode_promised(owner.seed, path.read_bytes(), str(path)) if path.is_file() else None

    def _read_checkpoints(self, files: CheckpointFiles, scan: Scan) -> None:
        files.load(scan.can_resume)
        self.checkpoints = list(files.files.values())
        if files.base is not None:
            self._start_at(files.base.checkpoint)
        for kind in (BASE, CHECKPOINT):
            for index in files.listed(kind)[-2:]:
                if index not in files.files and files.examine(files.path(index, kind)) is None:
                    self.damage = self.damage or f"the checkpoint {files.path(index, kind)} is unreadable"

    def _start_at(self, base: Checkpoint) -> None:
        self.base = base
        self.first = self.decided = self.synced = base.round.index
        self._voters = {change.index: _voters_of(change) for change in base.changes}
        self._add(base.round)

    def take(self, after: int, rounds: Sequence[Round], decided: int) -> None:
        """One frame of the journal: `rounds` replace everything after round `after`."""
        if after < len(self):
            self._cut(after)
        for round_ in rounds:
            self._add(round_)
        self.decided = max(self.decided, decided)

    def _add(self, round_: Round) -> None:
        """The next round. The file may end inside it."""
        data = rendered(round_)
        actual = platform.read_at(self._file, len(data), round_.offset) if data else b""
        fits = data.startswith(actual)
        if not fits and not self._unlike:
            same = next((place for place, (a, b) in enumerate(zip(data, actual, strict=False)) if a != b), len(actual))
            line = data[data.rfind(b"\n", 0, same) + 1 :].split(b"\n", 1)[0]
            self._unlike[round_.index] = (round_.offset + same, line)
        if round_.members:
            self._voters[round_.index] = _voters_of(round_)
        self.digests += round_.digest
        self.ends.append(round_.end)
        self.fits.append(fits)

    def _cut(self, after: int) -> None:
        """Remove the rounds after `after`, which were replaced."""
        count = after + 1 - self.first
        del self.digests[count * DIGEST_SIZE :], self.ends[count:], self.fits[count:]
        self._unlike = {index: where for index, where in self._unlike.items() if index <= after}
        self._voters = {index: voters for index, voters in self._voters.items() if index <= after}

    def digest(self, index: int) -> bytes:
        """Of round `index`, empty where it has none."""
        start = (index - self.first) * DIGEST_SIZE
        return bytes(self.digests[start : start + DIGEST_SIZE]) if start >= 0 else b""

    def end(self, index: int) -> int:
        """Where round `index` ends in the file; 0 for one before the first."""
        return self.ends[index - self.first] if index >= self.first else 0

    def voters(self, index: int) -> frozenset[int]:
        """Who voted on round `index`; empty where that is the first members, whom no round lists."""
        return self._voters.get(max((change for change in self._voters if change <= index), default=0), frozenset())

    def unlike(self, index: int) -> tuple[int, bytes]:
        """(offset, the line as it should be) where the file first differs in round `index`, as far as that is known."""
        return self._unlike.get(index, (self.end(index - 1), b""))


def _voters_of(round_: Round) -> frozenset[int]:
    return frozenset(member.seat for member in round_.members if member.voter)


def _read_headers(storage: OsStorage, directory: str) -> tuple[Owner | None, dict[int, str]]:
    """Return the owner that the segments name, and a description of each damaged header, by segment."""
    found = None
    damaged = {}
    for number in segment_numbers(storage, directory):
        path = f"{directory}/{segment_name(number)}"
        with opened(storage, path) as handle:
            header = storage.pread(handle, SEGMENT_HEADER, 0)
        owner = owner_of(header, path)
        if owner is None and len(header) == SEGMENT_HEADER and any(header):
            damaged[number] = f"the header of {path} is unreadable"
        found = found or owner
    return found, damaged


def _find_damage(storage: OsStorage, path: str, owner: Owner, end: End, promised: int) -> str:
    """Describe the damage at which the reading of a segment ended; nothing for its end, a torn write or a truncated file."""
    with opened(storage, path) as handle:
        size = storage.info(handle).size
        has_later_frame = FrameReader(storage, handle, size, owner.seed).has_frame(end.offset, end.number + 1)
        if FrameReader(storage, handle, size, owner.seed).frame_at(end.offset) is not None:
            return ""  # the node has just written it
        head = storage.pread(handle, FRAME_HEAD, end.offset)
        is_longer = head.startswith(FRAME_MAGIC) and end.offset + FRAME_HEAD + int.from_bytes(head[_LENGTH], "little") > size
        is_truncated = len(head) < FRAME_HEAD or (is_longer and any(storage.pread(handle, FRAME_HEAD, size - FRAME_HEAD)))
    if has_later_frame or (promised > end.number and any(head) and not is_truncated):
        return f"{path} is unreadable from byte {end.offset:,} on"
    return ""
