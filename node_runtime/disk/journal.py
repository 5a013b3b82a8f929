"""A node's journal: its term and vote, and an append-only log of rounds that is durable when `append` returns.

The log is a sequence of segments of fixed size. One append is one frame: one write, one fdatasync. `replay.py` reads the
log, and `frames.py` defines its format. After a disk error, the journal is not used any more (rule 24), unless all that
failed was to reserve room for a new segment.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, nullcontext

from node_runtime import platform
from node_runtime.disk.checkpoint_files import BASE, CHECKPOINT, CheckpointFile, CheckpointFiles
from node_runtime.disk.frames import (
    FRAME_HEAD,
    PROMISED_BYTES,
    SEGMENT_HEADER,
    Frame,
    FrameReader,
    Owner,
    decode_promised,
    encode_frame,
    encode_promised,
    encode_segment_header,
)
from node_runtime.disk.index import Resume, RoundMap
from node_runtime.disk.replay import BEGINNING, NOTHING, End, OnFrame, Scan, Tail, segment_name, segment_numbers
from node_runtime.disk.storage import (
    Storage,
    check_in_place,
    create_durably,
    disk_error,
    disk_errors,
    make_dir,
    opened,
    prepare,
    publish,
    remove,
    write_all,
)
from node_runtime.disk.term_file import StateFile
from node_runtime.errors import JournalError, JournalFull, JournalGone, NodeError
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import HardState, Round
from node_runtime.protocol.round_codec import pack_rounds, unpack_rounds

__all__ = ["HardState", "Journal"]

JOURNAL_DIR = "journal"
PROMISED_NAME = "promised"
LOCK_NAME = "lock"
_BLOCK = 4096
_COPY = 1024 * 1024

OnCheckpoint = Callable[[Checkpoint, Iterable[bytes], Round | None], None]
"""Called before any frame with the checkpoint that a replay begins with, its sessions, and the base of a compacted log."""


class Journal:
    """The open journal of one node.

    `last_index` is the last durable round, `synced_hint` the last round that was known to be fsynced in the shared file.
    """

    def __init__(self, storage: Storage, data_dir: str, owner: Owner, segment_bytes: int, lock: int, state: StateFile) -> None:
        self._storage = storage
        self._data_dir = data_dir
        self._directory = f"{data_dir}/{JOURNAL_DIR}"
        self._owner = owner
        self._seed = owner.seed
        self._segment_bytes = -(-segment_bytes // _BLOCK) * _BLOCK
        self._lock = lock
        self._state = state
        self._failed: NodeError | None = None
        self._segment = self._inode = 0
        self._path = self._directory
        self._handle = -1
        self._promised = -1
        self._end = self._size = 0
        self._number = 0
        self._oldest = self._first_needed = 1  # segments
        self._map = RoundMap()
        self.checkpoints = CheckpointFiles(storage, self._directory, owner.tag)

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
            lock = _take_lock(storage, data_dir)
            undo.callback(storage.close, lock)
            state = _open_state(storage, data_dir, owner, frozenset(members))
            undo.callback(state.close)
            journal = cls(storage, data_dir, owner, segment_bytes, lock, state)
            undo.callback(journal._close_segment)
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
        return self._number == 0 and self.state == HardState()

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
            self._storage.inode(self._path)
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
        number = self._number + 1
        ends_at = after + len(rounds)
        frame = encode_frame(
            self._seed, number, decided if decided < ends_at else ends_at, synced, after, len(rounds), pack_rounds(rounds)
        )
        size = len(frame)
        storage = self._storage
        try:
            if size > self._size - self._end:
                self._start_segment(size)
            start = self._end
            write_all(storage, self._handle, frame, start)
            storage.fdatasync(self._handle)
            check_in_place(storage, self._path, self._inode, frame, start)
            write_all(storage, self._promised, encode_promised(self._seed, number), 0)
        except (OSError, JournalGone) as error:
            raise self._fail(error) from None
        if after < last:
            self._map.cut(number, after)
        if rounds:
            self._map.add(after + 1, ends_at, self._segment, start, size)
        self._end = start + size
        self._number = number

    def read(self, first: int, max_bytes: int) -> list[Round]:
        """The live rounds from `first` on: at least one if it exists, then as many as `max_bytes` of encoding hold.

        Raises: JournalError where the stored bytes are no longer what was written; DiskError.
        """
        self._check_usable()
        base = self.checkpoints.base
        if not (0 if base is None else base.round.index) < first <= self._map.last:
            return []
        rounds: list[Round] = []
        size = 0
        with self._failing(), closing(self._frames(first)) as frames:
            for _, frame, live_to in frames:
                skipped = first + len(rounds) - frame.after - 1
                for round_ in unpack_rounds(frame.payload, frame.held)[skipped : live_to - frame.after]:
                    size += len(round_.encoded)
                    if rounds and size > max_bytes:
                        return rounds
                    rounds.append(round_)
        if not rounds:
            raise self.damaged(f"round {first}")
        return rounds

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

    def add_checkpoint(self, draft: CheckpointFile) -> None:
        """Let the next start begin with this checkpoint of a decided round of the journal.

        Raises: OSError, JournalError.
        """
        index = draft.round.index
        with closing(self._frames(index)) as frames:
            resume = next((Resume(segment, frame.start, frame.number) for segment, frame, _ in frames), None)
        if resume is None:
            raise self.damaged(f"round {index}")
        self.checkpoints.publish(draft, self._map.encode(index, resume), CHECKPOINT)
        self._map.forget(index, resume)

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
        self._first_needed = resume.segment

    def install(self, draft: CheckpointFile) -> None:
        """Replace all rounds by another node's checkpoint; durable on return.

        Raises: JournalFull, after which the same call may be made again; DiskError.
        """
        rounds, resume = RoundMap(draft.round.index), Resume(self._segment, self._end, self._number + 1)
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
        if self._oldest >= self._first_needed:
            return self.checkpoints.delete_one(needed)
        remove(self._storage, f"{self._directory}/{segment_name(self._oldest)}")
        self._oldest += 1
        return True

    def close(self) -> None:
        """Give everything back, the lock last."""
        self._close_segment()
        self._state.close()
        self._storage.close(self._lock)

    def _frames(self, wanted: int) -> Generator[tuple[int, Frame, int]]:
        """The frames with the live rounds from `wanted` on, each with its segment and its last live round; ends at damage."""
        storage = self._storage
        rounds = self._map if self._map.has(wanted) else self.checkpoints.map_of(wanted)
        if rounds is None:
            return
        first, offset = rounds.find(wanted)
        for segment in range(first, self._segment + 1):
            is_current = segment == self._segment
            with (
                nullcontext(self._handle)
                if is_current
                else opened(storage, f"{self._directory}/{segment_name(segment)}") as handle
            ):
                size = self._end if is_current else storage.info(handle).size
                for frame in FrameReader(storage, handle, size, self._seed).frames(offset):
                    live_to = min(frame.after + frame.held, rounds.live_to(frame.number), rounds.last)
                    if frame.after < wanted <= live_to:
                        yield segment, frame, live_to
                        wanted = live_to + 1
                    if wanted <= live_to or wanted > rounds.last:
                        return
            offset = SEGMENT_HEADER

    def _replay(self, scan: Scan, on_checkpoint: OnCheckpoint | None) -> End | None:
        """Feed the newest checkpoint that can be used, and the frames behind it. None: the beginning of the log is lost."""
        files = self.checkpoints
        files.load(scan.can_resume)
        if files.base is None and (files.listed(BASE) or (self._state.is_compacted and scan.segments[:1] > [1])):
            return None  # a later checkpoint cannot stand in: the file may not be fsynced that far (rule 93)
        self._first_needed = self._resume_behind(files.base).segment
        if not set(scan.segments).issuperset(range(self._first_needed, self._resume_behind(files.newest).segment)):
            files.forget_all_but_base()
        newest = files.newest
        if newest is None:
            return scan.replay()
        if on_checkpoint is not None:
            on_checkpoint(newest.checkpoint, files.sessions(newest), None if files.base is None else files.base.round)
        scan.term = newest.round.term
        return scan.replay(newest.round.index, self._resume_behind(newest))

    def _resume_behind(self, file: CheckpointFile | None) -> Resume:
        return (file and self.checkpoints.resume(file.round.index)) or BEGINNING

    def _recover(self, on_frame: OnFrame, on_checkpoint: OnCheckpoint | None) -> None:
        storage = self._storage
        promised = self._open_promised()
        scan = Scan(storage, self._directory, self._owner, promised, on_frame)
        end = self._replay(scan, on_checkpoint)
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
        self._oldest = min(scan.segments, default=1)
        self._map = scan.map
        self._number = end.number
        self.synced_hint = scan.synced
        self._continue_segment(end)
        if end.segment == 0 and promised == 0:
            return  # a new journal: everything is on the disk already
        storage.fsync_dir(self._directory)  # a process that died between rename and fsync left a name that is not durable
        write_all(storage, self._promised, encode_promised(self._seed, end.number), 0)
        storage.fdatasync(self._promised)

    def _open_promised(self) -> int | None:
        """Open the watermark; its frame number, None where it is unknown."""
        path = f"{self._data_dir}/{PROMISED_NAME}"
        new = not _holds_segments(self._storage, self._directory)  # so nothing is promised, whatever a damaged file says
        if new or self._storage.info_at(path) is None:
            self._promised = create_durably(
                self._storage, self._data_dir, PROMISED_NAME, encode_promised(self._seed, 0) if new else b""
            )
        else:
            self._promised = self._storage.open(path)
        return decode_promised(self._seed, self._storage.pread(self._promised, PROMISED_BYTES, 0), path)

    def _continue_segment(self, end: End) -> None:
        """Go on behind `end`; writes again what is not known to be synced (rule 24)."""
        storage = self._storage
        if end.segment == 0:
            self._start_segment(0)
            return
        self._go_to(end.segment)
        self._end = end.offset
        self._handle = storage.open(self._path)
        self._size = storage.info(self._handle).size
        if self._size < self._segment_bytes:
            storage.allocate(self._handle, self._segment_bytes)
            self._size = self._segment_bytes
        for at in range(end.first_unsure, end.offset, _COPY):
            write_all(storage, self._handle, storage.pread(self._handle, min(_COPY, end.offset - at), at), at)
        storage.fdatasync(self._handle)

    def _start_segment(self, room: int) -> None:
        """Go on in a new segment that holds a frame of `room` bytes at least (rule 26).

        Raises: JournalFull, OSError.
        """
        number = self._segment + 1
        size = max(self._segment_bytes, -(-(SEGMENT_HEADER + max(room, FRAME_HEAD)) // _BLOCK) * _BLOCK)
        header = encode_segment_header(self._owner, number, self._number + 1)
        try:
            handle = prepare(self._storage, self._directory, segment_name(number), size)
        except OSError as error:
            if error.errno not in platform.FULL:
                raise
            raise disk_error(self._directory, error, JournalFull) from None
        publish(self._storage, handle, self._directory, segment_name(number), header)
        if self._handle >= 0:
            self._storage.close(self._handle)
        self._handle, self._end, self._size = handle, SEGMENT_HEADER, size
        self._go_to(number)

    def _go_to(self, segment: int) -> None:
        self._segment, self._path = segment, f"{self._directory}/{segment_name(segment)}"
        self._inode = self._storage.inode(self._path)

    def _close_segment(self) -> None:
        for handle in (self._handle, self._promised):
            if handle >= 0:
                self._storage.close(handle)
        self._handle = self._promised = -1

    @contextmanager
    def _failing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise self._fail(error) from None

    def _fail(self, error: OSError | NodeError) -> NodeError:
        """What to say of an error, now and whenever the journal is asked again."""
        if isinstance(error, FileNotFoundError):
            error = JournalGone(error.filename or self._path)
        self._failed = error if isinstance(error, NodeError) else disk_error(self._path, error)
        return self._failed

    def _check_usable(self) -> None:
        if self._failed is not None:
            raise self._failed


def _take_lock(storage: Storage, data_dir: str) -> int:
    make_dir(storage, data_dir)
    lock = storage.open(f"{data_dir}/{LOCK_NAME}", create=True)
    if not storage.lock(lock):
        storage.close(lock)
        raise JournalError(
            f"{data_dir} is in use by another node process (rule 27). Stop that process, or set another DATA_DIR."
        )
    return lock


def _holds_segments(storage: Storage, directory: str) -> bool:
    """Whether segments are here, or were until a recovery that was interrupted moved them aside."""
    return bool(segment_numbers(storage, directory)) or any(".broken" in name for name in storage.listdir(directory))


def _open_state(storage: Storage, data_dir: str, owner: Owner, members: frozenset[int]) -> StateFile:
    """The state file, made where neither it nor a journal is there.

    Raises: JournalError where one of the two is missing (rule 28), or the cluster has other members (rule 64).
    """
    directory = f"{data_dir}/{JOURNAL_DIR}"
    there = storage.info_at(directory) is not None and _holds_segments(storage, directory)
    state = StateFile.load(storage, data_dir, owner.tag, owner.node, members)
    if state is None:
        if there:
            raise JournalError(
                f"{data_dir}/state is missing though {directory} is there, so this node no longer knows its vote (rule 28)."
                " Restore the file, or start over with `votesync up --fresh`."
            )
        make_dir(storage, directory)
        return StateFile.create(storage, data_dir, owner.tag, owner.node, members)
    if not there and state.state != HardState() and not state.state.recovering:  # which has to fetch all that is missing
        state.close()
        raise JournalError(
            f"{directory} is missing or empty though {data_dir}/state has term {state.state.term}: the rounds this node voted"
            " for are gone (rule 28). Restore the directory, or start over with `votesync up --fresh`."
        )
    make_dir(storage, directory)
    if members:
        state.check_members(members)
    return state
