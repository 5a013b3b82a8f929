"""The vote log as typed events (docs/VOTELOG.md). Lines are parsed here and nowhere else. Pure.

Each class has the name and the fields of an event in the log; to support a new event, add a class. Timestamps are corrected
for `fault skew`, and never decrease within a node's log.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields, replace
from typing import Any, ClassVar, NamedTuple, dataclass_transform

from node_runtime.protocol import votelog
from node_runtime.protocol.messages import MAX_NODES
from votesync_cli.errors import check_format
from votesync_cli.votes.faults import FaultRule

TurnNumbers = tuple[int, ...]  # read from rows that begin with them
TYPES: dict[str, type[Event]] = {}  # by name


@dataclass_transform(frozen_default=True)
class _EventType(type):
    """Creates dataclasses that are frozen for the type checker only: at run time that would make reading a third slower."""

    def __new__(cls, name: str, bases: tuple[type, ...], own: dict[str, Any]) -> Any:
        kind = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()
        slots = own.get("__annotations__", {}).keys() - {"kind"}
        made: Any = super().__new__(cls, name, bases, {**own, "__slots__": tuple(slots), "kind": kind})
        if kind in votelog.EVENTS:
            TYPES[kind] = made
        return dataclass(made)


class Position(NamedTuple):
    """How far a node's log has progressed. `cluster` counts how often the cluster was recreated (`up --fresh`)."""

    cluster: int = 0
    term: int = -1
    round: int = -1


class Gathered(NamedTuple):
    """One node's share of a round: how many messages, and the earliest of their times."""

    many: int
    earliest: int


class TurnView(NamedTuple):
    """One turn of a round: whose messages it writes, how many, which bytes, and the leader if it writes for the owner."""

    owner: int
    messages: int
    start: int
    end: int
    stand_in: int | None = None

    @property
    def writer(self) -> int:
        """The node that was granted the turn."""
        return self.owner if self.stand_in is None else self.stand_in


class Event(metaclass=_EventType):
    """The fields that all events share.

    `ts` is in Unix seconds, `t` in microseconds of the machine's monotonic clock. `seq` numbers the events in a node's log,
    `before` is the position of that log before the event, and `heard` is when the line was read, by the reader's clock.
    """

    kind: ClassVar[str]
    ts: float
    t: int
    node: int
    term: int
    seq: int
    before: Position
    heard: float

    @property
    def after(self) -> Position:
        """The position of the log after the event; only votes and `written` advance it within a term."""
        return self.before


class Happening(Event):
    """An event that is shown between rounds."""

    @property
    def is_minor(self) -> bool:
        """Whether it is routine: votes of an election, PreVotes, links that come up, a check that found nothing to repair."""
        match self:
            case Voted() | Follow() | PeerUp() | Election(pre=True) | Repair(changed=0):
                return True
        return False

    @property
    def about(self) -> frozenset[int]:
        """The node that logged it and any peer, leader, candidate or writer that it names."""
        named = (getattr(self, name, None) for name in ("peer", "leader", "candidate", "writer", "to"))
        return frozenset({self.node, *(node for node in named if isinstance(node, int))})

    def to_json(self) -> dict[str, Any]:
        """The event as it was logged, with the corrected timestamp and without `mono`."""
        own = {name: getattr(self, name) for name, _ in _FIELDS[self.kind]}
        shown = {name: value.to_json() if isinstance(value, FaultRule) else value for name, value in own.items()}
        return {"event": self.kind, "node": self.node, "term": self.term, "ts": self.ts, **shown}


class AboutRound(Event):
    """An event that belongs to a round."""

    round: int


# --- the events of a round ---


class Ballot(AboutRound):
    """The leader proposes a round."""

    digest: str
    count: int
    offset: int
    size: int
    messages: Mapping[int, Gathered]

    @property
    def end(self) -> int:
        """Where the round ends in the shared file."""
        return self.offset + self.size


