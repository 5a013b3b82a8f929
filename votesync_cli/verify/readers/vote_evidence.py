"""The nodes' vote logs as evidence: who proposed, who voted, who was granted a turn and who wrote (docs/reference/vote-log.md).

Any line may be missing or be read twice, so the index holds only what lines say, each fact once. What follows from the order
or the absence of lines is left to `log_order`. Memory: one to two kilobytes per round.
"""

from array import array
from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from math import inf
from typing import Any, NamedTuple

import msgspec

from node_runtime.protocol import votelog
from node_runtime.protocol.events import EVENT_TYPES
from node_runtime.protocol.messages import MAX_NODES
from node_runtime.protocol.votelog import Event
from votesync_cli.errors import check_format
from votesync_cli.verify.readers.log_order import GrantKey, LogOrderChecker
from votesync_cli.verify.readers.quoting import printable_text
from votesync_cli.verify.verdict import FileRepair

_MAX_TIME = 2**35  # Unix seconds; later times cannot be shown
_MAX_SECONDS_BETWEEN_PARTS = 0.5  # of one repair
_MAX_ROUNDS_IN_BALLOT = 65_536  # a frame has 8 MiB, a round more than 128 bytes
_INVALID_VALUE = (KeyError, TypeError, ValueError, OverflowError)
_decode_json = msgspec.json.Decoder().decode


class LoggedBallot(NamedTuple):
    """A leader's proposal of a round of `size` bytes at `offset`. It also counts as the leader's own vote."""

    round: int
    digest: str
    term: int
    leader: int
    offset: int
    size: int
    messages: int


class ImpliedVote(NamedTuple):
    """A vote that covers a round implicitly: it is for a later round of the same ballot, and has only that one's digest."""

    node: int
    term: int


class Voters(NamedTuple):
    """The voting members: their number, and their ids as a bit set (-1: unknown). Of two lists, the later `term` wins."""

    size: int
    nodes: int = -1
    term: int = -1

    @property
    def majority(self) -> int:
        """The size of a majority."""
        return self.size // 2 + 1


class WrittenTurns(NamedTuple):
    """Consecutive turns, from `turn` on, that one node wrote at once under one grant: bytes [start, end)."""

    node: int
    term: int
    round: int
    attempt: int
    turn: int
    start: int
    end: int


class LoggedGrant(NamedTuple):
    """A logged grant of the turns from `turn` on. `turns` has three numbers for each: owner, start and end.

    `more` counts further turns that are not listed. `line_id` distinguishes a second grant from a line that was read twice.
    """

    leader: int
    turn: int
    turns: array[int]
    more: int
    line_id: int


