"""The vote log as typed events (docs/reference/vote-log.md), for everything that displays votes. Does no I/O.

Each class has the name and the fields of an event in the log; to support a new event, add a class. A line that lacks a
field without a default is ignored. Timestamps are corrected for `fault skew`, and never decrease within a log.
"""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache, reduce
from operator import or_
from typing import Annotated, Any, ClassVar, NamedTuple

import msgspec

from node_runtime.protocol import votelog
from node_runtime.protocol.messages import MAX_NODES
from votesync_cli.errors import check_format
from votesync_cli.evidence.votelog.faults import FaultRule

TurnRow = Annotated[tuple[int, ...], msgspec.Meta(min_length=1)]  # number, start, end
EVENT_TYPES: dict[str, type[Event]] = {}  # by name


def _kind_of(class_name: str) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", class_name).lower()


class LogPosition(NamedTuple):
    """How far a node's log has progressed. `cluster` counts how often the cluster was recreated (`up --fresh`)."""

    cluster: int = 0
    term: int = -1
    round: int = -1


class NodeMessages(NamedTuple):
    """The messages of one node in a round: their number and their earliest timestamp."""

    message_count: int
    earliest: int


class TurnView(NamedTuple):
    """One turn of a round: the node whose messages it writes, their number, and their byte range.

    `stand_in` is the leader if it writes in place of the owner.
    """

    owner: int
    messages: int
    start: int
    end: int
    stand_in: int | None = None

    @property
    def writer(self) -> int:
        """The node that was granted the turn."""
        return self.owner if self.stand_in is None else self.stand_in


class Event(msgspec.Struct, tag_field="event", tag=_kind_of, kw_only=True, gc=False):
    """The fields that all events share.

    `ts` is in Unix seconds, `t` in microseconds of the machine's monotonic clock. `seq` numbers the events in a node's log,
    `position_before` is the position of that log before the event, and `read_at` is when the line was read, by the
    reader's clock.
    """

    kind: ClassVar[str]
    ts: float
    node: int
    t: int = msgspec.field(default=0, name="mono")
    term: int = -1
    seq: int = msgspec.field(default=0, name="_seq")  # these three are not in the log: `LogReader` sets them
    position_before: LogPosition = msgspec.field(default=LogPosition(), name="_before")
    read_at: float = msgspec.field(default=0.0, name="_heard")

    def __init_subclass__(cls) -> None:
        cls.kind = _kind_of(cls.__name__)
        if cls.kind in votelog.EVENTS:
            EVENT_TYPES[cls.kind] = cls

    @property
    def position_after(self) -> LogPosition:
        """The position of the log after the event; only votes and `written` advance it within a term."""
        return self.position_before


class ClusterEvent(Event):
    """An event that is shown between rounds, such as an election, a fault or a restart."""

    @property
    def is_routine(self) -> bool:
        """Whether it is routine: votes of an election, PreVotes, links that come up, a check that found nothing to repair.

        A refused PreVote is routine if it only came too early or too late, which happens in most elections.
        """
        match self:
            case Election(forced=True):
                return False
            case PreVoted() | VoteReceived() | VoteRefused(pre=True, reason="leader" | "term" | "just_voted"):
                return True
            case Voted() | Follow() | PeerUp() | Election(pre=True) | Repair(changed=0) | Checkpoint() | Compacted() | State():
                return True
        return False

    @property
    def involved_nodes(self) -> frozenset[int]:
        """The node that logged it and any peer, leader, candidate, voter or writer that it names."""
        named = (getattr(self, name, None) for name in ("peer", "leader", "candidate", "voter", "writer", "to"))
        return frozenset({self.node, *(node for node in named if isinstance(node, int))})

    def to_json(self) -> dict[str, Any]:
        """Return the event as it was logged, with the corrected timestamp and without `mono`."""
        row: dict[str, Any] = {"event": self.kind, "node": self.node, "term": self.term, "ts": self.ts}
        for name in votelog.EVENTS[self.kind]:
            value = getattr(self, name)
            row[name] = value.to_json() if isinstance(value, FaultRule) else value
        return row


