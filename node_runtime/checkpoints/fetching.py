"""Gets from other nodes what no journal has any more: a checkpoint, and old parts of the file (rules 94 and 97).

A stretch is written only after all of it has matched its hash, so a copy never shows a byte that was not decided.
"""

from __future__ import annotations

import hashlib
from itertools import takewhile

from node_runtime.checkpoints.job import BLOCK, SECOND, Job, Pause, Workplace, blocks
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.steps import FILE, Damage, DamageFound, DamageRepaired, Fetched
from node_runtime.disk.checkpoint_files import FETCHED, CheckpointFile
from node_runtime.protocol.checkpoint import Checkpoint, Stretch
from node_runtime.protocol.messages import THE_FILE, NodeId
from node_runtime.protocol.round_codec import rendered


class Fetcher:
    """Catches up with a log that begins at round `missing`, and repairs the `suspects` of this node's copy."""

    def __init__(self, place: Workplace, transfers: Transfers) -> None:
        self._place = place
        self._transfers = transfers
        self.missing = 0
        self.draft: CheckpointFile | None = None  # the checkpoint that was fetched last
        self.suspects = set(place.core.compaction.damaged)
        self._unsynced: set[Stretch] = set()  # written without a successful fsync: they may only look right (rule 45)
        self._filled = 0  # up to this byte, an earlier attempt to catch up has filled the copy
        self._supplier: NodeId | None = None  # who delivered last

    def suspect(self, start: int, end: int) -> None:
        """Have these bytes of the copy checked, as far as the journal does not have them."""
        base = self._place.journal.checkpoints.base
        if base is not None:
            self.suspects.update(takewhile(lambda stretch: stretch.start < end, base.checkpoint.stretches(start)))

    def fetch(self) -> Job[None]:
        """Try once to get all that is needed."""
        for stretch in sorted(self.suspects):
            if (yield from self._restore(stretch, is_repair=True)):
                self.suspects.remove(stretch)
        if self.missing > self._place.core.log.decided:
            yield from self._catch_up()
        self.missing = 0  # if it still is, the leader says so again

    def check_copy(self, checkpoint: Checkpoint) -> Job[bool]:
        """Compare the copy with the hashes from the base up to a checkpoint, and repair it. Returns whether it matches."""
        for stretch in checkpoint.stretches(self._place.core.log.base.end):
            if not (yield from self._restore(stretch, is_repair=True)):
                self.suspects.add(stretch)
                return False
        return True

    def scrub(self) -> Job[None]:
        """Compare the copy with the hashes of the base, a block a second."""
        base, unpaid = self._place.journal.checkpoints.base, 0
        for stretch in () if base is None else base.checkpoint.stretches():
            content = hashlib.sha256()
            for offset, size in blocks(stretch.start, stretch.end):
                content.update(self._place.file.read(offset, size))
                unpaid += size
                if unpaid >= BLOCK:
                    unpaid = 0
                    yield from self._place.rest(SECOND)
            if content.digest() != stretch.sha256:
                self.suspects.add(stretch)
        yield from self._place.rest(SECOND)

    def _catch_up(self) -> Job[None]:
        place, core = self._place, self._place.core
        for source in self._sources():
            self.draft = draft = yield from self._download_checkpoint(source)
            if draft is not None:
                self._supplier = source
                break
        else:
            return
        durable = min(max(core.log.round(core.upto.synced).end, self._filled), place.file.size())
        checked = min(durable, max(core.log.base.end, self._filled))  # the rounds after it are about to be deleted (rule 105)
        for stretch in draft.checkpoint.stretches(checked):
            if stretch.end > durable:
                self._unsynced.add(stretch)
            if not (yield from self._restore(stretch, is_repair=stretch.end <= durable)):
                yield from place.rest(SECOND)
                return
            self._filled = stretch.end
        place.report(Fetched(draft.checkpoint, place.journal.sessions_of(draft), source))

    def _download_checkpoint(self, source: NodeId) -> Job[CheckpointFile | None]:
        offer = yield from self._transfers.offer_of(source)
        if offer is None or offer.checkpoint < self.missing or not offer.total:
            return None
        return (yield from self._transfers.download_checkpoint(source, offer.checkpoint, offer.total, FETCHED))

    def _restore(self, stretch: Stretch, *, is_repair: bool) -> Job[bool]:
        """Make a stretch of the copy right and durable; False if no node has it, or an earlier one is missing."""
        file = self._place.file
        if file.size() < stretch.start:
            return False
        data = yield from self._read(stretch)
        damage = Damage(FILE, stretch.start, stretch.end)
        if data is not None and stretch not in self._unsynced:
            if damage.key in self._place.core.damage:  # somebody has put the right bytes back
                self._place.report(DamageRepaired(damage))
            return True
        if is_repair:
            self._place.report(DamageFound(damage))
        data = data or (yield from self._render(stretch)) or (yield from self._download_stretch(stretch))
        if data is None:
            return False
        self._unsynced.add(stretch)
        for offset, size in blocks(0, len(data), 4 * BLOCK):
            if not file.write_durably(stretch.start + offset, bytes(memoryview(data)[offset : offset + size])):
                return False
            yield Pause.BUSY
        self._unsynced.remove(stretch)
        if is_repair:
            self._place.trace({"event": "repair", "start": stretch.start, "end": stretch.end, "changed": len(data)})
            self._place.report(DamageRepaired(damage))
        return True

    def _read(self, stretch: Stretch) -> Job[bytearray | None]:
        """A stretch from this node's own copy, if it is right there."""
        if self._place.file.size() < stretch.end:
            return None
        data = bytearray()
        for offset, size in blocks(stretch.start, stretch.end):
            data += self._place.file.read(offset, size)
            yield Pause.BUSY
        return data if (yield from _matches(stretch, data)) else None

    def _render(self, stretch: Stretch) -> Job[bytearray | None]:
        """Return a stretch as this node's journal has it, or None if the journal lacks some of it."""
        log = self._place.core.log
        if stretch.start < log.base.end or stretch.last > log.decided:
            return None
        data = bytearray()
        index = log.find_offset(stretch.start)
        while index < stretch.last:
            rounds = log.batch_if_sound(index + 1, BLOCK // 16)[: stretch.last - index]
            if not rounds:
                return None
            data += b"".join(map(rendered, rounds))
            index = rounds[-1].index
            yield Pause.BUSY
        return data if (yield from _matches(stretch, data)) else None

    def _download_stretch(self, stretch: Stretch) -> Job[bytearray | None]:
        for source in self._sources():
            data = yield from self._transfers.download(source, THE_FILE, stretch.start, stretch.end)
            if data is not None and (yield from _matches(stretch, data)):
                self._supplier = source
                return data
        return None

    def _sources(self) -> list[NodeId]:
        return sorted(self._transfers.sources(), key=lambda source: source != self._supplier)


def _matches(stretch: Stretch, data: bytearray) -> Job[bool]:
    content = hashlib.sha256()
    for offset, size in blocks(0, len(data), 4 * BLOCK):
        content.update(memoryview(data)[offset : offset + size])
        yield Pause.BUSY
    return content.digest() == stretch.sha256
