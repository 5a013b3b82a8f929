"""Makes each checkpoint from the one before and the decided rounds since, never from the node's memory (rules 90 and 91).

So nothing undecided gets into it, the core need not stand still, and a log that an older version began needs no other code.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from itertools import repeat

from node_runtime.checkpoints.job import BLOCK, SECOND, Job, Pause, Workplace, blocks
from node_runtime.core.log import ORIGIN
from node_runtime.core.sessions import IdleSessions
from node_runtime.core.steps import CHECKPOINT, Checkpointed, Damage, DamageFound
from node_runtime.disk.checkpoint_files import MADE, REMADE, SESSIONS_CHUNK, CheckpointFile
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.checkpoint import Checkpoint, encode_head, seal
from node_runtime.protocol.messages import Round

_READ = 64 * 1024  # bytes of old rounds that are read at a time
_AT_ONCE = 2048  # sessions that are packed at a time, and buckets that are merged
RESTART_ROUNDS = 4096  # from one restart point to the next; replaying them takes about a quarter of a second
_MIN_RESTART_ROUNDS = 8


class _DamagedCheckpointError(Exception):
    """The checkpoint that the next one is made from does not match its seal."""


class Difference:
    """What the rounds since a checkpoint add to it, up to the first that reaches a multiple of `every` bytes of the file."""

    def __init__(self, before: Checkpoint, every: int) -> None:
        self.last = before.round
        self.goal = (before.round.end // every + 1) * every
        self.sessions = IdleSessions()
        self._before = before
        self._unpacked: dict[str, tuple[int, int]] = {}  # last number, round
        self._changes: list[Round] = []
        self._content = hashlib.sha256()

    def add(self, rounds: Iterable[Round], upto: int) -> None:
        """Take the next rounds, up to round `upto` or to the goal."""
        unpacked, content = self._unpacked, self._content
        for round_ in rounds:
            if round_.index > upto or self.last.end >= self.goal:
                break
            self.last = round_
            unpacked.update(zip(round_.sessions.names, zip(round_.sessions.lasts(), repeat(round_.index)), strict=True))
            if round_.size:
                content.update(memoryview(round_.encoded)[round_.body :])
                content.update(SEPARATOR)
            elif round_.members:
                self._changes.append(round_)
        if len(unpacked) > _AT_ONCE or self.last.end >= self.goal:
            self.pack()

    def pack(self) -> None:
        """Bring `sessions` up to date."""
        for session, mark in self._unpacked.items():
            self.sessions.store(session, *mark)
        self._unpacked.clear()

    def checkpoint(self) -> Checkpoint:
        """The head of a checkpoint of the last round that was added."""
        return self._before.followed_by(self.last, self._changes, self._content.digest())


def make_checkpoint(place: Workplace) -> Job[None]:
    """Follow the log up to the next checkpoint, and write it. On the way, write restart points."""
    before = place.journal.checkpoints.newest
    difference = Difference(_head_of(before), place.core.compaction.every)
    while difference.last.end < difference.goal:
        yield from _follow(place, difference, _restart_distance(place, before))
        yield from _make_restart_point(place, difference, before)
    draft = yield from _write_merged(place, difference.checkpoint(), difference, before, MADE)
    while draft is None or not place.journal.add_checkpoint(draft):  # the damage has been reported
        yield from place.rest(SECOND)
        draft = draft or (yield from _write_merged(place, difference.checkpoint(), difference, before, MADE))
    report_checkpoint(place, draft)
    yield Pause.BUSY


def report_checkpoint(place: Workplace, file: CheckpointFile) -> None:
    """Tell the core and the vote log of a new checkpoint."""
    place.report(Checkpointed(place.journal.checkpoints.last_two))
    place.trace({"event": "checkpoint", "last": file.round.index, "position": file.round.end, "digest": file.seal.hex()[:16]})


def remake_checkpoint(place: Workplace, damaged: CheckpointFile) -> Job[CheckpointFile | None]:
    """Compute the sessions of a damaged checkpoint again, from an older one and the journal. Returns a draft, or None."""
    log = place.core.log
    index = damaged.round.index
    older = [file for file in place.journal.checkpoints.files.values() if log.base.index <= file.round.index < index]
    sound = [file for file in older if (CHECKPOINT, file.round.index) not in place.core.damage]
    before = max(sound, key=lambda file: file.round.index, default=None)
    if before is None and log.base.index:
        return None
    difference = Difference(_head_of(before), damaged.round.end + 1)  # its goal lies beyond that round
    while difference.last.index < index:
        rounds = log.batch_if_sound(difference.last.index + 1, _READ)
        if not rounds:
            return None
        difference.add(rounds, index)
        yield Pause.BUSY
    return (yield from _write_merged(place, damaged.checkpoint, difference, before, REMADE))


def _head_of(file: CheckpointFile | None) -> Checkpoint:
    return Checkpoint(ORIGIN, (), b"") if file is None else file.checkpoint


def _restart_distance(place: Workplace, before: CheckpointFile | None) -> int:
    """Return the number of rounds between two restart points. Each writes all sessions, so many sessions make them rarer."""
    distance = min(RESTART_ROUNDS, place.core.compaction.every // RESTART_ROUNDS)
    return max(_MIN_RESTART_ROUNDS, distance, 0 if before is None else before.size // RESTART_ROUNDS)


def _follow(place: Workplace, difference: Difference, distance: int) -> Job[None]:
    """Add decided rounds up to the goal, or until there are `distance` more of them and the log is not far ahead."""
    core, log = place.core, place.core.log
    log_end = log.last.end
    stop = difference.last.index + distance
    while difference.last.end < difference.goal:
        upto = min(core.upto.answered, core.upto.persisted)
        if difference.last.index >= max(stop, upto - distance):
            return
        growth, log_end = max(0, log.last.end - log_end), log.last.end
        if difference.last.index < upto:
            most = min(_READ + 4 * growth, 8 * BLOCK)  # more than has come since the last time, so that it keeps up
            rounds = log.batch_if_sound(difference.last.index + 1, most)
            difference.add(rounds, upto)
            if not rounds:
                yield from place.rest(SECOND)
        yield Pause.BUSY if difference.last.index < upto or difference.last.end >= difference.goal else Pause.IDLE


def _make_restart_point(place: Workplace, difference: Difference, before: CheckpointFile | None) -> Job[None]:
    """Write a restart point at the last round that was added, unless the next checkpoint is due first (rule 107).

    It waits until the file is fsynced that far. Otherwise a start after a power failure would have to read the older rounds.
    """
    core = place.core
    while core.log.last.end < difference.goal and core.upto.synced < difference.last.index:
        yield Pause.IDLE
    if core.log.last.end < difference.goal:
        draft = yield from _write_merged(place, difference.checkpoint(), difference, before, MADE)
        if draft is not None:
            place.journal.add_restart_point(draft)


def _write_merged(
    place: Workplace, checkpoint: Checkpoint, difference: Difference, before: CheckpointFile | None, draft: str
) -> Job[CheckpointFile | None]:
    """Write a draft with the sessions of `before` and the difference. If `before` is damaged, report it and return None."""
    difference.pack()
    sessions = difference.sessions.merged_with(() if before is None else _checked_sessions(place, before))
    try:
        return (yield from _write(place, checkpoint, sessions, draft))
    except _DamagedCheckpointError:
        assert before is not None
        place.report(DamageFound(Damage(CHECKPOINT, before.round.index, before.round.index)))
        return None


def _checked_sessions(place: Workplace, file: CheckpointFile) -> Iterator[bytes]:
    """The sessions of the checkpoint before. Damage in it must not get a new seal."""
    files = place.journal.checkpoints
    content = hashlib.sha256(encode_head(file.checkpoint, files.tag))
    for offset, size in blocks(file.sessions.start, file.sessions.stop, SESSIONS_CHUNK):
        entries = files.read_if_possible(file, offset, size)
        if len(entries) < size:
            raise _DamagedCheckpointError
        content.update(entries)
        yield entries
    if seal(content) != file.seal:
        raise _DamagedCheckpointError


def _write(place: Workplace, checkpoint: Checkpoint, sessions: Iterable[bytearray], draft: str) -> Job[CheckpointFile]:
    files = place.journal.checkpoints
    head = encode_head(checkpoint, files.tag)
    content, unwritten, offset = hashlib.sha256(head), bytearray(head), 0
    for number, bucket in enumerate(sessions, 1):
        content.update(bucket)
        unwritten += bucket
        if len(unwritten) >= BLOCK:
            files.write_draft(draft, offset, bytes(unwritten))
            offset += len(unwritten)
            unwritten.clear()
        if not unwritten or number % _AT_ONCE == 0:
            yield Pause.BUSY
    files.write_draft(draft, offset, bytes(unwritten) + seal(content))
    yield Pause.BUSY
    return CheckpointFile(checkpoint, f"{files.directory}/{draft}", range(len(head), offset + len(unwritten)), seal(content))
