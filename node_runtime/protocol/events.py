"""The declaration of each event of the vote log: its fields, its severity, its wording, and how repetitions are recognized.

Nodes with LOGS=text and all displays use these classes; docs/reference/vote-log.md describes the fields. The annotated
attributes of a class are the fields of its line. A reader ignores a line that lacks a field without a default.
"""

import re
from collections.abc import Hashable, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, ClassVar, NamedTuple, Self, cast

from node_runtime.protocol.faults import FaultRule
from node_runtime.protocol.formatting import describe_damaged_part, format_duration, format_list, format_nodes, plural
from node_runtime.protocol.messages import MAX_NODES
from node_runtime.protocol.sentences import VOTE_REFUSALS

EVENT_TYPES: dict[str, type[Event]] = {}  # by name
_COMMON_FIELDS = ("ts", "node", "mono", "term")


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


@dataclass(init=False, repr=False, eq=False)
class Event:
    """The fields that all events share. `ts` is in Unix seconds, `mono` in microseconds of the machine's monotonic clock."""

    ts: float
    node: int
    mono: int = 0
    term: int = -1

    kind: ClassVar[str]  # the name in the log, which follows from that of the class
    own_fields: ClassVar[list[str]]
    severity = "event"  # "good", "bad" or neutral; displays use this as the name of a style
    topic = ""  # the filter button of the page that hides it

    # A reader sets these:
    t = 0  # `mono`, or the time on the axis of a recording
    seq = 0  # numbers the events in a node's log
    position_before = LogPosition()  # of that log
    read_at = 0.0  # by the reader's clock
    is_duplicate = False  # another line tells of this occurrence

    def __init_subclass__(cls, *, is_base: bool = False) -> None:
        dataclass(cls, init=False, repr=False, eq=False)  # generating these methods would slow down every start
        cls.kind = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", cls.__name__).lower()
        cls.own_fields = [field.name for field in fields(cls) if field.name not in _COMMON_FIELDS]
        if not is_base:
            EVENT_TYPES[cls.kind] = cls

    def __init__(self, **values: Any) -> None:
        vars(self).update(values)

    def __repr__(self) -> str:
        return f"{type(self).__name__}(**{vars(self)})"

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other) and vars(self) == vars(other)

    def copy_with(self, **changes: Any) -> Self:
        """Return a copy in which these attributes differ."""
        return type(self)(**vars(self) | changes)

    @property
    def position_after(self) -> LogPosition:
        """The position of the log after the event; only votes and `written` advance it within a term."""
        return self.position_before


class ClusterEvent(Event, is_base=True):
    """An event that is shown between rounds, such as an election, a fault or a restart. It needs at least a `phrase`.

    In its templates, `e` is the event, `who` are the nodes that report it, `s` is "s" if that is one node, and `because` is
    ": <reason>". Text from the log has to be inserted through `e`, since it may contain braces.
    """

    severity = "bad"
    is_shared = False  # several nodes may report one occurrence
    is_always_in_json = False  # `top --json` lists it even if it is routine

    @property
    def phrase(self) -> str:
        """The template of what follows the name of a node, as in a diagram."""
        raise NotImplementedError

    @property
    def sentence(self) -> str:
        """The template of a whole sentence, as in `tail`."""
        return "{who} " + self.phrase

    @property
    def past(self) -> str:
        """The template with which `explain` names it as a possible cause of a delay; empty if it cannot be one."""
        return self.sentence if self.severity == "bad" else ""

    @property
    def is_routine(self) -> bool:
        """Whether it is shown only on request."""
        return False

    @property
    def is_news(self) -> bool:
        """Whether displays tell of it by default."""
        return not (self.is_routine or self.is_duplicate)

    @property
    def occurrence(self) -> Hashable:
        """What all reports of one occurrence have in common."""
        return (self.kind, self.term, self.fill(self.sentence, [0] if self.is_shared else ()))

    def fill(self, template: str, nodes: Sequence[int] = ()) -> str:
        """Fill in a template for the nodes that report the event; by default, for its own node."""
        reason = getattr(self, "reason", "")
        who = format_nodes(nodes or [self.node])
        verb_ending = "" if len(nodes) > 1 else "s"
        because = f": {reason}" if reason else ""
        return template.format(e=self, who=who, s=verb_ending, because=because)

    @property
    def involved_nodes(self) -> frozenset[int]:
        """The node that logged it and any peer, leader, candidate, voter or writer that it names."""
        named = (getattr(self, name, None) for name in ("peer", "leader", "candidate", "voter", "writer", "to"))
        return frozenset({self.node, *(node for node in named if isinstance(node, int))})

    def to_json(self) -> dict[str, Any]:
        """Return the event as it was logged, with the corrected timestamp and without `mono`."""
        row: dict[str, Any] = {"event": self.kind, "node": self.node, "term": self.term, "ts": self.ts}
        for name in self.own_fields:
            value = getattr(self, name)
            row[name] = value.to_json() if isinstance(value, FaultRule) else value
        return row


