"""What `Log`, `AsyncLog`, `LogHandler` and `send` share: a queue of calls, the session that serves them, and its history.

The writer replaces a session that has ended or whose history is long, and looks for its cluster again when no node answers. It
opens no connection and never waits: a driver does both.

No pattern of calls and refusals postpones that search for ever (invariant 120). Only a search or a node that accepts the
session moves the time of the next one, and a call fails for its credentials only after they were looked up again.
"""

import contextlib
import heapq
import logging
import math
import os
import re
import sys
from collections import deque
from pathlib import Path

from node_runtime.client.background import JOB_POLL_S, Job
from node_runtime.client.calls import Append, AwaitCalls, Call, Cancel, Close, Closed, CloseLater, Flush
from node_runtime.client.credentials import NO_CREDENTIALS, direct_session
from node_runtime.client.history import History, read_last_progress
from node_runtime.client.name_lock import NameLock
from node_runtime.client.numbered_session import NumberedSession
from node_runtime.client.obstacles import Obstacle
from node_runtime.client.places import Locator
from node_runtime.client.real_time import monotonic, unix_time
from node_runtime.client.session import Event, NodeConnected, Renamed, Session
from node_runtime.errors import Timeout
from node_runtime.protocol.blocks import is_session
from node_runtime.protocol.messages import MAX_SESSION

LOGGER = logging.getLogger("votesync.log")

WINDOW = 1024  # messages in flight
MAX_HISTORY_BYTES = 64 * 1024 * 1024  # for all finished histories of one program; an open one may use a quarter of this
IN_USE_S = 600.0  # an unfinished history is not deleted within this time after its last line
FIRST_SEARCH_S = 1.0  # how long no node may answer before the cluster is looked up again; doubles with each search
MAX_SEARCH_S = 8.0


class LogSettings:
    """The arguments of `votesync.open` that every process of a log shares."""

    def __init__(self, locator: Locator, session: str | None, keeps_history: bool) -> None:
        if session and not is_session(session):
            raise ValueError(f"session {session!r}: must be 1 to {MAX_SESSION} letters, digits or _ . : -")
        self.locator = locator
        self.session = session
        self.keeps_history = keeps_history
        self.opener_pid = os.getpid()
        self.history_limit: float = MAX_HISTORY_BYTES // 4  # a session ends when its history has this size
        # When the cluster is looked up again. This outlives sessions and writers, which may each last for one call only.
        self.search_at = math.inf
        self.search_pause = FIRST_SEARCH_S

    def copy_without_name(self) -> LogSettings:
        """Return the settings for a second writer beside this one."""
        return LogSettings(self.locator, None, self.keeps_history)

    def create_session(self, writer: int) -> Session:
        """Return a new session for the writer with this identity."""
        last_seq = None if self.session else 0  # a name that the program chose may have been used before
        session = Session(self.session_name(), last_seq, window=WINDOW, writer=writer, needs_offsets=True)
        session.waits_for_credentials = True
        return session

    def home_node_index(self, session: str, count: int) -> int:
        """Return the position of the node that a session asks first for the leader. Sessions are spread by name."""
        return int.from_bytes(session.encode(), "big") % count

    def session_name(self) -> str:
        """Return the name for a new session. Only the process that opened the log writes under the given name itself."""
        if not self.session:
            return f"{_program_name()}-{os.urandom(4).hex()}"
        if self.opener_pid == os.getpid():
            return self.session
        return f"{self.session}.{os.getpid()}"[-MAX_SESSION:]

    def prune_histories(self, directory: Path) -> None:
        """Prune the histories that share a budget: those of all forks of a session, or of all runs of this program."""
        if self.session:
            prune_histories(directory, re.sub(r"\.\d+$", "", self.session) + ".[0-9]*.jsonl")
        else:
            prune_histories(directory, f"{_program_name()}-????????.jsonl")


