"""Makes each checkpoint from the one before and the decided rounds since, never from the node's memory (rules 90 and 91).

So nothing undecided gets into it, the core need not stand still, and a log that an older version began needs no other code.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from itertools import repeat

from node_runtime.checkpoints.job import BLOCK, Job, Pause, Workplace
from node_runtime.core.log import ORIGIN
from node_runtime.core.sessions import IdleSessions
from node_runtime.core.steps import Checkpointed
from node_runtime.disk.checkpoint_files import MADE, CheckpointFile
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.checkpoint import Checkpoint, encode_head, seal
from node_runtime.protocol.messages import Round

_READ = 64 * 1024  # bytes of old rounds that are read at a time
_AT_ONCE = 2048  # sessions that are packed at a time, and buckets that are merged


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
            for session, mark in unpacked.items():
                self.sessions.store(session, *mark)
            unpacked.clear()

    def checkpoint(self) -> Checkpoint:
        """The head of the new checkpoint, once the goal is reached."""
        return self._before.followed_by(self.last, self._changes, self._content.digest())


def make_checkpoint(place: Workplace) -> Job[None]:
    """Follow the log up to the next checkpoint, and write it."""
    files = place.journal.checkpoints
    before = files.newest
    difference = Difference(Checkpoint(ORIGIN, (), b"") if before is None else before.checkpoint, place.core.compaction.every)
    yield from _follow(place, difference)
    sessions = difference.sessions.merged_with(() if before is None else _checked_sessions(place, before))
    draft = yield from _write(place, difference.checkpoint(), sessions)
    place.journal.add_checkpoint(draft)
    place.report(Checkpointed(files.last_two))
    place.trace(
        {"event": "checkpoint", "last": draft.round.index, "position": draft.round.end, "digest": draft.seal.hex()[:16]}
    )
    yield Pause.BUSY


def _follow(place: Workplace, difference: Difference) -> Job[None]:
    core, log = place.core, place.core.log
    log_end = log.last.end
    while difference.last.end < difference.goal:
        upto = min(core.upto.answered, core.upto.persisted)
        growth, log_end = max(0, log.last.end - log_end), log.last.end
        if difference.last.index < upto:
            most = min(_READ + 4 * growth, 8 * BLOCK)  # more than has come since the last time, so that it keeps up
            difference.add(log.batch(difference.last.index + 1, most), upto)
        yield Pause.BUSY if difference.last.index < upto or difference.last.end >= difference.goal else Pause.IDLE


def _checked_sessions(place: Workplace, file: CheckpointFile) -> Iterator[bytes]:
    """The sessions of the checkpoint before. Damage in it must not get a new seal."""
    files = place.journal.checkpoints
    content = hashlib.sha256(encode_head(file.checkpoint, files.tag))
    for entries in files.sessions(file):
        content.update(entries)
        yield entries
    if seal(content) != file.seal:
        raise place.journal.damaged(f"the checkpoint of round {file.round.index}")


def _write(place: Workplace, checkpoint: Checkpoint, sessions: Iterable[bytearray]) -> Job[CheckpointFile]:
    files = place.journal.checkpoints
    head = encode_head(checkpoint, files.tag)
    content, unwritten, offset = hashlib.sha256(head), bytearray(head), 0
    for number, bucket in enumerate(sessions, 1):
        content.update(bucket)
        unwritten += bucket
        if len(unwritten) >= BLOCK:
            files.write_draft(MADE, offset, bytes(unwritten))
            offset += len(unwritten)
            unwritten.clear()
        if not unwritten or number % _AT_ONCE == 0:
            yield Pause.BUSY
    files.write_draft(MADE, offset, bytes(unwritten) + seal(content))
    yield Pause.BUSY
    return CheckpointFile(checkpoint, f"{files.directory}/{MADE}", range(len(head), offset + len(unwritten)), seal(content))