class VoteIndex:
    """What the vote logs say, indexed for the rules."""

    def __init__(self) -> None:
        self.initial_size = 0  # the initial number of members; 0 if no log has it
        self.member_lists: dict[int, Voters] = {}  # by the first round that they vote on
        self._changes: list[int] = []  # the keys of `member_lists`, sorted
        self.ballots: dict[int, tuple[LoggedBallot, ...]] = {}  # by round
        self.ballots_by_offset: dict[int, list[LoggedBallot]] = {}
        self.votes: dict[tuple[int, str], int] = {}  # by (round, digest): the nodes, as a bit set
        self.implied_votes: dict[int, list[ImpliedVote]] = {}  # by round
        self.decided: dict[int, tuple[str, ...]] = {}  # by round: the different digests
        self.grants: dict[GrantKey, LoggedGrant] = {}
        self.leaders: dict[int, int] = {}  # by term
        self.repairs: set[tuple[int, int]] = set()  # byte ranges that a node rewrote without a grant
        self._repair_parts: set[FileRepair] = set()  # one for each `kept`, and for each `repaired` of the file
        self._additions: list[tuple[int, FileRepair]] = []  # the term, and what its leader wrote without a grant
        self._written_sizes = array("d")  # the time and the position of each `written`
        self._elected_at: dict[int, float] = {}  # by term
        self.written_size = 0  # bytes of the file that were reported as written
        self.order = LogOrderChecker()
        self.has_built_in_node = False  # a node has logged the state of its journal
        self.event_count = 0
        self.unusable: Counter[str] = Counter()  # the events that were left out, by the field that is missing or invalid
        self._turns = array("q")  # the fields of each `WrittenTurns`, one after the other

    def add(self, event: Event) -> None:
        """Add the next event of its node's log. A handler reads all its fields before it changes the index."""
        if not 0 <= event["node"] < MAX_NODES or not self.order.advance(event, self.written_size):
            return
        self.event_count += 1
        handler = _HANDLERS.get(event["event"])
        if handler is not None:
            try:
                handler(self, event)
            except _InvalidFieldError as error:
                self.event_count -= 1
                self.unusable[f"`{error}` of `{event['event']}`"] += 1

    def _on_start(self, event: Event) -> None:
        self.has_built_in_node |= "version" in event and "synced" in event
        size = _read(event, "nodes")
        last = _read(event, "last") if event.get("last") else 0
        if not 0 < size <= MAX_NODES or event.get("joins"):
            return
        self.member_lists.setdefault(last, Voters(size))
        if event.get("last") == 0:
            self.initial_size = min(self.initial_size or size, size)

    def _on_members(self, event: Event) -> None:
        """Add a list of members, which is in effect from its own round on."""
        index = _read(event, "round")
        nodes = _read(event, "voters", _parse_nodes)
        if not nodes:
            raise _InvalidFieldError("voters")
        voters = Voters(nodes.bit_count(), nodes, _read(event, "term"))
        if index not in self.member_lists or self.member_lists[index].term < voters.term:
            self.member_lists[index] = voters

    def _on_leader(self, event: Event) -> None:
        self._elected_at[_read(event, "term")] = event["ts"]

    def _on_ballot(self, event: Event) -> None:
        index = _read(event, "round")
        digest = _read(event, "digest", str)
        ballot = LoggedBallot(index, digest, *_read_numbers(event, "term", "node", "offset", "size", "count"))
        self._add_leader(ballot.term, event)
        known = self.ballots.get(index, ())
        if ballot not in known:
            self.ballots[index] = (*known, ballot)
            self.ballots_by_offset.setdefault(ballot.offset, []).append(ballot)
            self._add_votes(ballot.round, ballot.digest, 1 << ballot.leader)

    def _on_vote(self, event: Event) -> None:
        first, last = _read_numbers(event, "first", "round")
        if not event.get("ok"):
            return
        if not last - _MAX_ROUNDS_IN_BALLOT < first <= last:
            raise _InvalidFieldError("first")
        term = _read(event, "term") if first < last else 0
        self._add_votes(last, _read(event, "digest", str), 1 << event["node"])
        for index in range(first, last):
            vote = ImpliedVote(event["node"], term)
            known = self.implied_votes.setdefault(index, [])
            if vote not in known:
                known.append(vote)

    def _on_decided(self, event: Event) -> None:
        index = _read(event, "round")
        digest = _read(event, "digest", str)
        if nodes := _read(event, "votes", _parse_nodes):
            self._add_votes(index, digest, nodes)
        known = self.decided.get(index, ())
        if digest not in known:
            self.decided[index] = (*known, digest)

    def _on_grant(self, event: Event) -> None:
        term, index, attempt = _read_numbers(event, "term", "round", "attempt")
        key = term, index, attempt
        turns = _read(event, "turns", _pack_granted_turns)
        line_id = hash((event["ts"], str(event.get("mono")), str(event.get("line"))))
        turn, more = _read_numbers(event, "turn", "more")
        granted = LoggedGrant(event["node"], turn, turns, more, line_id)
        offset = turns[1]  # where the first turn starts
        self._add_leader(term, event)
        if self.grants.setdefault(key, granted) != granted:
            self.order.add_violation(f"attempt {attempt} of round {index} was granted twice in term {term}", event)
            return
        # A leader logs `written` only for the rounds that it proposed itself.
        is_own = term in [ballot.term for ballot in self.ballots.get(index, ())]
        self.order.on_grant(event, key, offset, expects_written=is_own)

    def _on_written(self, event: Event) -> None:
        index = _read(event, "round")
        position = _read(event, "position") if "position" in event else 0
        self.written_size = max(self.written_size, position)
        self._written_sizes.extend((event["ts"], position))
        self.order.on_written(event, index)

    def _on_repair(self, event: Event) -> None:
        end = _read(event, "end") if "end" in event else 0
        if event.get("changed"):
            self.repairs.add((_read(event, "start"), end))
            if "first" in event:
                self._additions.append((_read(event, "term"), _make_repair(event, _read(event, "first"))))
        self.written_size = max(self.written_size, end)
        self.order.on_written(event, inf)

    def _on_repaired(self, event: Event) -> None:
        if _read(event, "part", str) == "file":
            self._repair_parts.add(_make_repair(event, _read(event, "start")))

    def _on_kept(self, event: Event) -> None:
        kept = printable_text(_read(event, "file", lambda name: str(name).encode()))
        self._repair_parts.add(_make_repair(event, _read(event, "start"), kept))

    def _on_turn(self, event: Event) -> None:
        term, index, attempt = _read_numbers(event, "term", "round", "attempt")
        numbers: list[int] = []
        try:
            for turn, start, end in event["turns"]:
                numbers += event["node"], term, index, attempt, int(turn), int(start), int(end)
            self._turns.fromlist(numbers)  # all of them, or none
        except _INVALID_VALUE as error:
            raise _InvalidFieldError("turns") from error
        if not numbers:
            raise _InvalidFieldError("turns")
        self.order.on_turn(event, (term, index, attempt), offset=numbers[-2])

    def _add_leader(self, term: int, event: Event) -> None:
        leader = self.leaders.setdefault(term, event["node"])
        if leader != event["node"]:
            self.order.add_violation(f"nodes {leader} and {event['node']} both led term {term}", event)

    def _add_votes(self, index: int, digest: str, nodes: int) -> None:
        key = (index, digest)
        self.votes[key] = self.votes.get(key, 0) | nodes

    # --- queries ---

    def voters_at(self, index: int) -> Voters | None:
        """Return who votes on a round, by the latest line about the members; None if there is no such line."""
        if len(self._changes) != len(self.member_lists):
            self._changes = sorted(self.member_lists)
        if not self._changes:
            return None
        position = max(0, bisect_right(self._changes, index) - 1)
        return self.member_lists[self._changes[position]]

    def list_file_repairs(self) -> tuple[FileRepair, ...]:
        """Return the repairs of the file, oldest first. A node logs a repair in parts, which follow each other at once."""
        repairs: list[FileRepair] = []
        previous = None
        parts = self._repair_parts.union(part for term, part in self._additions if self._was_written_before(term, part.start))
        for part in sorted(parts, key=lambda part: (part.node, part.ts, not part.kept)):
            is_next_part = previous and previous.node == part.node and part.ts - previous.ts < _MAX_SECONDS_BETWEEN_PARTS
            if previous and is_next_part and (previous.kept or part.start >= previous.end):
                first = repairs.pop()
                start = part.start if first is previous and first.kept else first.start  # more is kept than was wrong
                repairs.append(replace(first, start=start, end=max(first.end, part.end), kept=first.kept or part.kept))
            else:
                repairs.append(part)
            previous = part
        return tuple(sorted(repairs, key=lambda repair: repair.ts))

    def _was_written_before(self, term: int, offset: int) -> bool:
        """Return whether this byte was logged as written before a term had its leader, which may not have known that."""
        elected_at = self._elected_at.get(term, -inf)
        sizes = zip(self._written_sizes[::2], self._written_sizes[1::2], strict=True)
        return any(ts < elected_at and offset < size for ts, size in sizes)

    def count_votes(self) -> Counter[int]:
        """Return for each round the largest number of voters that voted for the same content. Learners do not count."""
        counts = Counter[int]()
        for (index, _), nodes in self.votes.items():
            if voters := self.voters_at(index):
                counts[index] = max(counts[index], (nodes & voters.nodes).bit_count())
        for index, ranged in self.implied_votes.items():  # in one term, all votes for a round are for the same content
            if voters := self.voters_at(index):
                by_term = Counter(vote.term for vote in ranged if voters.nodes >> vote.node & 1)
                counts[index] = max([counts[index], *by_term.values()])
        return counts

    def written_turns(self) -> Iterator[WrittenTurns]:
        """Yield what was written, in the order of the logs. A line that was read twice appears twice."""
        # `zip` over one repeated iterator cuts the flat array into rows.
        columns = [iter(self._turns)] * len(WrittenTurns._fields)
        return map(WrittenTurns._make, zip(*columns, strict=True))

    def events_for_round(self, index: int) -> Iterator[Mapping[str, Any]]:
        """Yield what the logs say about one round, as short events."""
        voters = self.voters_at(index)
        for ballot in self.ballots.get(index, ()):
            yield {"event": "ballot", **ballot._asdict()}
            yes = nodes_in_bit_set(self.votes.get((index, ballot.digest), 0))
            decided = ballot.digest in self.decided.get(index, ())
            votes = {"yes": yes, "of": voters.size if voters else None, "decided": decided}
            yield {"event": "votes", "round": index, "digest": ballot.digest, **votes}
        for vote in self.implied_votes.get(index, ()):
            yield {"event": "vote", "round": index, **vote._asdict()}
        for turns in dict.fromkeys(turns for turns in self.written_turns() if turns.round == index):
            yield {"event": "turn", **turns._asdict()}


