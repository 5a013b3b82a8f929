"""A node's journal: its term and vote, and an append-only log of rounds that is durable when `append` returns.

`segments` writes the log, `replay` reads it at a start, and `frames` defines its format. After a disk error, the journal is not
used any more (rule 24), unless all that failed was to reserve room for a new segment.
"""

from __future__ import annotations

from collections.abc import Container, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager

from node_runtime import platform
from node_runtime.disk.checkpoint_files import BASE, CHECKPOINT, CheckpointFile, CheckpointFiles
from node_runtime.disk.data_dir import JOURNAL_DIR, open_state, take_lock
from node_runtime.disk.frames import (
    SEGMENT_HEADER,
    Frame,
    Owner,
)
from node_runtime.disk.index import FramePlace, Resume, RoundMap
from node_runtime.disk.patches import Patch, PatchFiles
from node_runtime.disk.replay import NOTHING, OnCheckpoint, OnFrame, Scan, Tail, segment_name
from node_runtime.disk.segments import Segments
from node_runtime.disk.storage import (
    Storage,
    disk_error,
    disk_errors,
    is_unreadable,
    remove,
)
from node_runtime.disk.term_file import StateFile
from node_runtime.errors import JournalError, JournalFull, JournalGone, NodeError
from node_runtime.protocol.messages import HardState, Round
from node_runtime.protocol.round_codec import unpack_rounds

__all__ = ["HardState", "Journal"]

LiveFrames = Generator[tuple[int, Frame, int], None, None]
MAX_BROKEN = 16  # `.broken` files that a compacted journal keeps
_MIN_FRAME_COST = 2048  # bytes that a small frame counts as in `check_rounds`, so that a call takes under a millisecond


