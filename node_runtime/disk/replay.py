"""Replays a journal: reads every intact frame in order, then classifies what follows the last one.

- Torn: leftover bytes after the watermark, with no intact frame among them. This is a write that was interrupted before it was
  acknowledged, so it may be removed (invariant 20).
- Corrupt: a frame up to the watermark is broken or missing, an intact frame follows a broken one, or the watermark is
  unreadable. The node must fetch the rounds again from the others (invariant 21).
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from enum import Enum
from typing import NamedTuple, Protocol

from node_runtime.disk.checkpoint_files import BASE, CheckpointFile, CheckpointFiles
from node_runtime.disk.frames import SEGMENT_HEADER_BYTES, Frame, FrameReader, JournalOwner, read_first_frame_number
from node_runtime.disk.index import ResumePosition, RoundMap
from node_runtime.disk.patches import Patch, PatchFiles
from node_runtime.disk.storage import Storage, create_durably, open_file, write_all, write_zeros
from node_runtime.errors import LOST_JOURNAL_HINT, JournalError, PeerProtocolError
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import Round
from node_runtime.protocol.round_codec import read_rounds
from node_runtime.protocol.wire import Reader

_NAME = re.compile(r"(\d{8})\.log\Z")
_COPY_BYTES = 1024 * 1024

OnFrame = Callable[[int, Sequence[Round], int], None]
"""Called for each intact frame with (after, rounds, decided): the rounds replace everything after round `after`."""
OnCheckpoint = Callable[[Checkpoint, Iterable[bytes], Round | None], None]
"""Called before any frame with the checkpoint that a replay begins with, its sessions, and the base of a compacted log."""


class _IdentifiedRound(Protocol):
    """What a replay needs of a round."""

    @property
    def index(self) -> int: ...

    @property
    def term(self) -> int: ...

    @property
    def digest(self) -> bytes: ...


class TailState(Enum):
    """The state of the bytes after the last intact frame."""

    CLEAN = "clean"
    TORN = "torn"
    CORRUPT = "corrupt"


class JournalEnd(NamedTuple):
    """The end of the intact part: its last frame's number, and the position after it. Segment 0 means that it is empty."""

    frame_number: int
    segment: int
    offset: int
    unsynced_offset: int  # offset in `segment` from which frames are not known to be fsynced


JOURNAL_START = ResumePosition(1, SEGMENT_HEADER_BYTES, 1)
NO_SEGMENTS = JournalEnd(0, 0, 0, 0)


def segment_name(number: int) -> str:
    """Return the file name of a segment, such as `00000001.log`."""
    return f"{number:08d}.log"


def list_segments(storage: Storage, directory: str) -> list[int]:
    """Return the numbers of the segments in a directory, in ascending order.

    Raises: OSError.
    """
    return sorted(int(match[1]) for match in map(_NAME.match, storage.listdir(directory)) if match)


def _resume_after(files: CheckpointFiles, file: CheckpointFile | None) -> ResumePosition:
    """Return where a replay resumes after a checkpoint, or the start of the journal if that is not known."""
    if file is None:
        return JOURNAL_START
    return files.resume_position(file.round.index) or JOURNAL_START


