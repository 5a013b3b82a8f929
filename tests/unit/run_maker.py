"""A small fictitious cluster: consistent vote logs, exactly as `votelog.EVENTS` defines them, histories and a shared file.

It decides nothing: a test calls `round`, `burst`, `kill`, `elect` and so on. Time is a counter in microseconds, so the same
calls give the same bytes. Each node's wall clock may be wrong (`skew`, in seconds), as clocks are.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import random
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

from node_runtime.protocol.votelog import EVENTS, Event, encode
from tests.unit.verify.verify_maker import Row, blocks, closed, write_history
from votesync_cli.commands.report import report_on
from votesync_cli.insight.report.model import RunReport
from votesync_cli.runs.case import Case
from votesync_cli.votes.log_index import VoteLogIndex
from votesync_cli.votes.recording import Recording, read_recording

EPOCH = 1_700_000_000  # Unix seconds at the zero of the clock


@dataclass(slots=True)
class Made:
    """One round. `came` says how long after its `start` the leader had each yes, in that order."""

    index: int
    digest: str
    offset: int
    size: int
    messages: dict[int, list[int]]
    turns: list[list[int]]
    start: int
    came: dict[str, int]


class RunMaker:
    """The cluster, which has elected its `leader`. `now` is the monotonic clock, and `logs` what each node wrote."""

    def __init__(self, nodes: int = 5, leader: int = 0, skew: Sequence[float] = ()) -> None:
        self.nodes, self.leader, self.skew = nodes, leader, dict(enumerate(skew))
        self.now, self.term, self.index, self.inherited = 1_000_000, 0, 0, 0
        self.logs: dict[int, list[Event]] = {node: [] for node in range(nodes)}
        self.terms, self.last = dict.fromkeys(self.logs, 0), dict.fromkeys(self.logs, 0)
        self.alive: set[int] = set()
        self.histories: dict[str, list[dict]] = {}
        self.file = bytearray()
        self._seqs: dict[str, int] = {}
        self._random = random.Random(1)
        for node in range(nodes):
            self.start(node)
        self.elect(leader)

    @property
    def ts(self) -> float:
        """The true time in Unix seconds."""
        return EPOCH + self.now / 1e6

    def say(self, node: int, event: str, *, after: int = 0, at: int = 0, term: int | None = None, **fields: object) -> None:
        """One event in a node's log, `after` some time has passed, or `at` another time than now."""
        assert set(fields) <= set(EVENTS[event]), f"{event} has no field {set(fields) - set(EVENTS[event])}"
        self.now += after
        mono = max([at or self.now, *(last["mono"] for last in self.logs[node][-1:])])
        ts = round(EPOCH + mono / 1e6 + self.skew.get(node, 0.0), 6)
        head = {"ts": ts, "mono": mono, "node": node, "event": event, "term": self.terms[node] if term is None else term}
        self.logs[node].append(head | fields)

    def note(self, session: str, event: str, **fields: object) -> None:
        """One line of a client's history."""
        begin = {"event": "begin", "session": session, "from": 1, "to": 50, "boot": "made", "ts": self.ts, "mono": self.now}
        self.histories.setdefault(session, [begin]).append({"event": event, "session": session, **fields, "mono": self.now})

    # --- nodes ---

    def start(self, node: int) -> None:
        """A node comes up with what its journal holds."""
        self.alive.add(node)
        self.now += 200 if self.term else 0
        self.say(node, "start", version=1, cluster="made", nodes=self.nodes, pid=1, last=self.last[node], writer="turns")
        if self.leader in self.alive and self.terms[node] < self.term:
            self.terms[node] = self.term
            self.say(node, "follow", after=100, leader=self.leader)

    def kill(self, node: int) -> None:
        """SIGKILL: the node says nothing more, the others lose it."""
        self.alive.discard(node)
        for peer in sorted(self.alive):
            self.say(peer, "peer_down", after=200, peer=node, reason="connection lost")

    def elect(self, winner: int) -> None:
        """Somebody that is up wins the next term, decides a no-op, and compares the file up to what it inherited."""
        self.term += 1
        if self.leader in self.alive - {winner}:
            self.say(self.leader, "step_down", reason=f"node {winner} is in term {self.term}")
        self.say(winner, "election", pre=True)
        self.leader, voters = winner, sorted(self.alive - {winner})
        self.terms |= dict.fromkeys(self.alive, self.term)
        self.say(winner, "election", pre=False)
        for node in voters:
            self.say(node, "voted", after=300, candidate=winner)
        self.say(winner, "leader", votes=sorted([winner, *voters[: self.nodes // 2]]), took_us=300 * self.nodes)
        for node in voters:
            self.say(node, "follow", after=100, leader=winner)
        self.index += 1  # the no-op, which is not logged
        self.say(winner, "repair", start=self.inherited, end=len(self.file), changed=0)
        self.inherited = len(self.file)

    def fault(self, node: int, kind: str, us: int) -> None:
        """A fault on a node's links for a while, in which nothing else happens."""
        self.say(node, "fault", fault=kind, detail={"id": 1, "kind": kind, "from": [node], "to": [0], "amount": 0.0})
        self.say(node, "heal", after=us, fault=kind)

    @contextlib.contextmanager
    def clock_ahead(self, node: int, left_ms: int | None = None) -> Iterator[None]:
        """`fault skew` sets a node's clock an hour ahead until the end of the block."""
        self.skew[node] = 3600.0
        self.say(node, "fault", after=200, fault="skew", detail={"kind": "skew", "amount": 3_600_000.0, "left_ms": left_ms})
        yield
        self.skew[node] = 0.0
        self.say(node, "heal", after=200, fault="skew")

    # --- the stages of a round ---

    def send(self, node: int) -> Row:
        """The client of a node sends its next message."""
        self.now += 1000
        session, time = str(node), EPOCH * 10**6 + self.now
        seq = self._seqs[session] = self._seqs.get(session, 0) + 1
        self.note(session, "invoke", seq=seq, time=time, text=str(seq), node=node)
        return node, session, time, str(seq)

    def propose(self, rows: Sequence[Row] = (), *, logged: bool = True) -> Made:
        """The leader proposes these messages, or else a few of a few nodes."""
        if not rows:
            senders = self._random.sample(range(self.nodes), self._random.randint(1, self.nodes))
            rows = [self.send(node) for node in senders for _ in range(self._random.randint(1, 3))]
        data, offset, turns, messages = closed(*rows), len(self.file), [], {}
        for node, run in groupby(rows, key=lambda row: row[0]):
            own, start = list(run), turns[-1][3] if turns else offset
            turns.append([node, len(own), start, start + len(blocks(*own))])
            messages.setdefault(node, [0, own[0][2]])[0] += len(own)
        self.file += data
        turns[-1][3] = len(self.file)
        self.index, self.now = self.index + 1, self.now + 2000
        digest = hashlib.blake2b(data, digest_size=8).hexdigest()
        if logged:
            content = {"count": len(rows), "offset": offset, "size": len(data), "messages": messages}
            self.say(self.leader, "ballot", at=self.now + 900, round=self.index, digest=digest, **content)
            self.last[self.leader] = self.index
        return Made(self.index, digest, offset, len(data), messages, turns, self.now, {str(self.leader): 900})

    def vote(self, made: Made, silent: Collection[int] = (), no: Collection[int] = ()) -> None:
        """The followers that are up vote. Who missed rounds takes them all at once."""
        for node in sorted(self.alive - {self.leader, *silent}):
            if node in no:
                self.say(node, "vote", after=500, first=made.index, round=made.index, digest="", ok=False, reason="session")
                continue
            rounds = {"first": min(self.last[node] + 1, made.index), "round": made.index, "digest": made.digest}
            self.say(node, "vote", after=500, **rounds, ok=True, reason="yes", persist_us=300)
            self.last[node], made.came[str(node)] = made.index, self.now - made.start + 200

    def decide(self, made: Made) -> None:
        """The leader decides with as few votes as it takes."""
        votes = dict(list(made.came.items())[: self.nodes // 2 + 1])
        us = max(votes.values())
        self.say(self.leader, "decided", at=made.start + us, round=made.index, digest=made.digest, votes=votes, quorum_us=us)
        self.now = max(self.now, made.start + max(made.came.values())) + 100

    def write(self, made: Made, stalls: int | None = None) -> None:
        """The turns; `stalls` is a writer whose turn times out, so that the leader writes the rest."""
        of, end = {"round": made.index}, made.offset + made.size
        absent = [turn[0] for turn in made.turns if turn[0] not in self.alive]
        self.say(self.leader, "grant", **of, turn=0, attempt=0, turns=made.turns, more=0, absent=absent, reason="")
        for number, (owner, _, start, upto) in enumerate(made.turns):
            if owner == stalls != self.leader:
                self.say(self.leader, "timeout", after=250_000, **of, turn=number, writer=owner, waited_us=250_000)
                rest = {"turns": made.turns[number:], "absent": sorted({*self.logs} - {self.leader})}
                self.say(self.leader, "grant", **of, turn=number, attempt=1, **rest, more=0, reason="timeout")
                self.say(self.leader, "turn", after=400, **of, attempt=1, turns=[[number, start, end]], position=end)
                break
            writer = self.leader if owner in absent else owner
            self.say(writer, "turn", after=400, **of, attempt=0, turns=[[number, start, upto]], position=upto)
        late = dict(list(made.came.items())[self.nodes // 2 + 1 :])
        self.say(self.leader, "written", after=200, **of, position=end, late=late, took_us=self.now + 200 - made.start)
        self.inherited = end

    # --- whole rounds ---

    def burst(self, rounds: int = 1, rows: Sequence[Row] = (), *, stalls: int | None = None, **voters) -> list[Made]:
        """Some rounds, all stages of them overlapping: proposed one after the other, then decided, then written."""
        made = [self.propose(rows) for _ in range(rounds)]
        for each in made:
            self.vote(each, **voters)
            self.decide(each)
        for each in made:
            self.write(each, stalls)
        return made

    def round(self, *messages: int | Row, **trouble) -> int:
        """One round, which is acknowledged: of messages that were sent before, or that the clients of these nodes send now."""
        rows = [self.send(message) if isinstance(message, int) else message for message in messages]
        (made,) = self.burst(1, rows, **trouble)
        for _, session, _, text in rows:
            self.now += 150
            self.note(session, "ok", seq=int(text), round=made.index, offset=made.offset)
        return made.index

    def die_half_way(self, *, decided: bool, logged: bool = True) -> None:
        """The leader dies with a round proposed (its ballot in its log or not), perhaps decided, not written."""
        made = self.propose(logged=logged)
        self.vote(made)
        if decided:
            self.decide(made)
        self.kill(self.leader)

    def propose_in_vain(self, rounds: int = 1, rows: Sequence[Row] = ()) -> None:
        """The leader, cut off, proposes rounds that nobody hears; the next leader decides others in their place."""
        before = self.index, self.file[:], self.last[self.leader]
        for _ in range(rounds):
            self.propose(rows)
        self.index, self.file, self.last[self.leader] = before
        self.now += 1000

    # --- the evidence ---

    def merged(self) -> list[Event]:
        """All logs in the order in which the events happened."""
        return sorted((event for log in self.logs.values() for event in log), key=lambda event: (event["mono"], event["node"]))

    def log_lines(self, node: int) -> list[str]:
        """A node's log as it prints it."""
        return [encode(event).decode() for event in self.logs[node]]

    def recording(self) -> Recording:
        """The whole run, decoded."""
        return read_recording(map(self.log_lines, self.logs), self.history_lines())

    def history_lines(self) -> list[list[bytes]]:
        """The lines of each client's history."""
        return [[json.dumps(line).encode() for line in lines] for lines in self.histories.values()]

    def index_votes(self) -> VoteLogIndex:
        """The vote logs, indexed."""
        return VoteLogIndex(line for node in self.logs for line in self.log_lines(node))

    def lines(self) -> list[bytes]:
        """The shared file's."""
        return bytes(self.file).splitlines(keepends=True)

    def keep(self, directory: Path) -> Path:
        """Write it down as a kept run."""
        (directory / "votes").mkdir(parents=True)
        (directory / "history").mkdir(exist_ok=True)
        for node, log in self.logs.items():
            (directory / "votes" / f"cluster_sync_{node + 1}.log").write_bytes(b"".join(map(encode, log)))
        for session, lines in self.histories.items():
            write_history(directory / "history" / f"client_{session}.jsonl", lines)
        (directory / "output.txt").write_bytes(self.file)
        return directory

    def report(self, directory: Path) -> RunReport:
        """The report with all evidence but the journals, made by the command's own code."""
        with contextlib.chdir(run := self.keep(directory / "made")):
            return report_on(Case.recorded(run))


def story() -> RunMaker:
    """A bit of everything: normal rounds, a rejection, a fault, a stalled turn, an election, another round."""
    maker = RunMaker()
    maker.round(1, 0, 3)
    maker.round(0, 4, no={2})
    maker.last[2] = maker.index  # so that its next vote is not on this round, too
    maker.fault(3, "cut", 20_000)
    maker.round(3, 1, stalls=3)
    maker.elect(2)
    maker.round(2)
    return maker


def disordered_story() -> RunMaker:
    """The same with the two blocks of round 3 swapped: lines 8 to 11 of the file."""
    maker = story()
    lines = maker.lines()
    maker.file[:] = b"".join([*lines[:7], *lines[9:11], *lines[7:9], *lines[11:]])
    return maker


def verdict_rows(line: int, **more: object) -> list[dict]:
    """What `verify --json` prints if this line of the file is out of order."""
    shown = {"what": "its time is less", "places": [{"line": line, "text": "Container 3 "}], "votes": []}
    failed = {"rule": "order", "status": "FAIL", "detail": "", "counterexample": shown, **more}
    return [failed, {"rule": "framing", "status": "PASS", "detail": ""}, {"verdict": "FAIL"}]
