"""Defers SIGTERM and SIGHUP while messages wait, so that the process ends by that signal only after they are written.

This concerns only a signal that would end the process at once. One that the program handles or ignores is left as it is, and
so is every signal while no message waits. `signal.getsignal` never sees a difference.

1. The first waiting message makes the C function `sigignore` the signal's handler, and starts a thread.
2. If the signal comes, `sigignore` changes its action to "ignore". The thread looks for that change. It then has the messages
   written or reported, restores the default action, and sends the signal again.
3. If no message waits any more, the thread restores the default action and ends.

A handler in Python would not do: only the main thread can install and run it, and that thread may be in a long call of C code.

A program that sends the signal to itself must not run on until the thread looks. A handler often does so, after it has restored
the default action. Therefore the functions that send a signal or change its action are wrapped, and look before they return.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]  # the C module behind `signal`, whose functions it looks up at each call
import functools
import math
import os
import signal
import sys
from collections.abc import Callable
from types import BuiltinFunctionType
from typing import NamedTuple

from node_runtime.client import background
from node_runtime.client.background import Worker, start_thread
from node_runtime.client.real_time import monotonic
from node_runtime.client.sockets import try_pause, wait
from votesync.reports import reporting_threads

_LOOK_S = 0.02  # how often the thread looks for a signal
_REPORT_S = 1.0  # how long the reports may take after the wait, for example on a pipe that nobody reads
_WRAPPED = ((os, "kill"), (os, "killpg"), (signal, "raise_signal"), (_signal, "signal"))

# The actions of a signal, as the C functions take them: the address of a handler, or one of these.
_DEFAULT = 0
_IGNORE = 1


class _CFunctions(NamedTuple):
    """Unlike those of the module `signal`, these work in any thread, and see the handlers that C code has installed."""

    get_action: Callable[[int], int]
    set_action: Callable[[int, int], int]  # returns the previous action
    kill: Callable[[int, int], int]
    sigignore: int

    def replace_action(self, number: int, old: int, new: int) -> None:
        """Change the action of a signal, but only if it is `old`."""
        if self.get_action(number) == old and (previous := self.set_action(number, new)) != old:
            self.set_action(number, previous)  # the signal has just come, or another thread has installed a handler


def _load_c_functions() -> _CFunctions | None:
    """Return None on Windows, which ends a process without a signal, and where this interpreter cannot call C."""
    if sys.platform == "win32":
        return None
    try:
        from ctypes import PYFUNCTYPE, c_int, c_size_t, c_void_p, cast, pythonapi

        return _CFunctions(
            PYFUNCTYPE(c_size_t, c_int)(("PyOS_getsig", pythonapi)),
            PYFUNCTYPE(c_size_t, c_int, c_size_t)(("PyOS_setsig", pythonapi)),
            PYFUNCTYPE(c_int, c_int, c_int)(("kill", pythonapi)),
            cast(pythonapi["sigignore"], c_void_p).value or _DEFAULT,
        )
    except (ImportError, AttributeError):
        return None


_C = _load_c_functions()
_SIGNALS = () if sys.platform == "win32" else (int(signal.SIGTERM), int(signal.SIGHUP))


class StopSignals:
    """The deferred signals of this process. It takes no lock, because a signal handler may log in the middle of any method.

    Args:
        has_messages: Tells whether messages would be lost without a report if the process ended now.
        finish: Writes or reports these messages by `deadline`. Several threads may call it at once.
    """

    def __init__(self, has_messages: Callable[[], bool], finish: Callable[[], None]) -> None:
        self._has_messages = has_messages
        self._finish = finish
        self._deferred: set[int] = set()
        self._forget_parent()

    def _forget_parent(self) -> None:
        self.deadline = math.inf  # once a signal has come: until when the process waits for its messages
        self._received = 0  # the number of that signal
        self._is_deferring = False
        self._watcher = Worker()
        self._pid = os.getpid()

    def defer(self) -> None:
        """Defer the signals until no message waits. Call this after each message is queued."""
        if self._pid != os.getpid():  # C code has forked
            self._forget_parent()
        if self._is_deferring or _C is None or self._pid == 1:  # these signals do not end the first process of a container
            return
        try:
            self._wrap_functions()
            self._set_actions(_C)
        finally:
            if not self._watcher.start(self._watch, lambda: self._is_deferring or self._has_messages()):
                self.release()

    def release(self) -> None:
        """Restore the default actions. If a signal has come, end the process instead."""
        self._is_deferring = False
        if _C is not None and not self._has_received(_C):
            for number in _SIGNALS:
                _C.replace_action(number, _C.sigignore, _DEFAULT)
        self._end_if_received()
        self._deferred.clear()

    def release_in_child(self) -> None:
        """Give a process that has just been forked the default actions. The waiting messages are its parent's."""
        self._forget_parent()
        self.release()

    def await_thread(self) -> None:
        """Wait until the thread has ended. If it woke up while the interpreter is freed, that could abort the process."""
        deadline = monotonic() + _REPORT_S
        while self._pid == os.getpid() and self._watcher.is_running() and monotonic() < deadline:
            if not try_pause():
                return

    def _set_actions(self, c: _CFunctions) -> None:
        for number in _SIGNALS:
            if c.get_action(number) in (_DEFAULT, c.sigignore) and _signal.getsignal(number) == _DEFAULT:
                c.replace_action(number, _DEFAULT, c.sigignore)
                self._deferred.add(number)
        self._is_deferring = True

    def _has_received(self, c: _CFunctions) -> bool:
        for number in self._deferred.copy():
            # Twice, because another thread may ignore the signal for a moment, which Python's own table then shows.
            if c.get_action(number) == _IGNORE and _signal.getsignal(number) == _DEFAULT and c.get_action(number) == _IGNORE:
                self.deadline = min(self.deadline, monotonic() + background.EXIT_TIMEOUT_S)
                self._received = self._received or number
                c.set_action(number, c.sigignore)  # a child would inherit "ignore"
        return bool(self._received)

    # --- the thread ---

    def _watch(self) -> None:
        assert _C is not None
        while self._has_messages() and not self._has_received(_C):
            self._set_actions(_C)  # the program may have removed its handler
            wait((), (), _LOOK_S)
        self.release()

    # --- the end ---

    def _end_if_received(self) -> None:
        """If a signal has come, write or report the messages, and end the process by that signal."""
        if _C is None or self._pid != os.getpid() or not self._has_received(_C):
            return
        if self._watcher.is_running() and not try_pause():
            return  # the thread does it
        end = functools.partial(self._end_process, _C, self._received, self.deadline + _REPORT_S)
        try:
            for number in _SIGNALS:  # a second signal must not cut the wait short: `timeout` sends two
                _C.replace_action(number, _DEFAULT, _C.sigignore)
            start_thread(functools.partial(end, lambda: True))  # in case this thread gets stuck
            self._finish()
        finally:
            end(lambda: bool(reporting_threads))

    def _end_process(self, c: _CFunctions, number: int, deadline: float, has_to_wait: Callable[[], bool]) -> None:
        try:
            while has_to_wait() and monotonic() < deadline:
                wait((), (), _LOOK_S)
        finally:
            while True:  # another thread may defer the signal again between the two calls
                c.set_action(number, _DEFAULT)
                c.kill(os.getpid(), number)

    # --- signals that the program sends to itself ---

    def _wrap_functions(self) -> None:
        for module, name in _WRAPPED:
            function = getattr(module, name)
            if isinstance(function, BuiltinFunctionType):  # neither wrapped already, nor something of the program's
                wrapper = functools.wraps(function)(self._wrap(function))
                wrapper.__module__ = module.__name__  # where `pickle` finds it
                setattr(module, name, wrapper)

    def _wrap(self, function: Callable[..., object]) -> Callable[..., object]:
        def call(*arguments: object) -> object:
            self._end_if_received()  # a new action would hide that the signal has come
            result = function(*arguments)
            if _C is not None and self._is_deferring and self._pid == os.getpid():
                self._is_deferring = False
                self.defer()  # the program may have restored the default action
            self._end_if_received()
            return result

        return call