class Writer:
    """Serves calls in their order. Any thread may append to `inbox`; all else is for one thread at a time."""

    def __init__(self, settings: LogSettings) -> None:
        self.inbox: deque[Call] = deque()
        self.session = Session("", 0)  # has no name until a call needs it
        self.credentials = NO_CREDENTIALS
        self.log_records: deque[tuple[int, str]] = deque()  # level and text of records that the driver passes to `logging`
        self._settings = settings
        self._locator = settings.locator
        self._waiting: deque[Call] = deque()
        self._running: deque[Call] = deque()  # their messages are in the session
        self._deadlines: list[tuple[float, int, Call]] = []  # a heap
        self._history: _BestEffortHistory | None = None
        self.name_lock = NameLock()
        self._acked_before_history = 0
        self._has_linked = False  # a node has accepted the current session
        self._flushed_acks = 0
        self._search: Job[object] | None = None
        self.search_error: Exception | None = None  # why the latest search for the cluster has failed
        self._reported_obstacle = ""  # the code of the one that the latest warning of this outage has named

    @property
    def is_busy(self) -> bool:
        """Whether calls or messages are unfinished."""
        # Another thread may ask while a call moves from `inbox` to `_waiting` to `_running`. The call is added to the next
        # of these before it is removed from the previous one, so checking them in the same order always finds it.
        if self.inbox or self._waiting or self._running:
            return True
        return bool(self.session.pending) and self.session.error is None

    def wake_at(self, now: float) -> float:
        """Return the latest time at which `advance` must be called."""
        if self.session.error is not None and self._running:
            return now
        wake_at = self.session.failover.wake_at
        if self._deadlines:
            wake_at = min(wake_at, self._deadlines[0][0])
        if self._search is not None:
            return min(wake_at, now + JOB_POLL_S)
        if self._settings.search_at < wake_at and self._needs_node():
            return self._settings.search_at
        return wake_at

    def advance(self, now: float) -> None:
        """Finish the calls that are answered or timed out, and begin those that can begin."""
        if self.session.events:
            self._handle_events()
        if self._running or self.session.acked != self._flushed_acks:
            self._finish_answered()
        while self.inbox:
            self._enqueue(self.inbox[0], now)
            self.inbox.popleft()
        if self.session.refusal is not None and self._search is None:
            self._handle_refusal(self.session.refusal, now)
        if self._deadlines:
            self._expire(now)
        if self._search is not None or not self.session.is_ready:
            self._search_cluster(now)
        while self._waiting and self._begin(self._waiting[0]):
            self._waiting.popleft()
        self.session.advance(now)
        if self.session.events:  # a new link needs the history before it sends
            self._handle_events()

    def outgoing(self, now: float) -> bytes:
        """Return the next requests, after writing them to the history."""
        data = self.session.outgoing(now)
        if data and self._history is not None:
            self._history.flush()
        return data

    def close(self, error: Exception) -> None:
        """End all calls that have left the inbox with this error, and end the session."""
        self._finish_answered()
        calls = [*self._running, *self._waiting]
        self._running.clear()
        self._waiting.clear()
        self._deadlines.clear()
        self._end_session()
        for call in calls:
            call.finish(error)

    def abort(self, error: Exception) -> None:
        """Like `close`, but also end the calls in the inbox."""
        self.close(error)
        while self.inbox:
            self.inbox.popleft().finish(error)

    def explain_delay(self) -> str:
        """Return why a call is not answered yet."""
        return self._find_obstacle().text

    def warn_of_waiting_records(self) -> None:
        """Say why log records wait, unless the latest warning has given the same reason. Any thread may call this."""
        obstacle = self._find_obstacle()
        if obstacle.code != self._reported_obstacle:
            self._reported_obstacle = obstacle.code
            self.log_records.append((logging.WARNING, f"log records wait for the cluster: {obstacle.text}."))

    def _find_obstacle(self) -> Obstacle:
        if self.search_error is not None and self._locator.cached_location is None:
            return Obstacle("not_found", str(self.search_error).removesuffix("."))
        if self.session.is_ready:
            text = "the nodes have no majority, or are busy; if a majority is gone for good, see `votesync recover`"
            return Obstacle("no_quorum", text)
        return self.session.obstacle or Obstacle("no_answer", "no node answers")

    # --- calls ---

    def _enqueue(self, call: Call, now: float) -> None:
        if type(call) is Close:
            self.close(Closed("the log was closed"))
            call.finish()
            return
        if type(call) is Cancel:
            self._end_early(call.call, Closed("the call was cancelled"))
            self._finish_answered()
            return
        self._waiting.append(call)
        if call.deadline != math.inf:
            heapq.heappush(self._deadlines, (call.deadline, id(call), call))
            if self._locator.cached_location is None:
                self._settings.search_at = now

    def _begin(self, call: Call) -> bool:
        """Begin the first waiting call; return False if it has to wait longer."""
        if call.is_done or call.session:  # a KeyboardInterrupt may have left a call in the queue that has begun
            return True
        session = self.session
        if not call.messages:
            return self._finish_empty(call)
        is_numbered = call.messages[0].number > 0
        has_long_history = self._history is not None and self._history.size >= self._settings.history_limit
        needs_new_session = has_long_history or is_numbered != isinstance(session, NumberedSession)
        if len(session.pending) >= (1 if needs_new_session else session.window) and session.error is None:
            return False
        if needs_new_session or session.error is not None or not session.name:
            if self._locator.cached_location is None:
                return False
            self.start_session(call.messages[0].session if is_numbered else None)
        # In this order: a caller that gives up sets `is_abandoned`, and then looks at `session`.
        call.session = self.session.name
        if call.is_abandoned:
            call.finish(Closed("the call was cancelled"))
        else:
            if self.session.pending:
                # Threads may reach the inbox in another order than the clock.
                call.advance_times_to(self.session.pending[-1].time)
            # The messages first: after a KeyboardInterrupt in between, a running call without them would block all later ones.
            self.session.add(call.messages)
            self._running.append(call)
        return True

    def _finish_empty(self, call: Call) -> bool:
        """Finish a call without messages; return False if it has to wait longer."""
        if isinstance(call, AwaitCalls) and self._running:
            return False
        if type(call) is CloseLater:
            self._end_session()
        if type(call) is not Flush or not self.session.pending:
            call.finish()
        elif self.session.error is not None:
            call.finish(self.session.error)
        return call.is_done

    def _finish_answered(self) -> None:
        session = self.session
        if session.acked != self._flushed_acks:
            self._flushed_acks = session.acked
            self._reported_obstacle = ""
            if self._history is not None:
                self._history.flush()  # before the program sees the acknowledgement, because it may end at once
        while self._running:
            call = self._running[0]
            is_written = call.messages[-1].node is not None
            if is_written and session.pending:  # an earlier message may have lost its number to another writer
                is_written = call.first_unacknowledged() is None
            if call.is_done or is_written:
                call.finish()
            elif session.error is not None:
                session.withdraw(call.messages)
                call.finish(session.error)
            else:
                return
            self._running.popleft()

    def _expire(self, now: float) -> None:
        """End the calls that have timed out. Their messages are withdrawn unless a node may have them."""
        while self._deadlines:
            deadline, _, call = self._deadlines[0]
            if not call.is_done:
                if now < deadline:
                    break
                self._end_early(call, Timeout(self.explain_delay()))
            heapq.heappop(self._deadlines)
        while self._running and self._running[0].is_done:
            self._running.popleft()

    def _handle_refusal(self, refusal: Exception, now: float) -> None:
        """End the calls that are refused for the second time, and look the credentials up for the others.

        Log records have no deadline, so they wait until the credentials are right.
        """
        for call in [call for _, _, call in self._deadlines if not call.is_done]:
            if call.was_refused:
                self._end_early(call, refusal)
            else:
                call.was_refused = True
                self._settings.search_at = now

    def _end_early(self, call: Call, error: Exception) -> None:
        if call.session:
            self.session.withdraw(call.messages)
        call.finish(error)

    # --- sessions ---

    def start_session(self, numbered_name: str | None = None) -> None:
        """End the current session, and begin another one, as the first message does. With a name, the caller numbers them."""
        self._end_session()
        if numbered_name is None:
            self.session = self._settings.create_session(writer=int.from_bytes(os.urandom(5)))
        else:
            self.session = NumberedSession(numbered_name)
        if (numbered_name or self._settings.session) and not self._lock_name():
            self.session.leave_name()
        elif isinstance(self.session, NumberedSession) and (directory := self._get_history_directory()):
            self.session.unanswered = read_last_progress(directory / f"{numbered_name}.jsonl", self.session.name).pending
        self._use_cluster()

    def _get_history_directory(self) -> Path | None:
        return self._locator.location().history if self._settings.keeps_history and self.session.may_record else None

    def _lock_name(self) -> bool:
        """Return False if another writer on this machine keeps a history under the session's name."""
        directory = self._get_history_directory()
        if directory is None:
            return True
        try:
            return self.name_lock.acquire(directory / f"{self.session.name}.lock")
        except OSError as error:  # the nodes keep writers apart too
            self.log_records.append((logging.INFO, f"cannot lock the session's name: {error}"))
            return True

    def _end_session(self) -> None:
        self._end_history(self.session.record_unknown(monotonic()))
        self.name_lock.release()
        self.session = Session("", 0)
        self._flushed_acks = 0

    def _end_history(self, unknown: int) -> None:
        history = self._history
        self._history = self.session.history = None
        self._has_linked = False
        if history is not None:
            history.done(self.session.acked - self._acked_before_history, unknown, 0, complete=not unknown)
            history.close()

    def _handle_events(self) -> None:
        session = self.session
        while session.events:
            event = session.events[0]
            if isinstance(event, Renamed):
                self._end_history(unknown=0)
                self.name_lock.release()
            elif isinstance(event, NodeConnected):
                if session.nodes_tell_id:
                    self._locator.remember_cluster(session.cluster, session.cluster_id)
                self._settings.search_at = math.inf
                self._settings.search_pause = FIRST_SEARCH_S
                self._reported_obstacle = ""
                if event.missing:
                    lost = f"{event.missing} acknowledged messages of {session.name} are not in it"
                    self.log_records.append((logging.WARNING, f"the log was replaced: {lost}"))
                self._continue_history(is_log_replaced=bool(event.missing))
                self._has_linked = True
            self.log_records.append((logging.INFO, describe_event(session.name, event)))
            del session.events[0]

    def _continue_history(self, *, is_log_replaced: bool) -> None:
        """Prepare the history for a new connection. Its directory may have been moved or restored since the last one."""
        try:
            if not self.name_lock.renew():
                self._drop_history()
                self.session.leave_name()
                return
        except OSError as error:
            self.log_records.append((logging.INFO, f"cannot lock the session's name: {error}"))
        if is_log_replaced or not self._has_linked or (self._history is not None and not self._history.follow_path()):
            self._begin_history()

    def _drop_history(self) -> None:
        previous = self._history
        self._history = self.session.history = None
        if previous is not None:
            previous.close()

    def _begin_history(self) -> None:
        self._acked_before_history = self.session.acked
        self._drop_history()
        directory = self._get_history_directory()
        if directory is None:
            return
        path = directory / f"{self.session.name}.jsonl"
        try:
            if path.exists() and path.stat().st_size >= self._settings.history_limit:
                path.unlink()
            self._history = self.session.history = _BestEffortHistory(path, self.session.name, self.log_records)
            self._history.begin(self.session.acked_seq + 1, None)
            self._settings.prune_histories(directory)
        except OSError as error:
            self.log_records.append(_history_warning(error))

    # --- the cluster ---

    def _use_cluster(self) -> None:
        """Give the session the cluster's current nodes, beginning with its home node."""
        access = self._locator.location().access
        home = self._settings.home_node_index(self.session.name, len(access.nodes))
        direct_session(self.session, access._replace(nodes=access.nodes[home:] + access.nodes[:home]))
        self.credentials = access.credentials

    def _search_cluster(self, now: float) -> None:
        """Look the cluster up while messages wait and no node answers: it may have other addresses now."""
        settings = self._settings
        if self._search is None:
            if not self._needs_node():
                return
            is_located = self._locator.cached_location is not None
            if settings.search_at == math.inf:
                settings.search_at = now + settings.search_pause if is_located else now
            if now < settings.search_at:
                return
            settings.search_at = now + settings.search_pause
            self._search = Job(self._locator.refresh if is_located else self._locator.location)
        if self._search.is_done:
            self.search_error = self._search.error
            self._search = None
            self._end_search(self.search_error, now)

    def _needs_node(self) -> bool:
        return bool(self.session.pending) or any(call.messages for call in self._waiting)

    def _end_search(self, error: Exception | None, now: float) -> None:
        settings = self._settings
        has_found_cluster = error is None and not self.session.name  # so no node was asked yet
        # Other calls have a deadline, at which their caller hears of the delay.
        has_log_records = not self._deadlines and any(type(call) is Append for call in (*self._running, *self._waiting))
        is_long_outage = settings.search_pause >= MAX_SEARCH_S / 2 and not has_found_cluster
        if has_log_records and is_long_outage:
            self.warn_of_waiting_records()
        settings.search_pause = min(2 * settings.search_pause, MAX_SEARCH_S)
        settings.search_at = math.inf if self.session.is_ready else now + settings.search_pause
        if error is not None:
            if self._locator.cached_location is not None:  # `refresh` has kept the expected errors to itself
                self.log_records.append((logging.WARNING, f"cannot look for the cluster again: {error!r}"))
            for call in self._waiting:
                if call.deadline != math.inf:  # log records have no deadline: they wait for the cluster
                    call.finish(error)
        elif self.session.name:
            self._use_cluster()


