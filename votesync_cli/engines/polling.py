"""Asking services: many at once, and again until the time is up."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from votesync_cli.errors import VotesyncError

K = TypeVar("K")
T = TypeVar("T")

POLL = 0.2  # seconds between two checks of a condition that is waited for


def each(items: Iterable[K], ask: Callable[[K], T]) -> tuple[dict[K, T], dict[K, VotesyncError]]:
    """Query several services at once. Returns the answers, and the errors of the others, both in the order of `items`."""
    from concurrent.futures import ThreadPoolExecutor

    answers, errors, pool = {}, {}, ThreadPoolExecutor(8)
    try:
        for item, future in [(item, pool.submit(ask, item)) for item in items]:
            try:
                answers[item] = future.result()
            except VotesyncError as error:
                errors[item] = error
    finally:
        pool.shutdown(cancel_futures=True)  # after Ctrl-C
    return answers, errors


def ticks(seconds: float, every: float = POLL) -> Iterator[None]:
    """Run a `for` loop at once, and again after each pause until the time is up."""
    deadline = time.monotonic() + seconds
    yield
    while time.monotonic() < deadline:
        time.sleep(every)
        yield


def wait_until(condition: Callable[[], object], seconds: float, every: float = POLL) -> bool:
    """Wait until a condition is true; False if the time is up first."""
    return any(condition() for _ in ticks(seconds, every))
