"""Changes several services at once, in such a way that no change is still under way after an error or Ctrl-C."""

import threading
from collections.abc import Callable, Iterable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextvars import copy_context

from votesync_cli.errors import Interrupted
from votesync_cli.output.advice import format_command


def change_in_parallel[T](
    items: Iterable[T],
    change: Callable[[T], object],
    limit: int,
    *,
    before: Callable[[T], object] = lambda _: None,
    after: Callable[[T], object] = lambda _: None,
) -> None:
    """Call `change` for each item, for at most `limit` items at a time. `before` and `after` are called in this thread.

    After an error or Ctrl-C, no further change begins. The changes that have begun are completed before the exception is
    raised, so that the caller can undo them.

    Raises: the first error of any of the three functions; Interrupted if Ctrl-C ends the wait for the remaining changes.
    """
    if limit == 1:
        for item in items:
            before(item)
            change(item)
            after(item)
    else:
        _change_in_threads(items, change, limit, before, after)


def complete_change(change: Callable[[], object]) -> None:
    """Make one change. If Ctrl-C arrives meanwhile, it is raised only after the change is complete."""
    _change_in_threads([change], lambda function: function(), 1, before=lambda _: None, after=lambda _: None)


def _change_in_threads[T](
    items: Iterable[T], change: Callable[[T], object], limit: int, before: Callable[[T], object], after: Callable[[T], object]
) -> None:
    changes = _RunningChanges()
    pool = ThreadPoolExecutor(limit)
    pending: dict[Future[None], T] = {}

    def wait_for_one_change() -> None:
        for future in wait(pending, return_when=FIRST_COMPLETED).done:
            future.result()
            after(pending.pop(future))

    try:
        for item in items:
            if len(pending) == limit:
                wait_for_one_change()
            before(item)
            pending[pool.submit(copy_context().run, changes.run, change, item)] = item
        while pending:
            wait_for_one_change()
    finally:
        pool.shutdown(wait=False)
        changes.close()


class _RunningChanges:
    """Counts the changes that are under way. The pool cannot: it loses track of a thread if Ctrl-C arrives during `submit`."""

    def __init__(self) -> None:
        self._condition = threading.Condition()
        self._count = 0
        self._is_closed = False

    def run[T](self, change: Callable[[T], object], item: T) -> None:
        """Make a change, unless `close` was called."""
        with self._condition:
            if self._is_closed:
                return
            self._count += 1
        try:
            change(item)
        finally:
            with self._condition:
                self._count -= 1
                self._condition.notify()

    def close(self) -> None:
        """Let no further change begin, and wait for the end of those that have begun."""
        try:
            with self._condition:
                self._is_closed = True
                self._condition.wait_for(lambda: self._count == 0)
        except KeyboardInterrupt:
            raise Interrupted(
                "Interrupted while services were being changed: some may be left.",
                f"Run {format_command('down')} to remove them.",
            ) from None