def describe_event(session: str, event: Event) -> str:
    """Return the text of the log record for an event."""
    if isinstance(event, NodeConnected):
        return f"{session} writes through node {event.node}"
    if isinstance(event, Renamed):
        return f"another writer uses the session {event.previous}, so this one continues as {session}"
    return f"{session} left node {event.node}"


class _BestEffortHistory(History):
    """A history that never blocks its program. If a write fails it is deleted, because a part would mislead `verify`."""

    patience_s = 0.0
    _is_abandoned = False

    def __init__(self, path: Path, session: str, notes: deque[tuple[int, str]]) -> None:
        super().__init__(path, session)
        self._notes = notes

    def follow_path(self) -> bool:
        """Continue in the file that is at the path now. Return False if a new history has to begin there."""
        try:
            return self._is_abandoned or self._follow_path(may_complete=True)
        except OSError:  # the new history reports it
            return False

    def flush(self) -> None:
        if self._is_abandoned:
            self._lines.clear()
            return
        try:
            super().flush()
        except OSError as error:
            self._is_abandoned = True
            self._notes.append(_history_warning(error))
            with contextlib.suppress(OSError):  # the warning has named the file
                self._path.unlink()


def _history_warning(error: OSError) -> tuple[int, str]:
    return logging.WARNING, f"cannot keep a history for `votesync verify`: {error}"


