"""Asking services: many at once, and how often."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

from votesync_cli.errors import VotesyncError

T = TypeVar("T")

POLL = 0.2  # seconds between two checks of a condition that is waited for


def each(items: Sequence[str], ask: Callable[[str], T]) -> dict[str, T | VotesyncError]:
    """Query several services at once. An error is the result for the service that caused it."""
    from concurrent.futures import ThreadPoolExecutor

    def asked(item: str) -> T | VotesyncError:
        try:
            return ask(item)
        except VotesyncError as error:
            return error

    if not items:
        return {}
    with ThreadPoolExecutor(min(8, len(items))) as pool:
        return dict(zip(items, pool.map(asked, items), strict=True))