class RoundEvent(Event):
    """An event that belongs to a round."""

    round: int


# --- the events of a round ---


class Ballot(RoundEvent):
    """The leader proposes a round."""

    count: int
    offset: int
    size: int
    messages: Mapping[int, NodeMessages]
    digest: str = ""

    @property
    def end(self) -> int:
        """Where the round ends in the shared file."""
        return self.offset + self.size


class Vote(RoundEvent):
    """A follower votes on the rounds `first` to `round`; `digest` is that of `round`, or empty if it votes no."""

    first: int
    digest: str = ""
    ok: bool = False
    reason: str = ""
    persist_us: int | None = None

    @property
    def position_after(self) -> LogPosition:
        return max(self.position_before, LogPosition(self.position_before.cluster, self.term, self.round))


class Decided(RoundEvent):
    """The leader has a majority. `votes` maps nodes to microseconds after the ballot."""

    votes: Mapping[int, int]
    quorum_us: int
    digest: str = ""


class Grant(RoundEvent):
    """The leader grants the turns from `turn` on; it writes those of `absent` nodes itself."""

    turn: int
    attempt: int
    turns: tuple[TurnView, ...]
    more: int
    absent: tuple[int, ...]
    reason: str = ""

    @property
    def writers(self) -> list[int]:
        """The node that writes each of the turns."""
        return [self.node if turn.owner in self.absent else turn.owner for turn in self.turns]


class Turn(RoundEvent):
    """A writer wrote these turns; the file is correct up to `position`."""

    attempt: int
    turns: tuple[TurnRow, ...]
    position: int

    @property
    def numbers(self) -> list[int]:
        """The numbers of the turns."""
        return [row[0] for row in self.turns]


class Written(RoundEvent):
    """The leader knows that the round is in the file; `late` are votes that came after the decision, as in `Decided`."""

    position: int
    late: Mapping[int, int]
    took_us: int | None = None

    @property
    def position_after(self) -> LogPosition:
        return max(self.position_before, LogPosition(self.position_before.cluster, self.term, self.round))


class Timeout(RoundEvent, ClusterEvent):
    """A turn timed out."""

    turn: int
    writer: int
    waited_us: int


# --- cluster events ---


class Start(ClusterEvent):
    """A node starts; its journal holds the rounds up to `last`."""

    nodes: int
    pid: int
    last: int
    version: Any = None
    cluster: str = ""
    writer: str = ""
    decided: int | None = None
    synced: int | None = None
    recovering: bool = False
    joins: bool = False

    @property
    def members(self) -> range:
        """The nodes of the cluster."""
        return range(min(self.nodes, MAX_NODES))


class Stop(ClusterEvent):
    """A node shuts down."""

    reason: str = ""


class PeerUp(ClusterEvent):
    """The link to `peer` came up."""

    peer: int


class PeerDown(ClusterEvent):
    """The link to `peer` went down."""

    peer: int
    reason: str = ""


class Election(ClusterEvent):
    """A node starts an election, or with `pre` a PreVote, which only asks whether it could win.

    `forced` means that the fault `timeout` has made its timer expire. `asked` are the peers that it sends a request to.
    Here and in the events below, `timeout_us` is the election timeout that the node has just drawn, and `skipped` counts the
    equal events that it has left out before this one. Versions up to 0.5.0 log none of these three.
    """

    pre: bool = False
    forced: bool = False
    asked: tuple[int, ...] = ()
    timeout_us: int | None = None
    skipped: int = 0

    @property
    def for_term(self) -> int:
        """The term that the node wants to lead."""
        return self.term + 1 if self.pre else self.term


class Voted(ClusterEvent):
    """A node votes in an election."""

    candidate: int
    timeout_us: int | None = None


class PreVoted(ClusterEvent):
    """A node answers that it would vote for `candidate` in the term `for_term`."""

    candidate: int
    for_term: int
    skipped: int = 0


class VoteRefused(ClusterEvent):
    """A node refuses a vote, or with `pre` a PreVote. `rival` is the node that it follows or has voted for instead."""

    candidate: int
    for_term: int
    pre: bool = False
    reason: str = ""
    rival: int | None = None
    skipped: int = 0


