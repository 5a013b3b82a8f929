"""The vote logs and client histories of a finished run on one time axis. Pure.

The axis is CLOCK_MONOTONIC in microseconds, which all processes and containers on a machine share until it reboots. What was
logged on another machine or after a reboot is placed by its wall clock, and counted in `by_wall`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from copy import copy
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Any, NamedTuple

from msgspec.structs import replace

from node_runtime.protocol.config import HISTORY_VERSION
from votesync_cli.errors import check_format
from votesync_cli.jsonlines import json_objects
from votesync_cli.votes.custom_run import CustomRun
from votesync_cli.votes.events import Ballot, Event, LogReader, Members, Start
from votesync_cli.votes.rounds import RoundTrace, RoundView, fold_rounds

SAME_CLOCK = 2_000_000  # microseconds by which wall and monotonic clocks of one boot may drift apart


@dataclass(slots=True)
class Sent:
    """One message in the history of its client; times are on the common axis, or None if they are unknown.

    `tries` lists (time, node) for each attempt to send it. `outcome` is ok, fail, unknown, or "" while there is none.
    """

    session: str
    seq: int
    time: int
    text: str
    tries: list[tuple[int, int]] = field(default_factory=list)
    outcome: str = ""
    answered: int | None = None
    round: int | None = None
    code: str = ""

    @property
    def invoked(self) -> int:
        """When it was first sent."""
        return self.tries[0][0]

    @property
    def name(self) -> str:
        """`session:seq`, the form that `explain` accepts."""
        return f"{self.session}:{self.seq}"


@dataclass(slots=True)
class Recording:
    """All evidence of a run. Events are sorted by time, and those of a node are also in the order of its log.

    `base` is the start of the axis in Unix microseconds, or None without vote logs. `paused` lists (start, end, node) for nodes
    that were paused, which no node can log. `rounds` are the rows that `tail` shows, `traces` the events behind them by round.
    """

    events: list[Event] = field(default_factory=list)
    sent: dict[tuple[str, int], Sent] = field(default_factory=dict)
    by_wall: int = 0
    base: int | None = None
    paused: list[tuple[int, int, int]] = field(default_factory=list)
    traces: dict[int, RoundTrace] = field(default_factory=dict)
    rounds: list[RoundView] = field(default_factory=list)
    members: Sequence[int] = ()  # nodes that count even if they logged nothing
    custom: CustomRun | None = None  # what there is instead of votes, for nodes that log none

    @property
    def nodes(self) -> tuple[int, ...]:
        """All nodes that logged something or are known from the size of the cluster."""
        counted = (node for event in self.events if isinstance(event, Start) for node in event.members)
        added = (node for event in self.events if isinstance(event, Members) for node in (*event.voters, *event.learners))
        return tuple(sorted({*self.members, *added, *counted, *(event.node for event in self.events)}))

    @property
    def sessions(self) -> tuple[str, ...]:
        """All sessions, numeric names first."""
        return tuple(sorted({session for session, _ in self.sent}, key=session_key))

    @property
    def clock_notes(self) -> list[str]:
        """A caveat if not all events were logged by the same clock."""
        note = "Some events are placed by wall-clock time, since another machine logged them."
        return [note] if self.by_wall else []

    @property
    def rounds_by_offset(self) -> dict[int, int]:
        """The numbers of the rounds, by where they begin in the file."""
        if self.custom is not None:
            return {round_.start: round_.ordinal for round_ in self.custom.rounds}
        return {event.offset: event.round for event in self.events if isinstance(event, Ballot) and event.count}

    def limited_to(self, rounds: range) -> Recording:
        """Return a copy whose `traces` and `rounds` are only these. It has no messages yet, and shares the events."""
        limited = copy(self)
        limited.traces = {number: trace for number, trace in self.traces.items() if number in rounds}
        limited.rounds = [view for view in self.rounds if view.round in rounds]
        limited.sent = {}
        return limited


def session_key(session: str) -> tuple[int, int, str]:
    """Sorts numeric names by value, before all others."""
    return (0, int(session), "") if session.isdecimal() and len(session) < 18 else (1, 0, session)


def read_recording(logs: Iterable[Iterable[str | bytes]], histories: Iterable[Iterable[bytes]] = ()) -> Recording:
    """Read vote logs, in which the lines of each node are in order, and client histories.

    Whatever was logged before the cluster was last recreated (`up --fresh`) is ignored.
    """
    recording = from_events(read_events(line for log in logs for line in log))
    add_histories(recording, histories)
    return recording


def read_events(lines: Iterable[str | bytes]) -> list[Event]:
    """Decode the lines of vote logs, and skip those that are no events."""
    return [event for event in map(LogReader().read, lines) if event is not None]


def add_histories(recording: Recording, histories: Iterable[Iterable[bytes]]) -> None:
    """Add the messages of client histories to a recording."""
    for history in histories:
        _read_history(history, recording)


def from_events(events: Sequence[Event], base: int | None = None, members: Sequence[int] = ()) -> Recording:
    """What `read_recording` makes of the vote logs alone; those of each node have to be in order."""
    out = Recording(members=members)
    if events:
        out.base = find_base(events) if base is None else base
        newest = max(event.before.cluster for event in events)
        out.events = _aligned([event for event in events if event.before.cluster == newest], out.base, out)
        out.rounds, out.traces = fold_rounds(out.events)
    return out


def onto_axis(zero: int, base: int | None) -> int:
    """The microseconds between the axis and a monotonic clock that started at `zero`; 0 if they are the same clock."""
    return zero - base if base is not None and abs(zero - base) >= SAME_CLOCK else 0


def find_base(events: Sequence[Event]) -> int:
    """Return the start of the clock that most nodes share, in Unix microseconds."""
    starts = [event for event in events if isinstance(event, Start)]
    bases = sorted(int(event.ts * 1e6) - event.t for event in starts or events)
    return bases[len(bases) // 2]


def _aligned(events: Sequence[Event], base: int, out: Recording) -> list[Event]:
    """Place the events on the axis, keeping each node's events in order."""
    shares: dict[int, bool] = {}  # whether the running process of a node shares the axis' clock
    latest: dict[int, int] = {}
    aligned = []
    for event in events:
        node, wall = event.node, int(event.ts * 1e6) - base
        if isinstance(event, Start) or node not in shares:
            shares[node] = abs(wall - event.t) < SAME_CLOCK
        out.by_wall += not shares[node]
        t = event.t if shares[node] else wall
        t = latest[node] = max(t, latest.get(node, t))
        aligned.append(event if t == event.t else replace(event, t=t))
    return sorted(aligned, key=attrgetter("t"))


