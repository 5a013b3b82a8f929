"""Reads lines of the vote log as the events of `node_runtime.protocol.events`, for all displays. Does no I/O.

Timestamps are corrected for `fault skew`, and decrease within a log only if the clock was set back by seconds.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import Any, get_type_hints

import msgspec

from node_runtime.protocol import votelog
from node_runtime.protocol.events import *  # noqa: F403 - displays import the events together with their reader
from node_runtime.protocol.events import EVENT_TYPES, ClusterEvent, Event, Heal, LogPosition, Start
from node_runtime.protocol.fault_tracker import FaultTracker
from node_runtime.protocol.faults import FaultRule
from votesync_cli.errors import check_format

CLUSTER_EVENT_KINDS = frozenset(kind for kind, event_type in EVENT_TYPES.items() if issubclass(event_type, ClusterEvent))
_RULE_KINDS = ("fault", "heal")  # their rule has a parser of its own, so these rare lines are left to `_decode_leniently`
_MAX_HELD_SECONDS = 2.0  # after a longer step back, holding the time would freeze every display of it for as long


class _Name(msgspec.Struct, gc=False):
    event: str


_decode_name = msgspec.json.Decoder(_Name).decode
_decoder_of: Callable[[type], msgspec.json.Decoder[Any]] = cache(msgspec.json.Decoder)
_types_of: Callable[[type], dict[str, Any]] = cache(get_type_hints)


def _decode(line: str | bytes) -> Any:
    kind = _decode_name(line).event
    if kind in _RULE_KINDS or kind not in EVENT_TYPES:
        return _decode_leniently(line)
    return _decoder_of(EVENT_TYPES[kind]).decode(line)


def _decode_leniently(line: str | bytes) -> Event | None:
    """Decode a line that does not fit its class exactly. Other people's nodes may log null for a text, or 1 for true."""
    try:
        row = votelog.decode(line)
        if row is None:
            return None
        if row["event"] == "start":
            _check_version(row["node"], row.get("version"))
        event_type = EVENT_TYPES[row["event"]]
        for name in "mono", "term", *event_type.own_fields:
            expected = _types_of(event_type)[name]
            value = row.get(name)
            if name == "detail" and row["event"] in _RULE_KINDS and value is not None:
                row[name] = FaultRule.parse(value)
            elif expected is bool:
                row[name] = bool(value)
            elif not _has_type(value, expected):
                row.pop(name, None)  # the default applies, if there is one
        return msgspec.convert(row, event_type, str_keys=True)
    except msgspec.ValidationError, AttributeError, KeyError, TypeError, ValueError:
        return None


def _has_type(value: object, expected: Any) -> bool:
    try:
        msgspec.convert(value, expected, str_keys=True)
    except msgspec.ValidationError:
        return False
    return True


def _check_version(node: int, version: object) -> None:
    check_format(f"The vote log of node {node}", version, votelog.VERSION)


@dataclass(slots=True)
class _Log:
    """The state of reading one node's log."""

    seq: int = 0
    ts: float = 0.0
    mono: int = 0
    position: LogPosition = LogPosition()  # noqa: RUF009 - a tuple
    skew: float = 0.0  # seconds


class LogReader:
    """Parses the lines of any number of logs. The lines of each node have to come in order."""

    def __init__(self) -> None:
        self._logs: dict[int, _Log] = {}
        self._faults = FaultTracker()

    def read(self, line: str | bytes, now: float = 0.0) -> Event | None:
        """Parse a line that was read at `now`. Returns None if it is not an event or lacks fields.

        Raises: EnvironmentFault if a later version wrote the log.
        """
        event: Event | None
        try:
            event = _decode(line)
        except msgspec.DecodeError, UnicodeError, RecursionError:
            event = _decode_leniently(line)
        if event is None:
            return None
        log = self._logs.get(event.node)
        if log is None:
            log = self._logs[event.node] = _Log()
        position = log.position
        term = event.term if event.term >= 0 else position.term
        if type(event) is Start:
            _check_version(event.node, event.version)
            if event.last == 0 and term < position.term and not event.joins:
                position = LogPosition(position.cluster + 1)  # an empty journal after earlier terms: a new cluster
        if term > position.term:
            position = LogPosition(position.cluster, term)
        log.seq += 1
        event.term = term if term > 0 else 0
        event.seq = log.seq
        event.position_before = position
        event.read_at = now
        event.t = event.mono
        if event.kind in ("start", "fault", "heal"):
            self._faults.apply(event)
            # A node that heals or resumes several rules sets its clock before it logs any, so their times come from `mono`.
            is_unreliable = log.mono and ((log.skew and event.kind == "heal") or getattr(event, "resumed", False))
            log.skew = self._faults.find_skew(event.node)
            if is_unreliable:
                event.ts = round(log.ts + (event.mono - log.mono) / 1e6, 6) + log.skew
        event.ts -= log.skew
        # The clock may jump back at these two if a skew began before the part of the log that is read.
        if 0 < log.ts - event.ts < _MAX_HELD_SECONDS and not isinstance(event, Start | Heal):
            event.ts = log.ts
        log.ts = event.ts
        log.mono = event.mono
        log.position = event.position_after
        return event