class Journal:
    """The open journal of one node.

    `last_index` is the last durable round, `synced_hint` the last round that was known to be fsynced in the shared file.
    """

    def __init__(self, storage: Storage, data_dir: str, owner: Owner, segment_bytes: int, lock: int, state: StateFile) -> None:
        self._storage = storage
        self._data_dir = data_dir
        self._directory = f"{data_dir}/{JOURNAL_DIR}"
        self._owner = owner
        self._lock = lock
        self._state = state
        self._failed: NodeError | None = None
        self._segments = Segments(storage, data_dir, owner, segment_bytes)
        self._oldest = self._first_needed = 1  # segments
        self._map = RoundMap()
        self.checkpoints = CheckpointFiles(storage, self._directory, owner.tag)
        self.patches = PatchFiles(storage, self._directory, owner)
        self.suspects: set[int] = set()  # rounds that could not be read, until they are repaired
        self._check_cursor: tuple[int, FramePlace | None] = (0, None)  # the round and the place after the last check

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
        """Lock the directory, read term and vote, replay the rounds; create whatever does not exist yet.

        `members` are the first members of this cluster. Memory stays constant.
        Raises: JournalError (rules 22, 27, 28), also where the cluster has other members (rule 64); DiskError.
        """
        owner = Owner(tag, node)
        with ExitStack() as undo, disk_errors(data_dir):
            lock = take_lock(storage, data_dir)
            undo.callback(storage.close, lock)
            state = open_state(storage, data_dir, owner, frozenset(members))
            undo.callback(state.close)
            journal = cls(storage, data_dir, owner, segment_bytes, lock, state)
            undo.callback(journal._segments.close)
            journal._recover(on_frame, on_checkpoint)
            undo.pop_all()
        return journal

    @property
    def state(self) -> HardState:
        """Term, vote and whether the node is recovering, as they are on the disk."""
        return self._state.state

    @property
    def recovering(self) -> bool:
        """Whether rounds were lost that must be fetched from the others before this node may vote (rule 21)."""
        return self._state.state.recovering

    @property
    def identity(self) -> bytes:
        """16 bytes that name this journal and no other."""
        return self._state.identity

    @property
    def is_new(self) -> bool:
        """Whether this node is no first member, at least not with this journal."""
        return self._owner.node not in self._state.members

    def leave_members(self) -> None:
        """This journal takes the place of a lost one: it is none of the first members.

        Raises: DiskError.
        """
        self._state.leave_members()

    @property
    def last_index(self) -> int:
        """The last durable round, 0 where there is none."""
        return self._map.last

    @property
    def fresh(self) -> bool:
        """Whether this node has never stored a round, never voted and never seen a term."""
        return self._segments.last_frame == 0 and self.state == HardState()

    def save_state(self, state: HardState) -> None:
        """Make term and vote durable (rule 1); terms never fall (rule 5).

        Raises: DiskError.
        """
        self._check_usable()
        try:
            self._state.save(state)
        except NodeError as error:
            raise self._fail(error) from None

    def check_in_place(self) -> None:
        """Check that nobody has removed or replaced the journal; `append` and `save_state` do that by themselves.

        Raises: JournalGone, DiskError.
        """
        self._check_usable()
        try:
            self._state.check_in_place()
            self._storage.inode(self._segments.path)
        except (OSError, NodeError) as error:
            raise self._fail(error) from None

    def append(self, after: int, rounds: Sequence[Round], decided: int, synced: int) -> None:
        """Store `rounds` behind the round `after`, in place of any that stood there; durable on return.

        `decided` and `synced` (how far the shared file is known to be fsynced) are hints for the next start.
        Raises: JournalFull, after which the same call may be made again; JournalError for a gap (rule 22), and where the
        journal was removed; DiskError (rules 24, 25).
        """
        self._check_usable()
        last = self._map.last
        if after > last:
            raise JournalError(f"round {after + 1} would leave a gap after round {last} (rule 22). Report this as a bug.")
        assert not rounds or (rounds[0].index == after + 1 and rounds[-1].index == after + len(rounds))
        segments, ends_at = self._segments, after + len(rounds)
        try:
            start = segments.append(after, rounds, min(decided, ends_at), synced)
        except (OSError, JournalGone) as error:
            raise self._fail(error) from None
        if after < last:
            self._map.cut(segments.last_frame, after)
        if rounds:
            self._map.add(after + 1, ends_at, segments.current, start, segments.end - start)

    def read(self, first: int, max_bytes: int) -> list[Round]:
        """The live rounds from `first` on: at least one if it exists, then as many as `max_bytes` of encoding hold.

        Raises: JournalError where the stored bytes are no longer what was written; DiskError.
        """
        self._check_usable()
        if not self._base < first <= self._map.last:
            return []
        rounds = _unpack(self._until_unreadable(self._live_frames(first)), first, max_bytes)
        if not rounds:
            with self._failing():  # once more, to name an error of the disk
                rounds = _unpack(self._live_frames(first), first, max_bytes)
        if not rounds:
            raise self.damaged(f"round {first}")
        return rounds

    def read_if_sound(self, first: int, max_bytes: int) -> list[Round]:
        """Return what `read` does. If round `first` is damaged, return nothing and add it to the `suspects` (rule 102).

        Raises: JournalGone, DiskError.
        """
        self._check_usable()
        if not self._base < first <= self._map.last:
            return []
        rounds = _unpack(self._until_unreadable(self._live_frames(first)), first, max_bytes)
        if not rounds:
            self._suspect(first)
        return rounds

    def check_rounds(self, first: int, max_bytes: int) -> int:
        """Check the checksums of about `max_bytes` of frames from round `first` on, and return the last sound round.

        If round `first` is damaged, it is added to the `suspects`. Raises: JournalGone, DiskError.
        """
        reached = first - 1
        start = self._check_cursor[1] if self._check_cursor[0] == first else None
        with closing(self._until_unreadable(self._live_frames(first, start))) as frames:
            for segment, frame, reached in frames:
                self._check_cursor = (reached + 1, FramePlace(segment, frame.end) if segment else None)
                max_bytes -= max(frame.end - frame.start, _MIN_FRAME_COST)
                if max_bytes <= 0:
                    break
        if reached < first:
            self._suspect(first)
        return reached

    def is_readable(self, index: int) -> bool:
        """Whether a round of the log can be read. Raises: JournalGone, DiskError."""
        with closing(self._until_unreadable(self._live_frames(index))) as frames:
            return next(frames, None) is not None

    def position_of(self, index: int) -> Resume | None:
        """Return where the segments have a round, or will have the next one; None if they are damaged there.

        Raises: JournalGone, DiskError.
        """
        if index > self._map.last:
            return Resume(self._segments.current, self._segments.end, self._segments.last_frame + 1)
        with closing(self._until_unreadable(self._frames(index))) as frames:
            return next((Resume(segment, frame.start, frame.number) for segment, frame, _ in frames), None)

    def add_patch(self, patch: Patch) -> None:
        """Publish the draft of a patch. A replay trusts a patch only as far as the watermark, so that is synced first.

        Raises: OSError, DiskError.
        """
        with self._failing():
            self._segments.sync_promised()
        self.patches.publish(patch)

    @property
    def segment_numbers(self) -> range:
        """The segments that the log needs."""
        return range(self._first_needed, self._segments.current + 1)

    def restore_state(self) -> bool:
        """Write term, vote and watermark again where they are damaged. Returns whether that was necessary.

        Raises: JournalGone, DiskError.
        """
        self.check_in_place()
        with self._failing():
            return self._state.restore() | self._segments.restore_promised()

    def restore_header(self, segment: int) -> bool:
        """Write the header of a segment again if it is damaged. Returns whether that was necessary.

        Raises: JournalError, DiskError.
        """
        with self._failing():
            return segment >= self._first_needed and self._segments.restore_header(segment)

    def damaged(self, what: str) -> JournalError:
        """The error for something that cannot be read back. The next start replays all segments, and so finds the damage.

        Raises: DiskError.
        """
        with self._failing():
            self.checkpoints.forget_all_but_base()
            self.checkpoints.tidy()
        return JournalError(
            f"{what} cannot be read back from {self._directory} (rule 21). Restart the node: it will detect the damage and"
            " fetch the rounds from the others."
        )

    def sessions_of(self, file: CheckpointFile) -> Iterator[bytes]:
        """The sessions of a checkpoint, read as they are needed.

        Raises: DiskError.
        """
        with self._failing():
            yield from self.checkpoints.sessions(file)

    def add_checkpoint(self, draft: CheckpointFile) -> bool:
        """Let the next start begin with this checkpoint of a decided round. Returns False while that round is damaged.

        Raises: OSError, JournalError.
        """
        index = draft.round.index
        resume = self.position_of(index) or self._position_in_patch(index)
        if resume is None:
            self._suspect(index)
            return False
        self.checkpoints.publish(draft, self._map.encode(index, resume), CHECKPOINT)
        self._map.forget(index, resume)
        return True

    def add_restart_point(self, draft: CheckpointFile) -> None:
        """Let the next start begin with this draft, unless its round is damaged in the segments.

        Raises: OSError, JournalError.
        """
        resume = self.position_of(draft.round.index)
        if resume is not None:
            self.checkpoints.publish_restart_point(draft, self._map.encode(draft.round.index, resume))

    def compact(self, index: int) -> None:
        """Let the log begin with the checkpoint of this round; `delete_one` gives the room back.

        Raises: JournalError, DiskError.
        """
        with self._failing():
            resume = self.checkpoints.resume(index)
            if resume is None:
                raise self.damaged(f"the index of round {index}")
            self._state.note_compaction()
            self.checkpoints.rename(self.checkpoints.files[index], BASE)
            self._delete_old_remains()
        self._first_needed = resume.segment

    def install(self, draft: CheckpointFile) -> None:
        """Replace all rounds by another node's checkpoint; durable on return.

        Raises: JournalFull, after which the same call may be made again; DiskError.
        """
        rounds = RoundMap(draft.round.index)
        resume = Resume(self._segments.current, self._segments.end, self._segments.last_frame + 1)
        self._state.note_compaction()
        try:
            self.checkpoints.publish(draft, rounds.encode(rounds.floor, resume), BASE)
        except OSError as error:
            raise (
                disk_error(self._directory, error, JournalFull) if error.errno in platform.FULL else self._fail(error)
            ) from None
        self._map, self._first_needed = rounds, resume.segment

    def delete_one(self, needed: Container[int]) -> bool:
        """Delete one file that neither the log nor the `needed` checkpoints depend on; False if there is none.

        Raises: OSError.
        """
        if self.patches.patches:
            self.patches.delete([patch for patch in self.patches.patches if patch.last < self._base])
        if self._oldest >= self._first_needed:
            return self.checkpoints.delete_one(needed)
        remove(self._storage, f"{self._directory}/{segment_name(self._oldest)}")
        self._oldest += 1
        return True

    def close(self) -> None:
        """Give everything back, the lock last."""
        self._segments.close()
        self._state.close()
        self._storage.close(self._lock)

    @property
    def _base(self) -> int:
        """The round after which the log begins."""
        base = self.checkpoints.base
        return 0 if base is None else base.round.index

    def _suspect(self, index: int) -> None:
        self.suspects.add(index)
        self._map.start_entry()

    def _position_in_patch(self, index: int) -> Resume | None:
        """Return where a replay begins behind a round that only a patch has.

        The frame number is one too low. So the replay finds no frame there, and applies the patch first.
        """
        patches = self.patches.holding(index)
        if not patches:
            return None
        resume = patches[-1].resume
        return resume._replace(frame=resume.frame - 1)

    def _delete_old_remains(self) -> None:
        """Keep only the `.broken` files with the highest names, so that they cannot fill the disk (rule 109)."""
        remains = [name for name in self._storage.listdir(self._directory) if ".broken" in name]
        remains.sort(key=lambda name: (".log" in name, name))
        for name in remains[:-MAX_BROKEN]:
            self._storage.unlink(f"{self._directory}/{name}")

    def _until_unreadable(self, frames: LiveFrames) -> LiveFrames:
        """Yield these frames, and end quietly at a bad sector or a missing file."""
        with self._failing():
            try:
                yield from frames
            except OSError as error:
                if not is_unreadable(error):
                    raise
                self.check_in_place()  # the whole journal may be gone

    def _live_frames(self, wanted: int, start: FramePlace | None = None) -> LiveFrames:
        """Yield the frames from round `wanted` on: those of a patch that has it, with segment 0, or those of the segments."""
        for patch in self.patches.holding(wanted):
            is_found = False
            with closing(self.patches.frames(patch, wanted)) as frames:
                for frame in frames:
                    is_found = True
                    yield 0, frame, frame.after + frame.held
            if is_found:
                return
        yield from self._frames(wanted, start)

    def _frames(self, wanted: int, start: FramePlace | None = None) -> LiveFrames:
        """The frames with the live rounds from `wanted` on, each with its segment and its last live round; ends at damage."""
        rounds = self._map if self._map.has(wanted) else self.checkpoints.map_of(wanted)
        if rounds is None:
            return
        first, offset = start or rounds.find(wanted)
        for segment in range(first, self._segments.current + 1):
            with self._segments.reader(segment) as reader:
                for frame in reader.frames(offset):
                    live_to = min(frame.after + frame.held, rounds.live_to(frame.number), rounds.last)
                    if frame.after < wanted <= live_to:
                        yield segment, frame, live_to
                        wanted = live_to + 1
                    if wanted <= live_to or wanted > rounds.last:
                        return
            offset = SEGMENT_HEADER

    def _recover(self, on_frame: OnFrame, on_checkpoint: OnCheckpoint | None) -> None:
        promised = self._segments.open_promised()
        scan = Scan(self._storage, self._directory, self._owner, promised, on_frame)
        end = scan.replay_from(self.checkpoints, on_checkpoint, is_compacted=self._state.is_compacted)
        end, tail = (NOTHING, Tail.ROT) if end is None else (end, scan.verdict(end))
        if scan.term > self.state.term:
            raise JournalError(
                f"{self._data_dir}/state says term {self.state.term}, but the journal holds a round of term {scan.term}: the"
                " state file is an older copy. Restore the newer one, or start over with `votesync up --fresh`."
            )
        if tail is Tail.ROT:
            self._state.save(HardState(self.state.term, self.state.voted_for, True))
        if tail is not Tail.CLEAN:
            scan.cut(end)
        if end == NOTHING:
            self.checkpoints.set_aside()
        self.checkpoints.tidy()
        self._oldest, self._first_needed = min(scan.segments, default=1), scan.first_needed
        self._map, self.synced_hint = scan.map, scan.synced
        self.patches = scan.patches
        self._segments.go_on(end, promised)

    @contextmanager
    def _failing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise self._fail(error) from None

    def _fail(self, error: OSError | NodeError) -> NodeError:
        """What to say of an error, now and whenever the journal is asked again."""
        if isinstance(error, FileNotFoundError):
            error = JournalGone(error.filename or self._segments.path)
        self._failed = error if isinstance(error, NodeError) else disk_error(self._segments.path, error)
        return self._failed

    def _check_usable(self) -> None:
        if self._failed is not None:
            raise self._failed


def _unpack(frames: LiveFrames, first: int, max_bytes: int) -> list[Round]:
    """Return the live rounds of these frames from `first` on: at least one if there is one, then up to `max_bytes`."""
    rounds: list[Round] = []
    size = 0
    with closing(frames):
        for _, frame, live_to in frames:
            skipped = first + len(rounds) - frame.after - 1
            for round_ in unpack_rounds(frame.payload, frame.held)[skipped : live_to - frame.after]:
                size += len(round_.encoded)
                if rounds and size > max_bytes:
                    return rounds
                rounds.append(round_)
    return rounds
