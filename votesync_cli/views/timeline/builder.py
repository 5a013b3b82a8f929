"""Builds the data of the page, for a recorded run and for a running cluster. Does no I/O.

The result depends only on the items, and not on the order in which the logs of different nodes are added: if an item is older
than what was built already, the builder goes back to a copy of the history from before that item, and builds the rest again.
"""

import math
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import deepcopy
from operator import attrgetter
from typing import Any, NamedTuple

from votesync_cli.evidence.votelog.events import EVENT_TYPES, Event
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.views.timeline import page
from votesync_cli.views.timeline.diagram import ARROW_KINDS, Timeline
from votesync_cli.views.timeline.history import ProcessChange, StateHistory, StateRows

Item = Event | ProcessChange

_time_of = attrgetter("t")


class _Checkpoint(NamedTuple):
    """The history after all items up to the time `until`."""

    until: float
    history: StateHistory


class PageBuilder:
    """Turns events and changes of processes into states and moments. The items of each node have to be added in order.

    It can go back by `max_checkpoints - 1` calls of `advance`, and keeps the `items` since then. An older item counts as if it
    had happened at that point. `max_rows` limits `states`.
    """

    def __init__(self, history: StateHistory, max_checkpoints: int = 1, max_rows: float = math.inf) -> None:
        self.states = StateRows()
        self.items: list[Item] = []
        self._checkpoints = deque([_Checkpoint(-math.inf, history)], maxlen=max_checkpoints)
        self._max_rows = max_rows
        self._changed_from = math.inf  # the time of the earliest item that was added or removed since `advance`

    @property
    def history(self) -> StateHistory:
        """The history as far as it is built."""
        return self._checkpoints[-1].history

    @property
    def built_until(self) -> float:
        """The time of the last item in the history."""
        return self._checkpoints[-1].until

    def add(self, items: Iterable[Item]) -> None:
        """Add items."""
        added = list(items)
        earliest = min(map(_time_of, added), default=math.inf)
        self._changed_from = min(self._changed_from, earliest)
        first = bisect_left(self.items, earliest, key=_time_of)
        later = self.items[first:] + added
        self.items[first:] = sorted(later, key=lambda item: (item.t, isinstance(item, ProcessChange), item.node))

    def remove(self, is_removed: Callable[[Item], bool]) -> None:
        """Take items back."""
        self._changed_from = min([self._changed_from, *map(_time_of, filter(is_removed, self.items))])
        self.items = [item for item in self.items if not is_removed(item)]

    def advance(self, until: float) -> StateRows | None:
        """Build the history up to a time. Return the rows that replace those from their `since` on, or None if none do."""
        until = max(until, self.built_until)
        is_revised = self._changed_from <= self.built_until
        while len(self._checkpoints) > 1 and self._changed_from <= self.built_until:
            self._checkpoints.pop()
        self._changed_from = math.inf
        # All items that are kept come after the oldest checkpoint, even those that were too late for it.
        first = bisect_right(self.items, self.built_until, key=_time_of) if len(self._checkpoints) > 1 else 0
        items = self.items[first : bisect_right(self.items, until, key=_time_of)]
        if not items and not is_revised:
            return None
        history = deepcopy(self.history)
        for item in items:
            history.add(item)
        rows = history.take_new_rows()
        has_changed = history.changed_at != self.history.changed_at
        is_full = len(self._checkpoints) == self._checkpoints.maxlen
        self._checkpoints.append(_Checkpoint(max([self.built_until, *map(_time_of, items[-1:])]), history))
        if is_full:
            del self.items[: bisect_right(self.items, self._checkpoints[0].until, key=_time_of)]
        self.states = self.states.extended(rows, self._max_rows)
        return rows if has_changed or is_revised else None

    def describe(self, diagram: Timeline, title: str, verdict: Sequence[Mapping[str, Any]] = ()) -> dict[str, Any]:
        """Return all data of the page except its `rounds`. `verdict` has the rows of `verify --json`."""
        return {
            "title": title,
            **pick_attributes(diagram, "lanes", "nodes", "began", "end", "notes", "zero"),
            "services": dict(diagram.names.services),
            "isCustom": not diagram.has_votes,
            "proof": page.describe_verdict(verdict) or page.NOT_CHECKED_VERDICT,
            "kinds": list(ARROW_KINDS),
            "eventTypes": {kind: pick_attributes(declared, "topic", "severity") for kind, declared in EVENT_TYPES.items()},
            "states": self.states.to_json(),
            "between": page.describe_between_rounds(diagram),
            "violations": [
                [violation.rule, violation.start, violation.end - violation.start, violation.round, violation.text]
                for violation in diagram.violations
            ],
        }
