"""The nodes' vote logs as evidence: who proposed, who voted, who was granted a turn and who wrote (docs/VOTELOG.md).

Events are in the order of each node's own log; clocks are not used. Memory: one to two kilobytes per round. A node that
is killed loses the lines it had not written yet, and a log may begin after the cluster did. Both are taken into account,
so that a missing line is not mistaken for a missing vote.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, pairwise
from math import inf
from typing import Any, NamedTuple

import msgspec

from node_runtime.protocol import votelog
from node_runtime.protocol.messages import MAX_NODES
from node_runtime.protocol.votelog import Event
from votesync_cli.errors import check_format

_MOST_NOOPS = 16  # rounds without events between two others: a leader begins its term with one
_MOST_IN_A_BALLOT = 65_536  # rounds: a frame has 8 MiB, a round more than 128 bytes


class LoggedBallot(NamedTuple):
    """A leader's proposal: a round of `size` bytes at `offset`; the leader holds it itself."""

    round: int
    digest: str
    term: int
    leader: int
    offset: int
    size: int
    messages: int


class Ranged(NamedTuple):
    """A vote for a later round that includes this one; it has only the later one's digest."""

    node: int
    term: int


class Voters(NamedTuple):
    """The members that vote: their number, and who they are, as bits (-1: not known). Of two lists, the later `term` counts."""

    size: int
    nodes: int = -1
    term: int = -1

    @property
    def majority(self) -> int:
        """The size of a majority."""
        return self.size // 2 + 1


class WrittenTurns(NamedTuple):
    """Neighbouring turns, from `turn` on, that one node wrote at once under one grant: bytes [start, end)."""

    node: int
    term: int
    round: int
    attempt: int
    turn: int
    start: int
    end: int


class Granted(NamedTuple):
    """A permission: the turns from `turn` on, each three numbers of `turns` (owner, start, end); `more` are not listed."""

    leader: int
    turn: int
    turns: array[int]
    more: int


@dataclass(slots=True)
class ProcessLife:
    """One run of a node's process. `held`: the last round of its journal when it started; None where that is not logged.

    `reach` is the last round that it spoke of, `end` the highest offset that it proposed up to, `place` how far its
    granting came: its latest (term, 0) or the (term, round) of its latest grant.
    """

    held: int | None
    clean: bool = False
    reach: int = 0
    end: int = 0
    place: tuple[int, int] = (0, 0)

    def may_have_lost(self, index: int, term: int) -> bool:
        """Whether its last lines, which nobody has, may have told of a vote for round `index` of `term`."""
        return not self.clean and (index > self.reach or term > self.place[0])


@dataclass(slots=True)
class NodeLog:
    """One node's log, in its order. `is_successor`: its first journal was not the first in this seat, or the seat is new."""

    lives: list[ProcessLife] = field(default_factory=list)
    is_successor: bool = False
    term: int = 0
    granting: Event | None = None  # the grant whose round it has not reported written
    turned: tuple[int, int, int] = (0, 0, 0)  # (term, round, attempt) of its latest turn or grant


