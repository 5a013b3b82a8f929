"""Scrubs the checkpoints on disk in the background, and restores the exact bytes of a damaged one (invariant 108)."""

import hashlib

from node_runtime.checkpoints.creation import recreate_checkpoint, report_checkpoint
from node_runtime.checkpoints.journal_repair import PASS_PAUSE
from node_runtime.checkpoints.task import CHUNK_BYTES, SECOND, Task, TaskContext, TaskState, split_range
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.steps import CHECKPOINT, JOURNAL, Damage, DamageFound, DamageRepaired
from node_runtime.disk.checkpoint_files import REPAIR_DRAFT, CheckpointFile
from node_runtime.protocol.checkpoint import SEAL_BYTES, seal


class CheckpointRepair:
    """Finds and repairs damage in checkpoints and their indexes."""

    def __init__(self, context: TaskContext, transfers: Transfers) -> None:
        self._context = context
        self._files = context.journal.checkpoints
        self._transfers = transfers

    def scrub(self) -> Task[None]:
        """Check each checkpoint once, at one chunk per second."""
        yield from self._context.sleep(PASS_PAUSE)
        for index in sorted(self._files.files):
            yield from self.check(index, pause=SECOND)

    def check(self, index: int, pause: int = 0) -> Task[bool]:
        """Return whether the checkpoint of a round is intact, and report it if not. Rewrite a damaged index."""
        hasher = hashlib.sha256()
        file = self._files.files.get(index)
        if file is None or not self._is_in_use(index):
            return False
        for offset, size in split_range(0, file.sessions.stop):
            hasher.update(self._files.read_if_possible(file, offset, size))
            if size == CHUNK_BYTES:
                yield TaskState.BUSY
                yield from self._context.sleep(pause)
        if not self._is_in_use(index):
            return False
        damage = Damage(CHECKPOINT, index, index)
        if self._files.repair_index(index):
            self._context.report_repair(damage)
        stored_seal = self._files.read_if_possible(file, file.sessions.stop, SEAL_BYTES)
        if seal(hasher) == file.seal and stored_seal == file.seal:
            return True
        self._context.report(DamageFound(damage))
        return False

    def repair(self) -> Task[None]:
        """Try once to restore each damaged checkpoint, the oldest first."""
        for damage in sorted(self._context.core.damage.values()):
            if damage.part != CHECKPOINT:
                continue
            is_restored = yield from self._restore(damage.start)
            if is_restored:
                self._context.report(DamageRepaired(damage))

    def skip_lost_rounds(self) -> Task[bool]:
        """Fetch a peer's newest checkpoint if the next one cannot be made here. Return whether there is a new checkpoint.

        That happens when rounds after the newest checkpoint are damaged and the peers have deleted them. The log stays as it
        is, and the next compaction deletes the damage (invariant 109).
        """
        core = self._context.core
        newest = max(self._files.files, default=0)
        damage_ends = [damage.end for damage in core.damage.values() if damage.part == JOURNAL and damage.end > newest]
        if not damage_ends or core.recovering:
            return False
        for source in self._transfers.sources():
            offer = yield from self._transfers.ask_newest_checkpoint(source)
            if offer is None or not offer.total or offer.checkpoint < min(damage_ends):
                continue
            draft = yield from self._transfers.download_checkpoint(source, offer.checkpoint, offer.total, REPAIR_DRAFT)
            if draft is not None and self._matches_own_log(draft) and self._context.journal.add_checkpoint(draft):
                report_checkpoint(self._context, draft)
                return True
        return False

    def _is_in_use(self, index: int) -> bool:
        """Return whether a checkpoint is neither deleted nor about to be."""
        return index in self._files.files and index >= self._context.core.log.base.index

    def _matches_own_log(self, draft: CheckpointFile) -> bool:
        """Return whether this node could have created this checkpoint next, from its own log."""
        core = self._context.core
        index = draft.round.index
        newest = max(self._files.files, default=0)
        if not newest < index <= min(core.upto.answered, core.upto.persisted):
            return False
        own_round = core.log.round_if_intact(index)
        return own_round is not None and own_round.digest == draft.round.digest

    def _restore(self, index: int) -> Task[bool]:
        """Restore a checkpoint from a peer or from the journal. Return False if it is still damaged and still needed."""
        file = self._files.files.get(index)
        if file is None or not self._is_in_use(index):
            return True
        is_intact = yield from self.check(index)
        if is_intact:
            return True
        draft = yield from self._download(file)
        if draft is None:
            draft = yield from recreate_checkpoint(self._context, file)
        if draft is None or draft.seal != file.seal:
            return False
        self._files.replace(draft)
        return True

    def _download(self, file: CheckpointFile) -> Task[CheckpointFile | None]:
        for source in self._transfers.sources():
            draft = yield from self._transfers.download_checkpoint(source, file.round.index, file.size, REPAIR_DRAFT)
            if draft is not None and draft.seal == file.seal:
                return draft
        return None
