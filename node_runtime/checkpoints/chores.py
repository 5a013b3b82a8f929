"""Runs the chores: each does a small part of its work whenever the core asks, and begins anew when it has ended or failed."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from node_runtime import platform
from node_runtime.checkpoints.fetching import Fetcher
from node_runtime.checkpoints.job import SECOND, Job, Pause, Workplace
from node_runtime.checkpoints.lookup import Lookups
from node_runtime.checkpoints.making import make_checkpoint
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.search import Search
from node_runtime.core.steps import CatchUp, Chore, FileFailed, GoOn, Received
from node_runtime.disk.storage import disk_errors
from node_runtime.errors import FileDiskError
from node_runtime.protocol.messages import Fetch, Piece


class Chores:
    """All work of a node on checkpoints."""

    def __init__(self, place: Workplace) -> None:
        self._place = place
        self._transfers = Transfers(place)
        self.fetcher = Fetcher(place, self._transfers)
        self._lookups = Lookups(place, self.fetcher.suspect)
        self._making = self._again_and_again(self._make)
        others = self._delete, self.fetcher.fetch, self.fetcher.scrub, self._lookups.look_up
        self._others = list(map(self._again_and_again, others))

    def work(self, orders: Iterable[Chore]) -> None:
        """Take the core's orders and let each chore go on for a moment.

        Raises: JournalError, DiskError.
        """
        with disk_errors(self._place.journal.checkpoints.directory):
            for order in orders:
                match order:
                    case Received(sender, Fetch() | Piece() as message):
                        self._transfers.receive(sender, message)
                    case CatchUp(index):
                        self.fetcher.missing = index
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
