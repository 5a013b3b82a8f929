"""A node's journal (write-ahead log): its term and vote, and a log of rounds that is durable when `append` returns.

`segments` writes the log, `replay` reads it at startup, and `frames` defines its format. After a disk error, every further call
fails too, because the disk's state is unknown (invariant 24). The exception is a failure to allocate a new segment.
"""

from collections.abc import Container, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from typing import NamedTuple

from node_runtime import platform
from node_runtime.disk.checkpoint_files import BASE, CHECKPOINT, CheckpointFile, CheckpointFiles
from node_runtime.disk.data_dir import JOURNAL_DIR, lock_data_dir, open_state_file
from node_runtime.disk.frames import SEGMENT_HEADER_BYTES, Frame, JournalOwner
from node_runtime.disk.index import FramePosition, ResumePosition, RoundMap
from node_runtime.disk.patches import Patch, PatchFiles
from node_runtime.disk.replay import NO_SEGMENTS, JournalScan, OnCheckpoint, OnFrame, TailState, segment_name
from node_runtime.disk.segments import Segments
from node_runtime.disk.state_file import StateFile
from node_runtime.disk.storage import Storage, disk_error, disk_errors, is_unreadable, remove_if_exists
from node_runtime.errors import LOST_JOURNAL_HINT, JournalError, JournalFull, JournalGone, NodeError
from node_runtime.protocol.messages import HardState, Round
from node_runtime.protocol.round_codec import decode_round, unpack_rounds

MAX_BROKEN_FILES = 16  # `.broken` files that a compacted journal keeps
_MIN_FRAME_COST = 2048  # bytes that a small frame counts as in `check_rounds`, so that a call takes under a millisecond


class _LiveFrame(NamedTuple):
    """A frame with at least one live round, that is, one which no later leader has overwritten."""

    segment: int  # 0 if the frame is in a patch
    frame: Frame
    last_live: int  # the index of its last live round


_LiveFrames = Generator[_LiveFrame]


