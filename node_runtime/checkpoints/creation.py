"""Creates checkpoints and restart points: summaries of the log up to a round, from which a node can start.

A checkpoint is made each time the file has grown by CHECKPOINT_BYTES, and is identical on all nodes. A restart point has the
same format, but is private to a node. Restart points are written between checkpoints, so that a start replays few rounds.

Both are computed from the previous checkpoint and the decided rounds since, not from the core's state (invariants 90, 91). So
they contain nothing undecided, and the core never has to pause. A journal from a version without checkpoints needs no special
case either: the task starts at its first round. A "draft" is the temporary file that is written first; a "seal" is the checksum
at the end of the file.

The functions that return a `Task` are generators that run between the steps of the core. They yield BUSY to continue as soon as
possible, and IDLE when they have to wait.
"""

import hashlib
from collections.abc import Iterable, Iterator
from itertools import repeat

from node_runtime.checkpoints.task import CHUNK_BYTES, SECOND, Task, TaskContext, TaskState, split_range
from node_runtime.core.log import ORIGIN
from node_runtime.core.sessions import IdleSessions
from node_runtime.core.steps import CHECKPOINT, Checkpointed, Damage, DamageFound
from node_runtime.disk.checkpoint_files import CREATED_DRAFT, REPAIR_DRAFT, SESSIONS_CHUNK, CheckpointFile
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.checkpoint import Checkpoint, encode_head, seal
from node_runtime.protocol.messages import Round

_READ_BYTES = 64 * 1024  # bytes of old rounds that are read at a time
_BATCH_SIZE = 2048  # the work between two pauses: this many sessions, or hash buckets of `IdleSessions`
RESTART_ROUNDS = 4096  # between two restart points; replaying them takes about a quarter of a second
_MIN_RESTART_ROUNDS = 8
_RESTART_BYTES_PER_ROUND = 4096  # how much writing the restart points may add to each round, on average


class _DamagedCheckpointError(Exception):
    """The checkpoint that the next one is made from does not match its seal."""