class RoundEvent(Event, is_base=True):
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
    faults: int | None = None
    topic = "ballots"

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
    faults: int | None = None
    topic = "votes"

    @property
    def position_after(self) -> LogPosition:
        return max(self.position_before, LogPosition(self.position_before.cluster, self.term, self.round))


class Decided(RoundEvent):
    """The leader has a majority. `votes` maps nodes to microseconds after the ballot."""

    votes: Mapping[int, int]
    quorum_us: int
    digest: str = ""
    topic = "ballots"


class Grant(RoundEvent):
    """The leader grants the turns from `turn` on; it writes those of `absent` nodes itself."""

    turn: int
    attempt: int
    turns: tuple[TurnView, ...]
    more: int
    absent: tuple[int, ...]
    reason: str = ""
    topic = "permission"

    @property
    def writers(self) -> list[int]:
        """The node that writes each of the turns."""
        return [self.node if turn.owner in self.absent else turn.owner for turn in self.turns]


class Turn(RoundEvent):
    """A writer wrote these turns; the file is correct up to `position`."""

    attempt: int
    turns: tuple[tuple[int, ...], ...]  # number, start, end
    position: int
    topic = "permission"

    @property
    def numbers(self) -> list[int]:
        """The numbers of the turns."""
        return [row[0] for row in self.turns if row]


class Written(RoundEvent):
    """The leader knows that the round is in the file; `late` are votes that came after the decision, as in `Decided`."""

    position: int
    late: Mapping[int, int]
    took_us: int | None = None
    topic = "reports"

    @property
    def position_after(self) -> LogPosition:
        return max(self.position_before, LogPosition(self.position_before.cluster, self.term, self.round))


class Timeout(RoundEvent, ClusterEvent):
    """A turn timed out."""

    turn: int
    writer: int
    waited_us: int
    past = ""  # `explain` shows it as a step of its round
    topic = "permission"

    @property
    def phrase(self) -> str:
        return "turn {e.turn} of round {e.round} stalled: no answer from node {e.writer} for " + format_duration(self.waited_us)

    sentence = phrase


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
    boot: str = ""
    severity = "event"
    is_shared = True
    past = "{who} started"

    @property
    def members(self) -> range:
        """The nodes of the cluster."""
        return range(min(self.nodes, MAX_NODES))

    @property
    def phrase(self) -> str:
        if self.recovering:
            return "started with a journal that is damaged after round {e.last:,}"
        return "started with rounds up to {e.last:,} in the journal" if self.last else "started with an empty journal"


class Stop(ClusterEvent):
    """A node shuts down."""

    reason: str = ""
    is_shared = True
    phrase = "stop{s}{because}"
    past = "{who} stopped"


class PeerUp(ClusterEvent):
    """The link to `peer` came up."""

    peer: int
    severity = "good"
    is_routine = True
    is_shared = True
    phrase = "connected to node {e.peer}"