class VoteReceived(ClusterEvent):
    """The answer of `voter` has reached a node that asked for a vote, or with `pre` for a PreVote."""

    voter: int
    for_term: int
    pre: bool = False
    granted: bool = False
    skipped: int = 0


class Leader(ClusterEvent):
    """A node was elected with these votes."""

    votes: tuple[int, ...]
    took_us: int | None = None


class Follow(ClusterEvent):
    """A node follows a new leader."""

    leader: int
    timeout_us: int | None = None


class StepDown(ClusterEvent):
    """A leader steps down."""

    reason: str = ""


class State(ClusterEvent):
    """A node's role, log or members have changed. `terms` are (first round, term) for the newest terms of its log.

    If it has just lost its leader, it last heard from it `silent_us` ago, and its election timeout was `timeout_us`.
    A leader lists (next index, match index) for the `followers` that do not keep up; it is None up to 0.3.0.
    """

    role: str
    last: int
    decided: int
    terms: tuple[tuple[int, int], ...]
    voters: tuple[int, ...]
    learners: tuple[int, ...]
    leader: int | None = None
    silent_us: int | None = None
    timeout_us: int | None = None
    voted_for: int | None = None
    followers: dict[int, tuple[int | None, int]] | None = None


class Members(ClusterEvent):
    """A leader proposed a new list of members in `round`: `voters` vote, `learners` are catching up."""

    round: int
    voters: tuple[int, ...]
    learners: tuple[int, ...]


class Handover(ClusterEvent):
    """A leader asked node `to` to take over, or gave up waiting for it."""

    to: int
    ok: bool = False


class Repair(ClusterEvent):
    """A new leader compared these bytes of the file with its log and rewrote `changed` of them."""

    start: int
    end: int
    changed: int


class FileError(ClusterEvent):
    """An operation on the shared file failed on this node; a leader retries after `retry_us`."""

    retry_us: int
    error: str = ""


class FileRecovered(ClusterEvent):
    """The shared file works again for this node."""


class Restored(ClusterEvent):
    """A damaged journal is complete again, up to round `last`."""

    last: int


class Damage(ClusterEvent):
    """A node has found damage: in rounds `start` to `end` of its journal, in a checkpoint, or in bytes of the file."""

    start: int
    end: int
    part: str = ""


class Repaired(ClusterEvent):
    """A node has repaired what a `Damage` event named."""

    start: int
    end: int
    part: str = ""


class Kept(ClusterEvent):
    """Before a repair, a node has saved bytes `start` to `end` of the file in `file`, in the same directory."""

    start: int
    end: int
    file: str = ""


class RolledBack(ClusterEvent):
    """A leader has found that node `peer` no longer has round `confirmed`, which it had confirmed."""

    peer: int
    confirmed: int


class Checkpoint(ClusterEvent):
    """A node has made the checkpoint of round `last`, which ends at byte `position` of the file."""

    last: int
    position: int
    digest: str


class CheckpointDelayed(ClusterEvent):
    """A node has no disk space for a checkpoint."""

    error: str


class Compacted(ClusterEvent):
    """A node no longer keeps the rounds up to `last`."""

    last: int
    position: int


class Installed(ClusterEvent):
    """A node has installed the checkpoint of round `last`, which it fetched from node `source`."""

    last: int
    position: int
    source: int


class Level(ClusterEvent):
    """A leader proposed to raise the level of the log."""

    level: int


class NoQuorum(ClusterEvent):
    """A node rejected `waiting` messages because there is no majority."""

    waiting: int


class Refused(ClusterEvent):
    """A node rejected input on its client or peer port, for the `count`-th time."""

    count: int
    port: str = ""
    reason: str = ""


class Dropped(ClusterEvent):
    """`count` events are missing from the log; the journal held the rounds up to `last` by then."""

    count: int
    last: int


class Thinned(ClusterEvent):
    """`count` events about rounds up to `last` were removed from the log because it had grown too long."""

    count: int
    last: int


