"""Limits how often the same election event is logged.

A node that is cut off asks for pre-votes about twice a second, for as long as the cut lasts, and the nodes on its side answer
each time. The first few of these events tell what is going on. After that, one per minute tells that it still is.
"""

from collections.abc import Hashable
from dataclasses import dataclass

LOGGED_IN_A_ROW = 3
REMINDER_INTERVAL = 60_000_000  # ticks


@dataclass(slots=True)
class _Series:
    """Equal events that follow each other."""

    content: Hashable
    seen_at: int
    logged_at: int
    count: int = 1
    skipped: int = 0  # since `logged_at`


class RepeatFilter:
    """Keeps the current series of each subject, such as "my answers to node 2". A pause of `max_pause` ticks ends a series."""

    def __init__(self, max_pause: int) -> None:
        self._max_pause = max_pause
        self._series: dict[Hashable, _Series] = {}

    def admit(self, subject: Hashable, content: Hashable, now: int) -> int | None:
        """Count an event. Return None if it is not to be logged, or else how many equal ones were left out before it."""
        series = self._series.get(subject)
        if series is None or series.content != content or now - series.seen_at > self._max_pause:
            self._series[subject] = _Series(content, now, now)
            return 0
        series.seen_at = now
        series.count += 1
        if series.count > LOGGED_IN_A_ROW and now - series.logged_at < REMINDER_INTERVAL:
            series.skipped += 1
            return None
        skipped = series.skipped
        series.skipped = 0
        series.logged_at = now
        return skipped

    def reset(self) -> None:
        """End all series, so that the next events are logged."""
        self._series.clear()