class VoteBook:
    """What the vote logs say, indexed for the rules."""

    def __init__(self) -> None:
        self.size = 0  # the ids of all nodes that ever were members are below this; 0 where no log says it
        self._voters: dict[int, Voters] = {}  # by the round from which on they vote
        self._changes: list[int] = []  # these rounds, in order
        self.logs: dict[int, NodeLog] = {}
        self.ballots: dict[int, list[LoggedBallot]] = {}  # by round
        self.at_offset: dict[int, list[LoggedBallot]] = {}
        self.votes: dict[tuple[int, str], int] = {}  # nodes as bits
        self.ranged: dict[int, list[Ranged]] = {}
        self.decided: dict[int, set[str]] = {}
        self.granted: dict[tuple[int, int, int], Granted] = {}
        self.leaders: dict[int, int] = {}  # by term
        self._most: dict[int, int] = {}  # by round, see `unproposed`
        self._unmatched: set[int] | None = None  # rounds with a vote for which no ballot is logged
        self._begins: dict[int, float] = {}  # by node, see `begins_after`
        self._proposals_begin: float | None = None  # the offset before which ballots may be missing
        self.position = 0  # bytes of the file that leaders reported as written
        self._written_by = array("q")  # `WrittenTurns`es, one behind the other
        self.misdeeds: list[tuple[str, Sequence[Event]]] = []  # violations that a single log shows, with their lines
        self.events = 0

    # --- who may vote ---

    def voters_at(self, index: int) -> tuple[Voters, Voters]:
        """Who votes on a round, and who would if the latest change before it had been cut off the log, which no line tells."""
        if len(self._changes) != len(self._voters):
            self._changes = sorted(self._voters)
        place = bisect_right(self._changes, index)
        lists = [self._voters[change] for change in self._changes[max(0, place - 2) : place]] or [Voters(self.size)]
        return lists[-1], lists[0]

    # --- what may be missing ---

    def begins_after(self, node: int) -> float:
        """The last round of which the logs need not tell what this node did: its log is not here, or begins later."""
        if node not in self._begins:
            log = self.logs.get(node)
            held = log.lives[0].held if log is not None else None
            self._begins[node] = inf if held is None else max(held, self._left(node))
        return self._begins[node]

    def _left(self, node: int) -> float:
        """When the member left that was in this seat before the one whose log is here; 0 if there was none."""
        if not self.logs[node].is_successor:
            return 0
        was_first = was_member = node < self._voters.get(0, Voters(0)).size
        left = 0
        for change, voters in sorted(self._voters.items()):
            if voters.nodes >= 0:
                is_member = bool(voters.nodes >> node & 1)
                left = change if was_member and not is_member else left
                was_member = is_member
        return left or (inf if was_first else 0)

    def may_have_voted(self, node: int, index: int, term: int) -> bool:
        """Whether this node may have voted in `term` or later for round `index` of that term though no line says so."""
        if index <= self.begins_after(node):
            return True
        lives = self.logs[node].lives
        for life, following in pairwise(lives):
            if life.may_have_lost(index, term) and index <= (following.held or 0):
                return True
        return lives[-1].may_have_lost(index, term)

    def may_have_proposed(self, offset: int) -> bool:
        """Whether a ballot at this offset may have been cast though no line says so."""
        if self._proposals_begin is None:
            untold = max(map(self.begins_after, range(self.size)), default=0)
            offsets = (ballots[0].offset for index, ballots in self.ballots.items() if index > untold)
            self._proposals_begin = min(offsets, default=inf) if untold else 0
        lives = (life for log in self.logs.values() for life in log.lives)
        return offset < self._proposals_begin or any(not life.clean and life.end <= offset for life in lives)

    def lacks_rival(self, ballot: LoggedBallot) -> bool:
        """Whether a later leader may have proposed another round in its place, of which only the votes are logged."""
        if self._unmatched is None:
            logged = {(each.round, each.digest) for ballots in self.ballots.values() for each in ballots}
            self._unmatched = {index for index, _ in self.votes.keys() - logged}
        near = range(ballot.round - _MOST_NOOPS, ballot.round + _MOST_NOOPS)
        return not self._unmatched.isdisjoint(near) and self.may_have_proposed(ballot.offset)

    def may_have_granted(self, term: int, index: int) -> bool:
        """Whether the leader of `term` may have granted a turn of a round though no line says so."""
        leader = self.leaders.get(term)
        if leader is None or index <= self.begins_after(leader):
            return True
        lives = self.logs[leader].lives
        for life, following in pairwise(lives):  # a gap in a log may hide that it was elected, too
            if not life.clean and life.place < (term, index) and index <= (following.held or 0):
                return True
        return any(not life.clean and life.place[0] == term and life.place[1] < index for life in lives)

    def unproposed(self, after: int) -> int | None:
        """The next round that a majority voted for though no log has its ballot, for its leader was killed."""
        if not self._most:
            for (index, _), nodes in self.votes.items():
                self._most[index] = max(self._most.get(index, 0), nodes.bit_count())
            for index, ranged in self.ranged.items():  # in one term, all votes for a round are for the same one
                together = Counter(vote.term for vote in set(ranged))
                self._most[index] = max(self._most.get(index, 0), *together.values())
        for index in range(after + 1, after + _MOST_NOOPS):
            if index in self.ballots:
                return None
            if self._most.get(index, 0) >= self.voters_at(index)[0].majority:
                return index
        return None

    # --- filling ---

    def add(self, event: Event) -> None:
        """The next event of its node's log. Fields that are not what they should be make the event count nothing."""
        node, kind = event["node"], event["event"]
        if not 0 <= node < MAX_NODES:
            return
        self.events += 1
        if kind == "start":
            self._start(event)
            return
        log = self.logs.setdefault(node, NodeLog([ProcessLife(None)]))
        term = event.get("term")
        if isinstance(term, int):
            if term < log.term:
                self._accuse(f"node {node} went back from term {log.term} to term {term}", event)
            log.term = max(log.term, term)
            log.lives[-1].place = max(log.lives[-1].place, (log.term, 0))
        take = getattr(self, f"_{kind}", None)
        if take is not None:
            try:
                take(log, event)
            except (KeyError, TypeError, ValueError, OverflowError):
                self.events -= 1

    def _accuse(self, what: str, *events: Event) -> None:
        self.misdeeds.append((what, events))

    def _start(self, event: Event) -> None:
        node, held = event["node"], event.get("last")
        log = self.logs.setdefault(node, NodeLog())
        if held == 0:  # it may be a new journal in this seat, which knows no term yet
            log.term = 0
            if event.get("joins"):
                log.is_successor = not log.lives
        log.lives.append(ProcessLife(held if isinstance(held, int) else None))
        log.granting, log.turned = None, (0, 0, 0)  # grants are not stored: a late one may reach the next process
        if isinstance(event.get("nodes"), int):
            self.size = max(self.size, event["nodes"])
            self._voters.setdefault(held if isinstance(held, int) else 0, Voters(event["nodes"]))

    def _members(self, log: NodeLog, event: Event) -> None:
        """A new list of members counts from its own round on."""
        index, ids = int(event["round"]), {int(node) for node in event["voters"]}
        if not ids or not 0 <= min(ids) <= max(ids) < MAX_NODES:
            raise ValueError("no such nodes")
        voters = Voters(len(ids), sum(1 << node for node in ids), int(event["term"]))
        self._voters[index] = max(voters, self._voters.get(index, voters), key=lambda one: one.term)
        self.size = max(self.size, max(ids) + 1)
        self._reach(log, index)

    def _dropped(self, log: NodeLog, event: Event) -> None:
        """Lines are missing here, as between the end of a process and its next start."""
        log.lives.append(ProcessLife(int(event["last"])))
        log.granting = None

    _thinned = _dropped

    def _stop(self, log: NodeLog, event: Event) -> None:
        log.lives[-1].clean = True

    def _ballot(self, log: NodeLog, event: Event) -> None:
        numbers = (int(event[name]) for name in ("term", "node", "offset", "size", "count"))
        ballot = LoggedBallot(int(event["round"]), str(event["digest"]), *numbers)
        self._lead(ballot.term, event)
        self.ballots.setdefault(ballot.round, []).append(ballot)
        self.at_offset.setdefault(ballot.offset, []).append(ballot)
        self._yes(ballot.round, ballot.digest, ballot.leader)
        self._reach(log, ballot.round)
        log.lives[-1].end = max(log.lives[-1].end, ballot.offset + ballot.size)

    def _vote(self, log: NodeLog, event: Event) -> None:
        first, last, node = int(event["first"]), int(event["round"]), int(event["node"])
        if not event.get("ok"):
            return
        if not last - _MOST_IN_A_BALLOT < first <= last:
            raise ValueError("no ballot is that large")
        self._yes(last, str(event["digest"]), node)
        for index in range(first, last):
            self.ranged.setdefault(index, []).append(Ranged(node, int(event["term"])))
        self._reach(log, last)

    def _decided(self, log: NodeLog, event: Event) -> None:
        index, digest = int(event["round"]), str(event["digest"])
        self.decided.setdefault(index, set()).add(digest)
        for node in event["votes"]:
            self._yes(index, digest, int(node))
        self._reach(log, index)

    def _grant(self, log: NodeLog, event: Event) -> None:
        key = (int(event["term"]), int(event["round"]), int(event["attempt"]))
        turns = array("q", [int(cell) for owner, _, start, end in event["turns"] for cell in (owner, start, end)])
        granted = Granted(int(event["node"]), int(event["turn"]), turns, int(event["more"]))
        self._lead(key[0], event)
        if key in self.granted:
            self._accuse(f"attempt {key[2]} of round {key[1]} was granted twice in term {key[0]}", event)
        elif key <= log.turned:
            self._accuse(f"round {key[1]} was granted after a later grant by the same leader", event)
        elif self._overlaps(log, key):
            assert log.granting is not None
            self._accuse(f"round {key[1]} was granted before round {log.granting['round']} was written", log.granting, event)
        self.granted[key] = granted
        log.granting = event
        log.turned = key
        self._reach(log, key[1])
        log.lives[-1].place = max(log.lives[-1].place, key[:2])

    def _overlaps(self, log: NodeLog, key: tuple[int, int, int]) -> bool:
        """Whether an earlier round is still being written; of a round that another leader proposed the end is not logged."""
        before = log.granting
        if before is None or before["term"] != key[0] or before["round"] == key[1]:
            return False
        return any(ballot.term == key[0] for ballot in self.ballots.get(before["round"], ()))

    def _written(self, log: NodeLog, event: Event) -> None:
        self.position = max(self.position, int(event.get("position", 0)))
        if log.granting is not None and int(event["round"]) >= log.granting["round"]:
            log.granting = None

    def _repair(self, log: NodeLog, event: Event) -> None:
        self.position = max(self.position, int(event.get("end", 0)))
        log.granting = None

    def _turn(self, log: NodeLog, event: Event) -> None:
        key = (int(event["term"]), int(event["round"]), int(event["attempt"]))
        stretches = [(event["node"], *key, int(number), int(start), int(end)) for number, start, end in event["turns"]]
        self._written_by.extend(array("q", chain.from_iterable(stretches)))
        if key < log.turned:
            self._accuse(f"node {event['node']} wrote under an old grant although it knew of a newer one", event)
        log.turned = max(log.turned, key)
        self._reach(log, key[1])

    def _lead(self, term: int, event: Event) -> None:
        leader = self.leaders.setdefault(term, event["node"])
        if leader != event["node"]:
            self._accuse(f"nodes {leader} and {event['node']} both led term {term}", event)

    def _reach(self, log: NodeLog, index: int) -> None:
        log.lives[-1].reach = max(log.lives[-1].reach, index)

    def _yes(self, index: int, digest: str, node: int) -> None:
        if not 0 <= node < MAX_NODES:
            raise ValueError("no such node")
        key = (index, digest)
        self.votes[key] = self.votes.get(key, 0) | 1 << node

    # --- queries ---

    def stretches(self) -> Iterator[WrittenTurns]:
        """What was written, node by node in the order of its log."""
        columns = [iter(self._written_by)] * len(WrittenTurns._fields)
        return map(WrittenTurns._make, zip(*columns, strict=True))

    def about(self, index: int) -> Iterator[Mapping[str, Any]]:
        """What the logs say about one round, as short events."""
        for ballot in self.ballots.get(index, ()):
            yield {"event": "ballot", **ballot._asdict()}
            voters = nodes_of(self.votes.get((index, ballot.digest), 0))
            decided = ballot.digest in self.decided.get(index, ())
            votes = {"yes": voters, "of": self.voters_at(index)[0].size, "decided": decided}
            yield {"event": "votes", "round": index, "digest": ballot.digest, **votes}
        for vote in self.ranged.get(index, ()):
            yield {"event": "vote", "round": index, **vote._asdict()}
        for stretch in self.stretches():
            if stretch.round == index:
                yield {"event": "turn", **stretch._asdict()}