class PeerDown(ClusterEvent):
    """The link to `peer` went down. If this node has `closed` it itself, the peer may well be healthy."""

    peer: int
    reason: str = ""
    closed: bool = False
    past = "{who} lost node {e.peer}"

    @property
    def is_routine(self) -> bool:
        return self.closed

    @property
    def phrase(self) -> str:
        return "closed the link to node {e.peer}{because}" if self.closed else "lost node {e.peer}{because}"

    @property
    def occurrence(self) -> Hashable:
        return (self.kind, self.peer, self.reason)  # the nodes may be in different terms


class _ElectionStep(ClusterEvent, is_base=True):
    """An event of an election."""

    severity = "event"
    topic = "elections"


class Election(_ElectionStep):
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

    @property
    def is_routine(self) -> bool:
        return self.pre and not self.forced

    @property
    def phrase(self) -> str:
        if self.forced:
            return "times out on request, and starts a pre-vote"
        return "starts a pre-vote" if self.pre else "starts an election"

    @property
    def past(self) -> str:
        return "" if self.pre else "{who} started an election in term {e.term}"


class Voted(_ElectionStep):
    """A node votes in an election."""

    candidate: int
    timeout_us: int | None = None
    is_routine = True
    is_shared = True
    phrase = "vote{s} for node {e.candidate}"


class PreVoted(_ElectionStep):
    """A node answers that it would vote for `candidate` in the term `for_term`."""

    candidate: int
    for_term: int
    skipped: int = 0
    is_routine = True
    is_shared = True
    phrase = "would vote for node {e.candidate} in term {e.for_term}"


class VoteRefused(_ElectionStep):
    """A node refuses a vote, or with `pre` a PreVote. `rival` is the node that it follows or has voted for instead."""

    candidate: int
    for_term: int
    pre: bool = False
    reason: str = ""
    rival: int | None = None
    skipped: int = 0

    @property
    def is_routine(self) -> bool:
        """In most elections, some PreVote comes too early or too late."""
        return self.pre and self.reason in ("leader", "term", "just_voted")

    @property
    def phrase(self) -> str:
        known = VOTE_REFUSALS.get(self.reason)
        reason = ": " + known.format(candidate=self.candidate, rival=self.rival, term=self.term) if known else "{because}"
        return f"refuses node {self.candidate} its {'pre-vote' if self.pre else 'vote'} for term {self.for_term}{reason}"

    @property
    def past(self) -> str:
        return self.sentence.replace("refuses", "refused")


class VoteReceived(_ElectionStep):
    """The answer of `voter` has reached a node that asked for a vote, or with `pre` for a PreVote."""

    voter: int
    for_term: int
    pre: bool = False
    granted: bool = False
    skipped: int = 0
    is_routine = True

    @property
    def phrase(self) -> str:
        answer = "gets" if self.granted else "is refused"
        return f"{answer} the {'pre-vote' if self.pre else 'vote'} of node {self.voter} for term {self.for_term}"


class Leader(_ElectionStep):
    """A node was elected with these votes."""

    votes: tuple[int, ...]
    took_us: int | None = None
    severity = "good"
    past = "{who} was elected leader of term {e.term}"

    @property
    def phrase(self) -> str:
        return f"is elected leader by {format_nodes(self.votes)}" if self.votes else "is elected leader"

    @property
    def sentence(self) -> str:
        voters = f" with the votes of {format_list(self.votes)}" if self.votes else ""
        after = f" after {format_duration(self.took_us)}" if self.took_us is not None else ""
        return "{who} leads term {e.term}" + voters + after


class Follow(_ElectionStep):
    """A node follows a new leader."""

    leader: int
    timeout_us: int | None = None
    is_routine = True
    is_shared = True
    phrase = "follow{s} node {e.leader}"


