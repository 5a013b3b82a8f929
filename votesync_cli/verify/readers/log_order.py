"""Checks the order of the lines in each node's vote log, for the rule `one-writer`.

A process numbers its lines, so its log is complete between two lines if the numbers between them have no gap. Only there are
two lines in the wrong order a violation. Elsewhere a lost `start` or `written` may explain them, so the round is reported as
not checked. A log without line numbers is never known to be complete.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf

from node_runtime.protocol.votelog import Event

GrantKey = tuple[int, int, int]  # term, round, attempt; a higher one supersedes a lower one

_RESETS = frozenset({"start", "dropped", "thinned"})  # lines before these events are not compared with lines after them


@dataclass(slots=True)
class _GrantRange:
    """A leader's log has every grant from `first` to `last`, which are of one term."""

    first: GrantKey
    last: GrantKey


@dataclass(slots=True)
class _LogState:
    """What has been read of one process. The log is complete from line `complete_from` to the line of `latest`."""

    latest: Event
    complete_from: float
    term: int = 0
    key: GrantKey = (0, 0, 0)  # the highest one that it granted or wrote under
    key_event: Event | None = None
    open_grant: Event | None = None  # its round has not been reported as written
    grants: _GrantRange | None = None


class LogOrderChecker:
    """Follows the log of each node. `violations` are proven; at the file's `uncertain_offsets` one is possible."""

    def __init__(self) -> None:
        self.violations: dict[str, Sequence[Event]] = {}
        self.uncertain_offsets: set[int] = set()
        self._states: dict[int, _LogState] = {}
        self._ranges: list[_GrantRange] = []

    def add_violation(self, what: str, *events: Event) -> None:
        """Record a violation and the lines that show it, only once even if they are read again."""
        self.violations.setdefault(what, events)

    def has_all_grants_around(self, key: GrantKey) -> bool:
        """Return True if the leader's log is complete where this grant would be."""
        return any(known.first <= key <= known.last for known in self._ranges)

    def advance(self, event: Event, offset: int) -> bool:
        """Go to the next line of a node's log, near `offset` of the file. Return False if it repeats the line before."""
        state = self._states.get(event["node"])
        line = event.get("line")
        if state is not None and event["ts"] == state.latest["ts"] and event == state.latest:
            return False
        if state is None or event["event"] in _RESETS or is_earlier(event, state.latest):
            state = self._states[event["node"]] = _LogState(event, line if isinstance(line, int) else inf)
        elif not isinstance(line, int) or line - 1 != state.latest.get("line"):
            state.complete_from = line if isinstance(line, int) else inf
            state.grants = None
        term = event.get("term")
        if isinstance(term, int):
            if term < state.term:
                what = f"node {event['node']} went back from term {state.term} to term {term}"
                self._report(state, what, state.latest, event, offset)
            state.term = term
        state.latest = event
        return True

    def on_grant(self, event: Event, key: GrantKey, offset: int, *, expects_written: bool) -> None:
        """Check that a grant comes after the lower ones, and after the round before it was written."""
        state = self._states[event["node"]]
        term, index, _ = key
        open_grant = state.open_grant
        if state.key_event is not None and key < state.key:
            what = f"round {index} was granted after a later grant by the same leader"
            self._report(state, what, state.key_event, event, offset)
        elif open_grant is not None and open_grant["term"] == term and open_grant["round"] != index:
            what = f"round {index} was granted before round {open_grant['round']} was written"
            self._report(state, what, open_grant, event, offset)
        state.open_grant = event if expects_written else None
        state.key = key
        state.key_event = event
        if state.grants is not None and state.grants.first[0] == term:
            state.grants.last = key
        elif state.complete_from < inf:
            state.grants = _GrantRange(key, key)
            self._ranges.append(state.grants)

    def on_written(self, event: Event, index: float) -> None:
        """Note that the rounds up to `index` are in the file."""
        state = self._states[event["node"]]
        if state.open_grant is not None and index >= int(state.open_grant["round"]):
            state.open_grant = None

    def on_turn(self, event: Event, key: GrantKey, offset: int) -> None:
        """Check that a writer uses the highest grant that it knows."""
        state = self._states[event["node"]]
        if state.key_event is not None and key < state.key:
            what = f"node {event['node']} wrote round {key[1]} under an old grant although it knew of a newer one"
            self._report(state, what, state.key_event, event, offset)
        else:
            state.key = key
            state.key_event = event

    def _report(self, state: _LogState, what: str, earlier: Event, event: Event, offset: int) -> None:
        """Record a violation if the log is complete from `earlier` to `event`. Otherwise mark `offset` as uncertain."""
        line = earlier.get("line")
        if isinstance(line, int) and line >= state.complete_from:
            self.add_violation(what, earlier, event)
        else:
            self.uncertain_offsets.add(offset)


def is_earlier(event: Event, latest: Event) -> bool:
    """Return True if `event` was logged before `latest`, which means that it begins another copy or part of the log."""
    try:
        if "line" in event and "line" in latest and event["line"] <= latest["line"]:
            return True
        return bool(event.get("mono", 0) < latest.get("mono", 0))
    except TypeError:
        return True
