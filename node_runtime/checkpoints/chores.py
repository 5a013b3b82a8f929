"""Runs the chores: each does a small part of its work whenever the core asks, and begins anew when it has ended or failed."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from node_runtime import platform
from node_runtime.checkpoints.checkpoint_repair import CheckpointRepair
from node_runtime.checkpoints.fetching import Fetcher
from node_runtime.checkpoints.job import SECOND, Job, Pause, Workplace
from node_runtime.checkpoints.journal_repair import JournalRepair
from node_runtime.checkpoints.lookup import Lookups
from node_runtime.checkpoints.making import make_checkpoint
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.search import Search
from node_runtime.core.steps import (
    CHECKPOINT,
    JOURNAL,
    CatchUp,
    CheckCopy,
    Chore,
    CopyChecked,
    Damage,
    DamageFound,
    FileFailed,
    GoOn,
    Received,
)
from node_runtime.disk.storage import disk_errors
from node_runtime.errors import FileDiskError
from node_runtime.protocol.messages import Fetch, Piece


class Chores:
    """All work of a node on checkpoints and on damage."""

    def __init__(self, place: Workplace) -> None:
        self._place = place
        self._transfers = Transfers(place)
        self.fetcher = Fetcher(place, self._transfers)
        self._lookups = Lookups(place, self.fetcher.suspect)
        self._making = self._again_and_again(self._make)
        self._journal_repair = JournalRepair(place, self._transfers)
        self._checkpoint_repair = CheckpointRepair(place, self._transfers)
        self._to_check = 0  # the round of a `CheckCopy`
        scrubs = self.fetcher.scrub, self._journal_repair.scrub, self._checkpoint_repair.scrub
        others = self._delete, self._fetch, *scrubs, self._lookups.look_up
        self._others = list(map(self._again_and_again, others))
        self._has_started = False

    def work(self, orders: Iterable[Chore]) -> None:
        """Take the core's orders and let each chore go on for a moment.

        Raises: JournalError, DiskError.
        """
        if not self._has_started:
            self._has_started = True
            self._report_damage_at_start()
        with disk_errors(self._place.journal.checkpoints.directory):
            for order in orders:
                match order:
                    case Received(sender, Fetch() | Piece() as message):
                        self._transfers.receive(sender, message)
                    case CatchUp(index):
                        self.fetcher.missing = index
                    case CheckCopy(index):
                        self._to_check = index
                    case Search():
                        self._lookups.begin(order)
            if Pause.BUSY in [next(job) for job in (self._making, *self._others)]:
                self._place.report(GoOn())

    def install(self, index: int) -> None:
        """Let the journal begin with the checkpoint that was fetched.

        Raises: JournalFull, after which it may be called again; DiskError.
        """
        draft = self.fetcher.draft
        assert draft is not None
        assert draft.round.index == index
        self._place.journal.install(draft)
        self._making = self._again_and_again(self._make)

    def _make(self) -> Job[None]:
        return make_checkpoint(self._place)

    def _report_damage_at_start(self) -> None:
        """Report what the replay has found. It has deleted checkpoints that it could not use, which are made again."""
        journal = self._place.journal
        for index in journal.checkpoints.unusable:
            self._place.report_repair(Damage(CHECKPOINT, index, index))
        if journal.recovering:
            self._place.report(DamageFound(Damage(JOURNAL, journal.last_index + 1, journal.last_index + 1)))

    def _fetch(self) -> Job[None]:
        """Do everything that may need a peer, in sequence, because a node has one transfer at a time."""
        journal = self._place.journal
        if journal.suspects:
            yield from self._journal_repair.repair()
        yield from self.fetcher.fetch()
        if self._place.core.damage:
            yield from self._checkpoint_repair.repair()
        if journal.suspects and (yield from self._checkpoint_repair.skip_lost_rounds()):
            self._making = self._again_and_again(self._make)
        if self._to_check:
            yield from self._check_next_base(self._to_check)
        yield Pause.IDLE
        if journal.suspects or self.fetcher.suspects or any(part == CHECKPOINT for part, _ in self._place.core.damage):
            yield from self._place.rest(SECOND)

    def _check_next_base(self, index: int) -> Job[None]:
        """Check the checkpoint and the part of the copy that are to replace the rounds up to `index` (rule 105)."""
        file = self._place.journal.checkpoints.files.get(index)
        if file is not None and (yield from self._checkpoint_repair.check(index)):  # noqa: SIM102 - two steps that yield
            if (yield from self.fetcher.check_copy(file.checkpoint)):
                self._place.report(CopyChecked(index))
        self._to_check = 0

    def _delete(self) -> Job[None]:
        plan = self._place.core.compaction
        needed = {round_.index for round_ in (*plan.checkpoints, plan.next_base) if round_ is not None}
        yield Pause.BUSY if self._place.journal.delete_one(needed | self._transfers.being_read) else Pause.IDLE

    def _again_and_again(self, chore: Callable[[], Job[None]]) -> Job[None]:
        """A chore has promised nothing to anybody, so a full disk only delays it."""
        while True:
            try:
                yield from chore()
                continue
            except FileDiskError as error:
                self._place.report(FileFailed(error.fact))
            except OSError as error:
                if error.errno not in platform.FULL:
                    raise
                self._place.trace({"event": "checkpoint_delayed", "error": str(error.strerror)})
            yield from self._place.rest(5 * SECOND)