class StepDown(_ElectionStep):
    """A leader steps down."""

    reason: str = ""
    severity = "bad"
    phrase = "steps down{because}"
    past = "{who} stepped down{because}"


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
    severity = "event"
    is_routine = True

    @property
    def phrase(self) -> str:
        role = "campaigning" if self.role == "candidate" else "{e.role}"  # the event is the same for votes and pre-votes
        return f"is now {role}; its log ends with round {self.last}"


class Members(ClusterEvent):
    """A leader proposed a new list of members in `round`: `voters` vote, `learners` are catching up."""

    round: int
    voters: tuple[int, ...]
    learners: tuple[int, ...]
    unchanged: bool = False  # it only records the members' journals, or raises the level
    severity = "event"
    is_always_in_json = True

    @property
    def is_routine(self) -> bool:
        return self.unchanged

    @property
    def phrase(self) -> str:
        text = f"proposes {'the same' if self.unchanged else 'a new'} list of members: {format_list(self.voters)}"
        return f"{text}; {format_nodes(self.learners)} will vote after catching up" if self.learners else text


class Handover(ClusterEvent):
    """A leader asked node `to` to take over, or gave up waiting for it."""

    to: int
    ok: bool = False
    severity = "event"

    @property
    def phrase(self) -> str:
        return "hands leadership over to node {e.to}" if self.ok else "remains leader because node {e.to} did not take over"


class Repair(ClusterEvent):
    """A new leader compared these bytes of the file with its log and rewrote `changed` of them, from byte `first` on."""

    start: int
    end: int
    changed: int
    first: int | None = None
    severity = "event"
    topic = "reports"

    @property
    def is_routine(self) -> bool:
        return not self.changed

    @property
    def phrase(self) -> str:
        if self.changed:
            return "wrote {e.changed:,} bytes from its log to the file, now correct up to byte {e.end:,}"
        return "found the file correct up to byte {e.end:,}"


class FileError(ClusterEvent):
    """An operation on the shared file failed on this node; a leader retries after `retry_us`."""

    retry_us: int
    error: str = ""
    phrase = "cannot use the shared file: {e.error}"


class FileRecovered(ClusterEvent):
    """The shared file works again for this node."""

    severity = "good"
    phrase = "can use the shared file again"


class Restored(ClusterEvent):
    """A damaged journal is complete again, up to round `last`."""

    last: int
    severity = "good"
    topic = "reports"
    phrase = "recovered its journal up to round {e.last}"


class Damage(ClusterEvent):
    """A node has found damage: in rounds `start` to `end` of its journal, in a checkpoint, or in bytes of the file."""

    start: int
    end: int
    part: str = ""

    @property
    def phrase(self) -> str:
        return f"found damage in {describe_damaged_part(self.part, self.start, self.end)}"


class Repaired(ClusterEvent):
    """A node has repaired what a `Damage` event named."""

    start: int
    end: int
    part: str = ""
    severity = "good"

    @property
    def phrase(self) -> str:
        if self.part == "file":
            return "repaired the file: bytes {e.start:,} to {e.end:,} were missing or wrong"
        return f"repaired {describe_damaged_part(self.part, self.start, self.end)}"


class Kept(ClusterEvent):
    """Before a repair, a node has saved bytes `start` to `end` of the file in `file`, in the same directory."""

    start: int
    end: int
    file: str = ""
    phrase = "kept bytes {e.start:,} to {e.end:,} of the file, which are not in the log, in {e.file}"


class RolledBack(ClusterEvent):
    """A leader has found that node `peer` no longer has round `confirmed`, which it had confirmed."""

    peer: int
    confirmed: int
    phrase = "finds that node {e.peer} has lost rounds up to {e.confirmed}, and sends them again"


class Checkpoint(ClusterEvent):
    """A node has made the checkpoint of round `last`, which ends at byte `position` of the file."""

    last: int
    position: int
    digest: str
    severity = "event"
    is_routine = True
    phrase = "made a checkpoint of round {e.last}"


class CheckpointDelayed(ClusterEvent):
    """A node has no disk space for a checkpoint."""

    error: str
    phrase = "cannot write a checkpoint: {e.error}"