def _read_history(lines: Iterable[bytes], out: Recording) -> None:
    """Read the history of a client. A batch that was sent on another clock is shifted according to the wall clocks."""
    shift = 0
    for event in json_objects(lines):
        if event.get("event") == "begin":
            check_format(f"The history of session {event.get('session')}", event.get("version"), HISTORY_VERSION)
        mono = _whole(event.get("mono"))
        if mono is None or not isinstance(event.get("session"), str):
            continue
        if event.get("event") == "begin":
            ts = event.get("ts")
            shift = onto_axis(int(ts * 1e6) - mono, out.base) if isinstance(ts, int | float) else 0
        elif _note_message(event, mono + shift, out.sent):
            out.by_wall += bool(shift)


def _note_message(event: dict[str, Any], t: int, sent: dict[tuple[str, int], Sent]) -> bool:
    session = event["session"]
    match event:
        case {"event": "invoke", "seq": int(seq), "time": int(time), "text": str(text), "node": int(node)}:
            sent.setdefault((session, seq), Sent(session, seq, time, text)).tries.append((t, node))
        case {"event": "resend", "from": int(first), "to": int(last), "node": int(node)}:
            for seq in range(first, min(last, first + 100_000) + 1):
                message = sent.get((session, seq))
                if message is not None and message.outcome != "ok":
                    message.tries.append((t, node))
        case {"event": "ok" | "fail" | "unknown" as outcome, "seq": int(seq)}:
            message = sent.get((session, seq))
            if message is not None and message.outcome != "ok":
                message.outcome, message.answered, message.code = outcome, t, str(event.get("code") or "")
                message.round = _whole(event.get("round"))
        case _:
            return False
    return True


def _whole(value: object) -> int | None:
    return value if type(value) is int else None


# --- what was done by hand ---


class Deed(NamedTuple):
    """Something that a person did to a node; `t` is in microseconds of the monotonic clock, `ts` in Unix seconds."""

    t: int
    ts: float
    verb: str
    what: str

    @property
    def node(self) -> int | None:
        """The node; None if it was a client."""
        match = re.fullmatch(r"cluster_sync_(\d{1,9})", self.what)
        return int(match[1]) - 1 if match is not None else None

    def at(self, base: int | None) -> int:
        """Its time on the axis that starts at `base`."""
        return self.t + onto_axis(int(self.ts * 1e6) - self.t, base)


def deeds_of(lines: Iterable[bytes]) -> list[Deed]:
    """Parse the record of a run. Faults on links and clocks are skipped because the nodes log them."""
    out = []
    for row in json_objects(lines):
        match row:
            case {"ts": float(ts) | int(ts), "mono": int(t), "verb": str(verb), "what": str(what)} if verb != "fault":
                out.append(Deed(t, float(ts), verb, what))
    return out


def pauses(deeds: Iterable[Deed], base: int | None, end: int, verbs: Sequence[str] = ("pause",)) -> list[tuple[int, int, int]]:
    """(start, end, node) for each pause, or other absence that `verbs` begin. One that was never ended lasts until `end`."""
    spans = []
    paused: dict[int, int] = {}
    for deed in deeds:
        t, node = deed.at(base), deed.node
        if node is not None and deed.verb in verbs:
            paused.setdefault(node, t)
        elif node is not None and node in paused:
            spans.append((paused.pop(node), t, node))
    return spans + [(t, max(t, end), node) for node, t in paused.items()]