_HANDLERS = {name.removeprefix("_on_"): handler for name, handler in vars(VoteIndex).items() if name.startswith("_on_")}


class _InvalidFieldError(Exception):
    """The named field of an event is missing or invalid. Any other error of a handler is a bug of the checker."""


def _read(event: Event, name: str, parse: Callable[[Any], Any] = int) -> Any:
    """Return a field of an event. Raises: _InvalidFieldError."""
    try:
        return parse(event[name])
    except _INVALID_VALUE as error:
        raise _InvalidFieldError(name) from error


def _read_numbers(event: Event, *names: str) -> list[int]:
    """Return several fields as integers, which is faster than one `_read` for each. Raises: _InvalidFieldError."""
    numbers = []
    try:
        for name in names:
            numbers.append(int(event[name]))
    except _INVALID_VALUE as error:
        raise _InvalidFieldError(name) from error
    return numbers


def _parse_nodes(values: Iterable[Any]) -> int:
    """Return node ids as a bit set."""
    nodes = 0
    for value in values:
        node = int(value)
        if not 0 <= node < MAX_NODES:
            raise ValueError("no such node")
        nodes |= 1 << node
    return nodes


def _pack_granted_turns(rows: Iterable[Any]) -> array[int]:
    numbers: list[int] = []
    for owner, _, start, end in rows:
        numbers += int(owner), int(start), int(end)
    if not numbers:
        raise ValueError("no turn")
    return array("q", numbers)


