"""The format of the vote log: one JSON object per line and event, with at most a few events per round.

See docs/reference/vote-log.md.

Every event has `ts` (Unix seconds on the node's wall clock), `mono` (microseconds on its monotonic clock), `node`, `event` and
`term`. `events` declares the other fields of each event. The names of durations end in `_us`.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from node_runtime.protocol.events import EVENT_TYPES

Event = dict[str, Any]
VERSION = 1  # of this format; each `start` event names it

MAX_TURNS = 64  # a `grant` or `turn` event lists at most this many turns; `more` counts the rest


_encode = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, check_circular=False).encode


def encode(*events: Mapping[str, Any]) -> bytes:
    """Return one line for each event, including the newlines."""
    return "\n".join([*map(_encode, events), ""]).encode()


def decode(line: bytes | str) -> Event | None:
    """Return the event on a line, or None if the line is something else, such as other output or a partly written line."""
    try:
        event = json.loads(line)
    except (ValueError, RecursionError):
        return None
    if not isinstance(event, dict) or not isinstance(event.get("event"), str) or event["event"] not in EVENT_TYPES:
        return None
    if not isinstance(event.get("node"), int) or not isinstance(event.get("ts"), int | float):
        return None
    return event
