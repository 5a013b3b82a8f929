"""Helpers to query several services in parallel, and to poll until a timeout."""

import time
from collections.abc import Callable, Iterable, Iterator
lazy from concurrent.futures import ThreadPoolExecutor

from votesync_cli.errors import VotesyncError

POLL_INTERVAL = 0.2  # seconds between two checks of a condition that is waited for


def query_in_parallel[K, T](
    items: Iterable[K], query: Callable[[K], T], limit: int = 8
) -> tuple[dict[K, T], dict[K, VotesyncError]]:
    """Call `query` for all items, `limit` at a time. Return the results and the errors by item, in the order of `items`."""
    answers = {}
    errors = {}
    pool = ThreadPoolExecutor(limit)
    try:
        futures = [(item, pool.submit(query, item)) for item in items]
        for item, future in futures:
            try:
                answers[item] = future.result()
            except VotesyncError as error:
                errors[item] = error
    finally:
        pool.shutdown(cancel_futures=True)  # after Ctrl-C
    return answers, errors


def poll_for(seconds: float, interval: float = POLL_INTERVAL) -> Iterator[None]:
    """Yield immediately, then once per `interval` until `seconds` have passed. Use it as the head of a polling loop."""
    deadline = time.monotonic() + seconds
    return poll_until(lambda: deadline, interval, interval)


def poll_until(get_deadline: Callable[[], float], shortest_pause: float, longest_pause: float) -> Iterator[None]:
    """Yield immediately, and then repeatedly until a deadline on the monotonic clock, which may move meanwhile.

    Within its limits, the pause is as long as the loop's body took, so that asking many nodes leaves them time to work.
    """
    while True:
        began = time.monotonic()
        yield
        now = time.monotonic()
        if now >= get_deadline():
            return
        time.sleep(min(max(now - began, shortest_pause), longest_pause))


def wait_until(condition: Callable[[], object], seconds: float, interval: float = POLL_INTERVAL) -> bool:
    """Wait until a condition is true. Return False if it is still false after `seconds`."""
    return any(condition() for _ in poll_for(seconds, interval))
