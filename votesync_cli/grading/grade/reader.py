"""Reads the shared file while the nodes write, and checks that it only grows and contains what was acknowledged."""

import threading
from collections.abc import Iterable
from pathlib import Path

from node_runtime.client.history import now_mono
from votesync_cli.grading.grade.failure_report import describe_change
from votesync_cli.grading.grade.promises import NO_LOSS
from votesync_cli.grading.grade.trial import ReaderViolation, TrialMessage
from votesync_cli.support.debug_log import suppress_and_log


class FileWatcher:
    """Watches the shared file. Thread-safe.

    `violations` lists what it saw that breaks a promise; `changes_seen` is how often it found new text.
    """

    def __init__(self, path: Path) -> None:
        self.violations: list[ReaderViolation] = []
        self.changes_seen = 0
        self._path = path
        self._seen = b""
        self._lock = threading.Lock()

    def read(self) -> bytes:
        """Return the whole file, or b"" if there is none."""
        with suppress_and_log(FileNotFoundError):
            return self._path.read_bytes()
        return b""

    def missing(self, messages: Iterable[TrialMessage]) -> list[TrialMessage]:
        """Return those of these messages that are not in the file."""
        whole_lines = set(self.read().split(b"\n")[:-1])
        return [message for message in messages if message.line.lstrip("\n").encode() not in whole_lines]

    def check_answer(self, message: TrialMessage) -> None:
        """Check that a message that has just been acknowledged is already in the file."""
        if self.missing([message]):
            what = f"message {message.seq} of client {message.session} was answered before it was in the file"
            self.violations.append(ReaderViolation(NO_LOSS, what, (message.session, message.seq), now_mono()))
        self.check_prefix()

    def check_prefix(self) -> None:
        """Read the file again, and check that it still starts with what was there before."""
        with self._lock:
            before = self._seen
            current = self.read()
            self._seen = current
            if current != before:
                self.changes_seen += 1
        if not current.startswith(before):
            self.violations.append(describe_change(before, current, now_mono()))