class CheckpointDelta:
    """The changes since a checkpoint. It collects rounds until the file reaches the next multiple of `interval_bytes`."""

    def __init__(self, previous: Checkpoint, interval_bytes: int) -> None:
        self.last = previous.round
        self.target_offset = (previous.round.end // interval_bytes + 1) * interval_bytes
        self.sessions = IdleSessions()
        self._previous = previous
        self._pending_sessions: dict[str, tuple[int, int]] = {}  # last sequence number and round, by session
        self._member_changes: list[Round] = []  # rounds that change the members
        self._hasher = hashlib.sha256()

    def add(self, rounds: Iterable[Round], upto: int) -> None:
        """Add the next rounds. Stop after round `upto`, or at the target offset."""
        pending = self._pending_sessions
        hasher = self._hasher
        for round_ in rounds:
            if round_.index > upto or self.last.end >= self.target_offset:
                break
            self.last = round_
            # `zip` instead of a loop, for speed: this handles every session of every round.
            positions = zip(round_.sessions.lasts(), repeat(round_.index))
            pending.update(zip(round_.sessions.names, positions, strict=True))
            if round_.size:
                hasher.update(memoryview(round_.encoded)[round_.blocks_start :])
                hasher.update(SEPARATOR)
            elif round_.members:  # only a round without messages can change the members
                self._member_changes.append(round_)
        if len(pending) > _BATCH_SIZE or self.last.end >= self.target_offset:
            self.flush_sessions()

    def flush_sessions(self) -> None:
        """Move the pending session positions into `sessions`, which stores them compactly."""
        for session, (last_seq, round_index) in self._pending_sessions.items():
            self.sessions.store(session, last_seq, round_index)
        self._pending_sessions.clear()

    def build_checkpoint(self) -> Checkpoint:
        """Return the checkpoint, without its sessions, for the last round that was added."""
        return self._previous.followed_by(self.last, self._member_changes, self._hasher.digest())


def create_checkpoint(context: TaskContext) -> Task[None]:
    """Follow the log until the next checkpoint is due, and write it. Write restart points in between."""
    previous = context.journal.checkpoints.newest
    delta = CheckpointDelta(_checkpoint_or_origin(previous), context.core.compaction.checkpoint_bytes)
    while delta.last.end < delta.target_offset:
        yield from _follow_log(context, delta, _restart_distance(context, previous))
        yield from _create_restart_point(context, delta, previous)
    draft = yield from _write_merged(context, delta.build_checkpoint(), delta, previous, CREATED_DRAFT)
    # Two things can be damaged: the previous checkpoint (there is no draft), or the new checkpoint's round in the journal
    # (`add_checkpoint` fails). Both have been reported, so try again until another task has repaired them.
    while draft is None or not context.journal.add_checkpoint(draft):
        yield from context.sleep(SECOND)
        if draft is None:
            draft = yield from _write_merged(context, delta.build_checkpoint(), delta, previous, CREATED_DRAFT)
    report_checkpoint(context, draft)
    yield TaskState.BUSY


def report_checkpoint(context: TaskContext, file: CheckpointFile) -> None:
    """Report a new checkpoint to the core and in the vote log."""
    context.report(Checkpointed(context.journal.checkpoints.last_two))
    context.trace({"event": "checkpoint", "last": file.round.index, "position": file.round.end, "digest": file.seal.hex()[:16]})


def recreate_checkpoint(context: TaskContext, damaged: CheckpointFile) -> Task[CheckpointFile | None]:
    """Recompute a damaged checkpoint from an older one and the journal. Return the draft, or None if that fails."""
    log = context.core.log
    index = damaged.round.index
    older = [file for file in context.journal.checkpoints.files.values() if log.base.index <= file.round.index < index]
    intact = [file for file in older if (CHECKPOINT, file.round.index) not in context.core.damage]
    previous = max(intact, key=lambda file: file.round.index, default=None)
    if previous is None and log.base.index:
        return None
    # With this interval, the first multiple lies just after the damaged checkpoint's round, so `add` does not stop before it.
    delta = CheckpointDelta(_checkpoint_or_origin(previous), damaged.round.end + 1)
    while delta.last.index < index:
        rounds = log.batch_if_intact(delta.last.index + 1, _READ_BYTES)
        if not rounds:
            return None
        delta.add(rounds, index)
        yield TaskState.BUSY
    return (yield from _write_merged(context, damaged.checkpoint, delta, previous, REPAIR_DRAFT))


def _checkpoint_or_origin(file: CheckpointFile | None) -> Checkpoint:
    return Checkpoint(ORIGIN, (), b"") if file is None else file.checkpoint


def _restart_distance(context: TaskContext, previous: CheckpointFile | None) -> int:
    """Return the number of rounds between two restart points. Each writes all sessions, so many sessions make them rarer."""
    distance = min(RESTART_ROUNDS, context.core.compaction.checkpoint_bytes // _RESTART_BYTES_PER_ROUND)
    previous_size = 0 if previous is None else previous.size
    return max(_MIN_RESTART_ROUNDS, distance, previous_size // _RESTART_BYTES_PER_ROUND)


def _follow_log(context: TaskContext, delta: CheckpointDelta, distance: int) -> Task[None]:
    """Add decided rounds up to the target offset, or until `distance` more are added and the log is not far ahead."""
    core = context.core
    log = core.log
    log_end = log.last.end
    stop = delta.last.index + distance
    while delta.last.end < delta.target_offset:
        # The last round that may be added. An answered round is decided and written; it must also be in this node's journal.
        upto = min(core.upto.answered, core.upto.persisted)
        # Stop for a restart point once `distance` rounds were added, unless more than `distance` are still waiting:
        # then catching up comes first.
        if delta.last.index >= max(stop, upto - distance):
            return
        growth = max(0, log.last.end - log_end)
        log_end = log.last.end
        if delta.last.index < upto:
            # To catch up, read four times what the log has grown since the last pass, but at most 8 MiB without a pause.
            max_bytes = min(_READ_BYTES + 4 * growth, 8 * CHUNK_BYTES)
            rounds = log.batch_if_intact(delta.last.index + 1, max_bytes)
            delta.add(rounds, upto)
            if not rounds:
                yield from context.sleep(SECOND)
        has_more_work = delta.last.index < upto or delta.last.end >= delta.target_offset
        yield TaskState.BUSY if has_more_work else TaskState.IDLE


def _create_restart_point(context: TaskContext, delta: CheckpointDelta, previous: CheckpointFile | None) -> Task[None]:
    """Write a restart point at the last round that was added, unless the next checkpoint is due first (invariant 107).

    It waits until the file is fsynced that far. Otherwise a start after a power failure would have to read the older rounds.
    """
    core = context.core
    while core.log.last.end < delta.target_offset and core.upto.synced < delta.last.index:
        yield TaskState.IDLE
    if core.log.last.end < delta.target_offset:
        draft = yield from _write_merged(context, delta.build_checkpoint(), delta, previous, CREATED_DRAFT)
        if draft is not None:
            context.journal.add_restart_point(draft)


def _write_merged(
    context: TaskContext, checkpoint: Checkpoint, delta: CheckpointDelta, previous: CheckpointFile | None, draft_name: str
) -> Task[CheckpointFile | None]:
    """Write a draft with the sessions of `previous` and `delta`. If `previous` is damaged, report it and return None."""
    delta.flush_sessions()
    previous_sessions = () if previous is None else _read_verified_sessions(context, previous)
    sessions = delta.sessions.merged_with(previous_sessions)
    try:
        return (yield from _write_draft(context, checkpoint, sessions, draft_name))
    except _DamagedCheckpointError:
        assert previous is not None
        context.report(DamageFound(Damage(CHECKPOINT, previous.round.index, previous.round.index)))
        return None


def _read_verified_sessions(context: TaskContext, file: CheckpointFile) -> Iterator[bytes]:
    """Yield the sessions of a checkpoint, and verify its seal, so that damage is not copied into the next one."""
    files = context.journal.checkpoints
    hasher = hashlib.sha256(encode_head(file.checkpoint, files.tag))
    for offset, size in split_range(file.sessions.start, file.sessions.stop, SESSIONS_CHUNK):
        entries = files.read_if_possible(file, offset, size)
        if len(entries) < size:
            raise _DamagedCheckpointError
        hasher.update(entries)
        yield entries
    if seal(hasher) != file.seal:
        raise _DamagedCheckpointError


def _write_draft(
    context: TaskContext, checkpoint: Checkpoint, sessions: Iterable[bytearray], draft_name: str
) -> Task[CheckpointFile]:
    """Write a checkpoint to the file `draft_name`, one chunk at a time."""
    files = context.journal.checkpoints
    head = encode_head(checkpoint, files.tag)
    hasher = hashlib.sha256(head)
    unwritten = bytearray(head)
    offset = 0
    for number, bucket in enumerate(sessions, 1):
        hasher.update(bucket)
        unwritten += bucket
        if len(unwritten) >= CHUNK_BYTES:
            files.write_draft(draft_name, offset, bytes(unwritten))
            offset += len(unwritten)
            unwritten.clear()
        if not unwritten or number % _BATCH_SIZE == 0:  # pause after writing a chunk, and after many small buckets
            yield TaskState.BUSY
    files.write_draft(draft_name, offset, bytes(unwritten) + seal(hasher))
    yield TaskState.BUSY
    session_bytes = range(len(head), offset + len(unwritten))
    return CheckpointFile(checkpoint, f"{files.directory}/{draft_name}", session_bytes, seal(hasher))
