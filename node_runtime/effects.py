"""Executes the core's `Output`: writes the journal and the shared file, sends to peers and answers clients, in order.

`Executor` uses no socket, event loop or clock directly, so the daemon's driver (`node`) and the simulator share it.
"""

from collections.abc import Iterable
from functools import partial
from typing import Any, Protocol

from node_runtime.checkpoints.checked_reads import CheckedFile
from node_runtime.checkpoints.scheduler import TaskScheduler
from node_runtime.checkpoints.task import TaskContext
from node_runtime.core.answers import Accepted, Answer, Refused
from node_runtime.core.consensus import Core
from node_runtime.core.file_repair import find_known_size, may_cut_file
from node_runtime.core.health import NO_QUORUM, explain_timeout
from node_runtime.core.reads import LOG_END
from node_runtime.core.state import Leader
from node_runtime.core.steps import (
    FILE,
    Compare,
    Compared,
    Copied,
    Copy,
    Damage,
    FileFailed,
    FileShort,
    FileSynced,
    Input,
    Output,
    Persisted,
    ReadRequested,
    TurnDone,
    WriteTurn,
)
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import SharedFile
from node_runtime.errors import FileDiskError, JournalError, SharedFileError
from node_runtime.protocol.messages import HardState, Member, NodeId, PeerMessage, Round
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.state_log import StateLog, watched_fields

COMPARE_BYTES = 4 * 1024 * 1024  # compared with the log in one step of a repair
SCRUB_BYTES = 256 * 1024  # the same for a scrub, the routine check in the background
REFUSAL_MESSAGES = {  # by error code
    "gap": "seq {seq} leaves a gap; expected {expected}",
    "conflict": "seq {seq} of session {session} is already used by another message; send this one in a new session",
    "damaged": "this node cannot compare seq {seq} with the first copy, which is damaged on its disk; use another node",
    "busy": "this node is busy checking earlier messages; send it again",
}


class Driver(Protocol):
    """What the `Executor` needs from its driver: the network, the inbox, the vote log and a clock."""

    def connect(self, members: Iterable[Member]) -> None:
        """Connect to members that are new, and to those that have moved."""

    def broadcast(self, peers: Iterable[NodeId], message: PeerMessage, *, bulk: bool = False) -> None:
        """Queue a message for several peers. A `bulk` message must not delay urgent ones (invariant 63)."""

    def flush(self) -> None:
        """Send all queued messages now."""

    def enqueue_input(self, item: Input) -> None:
        """Append an input to the inbox, and schedule a step of the core."""

    def defer_input(self, item: Input) -> None:
        """Feed an input to the core at the start of its next step, without scheduling one."""

    def start_file_sync(self, index: int) -> None:
        """Call `Executor.sync_file(index)` soon, in a thread if possible, and feed its result to the core."""

    def trace(self, event: dict[str, Any]) -> None:
        """Write an event to the vote log."""

    def ticks(self) -> int:
        """Return the time in microseconds, for measuring fsyncs."""