def nodes_in_bit_set(bits: int) -> list[int]:
    """Return the node ids in a bit set, in ascending order."""
    return [node for node in range(bits.bit_length()) if bits >> node & 1]


def decode_event(line: bytes) -> Event | None:
    """Decode a line from its first brace on as `votelog.decode` does, but faster. Use that if it is not strict JSON."""
    json_start = line.find(b"{")
    if json_start < 0:  # a custom node may print millions of other lines
        return None
    line = line[json_start:]
    try:
        event: Event = _decode_json(line)
        is_event = event["event"] in EVENT_TYPES and isinstance(event["node"], int) and isinstance(event["ts"], (int, float))
    except KeyError, TypeError:
        return None
    except msgspec.DecodeError, UnicodeError, RecursionError:
        return votelog.decode(line)
    if is_event:
        return event
    return votelog.decode(line) if "line" in event else None  # an undeclared event must not leave a gap in the numbers


class _NewestCluster:
    """Collects the events of the newest cluster, if the logs begin with an older one (`up --fresh`).

    A node was recreated if it starts with an empty journal after it had rounds. If that is true of only a minority, they
    have lost their disks, and the cluster is the same.
    """

    def __init__(self) -> None:
        self.evidence = VoteIndex()
        self.first_round_times: dict[int, float] = {}  # by node: the time of the first of its events about a round
        self.recreated_at: dict[int, list[float]] = {}  # by node: the times at which it was recreated
        self._generation = 0

    @property
    def is_majority_recreated(self) -> bool:
        """Whether more than half of the nodes were recreated."""
        return 2 * len(self.recreated_at) > len(self.first_round_times)

    def on_start(self, event: Event) -> None:
        """Notice whether a node starts as a member of a new cluster."""
        node = event["node"]
        is_empty = event.get("last") == 0 and not event.get("recovering") and not event.get("joins")
        latest = max([self.first_round_times.get(node, inf), *self.recreated_at.get(node, ())])
        if is_empty and event["ts"] > latest:
            self.recreated_at.setdefault(node, []).append(event["ts"])
            if len(self.recreated_at[node]) > self._generation:
                self._generation += 1
                self.evidence = VoteIndex()

    def add(self, event: Event) -> None:
        """Keep an event if it belongs to the newest cluster."""
        recreated_at = self.recreated_at.get(event["node"])
        if recreated_at and len(recreated_at) == self._generation and event["ts"] >= recreated_at[-1]:
            self.evidence.add(event)


def _make_repair(event: Event, start: int, kept: str = "") -> FileRepair:
    if not 0 <= event["ts"] < _MAX_TIME:
        raise _InvalidFieldError("ts")
    return FileRepair(event["ts"], event["node"], start, _read(event, "end"), kept)


def load_votes(lines: Iterable[bytes]) -> VoteIndex:
    """Read vote logs, whole or in parts, in any order and any number of times.

    What `docker compose logs` puts before a line is skipped, and so is any line that is not an event.
    """
    evidence = VoteIndex()
    newest = _NewestCluster()
    for event in filter(None, map(decode_event, lines)):
        if event["event"] == "start":
            check_format(f"The vote log of node {event['node']}", event.get("version"), votelog.VERSION)
            newest.on_start(event)
        elif event["node"] not in newest.first_round_times and "round" in event:
            newest.first_round_times[event["node"]] = event["ts"]
        evidence.add(event)
        if newest.recreated_at:
            newest.add(event)
    return newest.evidence if newest.is_majority_recreated else evidence
