"""Lets `send` finish the lines that it has read when Ctrl-C, SIGTERM or SIGHUP ask it to stop.

A signal only sets a flag, so that no line gets lost between a read and the count of it. KeyboardInterrupt is raised in blocks
that are marked as safe for it, and nowhere else.
"""

import contextlib
import signal
import sys
import threading
from collections.abc import Iterator
from typing import Any

from votesync_cli.errors import VotesyncError
from votesync_cli.output.progress import print_progress
from votesync_cli.output.streams import abandon_output
from votesync_cli.support.debug_log import suppress_and_log

GRACE_SECONDS = 7.0  # after SIGTERM or SIGHUP; `docker stop` sends SIGKILL after ten
_PRINT_SECONDS = 1.0  # after that, for the acknowledgements: the reader of stdout may hang


class StopRequest:
    """`signal` is the first signal that has come. It `is_overdue` after a second Ctrl-C, or at the end of the grace period."""

    def __init__(self) -> None:
        self.signal: signal.Signals | None = None
        self.is_overdue = False
        self._is_interruptible = False
        self._waits_for_lines = False
        self._has_announced_wait = False
        self._previous_handlers: dict[int, Any] = {}

    @contextlib.contextmanager
    def interruptible(self, *, waits_for_lines: bool = False) -> Iterator[None]:
        """Raise KeyboardInterrupt in the block at the first signal or, if it `waits_for_lines`, once that is overdue."""
        self._waits_for_lines = waits_for_lines
        try:
            self._is_interruptible = True
            self._interrupt_if_due()
            yield
        finally:
            self._is_interruptible = False

    @contextlib.contextmanager
    def listening(self) -> Iterator[None]:
        """Handle the signals during the block, except those that the process ignores or handles itself, as under `nohup`.

        After SIGTERM or SIGHUP, the block's error is printed and the process ends by that signal, as service managers expect.
        """
        if threading.current_thread() is threading.main_thread():
            for number in (signal.SIGINT, signal.SIGTERM, getattr(signal, "SIGHUP", None)):
                if number is not None and signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
                    self._previous_handlers[number] = signal.signal(number, self._receive)
        try:
            yield
        except VotesyncError as error:
            if self.signal not in (None, signal.SIGINT):
                print_progress(f"votesync: {error.message}\n{error.hint}")
            raise
        finally:
            self._stop_listening()

    def _stop_listening(self) -> None:
        if sys.platform != "win32" and signal.SIGALRM in self._previous_handlers:
            signal.setitimer(signal.ITIMER_REAL, 0)
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        if self.signal is not None and self.signal != signal.SIGINT:
            signal.raise_signal(self.signal)
            sys.exit(128 + self.signal)  # the first process of a container is not ended by a signal without a handler

    def _receive(self, number: int, _: object) -> None:
        is_first = self.signal is None
        self.signal = self.signal or signal.Signals(number)
        if number != signal.SIGINT:
            self._start_grace_period()  # a repetition is no request to hurry: `timeout` sends its signal twice
        elif not is_first:
            self._give_up()
        self._interrupt_if_due()

    def _start_grace_period(self) -> None:
        if sys.platform != "win32" and signal.SIGALRM not in self._previous_handlers:
            self._previous_handlers[signal.SIGALRM] = signal.signal(signal.SIGALRM, self._give_up)
            signal.setitimer(signal.ITIMER_REAL, GRACE_SECONDS, _PRINT_SECONDS)

    def _give_up(self, *_: object) -> None:
        self.is_overdue = True
        self._interrupt_if_due()
        abandon_output()

    def _interrupt_if_due(self) -> None:
        is_due = self.is_overdue if self._waits_for_lines else self.signal is not None
        if self._is_interruptible and is_due:
            self._is_interruptible = False
            raise KeyboardInterrupt
        if self._is_interruptible and self.signal == signal.SIGINT and not self._has_announced_wait:
            self._has_announced_wait = True
            with suppress_and_log(RuntimeError):  # the signal has interrupted another write to stderr
                print_progress("Waiting for the lines that are on their way. Press Ctrl-C again to stop at once.")
