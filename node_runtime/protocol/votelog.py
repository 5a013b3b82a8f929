"""The format of the vote log: one JSON object per line and event, with at most a few events per round.

See docs/reference/vote-log.md.

Every event has `ts` (Unix seconds on the node's wall clock), `mono` (microseconds on its monotonic clock), `node`, `event` and
`term`. `EVENTS` lists the other fields of each event. The names of durations end in `_us`.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

Event = dict[str, Any]
VERSION = 1  # of this format; each `start` event names it

# The fields of each event. Node ids that are keys of a mapping are strings, as JSON requires.
EVENTS: dict[str, tuple[str, ...]] = {
    "start": ("version", "cluster", "nodes", "pid", "writer", "decided", "last", "synced", "recovering", "joins"),
    "stop": ("reason",),
    "peer_up": ("peer",),
    "peer_down": ("peer", "reason"),
    "election": ("pre", "forced"),  # this node started an election (pre: a pre-vote; forced: by the fault `timeout`)
    "voted": ("candidate",),  # this node voted in an election
    "leader": ("votes", "took_us"),  # this node won; votes = ids
    "follow": ("leader",),  # this node heard a new leader
    "step_down": ("reason",),
    "state": (
        "role",
        "leader",
        "last",
        "decided",
        "terms",
        "voters",
        "learners",
        "silent_us",
        "timeout_us",
        "voted_for",
        "followers",
    ),  # see state_log
    "ballot": ("round", "digest", "count", "offset", "size", "messages"),  # leader; messages = {node: [count, earliest time]}
    "vote": ("first", "round", "digest", "ok", "reason", "persist_us"),  # a follower's vote on rounds first..round
    "decided": ("round", "digest", "votes", "quorum_us"),  # leader; votes = {node: microseconds after the ballot}
    "grant": ("round", "turn", "attempt", "turns", "more", "absent", "reason"),  # turns = [[writer, messages, start, end]…]
    "turn": ("round", "attempt", "turns", "position"),  # a writer: its turns of the round [[number, start, end]…]
    "written": ("round", "position", "late", "took_us"),  # leader; late = votes that came after the decision
    "timeout": ("round", "turn", "writer", "waited_us"),  # a turn that stalled
    "members": ("round", "voters", "learners"),  # a leader proposed a new list of members
    "handover": ("to", "ok"),  # a leader asked another node to take over, or gave up waiting for it
    "repair": ("start", "end", "changed"),  # a new leader compared the file with the log
    "file_error": ("error", "retry_us"),  # an operation on the file failed with a disk error
    "file_recovered": (),  # it works again
    "restored": ("last",),  # a node with a damaged journal has fetched it again
    "damage": ("part", "start", "end"),  # rounds of its journal, a checkpoint or bytes of the file are damaged
    "repaired": ("part", "start", "end"),  # they have been repaired
    "kept": ("file", "start", "end"),  # a repair has moved these bytes of the file to another file beside it
    "rolled_back": ("peer", "confirmed"),  # leader; a peer has lost rounds that it had confirmed
    "checkpoint": ("last", "position", "digest"),  # this node has made the checkpoint of round `last`
    "checkpoint_delayed": ("error",),  # there is no disk space for a checkpoint
    "compacted": ("last", "position"),  # it no longer keeps the rounds up to `last`
    "installed": ("last", "position", "source"),  # it continues from the checkpoint of another node
    "level": ("level",),  # a leader proposed to raise the level of the log
    "no_quorum": ("waiting",),
    "refused": ("port", "reason", "count"),  # connections or requests that were rejected
    "dropped": ("count", "last"),  # events of this node that are missing here: nobody read them, or the disk was full
    "thinned": ("count", "last"),  # a supervisor removed events of this node here, because its log had become too long
    "fault": ("fault", "detail"),
    "heal": ("fault",),
}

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
    if not isinstance(event, dict) or not isinstance(event.get("event"), str) or event["event"] not in EVENTS:
        return None
    if not isinstance(event.get("node"), int) or not isinstance(event.get("ts"), int | float):
        return None
    return event
