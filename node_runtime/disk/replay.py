"""Replay of a journal: every sound frame in order, then a verdict on what follows the last one.

Nothing sound and nothing promised behind it: a torn write, which may be cut (rule 20). A promised frame that is broken
or gone, a sound frame behind a broken one, or no word on what was promised: rot, and the node must fetch the rounds
again from the others (rule 21).
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from typing import NamedTuple

from node_runtime.disk.checkpoint_files import BASE, CheckpointFiles
from node_runtime.disk.frames import SEGMENT_HEADER, Frame, FrameReader, Owner, first_frame
from node_runtime.disk.index import Resume, RoundMap
from node_runtime.disk.patches import Patch, PatchFiles
from node_runtime.disk.storage import Storage, create_durably, opened, write_all, write_zeros
from node_runtime.errors import JournalError, PeerProtocolError
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import Round
from node_runtime.protocol.round_codec import unpack_rounds

_NAME = re.compile(r"(\d{8})\.log\Z")
_COPY = 1024 * 1024

OnFrame = Callable[[int, Sequence[Round], int], None]
"""Called for each sound frame with (after, rounds, decided): the rounds replace everything after round `after`."""
OnCheckpoint = Callable[[Checkpoint, Iterable[bytes], Round | None], None]
"""Called before any frame with the checkpoint that a replay begins with, its sessions, and the base of a compacted log."""


class Tail(Enum):
    """What stands behind the last sound frame."""

    CLEAN = "clean"
    TORN = "torn"
    ROT = "rot"


class End(NamedTuple):
    """Where the sound part ends: frame `number`, at `offset` of `segment` (0: no segment is sound)."""

    number: int
    segment: int
    offset: int
    first_unsure: int  # offset in `segment` from which frames are not known to be synced


BEGINNING = Resume(1, SEGMENT_HEADER, 1)
NOTHING = End(0, 0, 0, 0)


def segment_name(number: int) -> str:
    """`00000001.log`."""
    return f"{number:08d}.log"


def segment_numbers(storage: Storage, directory: str) -> list[int]:
    """The segments in a directory, ascending.

    Raises: OSError.
    """
    return sorted(int(match[1]) for match in map(_NAME.match, storage.listdir(directory)) if match)


class Scan:
    """One pass over the segments; feeds the live rounds on and fills a `RoundMap`."""

    def __init__(
        self,
        storage: Storage,
        directory: str,
        owner: Owner,
        promised: int | None,
        on_frame: OnFrame,
    ) -> None:
        self._storage = storage
        self._directory = directory
        self._owner = owner
        self._promised = promised
        self._on_frame = on_frame
        self._number = 0
        self._unsure: int | None = None
        self.map = RoundMap()
        self.synced = 0
        self.term = 0
        self.first_needed = 1  # the segment in which the log begins
        self.segments = segment_numbers(storage, directory)
        self.patches = PatchFiles(storage, directory, owner)
        self.patches.load()
        self._floor = 0  # a checkpoint or a patch stands for the rounds up to here
        self._decided = 0
        self._parents = {patch.after: b"" for patch in self.patches.patches}  # digests of the rounds that patches follow

    def path(self, number: int) -> str:
        """The path of a segment."""
        return f"{self._directory}/{segment_name(number)}"

    def replay(self, floor: int = 0, resume: Resume = BEGINNING, known: RoundMap | None = None) -> End:
        """Feed every sound frame from `resume` on, without the rounds up to `floor`, which a checkpoint stands for.

        `known` is the map up to `floor`, if there is one. Where the segments are damaged, the replay continues with a patch.
        Raises: JournalError for a gap in sound frames (rule 22) or a foreign segment (rule 27); OSError.
        """
        self.map = RoundMap(floor) if known is None else known
        self._floor = self._decided = floor
        end = self._replay_segments(resume)
        while (patch := next(filter(self._can_apply, self.patches.patches), None)) is not None:
            self._apply(patch)
            end = self._replay_segments(patch.resume)
        return end

    def _can_apply(self, patch: Patch) -> bool:
        """Whether a patch leads from the end of the sound frames to a later place in these segments."""
        resume = patch.resume
        if resume.frame <= self._number + 1 or patch.last < self._decided:
            return False
        if self._promised is not None and self._promised < resume.frame - 1:  # an older version has cut the journal since
            return False
        follows = patch.after <= self.map.last and self._parents[patch.after] == patch.parent
        if patch.after > self._decided and not follows:
            return False
        if not self.can_resume(resume, None):
            return False
        if resume.offset == SEGMENT_HEADER and self._first(resume.segment) != resume.frame:
            return False
        return self.patches.is_complete(patch)

    def _apply(self, patch: Patch) -> None:
        """Feed the rounds of a patch in place of all frames before the one at which it resumes."""
        after = max(patch.after, self._decided)
        self.map.cut(patch.resume.frame, after)
        self._on_frame(after, (), after)
        for frame in self.patches.frames(patch, after + 1):
            skipped = max(0, after - frame.after)
            rounds = unpack_rounds(frame.payload, frame.held)[skipped:]
            self._on_frame(frame.after + skipped, rounds, frame.decided)
            self.term = rounds[-1].term
        if after < patch.last:
            self.map.add(after + 1, patch.last, patch.resume.segment, patch.resume.offset, 0)
        self._floor = self._decided = patch.last

    def _replay_segments(self, resume: Resume) -> End:
        end, offset = NOTHING, resume.offset
        self._number = resume.frame - 1
        for wanted, number in enumerate([number for number in self.segments if number >= resume.segment], resume.segment):
            if number != wanted or (offset == SEGMENT_HEADER and self._first(number) != self._number + 1):
                break
            with opened(self._storage, self.path(number)) as handle:
                end, offset = self._replay_segment(number, handle, offset), SEGMENT_HEADER
        return end

    def replay_from(self, files: CheckpointFiles, on_checkpoint: OnCheckpoint | None, *, is_compacted: bool) -> End | None:
        """Feed the newest checkpoint that can be used, and the frames behind it. None: the beginning of the log is lost."""
        files.load(self.can_resume)
        if files.base is None and (files.listed(BASE) or (is_compacted and self.segments[:1] > [1])):
            return None  # a later checkpoint cannot stand in: the file may not be fsynced that far (rule 93)
        first, resume = [(file and files.resume(file.round.index)) or BEGINNING for file in (files.base, files.newest)]
        self.first_needed = first.segment
        if not set(self.segments).issuperset(range(first.segment, resume.segment)):
            files.forget_all_but_base()
            resume = first
        newest, known = files.newest, None
        restart = files.load_restart_point(self.can_resume)
        if restart is not None and set(self.segments).issuperset(range(first.segment, restart.resume.segment)):
            newest, resume, known = restart
        else:
            files.has_restart_point = False
        if newest is None:
            return self.replay()
        if on_checkpoint is not None:
            on_checkpoint(newest.checkpoint, files.sessions(newest), None if files.base is None else files.base.round)
        self.term = newest.round.term
        return self.replay(newest.round.index, resume, known)

    def can_resume(self, resume: Resume, round_: Round | None) -> bool:
        """Whether the segment of `resume` is there, and if a round is given, whether the frame there holds it.

        Raises: JournalError for a foreign segment (rule 27); OSError.
        """

        def holds_round(reader: FrameReader) -> bool:
            frame = reader.frame_at(resume.offset)
            return round_ is None or (frame is not None and frame.number == resume.frame and round_.encoded in frame.payload)

        return (
            resume.segment in self.segments
            and self._first(resume.segment) is not None
            and self._look(resume.segment, holds_round)
        )

    def _replay_segment(self, number: int, handle: int, offset: int) -> End:
        reader = FrameReader(self._storage, handle, self._storage.info(handle).size, self._owner.seed)
        self._unsure = None
        for frame in reader.frames(offset):
            if frame.number != self._number + 1:
                break
            self._take(frame, number)
            offset = frame.end
        return End(self._number, number, offset, offset if self._unsure is None else self._unsure)

    def _take(self, frame: Frame, segment: int) -> None:
        where = f"frame {frame.number} in {self.path(segment)}"
        if frame.after > self.map.last:
            raise JournalError(
                f"{where} follows round {frame.after}, but the last round before it is {self.map.last} (rule 22). "
                "Keep the directory for a bug report, and start over with `votesync up --fresh`."
            )
        try:
            rounds = unpack_rounds(frame.payload, frame.held)
        except PeerProtocolError as error:
            raise JournalError(
                f"{where} has a valid checksum but cannot be decoded: {error}. Use the votesync version that wrote it."
            ) from error
        after = max(frame.after, self._floor)
        rounds = rounds[after - frame.after :]
        if after < self.map.last:
            self.map.cut(frame.number, after)
        self._on_frame(after, rounds, frame.decided)
        if rounds:
            self.map.add(rounds[0].index, rounds[-1].index, segment, frame.start, frame.end - frame.start)
            self.term = rounds[-1].term
        if self._parents:
            self._parents |= {round_.index: round_.digest for round_ in rounds if round_.index in self._parents}
        self._number = frame.number
        self._decided = max(self._decided, min(frame.decided, self.map.last))
        self.synced = max(self.synced, frame.synced)
        if self._unsure is None and (self._promised is None or frame.number > self._promised):
            self._unsure = frame.start

    def _first(self, number: int) -> int | None:
        """The number of a segment's first frame, None where its header is damaged."""
        with opened(self._storage, self.path(number)) as handle:
            header = self._storage.pread(handle, SEGMENT_HEADER, 0)
        return first_frame(header, self.path(number), self._owner, number)

    def verdict(self, end: End) -> Tail:
        """What stands behind `end`.

        Raises: OSError.
        """
        later = [number for number in self.segments if number > end.segment]
        leftover = bool(later)
        if end.segment and self._look(end.segment, lambda reader: reader.last_used(end.offset) > end.offset):
            leftover = True
        if self._promised is None or self._promised > end.number or (leftover and self._sound_behind(end, later)):
            return Tail.ROT
        return Tail.TORN if leftover else Tail.CLEAN

    def _sound_behind(self, end: End, later: list[int]) -> bool:
        least = end.number + 1
        if end.segment and self._look(end.segment, lambda reader: reader.has_frame(end.offset, least)):
            return True
        for number in later:
            first = self._first(number)
            if first is not None and first > least:
                return True
            if self._look(number, lambda reader: reader.has_frame(0, least)):
                return True
        return False

    def _look(self, number: int, question: Callable[[FrameReader], bool]) -> bool:
        with opened(self._storage, self.path(number)) as handle:
            return question(FrameReader(self._storage, handle, self._storage.info(handle).size, self._owner.seed))

    def cut(self, end: End) -> None:
        """Keep what stands behind `end` in `.broken` files and take it out of the journal; safe to repeat after a crash.

        Raises: OSError.
        """
        self.patches.delete([patch for patch in self.patches.patches if patch.resume.frame > end.number + 1])
        for number in reversed([number for number in self.segments if number > end.segment]):
            self._storage.rename(self.path(number), self._broken_name(segment_name(number)))
            self._storage.fsync_dir(self._directory)
        self.segments = [number for number in self.segments if number <= end.segment]
        if end.segment:
            self._cut_within(end)

    def _cut_within(self, end: End) -> None:
        storage = self._storage
        with opened(storage, self.path(end.segment)) as handle:
            size = storage.info(handle).size
            used = FrameReader(storage, handle, size, self._owner.seed).last_used(end.offset)
            if used > end.offset:
                name = self._broken_name(f"{segment_name(end.segment)}.{end.offset}").rpartition("/")[2]
                copy = create_durably(storage, self._directory, name, b"")
                try:
                    for at in range(end.offset, used, _COPY):
                        write_all(storage, copy, storage.pread(handle, min(_COPY, used - at), at), at - end.offset)
                    storage.fdatasync(copy)
                finally:
                    storage.close(copy)
            write_zeros(storage, handle, end.offset, used)
            storage.fdatasync(handle)

    def _broken_name(self, name: str) -> str:
        """A free name for the remains of `name`."""
        taken = set(self._storage.listdir(self._directory))
        free, count = f"{name}.broken", 1
        while free in taken:
            count += 1
            free = f"{name}.broken{count}"
        return f"{self._directory}/{free}"