def nodes_of(bits: int) -> list[int]:
    """The nodes of a set of bits, ascending."""
    return [node for node in range(bits.bit_length()) if bits >> node & 1]


def _without_repeats(events: Iterable[Event]) -> Iterator[Event]:
    """Skip what was read before: the log of a node that runs on is recorded with a run, and read from its beginning later.

    A life of a node is known by its `start`. Of two copies of a log, one is the beginning of the other, if the events count
    that were removed from it meanwhile (`thinned`).
    """
    furthest: Counter[object] = Counter()  # by life: how many of its events were read
    reading: dict[int, tuple[object, int]] = {}  # by node: its life that is being read, if it has a name, and how far
    for event in events:
        node, kind = event["node"], event["event"]
        life, count = reading.get(node, (None, 0))
        if kind == "start":
            life, count = (node, event["ts"], event["pid"]) if isinstance(event.get("pid"), int) else None, 0
        count += event["count"] if kind == "thinned" and isinstance(event.get("count"), int) else 1
        reading[node] = life, count
        if life is None or count > furthest[life]:
            furthest[life] = count
            yield event


def _decode(line: bytes) -> Event | None:
    """Like `votelog.decode`, but faster. Whatever is not strict JSON is left to that."""
    try:
        event: Event = msgspec.json.decode(line)
        is_event = event["event"] in votelog.EVENTS and isinstance(event["node"], int) and isinstance(event["ts"], (int, float))
    except (KeyError, TypeError):
        return None
    except (msgspec.DecodeError, UnicodeError, RecursionError):
        return votelog.decode(line)
    return event if is_event else None


def load_votes(lines: Iterable[bytes]) -> VoteBook:
    """Read vote logs: the lines of each node in the order of its log, those of different nodes in any.

    What `docker compose logs` puts before a line is passed over, and so is any line that is no event. A node that had
    rounds and starts with none was made anew (`up --fresh`): what the logs say of the cluster before is forgotten.
    """
    book, newest = VoteBook(), 0
    remade, has_rounds = defaultdict[int, int](int), set[int]()
    for event in _without_repeats(filter(None, (_decode(line[max(0, line.find(b"{")) :]) for line in lines))):
        node = event["node"]
        if event["event"] == "start":
            check_format(f"The vote log of node {node}", event.get("version"), votelog.VERSION)
            if node in has_rounds and event.get("last") == 0 and not event.get("recovering") and not event.get("joins"):
                remade[node] += 1
                has_rounds.remove(node)
        elif event.get("round"):
            has_rounds.add(node)
        if remade[node] > newest:
            book, newest = VoteBook(), remade[node]
        if remade[node] == newest:
            book.add(event)
    return book