def _program_name() -> str:
    """Return the name of this program, reduced to characters that a session name may have."""
    name = re.sub(r"[^A-Za-z0-9_]", "", Path(sys.argv[0] if sys.argv else "").stem)[:24]
    return name or "python"


def prune_histories(directory: Path, pattern: str, *, in_use_s: float = IN_USE_S) -> None:
    """Delete the oldest histories that match `pattern` until they fit into their budget.

    The newest one is kept, and so are unfinished ones that were written within the last `in_use_s` seconds.

    Raises: OSError.
    """
    with contextlib.suppress(FileNotFoundError):  # another process is deleting them too
        histories = [(path.stat(), path) for path in directory.glob(pattern)]
        size = sum(status.st_size for status, _ in histories)
        for status, path in sorted(histories, key=lambda history: history[0].st_mtime)[:-1]:
            if size > MAX_HISTORY_BYTES and (unix_time() - status.st_mtime >= in_use_s or _is_finished(path, status.st_size)):
                path.unlink()
                size -= status.st_size
                lock = NameLock()  # a worker that was killed, or has ended with `os._exit`, has left its lock file
                lock.acquire(path.with_suffix(".lock"))
                lock.release()


def _is_finished(path: Path, size: int) -> bool:
    with path.open("rb") as stream:
        stream.seek(max(0, size - 512))
        last_line = stream.read().rstrip().rpartition(b"\n")[2]
    return last_line.startswith(b'{"event":"done"')
