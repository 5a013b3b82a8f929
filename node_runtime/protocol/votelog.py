"""The format of the vote log: one JSON object per line and event, with at most a few events per round.

See docs/reference/vote-log.md.

Every event has `ts` (Unix seconds on the node's wall clock), `mono` (microseconds on its monotonic clock), `node`, `event` and
`term`. `events` declares the other fields of each event. The names of durations end in `_us`.
"""

import json
from collections.abc import Mapping
from typing import Any

from node_runtime.protocol.events import EVENT_TYPES

Event = dict[str, Any]
VERSION = 1  # of this format; each `start` event names it

MAX_TURNS = 64  # a `grant` or `turn` event lists at most this many turns; `more` counts the rest


_STAMPS = ("ts", "mono", "node", "term", "line")  # the fields that a node adds to every event

# With `default`, a field that somebody adds to an event may have any type.
_encode = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, check_circular=False, default=repr).encode


def encode(*events: Mapping[str, Any]) -> bytes:
    """Return one line for each event, including the newlines."""
    return "\n".join([*map(_encode, events), ""]).encode()


def build_note(name: object, fields: Mapping[str, Any]) -> Event:
    """Return the event `note` that stands for an undeclared event with this name and these fields."""
    return {"event": "note", "name": str(name), "text": ", ".join(f"{key}={value!r}" for key, value in fields.items())}


def convert_to_note(row: Mapping[str, Any]) -> Event:
    """Return a logged event as a `note` with the same time, node, term and line number."""
    stamps = {key: value for key, value in row.items() if key in _STAMPS}
    fields = {key: value for key, value in row.items() if key not in (*_STAMPS, "event")}
    return stamps | build_note(row["event"], fields)


def decode(line: bytes | str) -> Event | None:
    """Return the event on a line, or None if the line is something else, such as other output or a partly written line.

    A numbered event that is not declared here, but in the edited source of the node, is returned as a `note`.
    """
    try:
        event = json.loads(line)
    except ValueError, RecursionError:
        return None
    if not isinstance(event, dict) or not isinstance(event.get("event"), str):
        return None
    if not isinstance(event.get("node"), int) or not isinstance(event.get("ts"), int | float):
        return None
    if event["event"] in EVENT_TYPES:
        return event
    return convert_to_note(event) if isinstance(event.get("line"), int) else None
