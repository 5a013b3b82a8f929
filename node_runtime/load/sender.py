"""`Sender` appends lines through the library's writer, for `votesync send`.

A session that `send` has named has a history from its first message on. A session named by the user gets none, because it may
have messages from elsewhere that are unknown here.
"""

import contextlib
import logging
import math
import secrets
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from node_runtime.client.calls import Call, Closed
from node_runtime.client.history import SessionProgress, read_last_progress
from node_runtime.client.places import ClusterLocation, Locator
from node_runtime.client.real_time import monotonic
from node_runtime.client.session import Message, Session
from node_runtime.client.sockets import Sockets, wait
from node_runtime.client.writer import WINDOW, LogSettings, Writer, prune_histories
from node_runtime.load.bad_lines import LineProblem, describe_bad_line
from node_runtime.load.replies import Reply, SendFailure, describe_ack, describe_refusal
from node_runtime.protocol.blocks import SEND_SESSION_PREFIX, find_text_problem

_LONG_HISTORY = 256 * 1024  # bytes
_PATIENCE_S = 3.0  # how long the first node gets to start
_SIGNAL_POLL_S = 0.2  # Windows notices Ctrl-C only between two waits

Replies = list[Reply]


@dataclass(frozen=True, slots=True)
class SendJob:
    """In which session to send. Nobody has used the name of one that `is_new`.

    Without `first`, the writer chooses the numbers, and leaves a name that another writer uses. With it, that is the number of
    the first line, and a second run with the same lines writes none of them twice. `timeout` is how many seconds may pass
    without an acknowledgement.

    A session that `is_recorded` has a history across its runs, like a named session of the library.
    """

    session: str
    first: int | None = None
    timeout: float = math.inf
    is_new: bool = False
    timeout_hint: str = "is a majority of the nodes running, and at these addresses? See `votesync status` on their machine"
    is_recorded: bool = False


def new_session_name() -> str:
    """Return a name for a session that the user has not named."""
    return f"{SEND_SESSION_PREFIX}{secrets.token_hex(6)}"


class LineBatch:
    """Whole lines of UTF-8. The valid ones become `messages`, one microsecond apart, which show at any time how far they are.

    Lines are counted from 1.
    """

    def __init__(self, data: bytes, first_time: int) -> None:
        self.line_count = data.count(b"\n")
        self.messages: list[Message] = []
        self.message_lines: list[int] = []  # the line of each message
        self._problems: dict[int, LineProblem] = {}  # by the number of the invalid line
        for number, line in enumerate(data.decode(errors="surrogateescape").split("\n")[:-1], 1):
            text = line.rstrip("\r")
            if find_text_problem(text) is None:
                self.messages.append(Message(text, first_time + len(self.messages)))
                self.message_lines.append(number)
            else:
                self._problems[number] = describe_bad_line(text)

    def list_replies(self, session: str, failure: SendFailure | None) -> Replies:
        """Return a reply for each line that is invalid or written, and then the `failure`, if there is one."""
        replies = [describe_refusal(session, line, problem) for line, problem in self._problems.items()]
        replies += (describe_ack(message) for message in self.messages if message.node is not None)
        return replies if failure is None else [*replies, failure.to_reply()]


class _SendSettings(LogSettings):
    """What `send` decides differently from a log: it stays in one session, and uses the nodes in the given order."""

    def __init__(self, job: SendJob, locator: Locator) -> None:
        is_own = job.session.startswith(SEND_SESSION_PREFIX) and (job.is_new or job.first is not None)
        super().__init__(locator, job.session if job.is_recorded else None, keeps_history=is_own or job.is_recorded)
        self.history_limit = math.inf  # a long history drops its older half instead
        self._job = job
        self.earlier_run = self._read_earlier_run()

    def create_session(self, writer: int) -> Session:
        job = self._job
        options: dict[str, Any] = {"window": WINDOW, "patience_s": _PATIENCE_S, "needs_offsets": True}
        if job.first is None:
            return Session(job.session, 0 if job.is_new else None, writer=writer, follows_leader=False, **options)
        return Session(job.session, job.first - 1, invoked=self.earlier_run.invoked, **options)

    def home_node_index(self, session: str, count: int) -> int:
        return 0

    def prune_histories(self, directory: Path) -> None:
        if self._job.is_recorded:
            super().prune_histories(directory)
            return
        # Listing thousands of histories would slow down every call. Names are random, so one in 256 short ones does it.
        name = self._job.session
        if name.endswith("00") or (directory / f"{name}.jsonl").stat().st_size > _LONG_HISTORY:
            prune_histories(directory, f"{SEND_SESSION_PREFIX}*.jsonl")

    def _read_earlier_run(self) -> SessionProgress:
        """Return what an earlier run has recorded in this session's history."""
        job = self._job
        directory = self.locator.location().history
        if not self.keeps_history or directory is None or job.first is None:
            return SessionProgress()
        path = directory / f"{job.session}.jsonl"
        # After the last message that was sent, there is only a short line for each one in the window.
        progress = read_last_progress(path, job.session, _LONG_HISTORY + 256 * WINDOW)
        if job.first > progress.invoked or job.first in progress.pending:
            return progress
        return read_last_progress(path, job.session, sys.maxsize)