class Compacted(ClusterEvent):
    """A node no longer keeps the rounds up to `last`."""

    last: int
    position: int
    severity = "event"
    is_routine = True
    phrase = "compacted its journal up to round {e.last}"


class Installed(ClusterEvent):
    """A node has installed the checkpoint of round `last`, which it fetched from node `source`."""

    last: int
    position: int
    source: int
    severity = "event"
    phrase = "caught up to round {e.last} with the checkpoint of node {e.source}"


class Level(ClusterEvent):
    """A leader proposed to raise the level of the log."""

    level: int
    severity = "event"
    phrase = "raises the log to level {e.level}: journals may be compacted"


class NoQuorum(ClusterEvent):
    """A node rejected `waiting` messages that were not written in time. It does not know why."""

    waiting: int

    @property
    def phrase(self) -> str:
        return f"rejected {plural(self.waiting, 'message')} that had waited too long"


class Refused(ClusterEvent):
    """A node rejected input on its client or peer port, for the `count`-th time."""

    count: int
    port: str = ""
    reason: str = ""
    phrase = "rejected input on its {e.port} port{because} ({e.count} so far)"


class Dropped(ClusterEvent):
    """`count` events are missing from the log; the journal held the rounds up to `last` by then."""

    count: int
    last: int

    @property
    def phrase(self) -> str:
        return f"could not write {plural(self.count, 'event')} to the vote log"


class Thinned(ClusterEvent):
    """`count` events about rounds up to `last` were removed from the log because it had grown too long."""

    count: int
    last: int

    @property
    def phrase(self) -> str:
        return f"had {plural(self.count, 'older event')} removed from its vote log, which had grown too long"


class Note(ClusterEvent):
    """An edited node has logged an event that is not declared here. `text` has its fields."""

    name: str
    text: str = ""
    severity = "event"

    @property
    def phrase(self) -> str:
        return "logs {e.name}: {e.text}" if self.text else "logs {e.name}"


class Fault(ClusterEvent):
    """A node got a rule of a fault, or has `resumed` one after a restart."""

    detail: FaultRule
    fault: str = ""
    resumed: bool = False
    phrase = "{e.detail}"

    # `FaultTracker` sets these:
    active_rules = cast("tuple[FaultRule, ...]", ())  # of the node after this event
    replaces = cast("tuple[FaultRule, ...]", ())  # a rule of each fault that this one ends

    @property
    def is_repetition(self) -> bool:
        """Whether it only replaces the same fault, such as a partition with the same sides."""
        return bool(self.replaces) and all(old.groups == self.detail.groups for old in self.replaces)

    @property
    def replaced_titles(self) -> str:
        """The faults that it replaces, in words."""
        return " and ".join(old.title for old in self.replaces)

    @property
    def sentence(self) -> str:
        if self.resumed:
            return "{who}: fault continues after the restart: {e.detail}"
        if self.is_repetition:
            return "fault injected again: {e.detail}"
        return "fault injected: {e.detail}; it replaces {e.replaced_titles}" if self.replaces else "fault injected: {e.detail}"

    @property
    def occurrence(self) -> Hashable:
        return (self.kind, self.node if self.resumed else None, self.detail.injection)


class Heal(ClusterEvent):
    """A rule was healed or replaced, or has expired; if `late`, while the node was frozen. Up to 0.6.0, it has no `detail`."""

    fault: str = ""
    detail: FaultRule | None = None
    late: bool = False
    severity = "good"
    phrase = "{e.title} {e.ending}"
    sentence = past = "fault {e.ending}: {e.title}"

    # `FaultTracker` sets these:
    active_rules = Fault.active_rules
    is_replaced = False
    ending = "healed"  # or "expired"

    @property
    def title(self) -> str:
        """The fault in words."""
        return self.detail.title if self.detail else self.fault

    @property
    def occurrence(self) -> Hashable:
        return (self.kind, self.title, self.detail and self.detail.injection)