class Fault(ClusterEvent):
    """A fault was injected into a node."""

    detail: FaultRule
    fault: str = ""


class Heal(ClusterEvent):
    """A fault was healed or expired."""

    fault: str = ""


CLUSTER_EVENT_KINDS = frozenset(kind for kind, event_type in EVENT_TYPES.items() if issubclass(event_type, ClusterEvent))


# --- reading ---


# A fault's rule has a parser of its own, so these rare lines are left to `_decode_leniently`.
_decode = msgspec.json.Decoder(reduce(or_, {*EVENT_TYPES.values()} - {Fault})).decode
_fields_of = cache(msgspec.structs.fields)


def _decode_leniently(line: str | bytes) -> Event | None:
    """Decode a line that does not fit its class exactly. Other people's nodes may log null for a text, or 1 for true."""
    try:
        row = votelog.decode(line)
        if row is None:
            return None
        if row["event"] == "start":
            _check_version(row["node"], row.get("version"))
        for field_info in _fields_of(EVENT_TYPES[row["event"]]):
            value = row.get(field_info.encode_name)
            if field_info.type is FaultRule:
                row[field_info.name] = FaultRule.parse(row[field_info.name])
            elif field_info.type is bool:
                row[field_info.name] = bool(value)
            elif not field_info.required and not _has_type(value, field_info.type):
                row[field_info.encode_name] = field_info.default
        return msgspec.convert(row, EVENT_TYPES[row["event"]], str_keys=True)
    except (msgspec.ValidationError, AttributeError, KeyError, TypeError, ValueError):
        return None


def _has_type(value: object, expected: Any) -> bool:
    try:
        msgspec.convert(value, expected, str_keys=True)
    except msgspec.ValidationError:
        return False
    return True


def _check_version(node: int, version: object) -> None:
    check_format(f"The vote log of node {node}", version, votelog.VERSION)


class _Skew(NamedTuple):
    """An injected clock skew: when it expires, and by how many seconds the clock is off."""

    expires: float
    seconds: float


@dataclass(slots=True)
class _Log:
    """The state of reading one node's log."""

    seq: int = 0
    ts: float = 0.0
    position: LogPosition = LogPosition()  # noqa: RUF009 - a tuple
    skews: list[_Skew] = field(default_factory=list)

    def corrected_time(self, event: Event) -> float:
        """Return the time of the next event in Unix seconds, corrected for `fault skew`.

        A `heal` does not say which of several skews ended. The one that expires first is assumed.
        """
        match event:
            case Start():
                self.skews.clear()
            case Fault(detail=FaultRule(kind="skew", amount=amount_ms, left_ms=left_ms)):
                began = event.ts - self._total_skew() - amount_ms / 1000
                expires = math.inf if left_ms is None else began + left_ms / 1000
                self.skews.append(_Skew(expires, amount_ms / 1000))
            case Heal(fault="skew") if self.skews:
                self.skews.remove(min(self.skews))
        ts = event.ts - self._total_skew()
        if isinstance(event, Start | Heal):
            return ts  # the clock may jump back here if a skew began before the part of the log that is read
        return max(ts, self.ts)

    def _total_skew(self) -> float:
        return sum(skew.seconds for skew in self.skews)


class LogReader:
    """Parses the lines of any number of logs. The lines of each node have to come in order."""

    def __init__(self) -> None:
        self._logs: dict[int, _Log] = {}

    def read(self, line: str | bytes, now: float = 0.0) -> Event | None:
        """Parse a line that was read at `now`. Returns None if it is not an event or lacks fields.

        Raises: EnvironmentFault if a later version wrote the log.
        """
        event: Event | None
        try:
            event = _decode(line)
        except (msgspec.DecodeError, UnicodeError, RecursionError):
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
        event.term = max(0, term)
        event.seq = log.seq
        event.position_before = position
        event.read_at = now
        if log.skews or event.ts < log.ts or event.kind in ("start", "fault", "heal"):
            event.ts = log.corrected_time(event)
        log.ts = event.ts
        log.position = event.position_after
        return event