class Journal:
    """The open journal of one node.

    `last_index` is the last durable round, `synced_hint` the last round that was known to be fsynced in the shared file.
    """

    def __init__(
        self, storage: Storage, data_dir: str, owner: JournalOwner, segment_bytes: int, lock: int, state: StateFile
    ) -> None:
        self._storage = storage
        self._data_dir = data_dir
        self._directory = f"{data_dir}/{JOURNAL_DIR}"
        self._owner = owner
        self._lock = lock
        self._state = state
        self._failed: NodeError | None = None
        self._segments = Segments(storage, data_dir, owner, segment_bytes)
        self._oldest_segment = 1  # the oldest one that is still on disk
        self._first_needed_segment = 1  # older ones may be deleted
        self._map = RoundMap()
        self.checkpoints = CheckpointFiles(storage, self._directory, owner.tag)
        self.patches = PatchFiles(storage, self._directory, owner)
        self.unreadable_rounds: set[int] = set()  # rounds that could not be read, until they are repaired
        self._check_cursor: tuple[int, FramePosition | None] = (0, None)  # where the next `check_rounds` continues

    @classmethod
    def open(
        cls,
        storage: Storage,
        data_dir: str,
        tag: bytes,
        node: int,
        segment_bytes: int,
        on_frame: OnFrame,
        members: Iterable[int] = (),
        on_checkpoint: OnCheckpoint | None = None,
    ) -> Journal:
        """Lock the directory, read the term and vote, and replay the rounds. Create any files that do not exist yet.

        `members` are the cluster's initial members. Memory use does not depend on the size of the journal.
        Raises: JournalError if the journal has a gap, is in use, lacks a file, or belongs to another node or to other
        members (invariants 22, 27, 28, 64); DiskError.
        """
        owner = JournalOwner(tag, node)
        with ExitStack() as cleanup, disk_errors(data_dir):
            lock = lock_data_dir(storage, data_dir)
            cleanup.callback(storage.close, lock)
            state = open_state_file(storage, data_dir, owner, frozenset(members))
            cleanup.callback(state.close)
            journal = cls(storage, data_dir, owner, segment_bytes, lock, state)
            cleanup.callback(journal._segments.close)
            journal._recover(on_frame, on_checkpoint)
            cleanup.pop_all()
        return journal

    @property
    def state(self) -> HardState:
        """The term, the vote and the recovering flag, as stored on disk."""
        return self._state.state

    @property
    def recovering(self) -> bool:
        """Whether rounds were lost that must be fetched from the others before this node may vote (invariant 21)."""
        return self._state.state.recovering

    @property
    def identity(self) -> bytes:
        """The 16 random bytes that identify this journal."""
        return self._state.identity

    @property
    def joined_later(self) -> bool:
        """Whether this node joined after the cluster was created, or replaces an initial member whose journal was lost."""
        return self._owner.node not in self._state.members

    def mark_as_replacement(self) -> None:
        """Record that this journal replaces a lost one, and so does not belong to an initial member.

        Raises: DiskError.
        """
        self._state.mark_as_replacement()

    @property
    def last_index(self) -> int:
        """The index of the last durable round, or 0 if there is none."""
        return self._map.last

    @property
    def is_fresh(self) -> bool:
        """Whether this node has never stored a round, never voted and never seen a term."""
        return self._segments.last_frame == 0 and self.state == HardState()

    def save_state(self, state: HardState) -> None:
        """Write and fsync the term and the vote (invariant 1). The term must not decrease (invariant 5).

        Raises: DiskError.
        """
        self._check_usable()
        try:
            self._state.save(state)
        except NodeError as error:
            raise self._fail(error) from None

    def check_not_replaced(self) -> None:
        """Check that the journal was not removed or replaced. `append` and `save_state` do this on their own.

        Raises: JournalGone, DiskError.
        """
        self._check_usable()
        try:
            self._state.check_not_replaced()
            self._storage.inode(self._segments.path)
        except (OSError, NodeError) as error:
            raise self._fail(error) from None

    def append(self, after: int, rounds: Sequence[Round], decided: int, synced: int) -> None:
        """Store `rounds` after round `after`, overwriting any later ones. They are durable on return.

        `decided` and `synced` (the last round known to be fsynced in the shared file) are hints for the next start.
        Raises: JournalFull, after which the call may be retried; JournalError if the rounds would leave a gap (invariant 22) or
        the journal was removed; DiskError (invariants 24, 25).
        """
        self._check_usable()
        last = self._map.last
        if after > last:
            raise JournalError(
                f"round {after + 1} would leave a gap after round {last} (invariant 22)", "Report this as a bug."
            )
        assert not rounds or (rounds[0].index == after + 1 and rounds[-1].index == after + len(rounds))
        segments = self._segments
        new_last = after + len(rounds)
        try:
            start = segments.append(after, rounds, min(decided, new_last), synced)
        except (OSError, JournalGone) as error:
            raise self._fail(error) from None
        if after < last:
            self._map.record_overwrite(segments.last_frame, after)
        if rounds:
            self._map.add(after + 1, new_last, segments.current, start, segments.end - start)

    def read(self, first: int, max_bytes: int) -> list[Round]:
        """Return the live rounds from `first` on, up to `max_bytes` of encoded data, but at least one if it exists.

        Raises: JournalError if the stored bytes are damaged; DiskError.
        """
        self._check_usable()
        if not self._base_index < first <= self._map.last:
            return []
        rounds = _unpack_live_rounds(self._until_unreadable(self._live_frames(first)), first, max_bytes)
        if not rounds:
            with self._fail_on_disk_error():  # read again, this time raising the disk's error if there is one
                rounds = _unpack_live_rounds(self._live_frames(first), first, max_bytes)
        if not rounds:
            raise self.damage_error(f"round {first}")
        return rounds

    def read_if_intact(self, first: int, max_bytes: int) -> list[Round]:
        """Like `read`, but if round `first` is damaged, return nothing and queue it for repair (invariant 102).

        Raises: JournalGone, DiskError.
        """
        self._check_usable()
        if not self._base_index < first <= self._map.last:
            return []
        rounds = _unpack_live_rounds(self._until_unreadable(self._live_frames(first)), first, max_bytes)
        if not rounds:
            self._mark_unreadable(first)
        return rounds

    def check_rounds(self, first: int, max_bytes: int) -> int:
        """Verify the checksums of about `max_bytes` of frames from round `first` on. Return the last intact round.

        If round `first` is damaged, it is queued for repair.
        Raises: JournalGone, DiskError.
        """
        reached = first - 1
        cursor_round, cursor_position = self._check_cursor
        start = cursor_position if cursor_round == first else None
        with closing(self._until_unreadable(self._live_frames(first, start))) as frames:
            for segment, frame, last_live in frames:
                reached = last_live
                next_position = FramePosition(segment, frame.end) if segment else None
                self._check_cursor = (reached + 1, next_position)
                max_bytes -= max(frame.end - frame.start, _MIN_FRAME_COST)
                if max_bytes <= 0:
                    break
        if reached < first:
            self._mark_unreadable(first)
        return reached

    def is_readable(self, index: int) -> bool:
        """Return whether a round of the log can be read.

        Raises: JournalGone, DiskError.
        """
        with closing(self._until_unreadable(self._live_frames(index))) as frames:
            return next(frames, None) is not None

    def position_of(self, index: int) -> ResumePosition | None:
        """Return the position of a round in the segments, or None if they are damaged there.

        For a round after the last one, return the position of the next frame.

        Raises: JournalGone, DiskError.
        """
        if index > self._map.last:
            return ResumePosition(self._segments.current, self._segments.end, self._segments.last_frame + 1)
        with closing(self._until_unreadable(self._segment_frames(index))) as frames:
            for segment, frame, _ in frames:
                return ResumePosition(segment, frame.start, frame.number)
        return None

    def add_patch(self, patch: Patch) -> None:
        """Publish the draft of a patch. A replay trusts a patch only as far as the watermark, so that is synced first.

        Raises: OSError, DiskError.
        """
        with self._fail_on_disk_error():
            self._segments.sync_watermark()
        self.patches.publish(patch)

    @property
    def segment_numbers(self) -> range:
        """The numbers of the segments that the log needs."""
        return range(self._first_needed_segment, self._segments.current + 1)

    def repair_state(self) -> bool:
        """Rewrite the term, the vote and the watermark if they are damaged. Return whether any of them was.

        Raises: JournalGone, DiskError.
        """
        self.check_not_replaced()
        with self._fail_on_disk_error():
            state_was_damaged = self._state.repair()
            watermark_was_damaged = self._segments.repair_watermark()
        return state_was_damaged or watermark_was_damaged

    def repair_header(self, segment: int) -> bool:
        """Rewrite the header of a segment if it is damaged. Return whether it was.

        Raises: JournalError, DiskError.
        """
        with self._fail_on_disk_error():
            return segment >= self._first_needed_segment and self._segments.repair_header(segment)

    def damage_error(self, what: str) -> JournalError:
        """Return the error to raise for data that cannot be read back.

        Also delete all checkpoints except the base, so that the next start replays every segment and finds the damage.

        Raises: DiskError.
        """
        with self._fail_on_disk_error():
            self.checkpoints.drop_all_but_base()
            self.checkpoints.delete_unused()
        return JournalError(
            f"{what} cannot be read back from {self._directory}",
            "Restart the node: it will detect the damage and fetch the rounds from the others.",
        )

    def read_sessions(self, file: CheckpointFile) -> Iterator[bytes]:
        """Yield the encoded sessions of a checkpoint, reading them lazily.

        Raises: DiskError.
        """
        with self._fail_on_disk_error():
            yield from self.checkpoints.read_sessions(file)

    def add_checkpoint(self, draft: CheckpointFile) -> bool:
        """Publish the draft of a checkpoint, so that the next start replays from there.

        Return False, and publish nothing, if the checkpoint's round is damaged in the journal.

        Raises: OSError, JournalError.
        """
        index = draft.round.index
        resume = self.position_of(index) or self._position_in_patch(index)
        if resume is None:
            self._mark_unreadable(index)
            return False
        self.checkpoints.publish(draft, self._map.encode(index, resume), CHECKPOINT)
        self._map.discard_through(index, resume)
        return True

    def add_restart_point(self, draft: CheckpointFile) -> None:
        """Publish a draft as the restart point, unless its round is damaged in the segments.

        Raises: OSError, JournalError.
        """
        resume = self.position_of(draft.round.index)
        if resume is not None:
            self.checkpoints.publish_restart_point(draft, self._map.encode(draft.round.index, resume))

    def compact(self, index: int) -> None:
        """Make the checkpoint of round `index` the base of the log. `delete_obsolete_file` then frees the disk space.

        Raises: JournalError, DiskError.
        """
        with self._fail_on_disk_error():
            resume = self.checkpoints.resume_position(index)
            if resume is None:
                raise self.damage_error(f"the index of round {index}")
            self._state.mark_compacted()
            self.checkpoints.rename(self.checkpoints.files[index], BASE)
            if not self.recovering:  # until a leader has sent them again, their rounds may exist nowhere else
                self._delete_old_broken_files()
        self._first_needed_segment = resume.segment

    def install_checkpoint(self, draft: CheckpointFile) -> None:
        """Replace all rounds with a checkpoint from another node. The change is durable on return.

        Raises: JournalFull, after which the call may be retried; DiskError.
        """
        round_map = RoundMap(draft.round.index)
        resume = ResumePosition(self._segments.current, self._segments.end, self._segments.last_frame + 1)
        self._state.mark_compacted()
        try:
            self.checkpoints.publish(draft, round_map.encode(round_map.floor, resume), BASE)
        except OSError as error:
            if error.errno in platform.DISK_FULL_ERRORS:
                raise disk_error(self._directory, error, JournalFull) from None
            raise self._fail(error) from None
        self._map = round_map
        self._first_needed_segment = resume.segment

    def delete_obsolete_file(self, needed: Container[int]) -> bool:
        """Delete one file that neither the log nor the `needed` checkpoints depend on. Return False if there is none.

        Raises: OSError.
        """
        if self.patches.patches:
            self.patches.delete([patch for patch in self.patches.patches if patch.last < self._base_index])
        if self._oldest_segment >= self._first_needed_segment:
            return self.checkpoints.delete_obsolete_file(needed)
        remove_if_exists(self._storage, f"{self._directory}/{segment_name(self._oldest_segment)}")
        self._oldest_segment += 1
        return True

    def close(self) -> None:
        """Close all files, and release the lock last."""
        self._segments.close()
        self._state.close()
        self._storage.close(self._lock)

    @property
    def _base_index(self) -> int:
        """The round after which the log begins."""
        base = self.checkpoints.base
        return 0 if base is None else base.round.index

    def _mark_unreadable(self, index: int) -> None:
        """Queue a round for repair. Index the next frame, so that it can be found without reading past the damage."""
        self.unreadable_rounds.add(index)
        self._map.index_next_frame()

    def _position_in_patch(self, index: int) -> ResumePosition | None:
        """Return the resume position for a round that exists only in a patch, or None if no patch has it.

        The frame number is deliberately one too low: the replay then finds no matching frame and applies the patch first.
        """
        patches = self.patches.containing(index)
        if not patches:
            return None
        resume = patches[-1].resume
        return resume._replace(frame=resume.frame - 1)

    def _delete_old_broken_files(self) -> None:
        """Delete all but the newest `.broken` files, so that they cannot fill the disk (invariant 109)."""
        names = [name for name in self._storage.listdir(self._directory) if ".broken" in name]
        names.sort(key=lambda name: (".log" in name, name))  # segments last, so they are kept longest
        for name in names[:-MAX_BROKEN_FILES]:
            self._storage.unlink(f"{self._directory}/{name}")

    def _until_unreadable(self, frames: _LiveFrames) -> _LiveFrames:
        """Yield from `frames`, but stop without an error at a bad sector or a missing file."""
        with self._fail_on_disk_error():
            try:
                yield from frames
            except OSError as error:
                if not is_unreadable(error):
                    raise
                self.check_not_replaced()  # the whole journal may be gone

    def _live_frames(self, index: int, start: FramePosition | None = None) -> _LiveFrames:
        """Yield the live frames from round `index` on: from a patch if one has that round, else from the segments."""
        for patch in self.patches.containing(index):
            is_found = False
            with closing(self.patches.frames(patch, index)) as frames:
                for frame in frames:
                    is_found = True
                    yield _LiveFrame(0, frame, frame.after + frame.round_count)
            if is_found:
                return
        yield from self._segment_frames(index, start)

    def _segment_frames(self, index: int, start: FramePosition | None = None) -> _LiveFrames:
        """Yield the live frames of the segments from round `index` on. Stop at the first damage."""
        round_map = self._map if self._map.covers(index) else self.checkpoints.map_containing(index)
        if round_map is None:
            return
        first_segment, offset = start or round_map.find(index)
        for segment in range(first_segment, self._segments.current + 1):
            with self._segments.open_reader(segment) as reader:
                for frame in reader.frames(offset):
                    last_live = min(frame.after + frame.round_count, round_map.last_live_round(frame.number), round_map.last)
                    if frame.after < index <= last_live:
                        yield _LiveFrame(segment, frame, last_live)
                        index = last_live + 1
                    if index <= last_live or index > round_map.last:  # a gap because of damage, or the end of the map
                        return
            offset = SEGMENT_HEADER_BYTES

    def _recover(self, on_frame: OnFrame, on_checkpoint: OnCheckpoint | None) -> None:
        """Replay the journal, remove a torn or damaged tail, and prepare for appending."""
        watermark = self._segments.open_watermark()
        scan = JournalScan(self._storage, self._directory, self._owner, watermark, on_frame, decode_round)
        end = scan.replay_from_checkpoint(self.checkpoints, on_checkpoint, is_compacted=self._state.is_compacted)
        if end is None:
            end = NO_SEGMENTS
            tail = TailState.CORRUPT
        else:
            tail = scan.classify_tail(end)
        if scan.term > self.state.term:
            raise JournalError(
                f"{self._data_dir}/state says term {self.state.term}, but the journal holds a round of term {scan.term}: the"
                " state file is an older copy",
                f"Restore the newer one, or {LOST_JOURNAL_HINT}.",
            )
        if tail is TailState.CORRUPT:
            self._state.save(HardState(self.state.term, self.state.voted_for, recovering=True))
        if tail is not TailState.CLEAN:
            scan.remove_tail(end)
        if end == NO_SEGMENTS:
            self.checkpoints.mark_all_broken()
        self.checkpoints.delete_unused()
        self._oldest_segment = min(scan.segments, default=1)
        self._first_needed_segment = scan.first_needed_segment
        self._map = scan.round_map
        self.synced_hint = scan.synced
        self.patches = scan.patches
        self._segments.resume_at(end, watermark)

    @contextmanager
    def _fail_on_disk_error(self) -> Iterator[None]:
        """Turn an OSError in the block into a NodeError, and mark the journal as failed."""
        try:
            yield
        except OSError as error:
            raise self._fail(error) from None

    def _fail(self, error: OSError | NodeError) -> NodeError:
        """Mark the journal as failed. Return the error to raise, which every later call raises too."""
        if isinstance(error, FileNotFoundError):
            error = JournalGone(error.filename or self._segments.path)
        if isinstance(error, NodeError):
            self._failed = error
        else:
            self._failed = disk_error(self._segments.path, error)
        return self._failed

    def _check_usable(self) -> None:
        if self._failed is not None:
            raise self._failed


def _unpack_live_rounds(frames: _LiveFrames, first: int, max_bytes: int) -> list[Round]:
    """Decode the live rounds from `first` on, up to `max_bytes`, but at least one if there is one."""
    rounds: list[Round] = []
    size = 0
    with closing(frames):
        for _, frame, last_live in frames:
            skipped = first + len(rounds) - frame.after - 1
            for round_ in unpack_rounds(frame.payload, frame.round_count)[skipped : last_live - frame.after]:
                size += len(round_.encoded)
                if rounds and size > max_bytes:
                    return rounds
                rounds.append(round_)
    return rounds