class Executor:
    """Executes the output of each step of the core."""

    def __init__(self, core: Core, journal: Journal, file: SharedFile, driver: Driver) -> None:
        self._core = core
        self._journal = journal
        self._file = file
        self._driver = driver
        broadcast_bulk = partial(driver.broadcast, bulk=True)
        self._task_context = TaskContext(core.state, journal, file, driver.enqueue_input, broadcast_bulk, driver.trace)
        self.tasks = TaskScheduler(self._task_context)
        self.checked_file = CheckedFile(self._task_context, self.tasks.fetcher.suspect_ranges)
        self._state_log = StateLog(driver.trace)
        file.on_kept = self._log_kept

    def execute(self, output: Output) -> list[Input]:
        """Execute an output in the order of its fields. Return the results that the core must be fed immediately.

        Raises: JournalFull before `rounds` are stored; the remaining fields may be executed again later. After any other
        NodeError, the process must exit.
        """
        if output.contacts:
            self._driver.connect(output.contacts)
        state_us = self._save_state(output.hard_states[-1]) if output.hard_states else 0
        if output.early:
            self._send(output.early)
        if output.bulk:
            self._send(output.bulk, bulk=True)
        if output.install:
            self.tasks.install_checkpoint(output.install[0])
            output.install.clear()  # so that a retry after JournalFull does not install it again
        results = self._store(output, state_us) if output.hard_states or output.rounds else []
        if output.replies:
            self._send(output.replies)
        for copy in output.copies:
            results.append(self._write_copy(copy))
        for write in output.writes:
            results.append(self._write_turn(write))
        for compare in output.compare:
            self._compare(compare)
        if output.answers:
            self.send_answers(output.answers)
        if output.sync:
            self._driver.start_file_sync(output.sync[-1])
        if output.size_checks:
            self._check_size(output.size_checks[-1])
        if output.compact:
            self._journal.compact(output.compact[0])
        for event in output.trace:
            self._driver.trace(event)
        state = self._core.state
        state_log = self._state_log
        if watched_fields(state) != state_log.last_fields or output.contacts or state.log.decided >= state_log.awaited_round:
            state_log.update(state)
        elif output.check_followers:
            state_log.check_followers(state)
        if output.tasks:
            self.tasks.run_once(output.tasks)
        if output.foreign_writes:
            raise _foreign_data_error(self._file.path, output.foreign_writes[0])
        if output.lost_rounds:
            raise _lost_round_error(output.lost_rounds[0])
        return results

    def sync_file(self, index: int) -> Input:
        """Fsync the shared file, which holds the rounds up to `index`. Safe to call from another thread."""
        try:
            self._file.sync()
        except FileDiskError as error:
            return FileFailed(error.reason)
        return FileSynced(index)

    def finish_file(self, marker_dir: str) -> Input:
        """Fsync the file after the last step of the core. If it is shared, record how far it is written."""
        state = self._core.state
        outcome = self.sync_file(0)
        known_size = find_known_size(state)
        if isinstance(outcome, FileSynced) and known_size is not None:
            self._file.mark_stop(marker_dir, state.log.last.term, state.log.last.index, known_size)
        return outcome

    def _write_turn(self, write: WriteTurn) -> TurnDone:
        try:
            truncated_size = self._file.write(write.start, write.data)
            return TurnDone(write, short=truncated_size is not None)
        except FileDiskError as error:
            return TurnDone(write, error=error.reason)

    def _write_copy(self, copy: Copy) -> Copied:
        try:
            truncated_size = self._file.write(copy.start, copy.data)
            return Copied(copy, short=truncated_size is not None)
        except FileDiskError as error:
            return Copied(copy, error=error.reason)

    def _check_size(self, min_size: int) -> None:
        """Report a file that is too short or was replaced.

        If this node's copy extends beyond the log, either the log has lost messages (invariant 116), or another program wrote
        those bytes, which are then moved to another file (invariant 73).
        """
        state = self._core.state
        try:
            size = self._file.size()
            if size < min_size or self._file.was_replaced():
                self._driver.enqueue_input(FileShort())
            elif state.is_behind_file:
                self._driver.enqueue_input(ReadRequested(LOG_END, self._stop_if_behind_file))
            elif size > state.log.last.end and may_cut_file(state):
                self._file.truncate(state.log.last.end)
                self._task_context.report_repair(Damage(FILE, state.log.last.end, size))
        except FileDiskError as error:
            self._driver.enqueue_input(FileFailed(error.reason))

    def _stop_if_behind_file(self, log_end: int | None) -> None:
        """Handle the answer to a read, which proves that the log has every decided round, unless it is None."""
        if log_end is not None and self._core.state.is_behind_file:
            raise _foreign_data_error(self._file.path, log_end)

    def _log_kept(self, name: str, start: int, end: int) -> None:
        self._driver.trace({"event": "kept", "file": name, "start": start, "end": end})

    def _save_state(self, state: HardState) -> int:
        """Save the term and the vote. Return how many microseconds that took."""
        started = self._driver.ticks()
        self._journal.save_state(state)
        return self._driver.ticks() - started

    def _store(self, output: Output, state_us: int) -> list[Input]:
        """Append the new rounds to the journal. Return the inputs that the core needs immediately."""
        persist_us = 0
        if output.rounds:
            # The followers may decide a round although this node is killed during its fsync, so its ballot is logged now.
            due = 0
            for count, event in enumerate(output.trace, 1):
                if event["event"] == "ballot":
                    due = count
            for event in output.trace[:due]:
                self._driver.trace(event)
            del output.trace[:due]
            self._driver.flush()  # send the ballots first, so that the followers fsync in parallel
            persist_us = self._persist(output.rounds)
        for event in output.trace:
            if event["event"] == "vote" and event["ok"]:
                event["persist_us"] = persist_us
        state = self._core.state
        last = state.log.last
        persisted = Persisted(last.index, last.term, state_us + persist_us)
        if output.rounds and (isinstance(state.role, Leader) or state.recovering):
            return [persisted]
        # A follower's vote is sent with this same output. Nothing else depends on the fsync, so no extra step is needed.
        self._driver.defer_input(persisted)
        return []

    def _persist(self, rounds: list[Round]) -> int:
        """Append rounds to the journal. Return how many microseconds that took."""
        started = self._driver.ticks()
        state = self._core.state
        decided = min(state.log.decided, rounds[-1].index)
        self._journal.append(rounds[0].index - 1, rounds, decided, state.upto.synced)
        return self._driver.ticks() - started

    def _send(self, messages: Iterable[tuple[NodeId, PeerMessage]], *, bulk: bool = False) -> None:
        """Queue messages for peers. Consecutive entries with the same message object are encoded only once."""
        recipients: list[NodeId] = []
        previous: PeerMessage | None = None
        for peer, message in messages:
            if message is not previous and previous is not None:
                self._driver.broadcast(recipients, previous, bulk=bulk)
                recipients = []
            previous = message
            recipients.append(peer)
        if previous is not None:
            self._driver.broadcast(recipients, previous, bulk=bulk)

    def send_answers(self, answers: Iterable[Answer]) -> None:
        """Send answers to clients. For a message that timed out, include the cause that `explain_timeout` finds."""
        problem = None
        for answer in answers:
            if isinstance(answer, Accepted):
                answer.client.committed(answer.session, answer.rows, is_duplicate=answer.is_duplicate)
            elif not isinstance(answer, Refused):  # the answer to a query, whose `client` is a callback
                answer.client(answer.last)
            elif answer.code == NO_QUORUM:
                problem = problem or explain_timeout(self._core.state)
                answer.client.failed(answer.session, answer.seq, problem.code, f"{problem.why}; send it again", True, None)
            else:
                text = REFUSAL_MESSAGES[answer.code].format(**answer._asdict())
                retry = answer.code != "conflict"
                answer.client.failed(answer.session, answer.seq, answer.code, text, retry, answer.expected)

    def _compare(self, request: Compare) -> None:
        """Compare one part of the file with the log and repair it. The result is queued, so other inputs go first."""
        try:
            if request.reopen:
                self._file.reopen()
            result = self._compare_part(request)
            if result is not None:
                self._driver.enqueue_input(result)
        except FileDiskError as error:
            self._driver.enqueue_input(FileFailed(error.reason))

    def _compare_part(self, request: Compare) -> Compared | FileFailed | None:
        """Compare and repair one part of the file.

        Return None if a scrub finds the journal damaged there. The scrub is repeated after the journal is repaired.
        """
        log = self._core.state.log
        size = self._file.size()
        after = min(request.after, request.upto)
        max_bytes = SCRUB_BYTES if request.scrub else COMPARE_BYTES
        if self._file.was_replaced() and not request.scrub:  # nothing in a replaced file can be trusted
            self._file.accept_replacement()
            self.tasks.fetcher.mark_suspect(0, size)
            after = 0
        if size < log.base.end:  # the journal is compacted, so it cannot supply the missing bytes
            self.tasks.fetcher.mark_suspect(size, log.base.end)
            return FileFailed(
                f"{self._file.path} lacks bytes {size} to {log.base.end},"
                " which have to come from another node's copy or from a backup"
            )
        after = max(after, log.base.index)
        previous = log.round_if_intact(after)
        if previous is not None and previous.end > size:
            after = log.find_offset(size)  # the file is too short: start with the last round that it has in full
        rounds = [round_ for round_ in log.batch_if_intact(after + 1, max_bytes) if round_.index <= request.upto]
        if previous is None or (not rounds and after < request.upto):
            if request.scrub:
                return None
            return FileFailed(f"the journal is damaged near round {after + 1}, which the file needs")
        index = rounds[-1].index if rounds else request.upto
        start = log.round(after).end
        expected = [file_bytes_of(round_) for round_ in rounds]
        repair = self._file.repair(start, expected, rewrite=not request.scrub)
        if repair.truncated_size is not None:  # the file was truncated meanwhile: start again at its new end
            return self._compare_part(Compare(log.find_offset(repair.truncated_size), request.upto, reopen=False))
        return Compared(after, index, repair.changed, self._file.size(), repair.first_changed)


def _foreign_data_error(path: str, start: int) -> SharedFileError:
    return SharedFileError(
        f"{path} contains data after byte {start} that the nodes' journals do not have: the journals are an older copy (a"
        " backup, `git stash pop`), or another program wrote to the file. Restore the newer journals, or continue the file"
        " with `votesync recover`."
    )


def _lost_round_error(index: int) -> JournalError:
    return JournalError(
        f"round {index} is decided in this node's journal, but the leader has another: the journals of a majority are an older"
        " copy (a backup, a disk snapshot). Restore the newer journals, or continue with all of them: `votesync recover`."
    )
