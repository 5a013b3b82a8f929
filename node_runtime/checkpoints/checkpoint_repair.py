"""Checks the checkpoints on the disk slowly, and restores the exact bytes of a damaged one (rule 108)."""

from __future__ import annotations

import hashlib

from node_runtime.checkpoints.job import BLOCK, SECOND, Job, Pause, Workplace, blocks
from node_runtime.checkpoints.journal_repair import PASS_PAUSE
from node_runtime.checkpoints.making import remake_checkpoint, report_checkpoint
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.steps import CHECKPOINT, JOURNAL, Damage, DamageFound, DamageRepaired
from node_runtime.disk.checkpoint_files import REMADE, CheckpointFile
from node_runtime.protocol.checkpoint import SEAL_BYTES, seal


class CheckpointRepair:
    """Finds and repairs damage in checkpoints and their indexes."""

    def __init__(self, place: Workplace, transfers: Transfers) -> None:
        self._place = place
        self._files = place.journal.checkpoints
        self._transfers = transfers

    def scrub(self) -> Job[None]:
        """Check each checkpoint once, a block a second."""
        yield from self._place.rest(PASS_PAUSE)
        for index in sorted(self._files.files):
            yield from self.check(index, pause=SECOND)

    def check(self, index: int, pause: int = 0) -> Job[bool]:
        """Return whether the checkpoint of a round is sound, and report it if it is not. A damaged index is rewritten."""
        content = hashlib.sha256()
        file = self._files.files.get(index)
        if file is None or not self._is_in_use(index):
            return False
        for offset, size in blocks(0, file.sessions.stop):
            content.update(self._files.read_if_possible(file, offset, size))
            if size == BLOCK:
                yield Pause.BUSY
                yield from self._place.rest(pause)
        if not self._is_in_use(index):
            return False
        damage = Damage(CHECKPOINT, index, index)
        if self._files.restore_index(index):
            self._place.report_repair(damage)
        if seal(content) == file.seal == self._files.read_if_possible(file, file.sessions.stop, SEAL_BYTES):
            return True
        self._place.report(DamageFound(damage))
        return False

    def repair(self) -> Job[None]:
        """Try once to restore each damaged checkpoint, the oldest first."""
        for damage in sorted(self._place.core.damage.values()):
            if damage.part == CHECKPOINT and (yield from self._restore(damage.start)):
                self._place.report(DamageRepaired(damage))

    def skip_lost_rounds(self) -> Job[bool]:
        """Take a peer's newest checkpoint if the next one cannot be made here. Returns whether there is a new checkpoint.

        That happens when rounds after the newest checkpoint are damaged and the peers have deleted them. The log stays as it
        is, and the next compaction deletes the damage (rule 109).
        """
        core = self._place.core
        newest = max(self._files.files, default=0)
        lost = [damage.end for damage in core.damage.values() if damage.part == JOURNAL and damage.end > newest]
        if not lost or core.recovering:
            return False
        for source in self._transfers.sources():
            offer = yield from self._transfers.offer_of(source)
            if offer is None or not offer.total or offer.checkpoint < min(lost):
                continue
            draft = yield from self._transfers.download_checkpoint(source, offer.checkpoint, offer.total, REMADE)
            if draft is not None and self._is_of_own_log(draft) and self._place.journal.add_checkpoint(draft):
                report_checkpoint(self._place, draft)
                return True
        return False

    def _is_in_use(self, index: int) -> bool:
        """Whether a checkpoint is neither deleted nor about to be."""
        return index in self._files.files and index >= self._place.core.log.base.index

    def _is_of_own_log(self, draft: CheckpointFile) -> bool:
        """Whether this node could have made a checkpoint of that round next."""
        core = self._place.core
        index = draft.round.index
        if not max(self._files.files, default=0) < index <= min(core.upto.answered, core.upto.persisted):
            return False
        own = core.log.round_if_sound(index)
        return own is not None and own.digest == draft.round.digest

    def _restore(self, index: int) -> Job[bool]:
        """Restore a checkpoint from a peer or from the journal. Returns False if it is still damaged and still needed."""
        file = self._files.files.get(index)
        if file is None or not self._is_in_use(index) or (yield from self.check(index)):
            return True
        draft = yield from self._download(file)
        if draft is None:
            draft = yield from remake_checkpoint(self._place, file)
        if draft is None or draft.seal != file.seal:
            return False
        self._files.replace(draft)
        return True

    def _download(self, file: CheckpointFile) -> Job[CheckpointFile | None]:
        for source in self._transfers.sources():
            draft = yield from self._transfers.download_checkpoint(source, file.round.index, file.size, REMADE)
            if draft is not None and draft.seal == file.seal:
                return draft
        return None