class Vote(AboutRound):
    """A follower votes on the rounds `first` to `round`; `digest` is that of `round`, or empty if it votes no."""

    first: int
    digest: str
    ok: bool
    reason: str
    persist_us: int | None

    @property
    def after(self) -> Position:
        return max(self.before, Position(self.before.cluster, self.term, self.round))


class Decided(AboutRound):
    """The leader has a majority. `votes` maps nodes to microseconds after the ballot."""

    digest: str
    votes: Mapping[int, int]
    quorum_us: int


class Grant(AboutRound):
    """The leader grants the turns from `turn` on; it writes those of `absent` nodes itself."""

    turn: int
    attempt: int
    turns: tuple[TurnView, ...]
    more: int
    absent: tuple[int, ...]
    reason: str


class Turn(AboutRound):
    """A writer wrote the turns with these numbers; the file is correct up to `position`."""

    attempt: int
    turns: TurnNumbers
    position: int


class Written(AboutRound):
    """The leader knows that the round is in the file; `late` are votes that came after the decision, as in `Decided`."""

    position: int
    late: Mapping[int, int]
    took_us: int | None

    @property
    def after(self) -> Position:
        return max(self.before, Position(self.before.cluster, self.term, self.round))


class Timeout(AboutRound, Happening):
    """A turn timed out."""

    turn: int
    writer: int
    waited_us: int


# --- what happens between the rounds ---


class Start(Happening):
    """A node starts; its journal holds the rounds up to `last`."""

    version: str | int
    cluster: str
    nodes: int
    pid: int
    last: int
    writer: str
    decided: int | None
    synced: int | None
    recovering: bool
    joins: bool

    @property
    def members(self) -> range:
        """The nodes of the cluster."""
        return range(min(self.nodes, MAX_NODES))


class Stop(Happening):
    """A node shuts down."""

    reason: str


class PeerUp(Happening):
    """The link to `peer` came up."""

    peer: int


class PeerDown(Happening):
    """The link to `peer` went down."""

    peer: int
    reason: str


class Election(Happening):
    """A node stands for election, or with `pre` only asks whether it could win."""

    pre: bool


class Voted(Happening):
    """A node votes in an election."""

    candidate: int


class Leader(Happening):
    """A node was elected with these votes."""

    votes: tuple[int, ...]
    took_us: int | None


class Follow(Happening):
    """A node follows a new leader."""

    leader: int


class StepDown(Happening):
    """A leader steps down."""

    reason: str


class Members(Happening):
    """A leader proposed a new list of members in `round`: `voters` vote, `learners` are catching up."""

    round: int
    voters: tuple[int, ...]
    learners: tuple[int, ...]


class Handover(Happening):
    """A leader asked node `to` to take over, or gave up waiting for it."""

    to: int
    ok: bool


class Repair(Happening):
    """A new leader compared these bytes of the file with its log and rewrote `changed` of them."""

    start: int
    end: int
    changed: int


class FileError(Happening):
    """The disk of the shared file refused a call of this node; a leader tries again after `retry_us`."""

    error: str
    retry_us: int


class FileRecovered(Happening):
    """The shared file works again for this node."""


class Restored(Happening):
    """A damaged journal is complete again, up to round `last`."""

    last: int


class NoQuorum(Happening):
    """A node rejected `waiting` messages because there is no majority."""

    waiting: int


class Refused(Happening):
    """A node rejected input on its client or peer port, for the `count`-th time."""

    port: str
    reason: str
    count: int


class Dropped(Happening):
    """`count` events are missing from the log; the journal held the rounds up to `last` by then."""

    count: int
    last: int


class Thinned(Happening):
    """`count` events were removed from the log, which had become too long; they told of rounds up to `last`."""

    count: int
    last: int


class Fault(Happening):
    """A fault was injected into a node."""

    fault: str
    detail: FaultRule


class Heal(Happening):
    """A fault was healed or expired."""

    fault: str


HAPPENINGS = frozenset(kind for kind, made in TYPES.items() if issubclass(made, Happening))


