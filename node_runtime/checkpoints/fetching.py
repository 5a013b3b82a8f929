"""Gets from other nodes what no journal has any more: a checkpoint, and old parts of the file (rules 94 and 97).

A stretch is written only after all of it has matched its hash, so a copy never shows a byte that was not decided.
"""

from __future__ import annotations

import hashlib
from itertools import takewhile

from node_runtime.checkpoints.job import BLOCK, SECOND, Job, Pause, Workplace, blocks
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.steps import Fetched
from node_runtime.disk.checkpoint_files import FETCHED, CheckpointFile
from node_runtime.protocol.checkpoint import Stretch
from node_runtime.protocol.messages import THE_FILE, NodeId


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
        yield Pause.IDLE
        if self.suspects:
            yield from self._place.rest(SECOND)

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
        for stretch in draft.checkpoint.stretches(durable):
            self._unsynced.add(stretch)
            if not (yield from self._restore(stretch, is_repair=False)):
                yield from place.rest(SECOND)
                return
            self._filled = stretch.end
        place.report(Fetched(draft.checkpoint, place.journal.sessions_of(draft), source))

    def _download_checkpoint(self, source: NodeId) -> Job[CheckpointFile | None]:
        files = self._place.journal.checkpoints
        offer = yield from self._transfers.offer_of(source)
        if offer is None or offer.checkpoint < self.missing or not offer.total:
            return None
        for offset, size in blocks(0, offer.total, 4 * BLOCK):
            data = yield from self._transfers.download(source, offer.checkpoint, offset, offset + size)
            if data is None:
                return None
            files.write_draft(FETCHED, offset, bytes(data))
        return files.examine(f"{files.directory}/{FETCHED}")

    def _restore(self, stretch: Stretch, *, is_repair: bool) -> Job[bool]:
        """Make a stretch of the copy right and durable; False if no node has it, or an earlier one is missing."""
        file = self._place.file
        if file.size() < stretch.start:
            return False
        data = yield from self._read(stretch)
        if data is not None and stretch not in self._unsynced:
            return True
        data = data or (yield from self._download_stretch(stretch))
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
