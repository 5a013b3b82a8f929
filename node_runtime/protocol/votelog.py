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
    # This node started an election (pre: a pre-vote; forced: by the fault `timeout`), and asked these peers.
    # Here and below, skipped = equal events that were left out before this one, and timeout_us = its election timeout.
    "election": ("pre", "forced", "asked", "timeout_us", "skipped"),
    "voted": ("candidate", "timeout_us"),  # this node voted in an election
    "pre_voted": ("candidate", "for_term", "skipped"),  # it granted a pre-vote
    "vote_refused": ("candidate", "for_term", "pre", "reason", "rival", "skipped"),  # see VOTE_REFUSALS
    "vote_received": ("voter", "for_term", "pre", "granted", "skipped"),  # an answer to its request arrived
    "leader": ("votes", "took_us"),  # this node won; votes = ids
    "follow": ("leader", "timeout_us"),  # this node heard a new leader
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

# Why a node refuses a vote or a pre-vote, by the `reason` of `vote_refused`. The templates use the fields of the event.
VOTE_REFUSALS = {
    "leader": "node {rival} still leads",
    "term": "it is already in term {term}",
    "voted": "it has already voted for node {rival}",
    "just_voted": "it has just voted, and that election may still be won",
    "campaigning": "it is asking for pre-votes itself",
    "older_log": "the log of node {candidate} ends in an older term than its own",
    "shorter_log": "the log of node {candidate} is shorter than its own",
    "lacks_decided": "the log of node {candidate} lacks decided rounds",
    "recovering": "its journal is damaged",
    "joining": "it is not a member yet",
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