# --- reading ---


def _whole(value: Any) -> int:
    if type(value) is not int:
        raise TypeError("not a whole number")
    return value


def _by_node(value: Any) -> dict[int, int]:
    return {int(node): _whole(us) for node, us in value.items()}


# How a field is parsed, by its type. A line without a field that has no default here is ignored.
_READERS: dict[str, Callable[[Any], Any]] = {
    "int": _whole,
    "int | None": lambda value: value if type(value) is int else None,
    "str": lambda value: value if isinstance(value, str) else "",
    "str | int": lambda value: value,
    "bool": bool,
    "tuple[int, ...]": lambda value: tuple(map(_whole, value)),
    "TurnNumbers": lambda value: tuple(_whole(row[0]) for row in value),
    "Mapping[int, int]": _by_node,
    "Mapping[int, Gathered]": lambda value: {int(node): Gathered(*map(_whole, row)) for node, row in value.items()},
    "tuple[TurnView, ...]": lambda value: tuple(TurnView(*map(_whole, row)) for row in value),
    "FaultRule": FaultRule.parse,
}
_FIELDS = {
    kind: tuple((own.name, _READERS[str(own.type)]) for own in fields(made)[len(fields(Event)) :])
    for kind, made in TYPES.items()
}


@dataclass(slots=True)
class _Log:
    """The state of reading one node's log. `skews` are (when the skew expires, by how many seconds the clock is off)."""

    seq: int = 0
    ts: float = 0.0
    place: Position = Position()  # noqa: RUF009 - a tuple
    skews: list[tuple[float, float]] = field(default_factory=list)

    def right(self, event: Event) -> float:
        """The time of the next event in Unix seconds, corrected for `fault skew`.

        A `heal` does not say which of several skews ended. The one that expires first is assumed.
        """
        match event:
            case Start():
                self.skews.clear()
            case Fault(detail=FaultRule(kind="skew", amount=amount, left_ms=left)):
                began = event.ts - sum(wrong for _, wrong in self.skews) - amount / 1000
                self.skews.append((math.inf if left is None else began + left / 1000, amount / 1000))
            case Heal(fault="skew") if self.skews:
                self.skews.remove(min(self.skews))
        ts = event.ts - sum(wrong for _, wrong in self.skews)
        # The clock may jump back here if a skew began before the part of the log that is read.
        return ts if isinstance(event, Start | Heal) else max(ts, self.ts)


class LogReader:
    """Parses the lines of any number of logs. The lines of each node have to come in order."""

    def __init__(self) -> None:
        self._logs: dict[int, _Log] = {}

    def read(self, line: str | bytes, now: float = 0.0) -> Event | None:
        """Parse a line that was read at `now`. Returns None if it is not an event or lacks fields.

        Raises: EnvironmentFault where a later version wrote the log.
        """
        row = votelog.decode(line)
        if row is None:
            return None
        kind, node = row["event"], row["node"]
        if kind == "start":
            check_format(f"The vote log of node {node}", row.get("version"), votelog.VERSION)
        try:
            own = [read(row.get(name)) for name, read in _FIELDS[kind]]
        except (AttributeError, KeyError, TypeError, ValueError):
            return None
        log = self._logs.get(node) or self._logs.setdefault(node, _Log())
        place, term, mono = log.place, row.get("term"), row.get("mono")
        term = term if isinstance(term, int) else place.term
        if kind == "start" and row["last"] == 0 and term < place.term and not row.get("joins"):
            place = Position(place.cluster + 1)  # an empty journal after earlier terms
        if term > place.term:
            place = Position(place.cluster, term)
        log.seq += 1
        t = mono if isinstance(mono, int) else 0
        event = TYPES[kind](float(row["ts"]), t, node, max(0, term), log.seq, place, now, *own)
        if log.skews or event.ts < log.ts or kind in ("start", "fault", "heal"):
            event = replace(event, ts=log.right(event))
        log.ts = event.ts
        log.place = event.after
        return event