class Sender:
    """Drives a writer in the calling thread, and only during its calls. It prints the writer's warnings on stderr."""

    def __init__(
        self, job: SendJob, location: ClusterLocation, find_again: Callable[[], ClusterLocation] | None = None
    ) -> None:
        """`find_again` is called while no node answers, because the nodes may have other addresses by then."""
        locator = Locator(".", lambda _: find_again() if find_again else location)
        locator.cached_location = location
        self._timeout = job.timeout
        self._timeout_hint = job.timeout_hint
        self._settings = _SendSettings(job, locator)
        self._writer = Writer(self._settings)
        self._writer.start_session()
        self._sockets = Sockets()

    def connect(self, timeout: float) -> None:
        """Wait until a node has accepted the session, for `timeout` seconds at most. `send` connects too."""
        self._drive(lambda: self._writer.session.is_ready, timeout)

    def send(self, data: bytes, first_time: int) -> Replies:
        """Deliver whole lines, and return their replies."""
        session_name = self._writer.session.name
        batch = LineBatch(data, first_time)
        return batch.list_replies(session_name, self.deliver(batch))

    def deliver(self, batch: LineBatch) -> SendFailure | None:
        """Append the messages of a batch. Return None if all of them are acknowledged, and otherwise the reason.

        Nothing more may be sent then, or after a KeyboardInterrupt: it could overtake a message whose outcome is unknown.
        """
        self._restore_times(batch.messages)
        call = Call()
        call.messages = batch.messages
        self._writer.inbox.append(call)
        self._drive(lambda: call.is_done, self._timeout)
        return None if call.first_unacknowledged() is None else self._describe_failure(self._writer.session)

    def close(self) -> None:
        """End the session and its history."""
        self._sockets.reset(self._writer.session)
        self._writer.abort(Closed("the sender was closed"))
        directory = self._settings.locator.location().history
        if self._settings.keeps_history and directory is not None:
            with contextlib.suppress(OSError):  # it has no history, or the writer has warned
                self._settings.prune_histories(directory)

    def _restore_times(self, messages: list[Message]) -> None:
        """Give messages that an earlier run has sent the times in its history, with which `verify` compares the file."""
        sent_earlier = self._settings.earlier_run.pending
        if sent_earlier:
            for seq, message in enumerate(messages, self._writer.session.acked_seq + 1):
                stamp, text = sent_earlier.pop(seq, (0, None))
                if text == message.text:
                    message.time = stamp

    def _drive(self, is_done: Callable[[], bool], timeout: float) -> None:
        """Exchange bytes with the nodes until `is_done`, or until nothing was acknowledged for `timeout` seconds."""
        writer = self._writer
        sockets = self._sockets
        acked = None
        while True:
            sockets.receive(writer.session)
            now = monotonic()
            writer.advance(now)
            self._print_warnings()
            if acked != writer.session.acked:
                acked = writer.session.acked
                writer.session.waits_for_credentials = acked > 0  # those that have worked before may have been replaced
                deadline = now + timeout
            if is_done() or now >= deadline:
                return
            sockets.send(writer.session, writer.credentials, writer.outgoing, now)
            seconds = min(writer.wake_at(now) - now, deadline - now, sockets.max_wait_s, _SIGNAL_POLL_S)
            wait(sockets.readers, sockets.writers, max(0.0, seconds))

    def _print_warnings(self) -> None:
        while self._writer.log_records:
            level, text = self._writer.log_records.popleft()
            if level >= logging.WARNING:
                print(f"votesync: {text}", file=sys.stderr)  # noqa: T201 - not for the stream of replies

    def _describe_failure(self, session: Session) -> SendFailure:
        code, why = session.last_rejection or ("unknown", f"no ack in {self._timeout:g} s; {self._timeout_hint}")
        if session.error is not None:
            code, why = "unknown", str(session.error)
        pending = sum(1 for message in session.pending if not message.is_refused)
        return SendFailure(session.name, code, why, pending)
