"""Runs the background tasks. Each one advances a little whenever the core asks, and restarts when it ends or fails."""

from collections.abc import Callable, Iterable

from node_runtime import platform
from node_runtime.checkpoints.checkpoint_repair import CheckpointRepair
from node_runtime.checkpoints.creation import create_checkpoint
from node_runtime.checkpoints.fetching import Fetcher
from node_runtime.checkpoints.journal_repair import JournalRepair
from node_runtime.checkpoints.lookup import FileLookups
from node_runtime.checkpoints.task import SECOND, Task, TaskContext, TaskState
from node_runtime.checkpoints.transfer import Transfers
from node_runtime.core.search import Search
from node_runtime.core.steps import (
    CHECKPOINT,
    JOURNAL,
    BackgroundTask,
    CatchUp,
    CheckCopy,
    CopyChecked,
    Damage,
    DamageFound,
    FileFailed,
    Received,
    ResumeTasks,
)
from node_runtime.disk.storage import disk_errors
from node_runtime.errors import FileDiskError
from node_runtime.protocol.messages import Fetch, FetchReply


class TaskScheduler:
    """Owns a node's background tasks: creating, fetching and deleting checkpoints, scrubs, repairs and lookups."""

    def __init__(self, context: TaskContext) -> None:
        self._context = context
        self._transfers = Transfers(context)
        self.fetcher = Fetcher(context, self._transfers)
        self._lookups = FileLookups(context, self.fetcher.mark_suspect)
        self._checkpoint_task = self._run_forever(self._create_checkpoint)
        self._journal_repair = JournalRepair(context, self._transfers)
        self._checkpoint_repair = CheckpointRepair(context, self._transfers)
        self._round_to_check = 0  # from the latest `CheckCopy`; 0 if there is none
        self._other_tasks = [
            self._run_forever(self._delete_obsolete_files),
            self._run_forever(self._fetch_and_repair),
            self._run_forever(self.fetcher.scrub),
            self._run_forever(self._journal_repair.scrub),
            self._run_forever(self._checkpoint_repair.scrub),
            self._run_forever(self._lookups.search_next_range),
        ]
        self._has_started = False

    def run_once(self, requests: Iterable[BackgroundTask]) -> None:
        """Handle the core's requests, then advance each task until it yields.

        Raises: JournalError, DiskError.
        """
        if not self._has_started:
            self._has_started = True
            self._report_damage_at_start()
        with disk_errors(self._context.journal.checkpoints.directory):
            for request in requests:
                match request:
                    case Received(sender, Fetch() | FetchReply() as message):
                        self._transfers.receive(sender, message)
                    case CatchUp(index):
                        self.fetcher.needed_round = index
                    case CheckCopy(index):
                        self._round_to_check = index
                    case Search():
                        self._lookups.start_search(request)
            states = [next(task) for task in (self._checkpoint_task, *self._other_tasks)]
            if TaskState.BUSY in states:
                self._context.report(ResumeTasks())

    def install_checkpoint(self, index: int) -> None:
        """Replace the journal's rounds with the checkpoint that was fetched.

        Raises: JournalFull, after which the call may be retried; DiskError.
        """
        draft = self.fetcher.draft
        assert draft is not None
        assert draft.round.index == index
        self._context.journal.install_checkpoint(draft)
        self._checkpoint_task = self._run_forever(self._create_checkpoint)

    def _create_checkpoint(self) -> Task[None]:
        return create_checkpoint(self._context)

    def _report_damage_at_start(self) -> None:
        """Report the damage that the replay found.

        Unusable checkpoints count as repaired: the replay has deleted them, and they will be created again.
        """
        journal = self._context.journal
        for index in journal.checkpoints.unusable:
            self._context.report_repair(Damage(CHECKPOINT, index, index))
        if journal.recovering:
            self._context.report(DamageFound(Damage(JOURNAL, journal.last_index + 1, journal.last_index + 1)))

    def _fetch_and_repair(self) -> Task[None]:
        """Run all work that may need a peer. It runs in sequence, because a node has only one transfer at a time."""
        journal = self._context.journal
        if journal.unreadable_rounds:
            yield from self._journal_repair.repair()
        yield from self.fetcher.fetch()
        if self._context.core.damage:
            yield from self._checkpoint_repair.repair()
        if journal.unreadable_rounds and (yield from self._checkpoint_repair.skip_lost_rounds()):
            self._checkpoint_task = self._run_forever(self._create_checkpoint)
        if self._round_to_check:
            yield from self._check_next_base(self._round_to_check)
        yield TaskState.IDLE
        has_damaged_checkpoint = any(part == CHECKPOINT for part, _ in self._context.core.damage)
        if journal.unreadable_rounds or self.fetcher.suspect_ranges or has_damaged_checkpoint:  # wait before the next attempt
            yield from self._context.sleep(SECOND)

    def _check_next_base(self, index: int) -> Task[None]:
        """Check the checkpoint and the part of the copy that are to replace the rounds up to `index` (invariant 105)."""
        file = self._context.journal.checkpoints.files.get(index)
        if file is not None:
            is_intact = yield from self._checkpoint_repair.check(index)
            if is_intact:
                is_intact = yield from self.fetcher.check_copy(file.checkpoint)
            if is_intact:
                self._context.report(CopyChecked(index))
        self._round_to_check = 0

    def _delete_obsolete_files(self) -> Task[None]:
        compaction = self._context.core.compaction
        needed = {round_.index for round_ in (*compaction.checkpoints, compaction.next_base) if round_ is not None}
        has_deleted = self._context.journal.delete_obsolete_file(needed | self._transfers.checkpoints_being_served)
        yield TaskState.BUSY if has_deleted else TaskState.IDLE

    def _run_forever(self, start_task: Callable[[], Task[None]]) -> Task[None]:
        """Restart a task whenever it ends. A full disk only delays it, since no acknowledgement depends on it."""
        while True:
            try:
                yield from start_task()
                continue
            except FileDiskError as error:
                self._context.report(FileFailed(error.reason))
            except OSError as error:
                if error.errno not in platform.DISK_FULL_ERRORS:
                    raise
                self._context.trace({"event": "checkpoint_delayed", "error": str(error.strerror)})
            yield from self._context.sleep(5 * SECOND)