class JournalScan[Decoded: _IdentifiedRound]:
    """One pass over the segments. It passes the rounds, as `decode` returns them, to a callback and builds a `RoundMap`."""

    def __init__(
        self,
        storage: Storage,
        directory: str,
        owner: JournalOwner,
        watermark: int | None,
        on_frame: Callable[[int, Sequence[Decoded], int], None],
        decode: Callable[[bytes], Decoded],
    ) -> None:
        self._storage = storage
        self._directory = directory
        self._owner = owner
        self._watermark = watermark
        self._on_frame = on_frame
        self._decode = decode
        self._last_frame = 0
        self._unsynced_offset: int | None = None
        self.round_map = RoundMap()
        self.synced = 0  # the last round that a frame reports as fsynced in the shared file
        self.term = 0  # the term of the last round that was replayed
        self.first_needed_segment = 1  # the segment in which the log begins
        self.segments = list_segments(storage, directory)
        self.patches = PatchFiles(storage, directory, owner)
        self.patches.load()
        self._floor = 0  # the rounds up to this one are covered by a checkpoint or a patch
        self._decided = 0
        self._parent_digests = {patch.after: b"" for patch in self.patches.patches}  # digests of the rounds that patches follow

    def path(self, number: int) -> str:
        """Return the path of a segment."""
        return f"{self._directory}/{segment_name(number)}"

    def replay(self, floor: int = 0, resume: ResumePosition = JOURNAL_START, known_map: RoundMap | None = None) -> JournalEnd:
        """Replay every intact frame from `resume` on. Skip the rounds up to `floor`, which a checkpoint covers.

        `known_map` is the map up to `floor`, if there is one. Where the segments are damaged, the replay continues with a
        patch.
        Raises: JournalError for a gap between intact frames (invariant 22) or another node's segment (invariant 27); OSError.
        """
        self.round_map = RoundMap(floor) if known_map is None else known_map
        self._floor = floor
        self._decided = floor
        end = self._replay_segments(resume)
        while (patch := self._next_patch()) is not None:
            self._apply_patch(patch)
            end = self._replay_segments(patch.resume)
        return end

    def _next_patch(self) -> Patch | None:
        for patch in self.patches.patches:
            if self._can_apply(patch):
                return patch
        return None

    def _can_apply(self, patch: Patch) -> bool:
        """Return whether a patch leads from the end of the intact frames to a later position in these segments."""
        resume = patch.resume
        if resume.frame <= self._last_frame + 1 or patch.last < self._decided:
            return False
        if self._watermark is not None and self._watermark < resume.frame - 1:
            return False  # an older version of votesync has truncated the journal since the patch was written
        continues_log = patch.after <= self.round_map.last and self._parent_digests[patch.after] == patch.parent
        if patch.after > self._decided and not continues_log:
            return False
        if not self.can_resume(resume, None):
            return False
        if resume.offset == SEGMENT_HEADER_BYTES and self._first_frame_number(resume.segment) != resume.frame:
            return False
        return self.patches.is_complete(patch)

    def _apply_patch(self, patch: Patch) -> None:
        """Replay the rounds of a patch instead of all frames before its resume position."""
        after = max(patch.after, self._decided)
        self.round_map.record_overwrite(patch.resume.frame, after)
        self._on_frame(after, (), after)
        for frame in self.patches.frames(patch, after + 1):
            skipped = max(0, after - frame.after)
            rounds = read_rounds(Reader(frame.payload), frame.round_count, self._decode)[skipped:]
            self._on_frame(frame.after + skipped, rounds, frame.decided)
            self.term = rounds[-1].term
        if after < patch.last:
            self.round_map.add(after + 1, patch.last, patch.resume.segment, patch.resume.offset, 0)
        self._floor = patch.last
        self._decided = patch.last

    def _replay_segments(self, resume: ResumePosition) -> JournalEnd:
        """Replay from `resume` until a segment is missing or does not begin with the next frame."""
        end = NO_SEGMENTS
        offset = resume.offset
        self._last_frame = resume.frame - 1
        segments = [number for number in self.segments if number >= resume.segment]
        for expected, number in enumerate(segments, resume.segment):
            if number != expected:
                break
            if offset == SEGMENT_HEADER_BYTES and self._first_frame_number(number) != self._last_frame + 1:
                break
            with open_file(self._storage, self.path(number)) as handle:
                end = self._replay_segment(number, handle, offset)
            offset = SEGMENT_HEADER_BYTES
        return end

    def replay_from_checkpoint(
        self, files: CheckpointFiles, on_checkpoint: OnCheckpoint | None, *, is_compacted: bool
    ) -> JournalEnd | None:
        """Replay the newest usable checkpoint and the frames after it. Return None if the start of the log is lost."""
        files.load(self.can_resume)
        if files.base is None:
            lacks_first_segment = bool(self.segments) and self.segments[0] > 1
            if files.list_rounds(BASE) or (is_compacted and lacks_first_segment):
                # A later checkpoint cannot replace the base: the file may not be fsynced that far (invariant 93).
                return None
        first = _resume_after(files, files.base)
        resume = _resume_after(files, files.newest)
        self.first_needed_segment = first.segment
        if not self._has_segments(first.segment, resume.segment):
            files.drop_all_but_base()
            resume = first
        newest = files.newest
        known_map = None
        restart = files.load_restart_point(self.can_resume)
        if restart is not None and self._has_segments(first.segment, restart.resume.segment):
            newest = restart.file
            resume = restart.resume
            known_map = restart.round_map
        else:
            files.has_restart_point = False
        if newest is None:
            return self.replay()
        if on_checkpoint is not None:
            base_round = None if files.base is None else files.base.round
            on_checkpoint(newest.checkpoint, files.read_sessions(newest), base_round)
        self.term = newest.round.term
        return self.replay(newest.round.index, resume, known_map)

    def _has_segments(self, start: int, stop: int) -> bool:
        return set(self.segments).issuperset(range(start, stop))

    def can_resume(self, resume: ResumePosition, round_: Round | None) -> bool:
        """Return whether the segment of `resume` exists and, if a round is given, the frame at `resume` holds it.

        Raises: JournalError for a foreign segment (invariant 27); OSError.
        """
        if resume.segment not in self.segments or self._first_frame_number(resume.segment) is None:
            return False
        with self._open_reader(resume.segment) as reader:
            frame = reader.frame_at(resume.offset)
        if round_ is None:
            return True
        return frame is not None and frame.number == resume.frame and round_.encoded in frame.payload

    def _replay_segment(self, number: int, handle: int, offset: int) -> JournalEnd:
        reader = FrameReader(self._storage, handle, self._storage.fstat(handle).size, self._owner.checksum_seed)
        self._unsynced_offset = None
        for frame in reader.frames(offset):
            if frame.number != self._last_frame + 1:
                break
            self._replay_frame(frame, number)
            offset = frame.end
        unsynced_offset = offset if self._unsynced_offset is None else self._unsynced_offset
        return JournalEnd(self._last_frame, number, offset, unsynced_offset)

    def _replay_frame(self, frame: Frame, segment: int) -> None:
        if frame.after > self.round_map.last:
            raise JournalError(
                f"frame {frame.number} in {self.path(segment)} follows round {frame.after}, "
                f"but the last round before it is {self.round_map.last} (invariant 22)",
                f"Keep the directory for a bug report, and {LOST_JOURNAL_HINT}.",
            )
        try:
            rounds = read_rounds(Reader(frame.payload), frame.round_count, self._decode)
        except PeerProtocolError as error:
            raise JournalError(
                f"frame {frame.number} in {self.path(segment)} has a valid checksum but cannot be decoded: {error}",
                "Use the votesync version that wrote it.",
            ) from error
        after = max(frame.after, self._floor)
        rounds = rounds[after - frame.after :]
        if after < self.round_map.last:
            self.round_map.record_overwrite(frame.number, after)
        self._on_frame(after, rounds, frame.decided)
        if rounds:
            self.round_map.add(rounds[0].index, rounds[-1].index, segment, frame.start, frame.end - frame.start)
            self.term = rounds[-1].term
        if self._parent_digests:
            self._parent_digests |= {round_.index: round_.digest for round_ in rounds if round_.index in self._parent_digests}
        self._last_frame = frame.number
        self._decided = max(self._decided, min(frame.decided, self.round_map.last))
        self.synced = max(self.synced, frame.synced)
        if self._unsynced_offset is None and (self._watermark is None or frame.number > self._watermark):
            self._unsynced_offset = frame.start

    def _first_frame_number(self, number: int) -> int | None:
        """Return the number of a segment's first frame, or None if its header is damaged."""
        with open_file(self._storage, self.path(number)) as handle:
            header = self._storage.pread(handle, SEGMENT_HEADER_BYTES, 0)
        return read_first_frame_number(header, self.path(number), self._owner, number)

    def classify_tail(self, end: JournalEnd) -> TailState:
        """Return whether the bytes after `end` are clean, torn or corrupt.

        Raises: OSError.
        """
        later = [number for number in self.segments if number > end.segment]
        has_leftovers = bool(later)
        if end.segment:
            with self._open_reader(end.segment) as reader:
                if reader.end_of_data(end.offset) > end.offset:
                    has_leftovers = True
        if self._watermark is None or self._watermark > end.frame_number:
            return TailState.CORRUPT
        if has_leftovers and self._has_intact_frame_after(end, later):
            return TailState.CORRUPT
        return TailState.TORN if has_leftovers else TailState.CLEAN

    def _has_intact_frame_after(self, end: JournalEnd, later_segments: list[int]) -> bool:
        """Return whether a later frame is intact, or a segment header shows that one was written."""
        next_frame = end.frame_number + 1
        if end.segment:
            with self._open_reader(end.segment) as reader:
                if reader.has_frame(end.offset, next_frame):
                    return True
        for number in later_segments:
            first = self._first_frame_number(number)
            if first is not None and first > next_frame:
                return True
            with self._open_reader(number) as reader:
                if reader.has_frame(0, next_frame):
                    return True
        return False

    @contextmanager
    def _open_reader(self, number: int) -> Iterator[FrameReader]:
        with open_file(self._storage, self.path(number)) as handle:
            yield FrameReader(self._storage, handle, self._storage.fstat(handle).size, self._owner.checksum_seed)

    def remove_tail(self, end: JournalEnd) -> None:
        """Move everything after `end` out of the journal into `.broken` files. Safe to repeat after a crash.

        Raises: OSError.
        """
        self.patches.mark_broken([patch for patch in self.patches.patches if patch.resume.frame > end.frame_number + 1])
        for number in reversed([number for number in self.segments if number > end.segment]):
            broken_name = self._unused_broken_name(segment_name(number))
            self._storage.rename(self.path(number), f"{self._directory}/{broken_name}")
            self._storage.fsync_dir(self._directory)
        self.segments = [number for number in self.segments if number <= end.segment]
        if end.segment:
            self._remove_segment_tail(end)

    def _remove_segment_tail(self, end: JournalEnd) -> None:
        """Copy the rest of the last intact segment to a `.broken` file, then overwrite it with zeros."""
        storage = self._storage
        with open_file(storage, self.path(end.segment)) as handle:
            size = storage.fstat(handle).size
            data_end = FrameReader(storage, handle, size, self._owner.checksum_seed).end_of_data(end.offset)
            if data_end > end.offset:
                name = self._unused_broken_name(f"{segment_name(end.segment)}.{end.offset}")
                copy = create_durably(storage, self._directory, name, b"")
                try:
                    for offset in range(end.offset, data_end, _COPY_BYTES):
                        data = storage.pread(handle, min(_COPY_BYTES, data_end - offset), offset)
                        write_all(storage, copy, data, offset - end.offset)
                    storage.fdatasync(copy)
                finally:
                    storage.close(copy)
            write_zeros(storage, handle, end.offset, data_end)
            storage.fdatasync(handle)

    def _unused_broken_name(self, name: str) -> str:
        """Return `name`.broken, with a number appended if that file exists."""
        existing = set(self._storage.listdir(self._directory))
        candidate = f"{name}.broken"
        count = 1
        while candidate in existing:
            count += 1
            candidate = f"{name}.broken{count}"
        return candidate
