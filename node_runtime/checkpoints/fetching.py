"""Fetches from other nodes what has been compacted away: a checkpoint, and old parts of the file (invariants 94 and 97).

A range of the file is written only after all of it has matched its hash, so a copy never contains a byte that was not decided.
"""

import hashlib

from node_runtime.checkpoints.task import CHUNK_BYTES, SECOND, Task, TaskContext, TaskState, split_range
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.steps import FILE, Damage, DamageFound, DamageRepaired, Fetched
from node_runtime.disk.checkpoint_files import FETCHED_DRAFT, CheckpointFile
from node_runtime.disk.guessing import guess_originals
from node_runtime.protocol.checkpoint import Checkpoint, HashedRange
from node_runtime.protocol.messages import FETCH_FILE, NodeId
from node_runtime.protocol.round_codec import file_bytes_of

_MAX_PEER_VERSIONS = 2  # damaged versions of a range that are held in memory, besides this node's own


class Fetcher:
    """Catches up with a leader whose log starts at `needed_round`, and repairs the `suspect_ranges` of this node's copy."""

    def __init__(self, context: TaskContext, transfers: Transfers) -> None:
        self._context = context
        self._transfers = transfers
        self.needed_round = 0
        self.draft: CheckpointFile | None = None  # the checkpoint that was fetched last
        self.suspect_ranges = set(context.core.compaction.damaged)
        self._unsynced: set[HashedRange] = set()  # not fsynced, so they may be correct only in the page cache (invariant 45)
        self._filled_end = 0  # an earlier attempt to catch up has filled the copy up to this offset
        self._last_source: NodeId | None = None  # the peer of the last successful download, which is asked first

    def mark_suspect(self, start: int, end: int) -> None:
        """Queue bytes [start, end) of the copy for a check, as far as they precede the base of the journal."""
        base = self._context.journal.checkpoints.base
        if base is None:
            return
        for file_range in base.checkpoint.hashed_ranges(start):
            if file_range.start >= end:
                break
            self.suspect_ranges.add(file_range)

    def fetch(self) -> Task[None]:
        """Try once to repair the suspect ranges and to catch up."""
        for file_range in sorted(self.suspect_ranges):
            is_restored = yield from self._restore(file_range, is_repair=True)
            if is_restored:
                self.suspect_ranges.remove(file_range)
        if self.needed_round > self._context.core.log.decided:
            yield from self._catch_up()
        self.needed_round = 0  # if this node is still behind, the leader will say so again

    def check_copy(self, checkpoint: Checkpoint) -> Task[bool]:
        """Compare the copy with the hashes from the base up to a checkpoint, and repair it. Return whether it matches."""
        for file_range in checkpoint.hashed_ranges(self._context.core.log.base.end):
            is_restored = yield from self._restore(file_range, is_repair=True)
            if not is_restored:
                self.suspect_ranges.add(file_range)
                return False
        return True

    def scrub(self) -> Task[None]:
        """Compare the copy with the hashes of the base, at one chunk per second."""
        base = self._context.journal.checkpoints.base
        file_ranges = () if base is None else base.checkpoint.hashed_ranges()
        bytes_since_sleep = 0
        for file_range in file_ranges:
            hasher = hashlib.sha256()
            for offset, size in split_range(file_range.start, file_range.end):
                hasher.update(self._context.file.read(offset, size))
                bytes_since_sleep += size
                if bytes_since_sleep >= CHUNK_BYTES:
                    bytes_since_sleep = 0
                    yield from self._context.sleep(SECOND)
            if hasher.digest() != file_range.sha256:
                self.suspect_ranges.add(file_range)
        yield from self._context.sleep(SECOND)

    def _catch_up(self) -> Task[None]:
        """Download a peer's newest checkpoint, fill the copy up to it, and report it to the core."""
        context = self._context
        core = context.core
        for source in self._sources():
            draft = yield from self._download_checkpoint(source)
            self.draft = draft
            if draft is not None:
                self._last_source = source
                break
        else:
            return
        synced_end = core.log.round(core.upto.synced).end
        durable_end = min(max(synced_end, self._filled_end), context.file.size())
        # Check the copy from the base on: the rounds that could repair that part are about to be deleted (invariant 105).
        checked_end = min(durable_end, max(core.log.base.end, self._filled_end))
        for file_range in draft.checkpoint.hashed_ranges(checked_end):
            if file_range.end > durable_end:
                self._unsynced.add(file_range)
            is_restored = yield from self._restore(file_range, is_repair=file_range.end <= durable_end)
            if not is_restored:
                yield from context.sleep(SECOND)
                return
            self._filled_end = file_range.end
        context.report(Fetched(draft.checkpoint, context.journal.read_sessions(draft), source))

    def _download_checkpoint(self, source: NodeId) -> Task[CheckpointFile | None]:
        offer = yield from self._transfers.ask_newest_checkpoint(source)
        if offer is None or offer.checkpoint < self.needed_round or not offer.total:
            return None
        return (yield from self._transfers.download_checkpoint(source, offer.checkpoint, offer.total, FETCHED_DRAFT))

    def _restore(self, file_range: HashedRange, *, is_repair: bool) -> Task[bool]:
        """Make a range of the copy correct and durable. Return False if no node has it or the copy ends before it."""
        file = self._context.file
        if file.size() < file_range.start:
            return False
        is_intact = yield from self._is_intact(file_range)
        damage = Damage(FILE, file_range.start, file_range.end)
        if is_intact and file_range not in self._unsynced:
            if damage.key in self._context.core.damage:  # the correct bytes were restored from outside
                self._context.report(DamageRepaired(damage))
            return True
        if is_repair:
            self._context.report(DamageFound(damage))
        data = None
        if is_intact:
            own = yield from self._read_own_copy(file_range)
            if (yield from _matches_hash(file_range, own)):
                data = own
        if not data:
            data = yield from self._render_from_journal(file_range)
        if not data:
            data = yield from self._download_range(file_range)
        if data is None:
            return False
        self._unsynced.add(file_range)
        for offset, size in split_range(0, len(data), 4 * CHUNK_BYTES):
            chunk = bytes(memoryview(data)[offset : offset + size])
            if not file.write_durably(file_range.start + offset, chunk):
                return False
            yield TaskState.BUSY
        self._unsynced.remove(file_range)
        if is_repair:
            self._context.trace({"event": "repair", "start": file_range.start, "end": file_range.end, "changed": len(data)})
            self._context.report(DamageRepaired(damage))
        return True

    def _is_intact(self, file_range: HashedRange) -> Task[bool]:
        """Return whether a range of this node's copy matches its hash. Only one chunk is in memory at a time."""
        if self._context.file.size() < file_range.end:
            return False
        hasher = hashlib.sha256()
        for offset, size in split_range(file_range.start, file_range.end):
            hasher.update(self._context.file.read(offset, size))
            yield TaskState.BUSY
        return hasher.digest() == file_range.sha256

    def _read_own_copy(self, file_range: HashedRange) -> Task[bytearray]:
        """Return what this node's copy has of a range, whether it is intact or not."""
        data = bytearray()
        for offset, size in split_range(file_range.start, file_range.end):
            data += self._context.file.read(offset, size)
            yield TaskState.BUSY
        return data

    def _render_from_journal(self, file_range: HashedRange) -> Task[bytearray | None]:
        """Return a range rendered from this node's journal, or None if the journal lacks some of it."""
        log = self._context.core.log
        if file_range.start < log.base.end or file_range.last > log.decided:
            return None
        data = bytearray()
        index = log.find_offset(file_range.start)
        while index < file_range.last:
            rounds = log.batch_if_intact(index + 1, CHUNK_BYTES // 16)[: file_range.last - index]
            if not rounds:
                return None
            data += b"".join(map(file_bytes_of, rounds))
            index = rounds[-1].index
            yield TaskState.BUSY
        is_correct = yield from _matches_hash(file_range, data)
        return data if is_correct else None

    def _download_range(self, file_range: HashedRange) -> Task[bytearray | None]:
        """Return a range from a peer. If it is damaged in every copy, try to combine their intact parts."""
        versions: list[bytearray] = []
        for source in self._sources():
            data = yield from self._transfers.download(source, FETCH_FILE, file_range.start, file_range.end)
            if data is None:
                continue
            is_correct = yield from _matches_hash(file_range, data)
            if is_correct:
                self._last_source = source
                return data
            if len(versions) < _MAX_PEER_VERSIONS and data not in versions:
                versions.append(data)
        if not versions:
            return None
        versions.append((yield from self._read_own_copy(file_range)))
        for guess in guess_originals(versions):
            if (yield from _matches_hash(file_range, guess)):
                return guess
        return None

    def _sources(self) -> list[NodeId]:
        """Return the peers to ask, starting with the one that delivered last."""
        return sorted(self._transfers.sources(), key=lambda source: source != self._last_source)


def _matches_hash(file_range: HashedRange, data: bytearray) -> Task[bool]:
    hasher = hashlib.sha256()
    for offset, size in split_range(0, len(data), 4 * CHUNK_BYTES):
        hasher.update(memoryview(data)[offset : offset + size])
        yield TaskState.BUSY
    return hasher.digest() == file_range.sha256
