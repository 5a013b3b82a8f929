"""A small fake cluster that produces consistent vote logs (as `protocol.events` defines them), histories and a shared file.

It runs no protocol: a test scripts it by calling `round`, `kill`, `elect` and so on. Time is a counter in microseconds, so the
same calls give the same bytes. Each node's wall clock can be off by its `skew`, in seconds.
"""

import contextlib
import hashlib
import json
import random
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

from node_runtime.protocol.events import EVENT_TYPES
from node_runtime.protocol.votelog import Event, encode
from tests.support.verify_builders import Row, blocks, closed_round, write_history
from votesync_cli.commands.report import compute_report
from votesync_cli.evidence.reading.finders import find_recorded_evidence
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.recording import Recording, add_histories, build_recording, read_events
from votesync_cli.views.report.model import RunReport

EPOCH = 1_700_000_000  # Unix seconds at the zero of the clock


@dataclass(slots=True)
class FakeRound:
    """A proposed round. `vote_times` has the microseconds after `start` at which each yes reached the leader, in order."""

    index: int
    digest: str
    offset: int
    size: int
    messages: dict[int, list[int]]
    turns: list[list[int]]
    start: int
    vote_times: dict[str, int]


class FakeCluster:
    """A cluster that has already elected its `leader`. `now` is the monotonic clock; `logs` has the events of each node."""

    def __init__(self, nodes: int = 5, leader: int = 0, skew: Sequence[float] = ()) -> None:
        self.nodes = nodes
        self.leader = leader
        self.skew = dict(enumerate(skew))
        self.now = 1_000_000
        self.term = 0
        self.index = 0
        self.checked_up_to = 0  # the offset from which the next leader checks the file
        self.logs: dict[int, list[Event]] = {node: [] for node in range(nodes)}
        self.terms = dict.fromkeys(self.logs, 0)
        self.last_rounds = dict.fromkeys(self.logs, 0)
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

    def log_event(
        self, node: int, event: str, *, after: int = 0, at: int = 0, term: int | None = None, **fields: object
    ) -> None:
        """Append an event to a node's log. `after` advances the clock first; `at` logs another time than now."""
        assert set(fields) <= set(EVENT_TYPES[event].own_fields), f"{event} lacks one of {set(fields)}"
        self.now += after
        mono = at or self.now
        if self.logs[node]:
            mono = max(mono, self.logs[node][-1]["mono"])
        ts = round(EPOCH + mono / 1e6 + self.skew.get(node, 0.0), 6)
        head = {"ts": ts, "mono": mono, "node": node, "event": event, "term": self.terms[node] if term is None else term}
        self.logs[node].append(head | fields)

    def log_history(self, session: str, event: str, **fields: object) -> None:
        """Append an event to a client's history."""
        begin = {"event": "begin", "session": session, "from": 1, "to": 50, "boot": "made", "ts": self.ts, "mono": self.now}
        self.histories.setdefault(session, [begin]).append({"event": event, "session": session, **fields, "mono": self.now})

    # --- nodes ---

    def start(self, node: int) -> None:
        """Start a node with the rounds that its journal holds."""
        self.alive.add(node)
        if self.term:
            self.now += 200
        self.log_event(
            node, "start", version=1, cluster="made", nodes=self.nodes, pid=1, last=self.last_rounds[node], writer="turns"
        )
        if self.leader in self.alive and self.terms[node] < self.term:
            self.terms[node] = self.term
            self.log_event(node, "follow", after=100, leader=self.leader)

    def kill(self, node: int) -> None:
        """Kill a node as SIGKILL does: it logs nothing more, and the others log that their links to it are down."""
        self.alive.discard(node)
        for peer in sorted(self.alive):
            self.log_event(peer, "peer_down", after=200, peer=node, reason="connection lost")

    def elect(self, winner: int) -> None:
        """Let a running node win the next term, decide a no-op, and check the file."""
        self.term += 1
        if self.leader in self.alive - {winner}:
            self.log_event(self.leader, "step_down", reason=f"node {winner} is in term {self.term}")
        self.log_event(winner, "election", pre=True)
        self.leader = winner
        voters = sorted(self.alive - {winner})
        self.terms |= dict.fromkeys(self.alive, self.term)
        self.log_event(winner, "election", pre=False)
        for node in voters:
            self.log_event(node, "voted", after=300, candidate=winner)
        self.log_event(winner, "leader", votes=sorted([winner, *voters[: self.nodes // 2]]), took_us=300 * self.nodes)
        for node in voters:
            self.log_event(node, "follow", after=100, leader=winner)
        self.index += 1  # the no-op, which is not logged
        self.log_event(winner, "repair", start=self.checked_up_to, end=len(self.file), changed=0)
        self.checked_up_to = len(self.file)

    def fault(self, node: int, kind: str, us: int) -> None:
        """Inject a fault on a node's links, and heal it `us` microseconds later. Nothing happens in between."""
        self.log_event(node, "fault", fault=kind, detail={"id": 1, "kind": kind, "from": [node], "to": [0], "amount": 0.0})
        self.log_event(node, "heal", after=us, fault=kind)

    @contextlib.contextmanager
    def clock_ahead(self, node: int, left_ms: int | None = None) -> Iterator[None]:
        """Set a node's clock an hour ahead until the end of the block, as `fault skew` does."""
        self.skew[node] = 3600.0
        self.log_event(
            node, "fault", after=200, fault="skew", detail={"kind": "skew", "amount": 3_600_000.0, "left_ms": left_ms}
        )
        yield
        self.skew[node] = 0.0
        self.log_event(node, "heal", after=200, fault="skew")

    # --- the stages of a round ---

    def send(self, node: int) -> Row:
        """Let the client of a node send its next message, and return that message."""
        self.now += 1000
        session = str(node)
        time = EPOCH * 10**6 + self.now
        seq = self._seqs[session] = self._seqs.get(session, 0) + 1
        self.log_history(session, "invoke", seq=seq, time=time, text=str(seq), node=node)
        return node, session, time, str(seq)

    def propose(self, rows: Sequence[Row] = (), *, logged: bool = True) -> FakeRound:
        """Let the leader propose these messages, or by default a few new ones from random nodes."""
        if not rows:
            senders = self._random.sample(range(self.nodes), self._random.randint(1, self.nodes))
            rows = [self.send(node) for node in senders for _ in range(self._random.randint(1, 3))]
        data = closed_round(*rows)
        offset = len(self.file)
        turns = []  # [owner, messages, start, end]
        messages = {}  # [count, earliest time] by node
        for node, run in groupby(rows, key=lambda row: row[0]):
            node_rows = list(run)
            start = turns[-1][3] if turns else offset
            turns.append([node, len(node_rows), start, start + len(blocks(*node_rows))])
            messages.setdefault(node, [0, node_rows[0][2]])[0] += len(node_rows)
        self.file += data
        turns[-1][3] = len(self.file)
        self.index += 1
        self.now += 2000
        digest = hashlib.blake2b(data, digest_size=8).hexdigest()
        if logged:
            content = {"count": len(rows), "offset": offset, "size": len(data), "messages": messages}
            self.log_event(self.leader, "ballot", at=self.now + 900, round=self.index, digest=digest, **content)
            self.last_rounds[self.leader] = self.index
        return FakeRound(self.index, digest, offset, len(data), messages, turns, self.now, {str(self.leader): 900})

    def vote(self, proposal: FakeRound, silent: Collection[int] = (), no: Collection[int] = ()) -> None:
        """Let the running followers vote. One that has missed rounds votes on all of them at once."""
        for node in sorted(self.alive - {self.leader, *silent}):
            if node in no:
                self.log_event(
                    node, "vote", after=500, first=proposal.index, round=proposal.index, digest="", ok=False, reason="session"
                )
                continue
            rounds = {
                "first": min(self.last_rounds[node] + 1, proposal.index),
                "round": proposal.index,
                "digest": proposal.digest,
            }
            self.log_event(node, "vote", after=500, **rounds, ok=True, reason="yes", persist_us=300)
            self.last_rounds[node] = proposal.index
            proposal.vote_times[str(node)] = self.now - proposal.start + 200

    def decide(self, proposal: FakeRound) -> None:
        """Let the leader decide the round with the smallest possible majority."""
        votes = dict(list(proposal.vote_times.items())[: self.nodes // 2 + 1])
        us = max(votes.values())
        self.log_event(
            self.leader,
            "decided",
            at=proposal.start + us,
            round=proposal.index,
            digest=proposal.digest,
            votes=votes,
            quorum_us=us,
        )
        self.now = max(self.now, proposal.start + max(proposal.vote_times.values())) + 100

    def write(self, proposal: FakeRound, stalls: int | None = None) -> None:
        """Let the nodes write their turns. The turn of node `stalls` times out, and the leader then writes the rest."""
        in_round = {"round": proposal.index}
        end = proposal.offset + proposal.size
        absent = [turn[0] for turn in proposal.turns if turn[0] not in self.alive]
        self.log_event(
            self.leader, "grant", **in_round, turn=0, attempt=0, turns=proposal.turns, more=0, absent=absent, reason=""
        )
        for number, (owner, _, start, turn_end) in enumerate(proposal.turns):
            if owner == stalls != self.leader:
                self.log_event(self.leader, "timeout", after=250_000, **in_round, turn=number, writer=owner, waited_us=250_000)
                rest = {"turns": proposal.turns[number:], "absent": sorted({*self.logs} - {self.leader})}
                self.log_event(self.leader, "grant", **in_round, turn=number, attempt=1, **rest, more=0, reason="timeout")
                self.log_event(
                    self.leader, "turn", after=400, **in_round, attempt=1, turns=[[number, start, end]], position=end
                )
                break
            writer = self.leader if owner in absent else owner
            self.log_event(
                writer, "turn", after=400, **in_round, attempt=0, turns=[[number, start, turn_end]], position=turn_end
            )
        late = dict(list(proposal.vote_times.items())[self.nodes // 2 + 1 :])
        self.log_event(
            self.leader, "written", after=200, **in_round, position=end, late=late, took_us=self.now + 200 - proposal.start
        )
        self.checked_up_to = end

    # --- whole rounds ---

    def run_overlapping_rounds(
        self, rounds: int = 1, rows: Sequence[Row] = (), *, stalls: int | None = None, **vote_options
    ) -> list[FakeRound]:
        """Run several rounds at once: all are proposed, then all are decided, then all are written."""
        proposals = [self.propose(rows) for _ in range(rounds)]
        for proposal in proposals:
            self.vote(proposal, **vote_options)
            self.decide(proposal)
        for proposal in proposals:
            self.write(proposal, stalls)
        return proposals

    def round(self, *messages: int | Row, **options) -> int:
        """Run and acknowledge one round, and return its number.

        Each argument is a message that was sent before, or a node whose client sends one now.
        """
        rows = [self.send(message) if isinstance(message, int) else message for message in messages]
        (proposal,) = self.run_overlapping_rounds(1, rows, **options)
        for _, session, _, text in rows:
            self.now += 150
            self.log_history(session, "ok", seq=int(text), round=proposal.index, offset=proposal.offset)
        return proposal.index

    def kill_leader_mid_round(self, *, decided: bool, logged: bool = True) -> None:
        """Kill the leader after it has proposed a round, and before it is written. `logged`: the ballot is in its log."""
        proposal = self.propose(logged=logged)
        self.vote(proposal)
        if decided:
            self.decide(proposal)
        self.kill(self.leader)

    def propose_lost_rounds(self, rounds: int = 1, rows: Sequence[Row] = ()) -> None:
        """Let the leader propose rounds that reach no other node. The next leader decides others instead."""
        index = self.index
        file = self.file[:]
        last_round = self.last_rounds[self.leader]
        for _ in range(rounds):
            self.propose(rows)
        self.index = index
        self.file = file
        self.last_rounds[self.leader] = last_round
        self.now += 1000

    # --- the evidence ---

    def merged_events(self) -> list[Event]:
        """Return all logs in the order in which the events happened."""
        return sorted((event for log in self.logs.values() for event in log), key=lambda event: (event["mono"], event["node"]))

    def log_lines(self, node: int) -> list[str]:
        """Return a node's log as it prints it."""
        return [encode(event).decode() for event in self.logs[node]]

    def recording(self) -> Recording:
        """Return the whole run, decoded."""
        recording = build_recording(read_events(line for node in self.logs for line in self.log_lines(node)))
        add_histories(recording, self.history_lines())
        return recording

    def history_lines(self) -> list[list[bytes]]:
        """Return the lines of each client's history."""
        return [[json.dumps(line).encode() for line in lines] for lines in self.histories.values()]

    def index_votes(self) -> VoteLogIndex:
        """Return the vote logs, indexed."""
        return VoteLogIndex(line for node in self.logs for line in self.log_lines(node))

    def file_lines(self) -> list[bytes]:
        """Return the lines of the shared file."""
        return bytes(self.file).splitlines(keepends=True)

    def write_run(self, directory: Path) -> Path:
        """Write the evidence to a directory in the layout of a recorded run, and return the directory."""
        (directory / "votes").mkdir(parents=True)
        (directory / "history").mkdir(exist_ok=True)
        for node, log in self.logs.items():
            (directory / "votes" / f"cluster_sync_{node + 1}.log").write_bytes(b"".join(map(encode, log)))
        for session, lines in self.histories.items():
            write_history(directory / "history" / f"client_{session}.jsonl", lines)
        (directory / "output.txt").write_bytes(self.file)
        return directory

    def report(self, directory: Path) -> RunReport:
        """Return the report with all evidence but the journals, made by the command's own code."""
        with contextlib.chdir(run := self.write_run(directory / "made")):
            return compute_report(find_recorded_evidence(run))


def sample_run() -> FakeCluster:
    """Return a run with a bit of everything: normal rounds, a rejection, a fault, a stalled turn and an election."""
    maker = FakeCluster()
    maker.round(1, 0, 3)
    maker.round(0, 4, no={2})
    maker.last_rounds[2] = maker.index  # so that its next vote is not on this round, too
    maker.fault(3, "cut", 20_000)
    maker.round(3, 1, stalls=3)
    maker.elect(2)
    maker.round(2)
    return maker


def disordered_sample_run() -> FakeCluster:
    """Return `sample_run` with the two blocks of round 3 swapped, which are lines 8 to 11 of the file."""
    maker = sample_run()
    lines = maker.file_lines()
    maker.file[:] = b"".join([*lines[:7], *lines[9:11], *lines[7:9], *lines[11:]])
    return maker


def verdict_rows(line: int, **fields: object) -> list[dict]:
    """Return what `verify --json` prints if this line of the file is out of order."""
    counterexample = {"what": "its time is less", "places": [{"line": line, "text": "Container 3 "}], "votes": []}
    failed = {"rule": "order", "status": "FAIL", "detail": "", "counterexample": counterexample, **fields}
    return [failed, {"rule": "framing", "status": "PASS", "detail": ""}, {"verdict": "FAIL"}]
