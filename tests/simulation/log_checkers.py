"""Checkers of terms, votes, logs and journals."""

import hashlib
from typing import TYPE_CHECKING, Any

from node_runtime.core.sessions import IdleSessions
from node_runtime.protocol.messages import Ballot, NodeId, PeerMessage, Round, VoteReply, VoteRequest
from tests.simulation.checkers import Checker, Violation

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World


class OneLeaderATerm(Checker):
    """Invariants 2 and 6: no term has two leaders, nor the same one twice over a restart; only the leader sends ballots."""

    def __init__(self) -> None:
        self.leaders: dict[int, tuple[NodeId, int]] = {}

    def on_trace(self, world: World, node: SimNode, event: dict[str, Any]) -> None:
        if event["event"] == "leader":
            self._record_leader(event["term"], node)

    def on_send(self, world: World, node: SimNode, receiver: NodeId, message: PeerMessage) -> None:
        if isinstance(message, Ballot):
            self._record_leader(message.term, node)

    def _record_leader(self, term: int, node: SimNode) -> None:
        leader = self.leaders.setdefault(term, (node.id, node.starts))
        if leader != (node.id, node.starts):
            raise Violation(self, f"term {term} is led by {leader} and by {(node.id, node.starts)} (node, start)")


class OneVoteATerm(Checker):
    """Across restarts, terms never fall, a vote in a term never changes, and both are on disk (invariants 1, 2, 5)."""

    def __init__(self) -> None:
        self.terms: dict[NodeId, int] = {}
        self.votes: dict[tuple[NodeId, int], NodeId] = {}

    def on_send(self, world: World, node: SimNode, receiver: NodeId, message: PeerMessage) -> None:
        if not isinstance(message, VoteRequest | VoteReply | Ballot) or (isinstance(message, VoteRequest) and message.pre):
            return  # a reply for an older term may follow a vote of a newer one in the same step
        if message.term < self.terms.get(node.id, 0):
            raise Violation(self, f"the term of node {node.id} fell from {self.terms[node.id]} to {message.term}")
        self.terms[node.id] = message.term
        if isinstance(message, VoteRequest):
            self._record_vote(node.id, message.term, node.id)
        elif isinstance(message, VoteReply) and message.granted and not message.pre:
            self._record_vote(node.id, message.requested_term, receiver)
        stored = node.journal.state
        if stored.term < message.term:
            raise Violation(self, f"node {node.id} speaks in term {message.term}, but its disk says {stored.term}")

    def on_lost(self, world: World, node: SimNode) -> None:
        """Forget the node's terms and votes: with another journal it is another voter (invariant 76)."""
        self.terms.pop(node.id, None)
        self.votes = {key: vote for key, vote in self.votes.items() if key[0] != node.id}

    def on_boot(self, world: World, node: SimNode, before: dict[int, bytes]) -> None:
        state = node.state
        announced_term = self.terms.get(node.id, 0)
        vote = self.votes.get((node.id, state.term))
        if state.term < announced_term or (vote is not None and vote != state.voted_for):
            now = f"term {state.term}, vote {state.voted_for}"
            raise Violation(self, f"node {node.id} has forgotten: {now} after term {announced_term}, vote {vote}")

    def _record_vote(self, voter: NodeId, term: int, candidate: NodeId) -> None:
        before = self.votes.setdefault((voter, term), candidate)
        if before != candidate:
            raise Violation(self, f"node {voter} voted for {before} and for {candidate} in term {term}")


class LogMatching(Checker):
    """Raft's Log Matching: across all journals and all time, (index, term) identifies one round (invariant 16)."""

    def __init__(self) -> None:
        self.known: dict[tuple[int, int], bytes] = {}

    def on_durable(self, world: World, node: SimNode, rounds: list[Round]) -> None:
        for round_ in rounds:
            if self.known.setdefault((round_.index, round_.term), round_.digest) != round_.digest:
                raise Violation(self, f"there are two rounds {round_.index} of term {round_.term}")


class LeaderCompleteness(Checker):
    """Raft 5.4: a leader's log holds every round that was decided in an earlier term."""

    def on_trace(self, world: World, node: SimNode, event: dict[str, Any]) -> None:
        if event["event"] != "leader":
            return
        log = node.state.log
        truth = world.truth
        decided = sum(term < event["term"] for term in truth.terms)
        if log.last.index < decided or (decided and log.round(decided).digest != truth.rounds[decided - 1].digest):
            raise Violation(self, f"node {node.id} leads term {event['term']} without decided round {decided}")


class MajorityHolds(Checker):
    """When a round is first decided, a majority of the voters has had it on disk (promise 1, invariants 8, 9, 18 and 77).

    A vote may be in flight while its voter loses the round to corruption. That voter detects the loss (DurableStays) and
    votes for no candidate (RecoveringIsSilent), so its vote still counts.
    """

    def __init__(self) -> None:
        self.seen = 0
        self.lost_rounds: dict[NodeId, dict[int, bytes]] = {}

    def on_boot(self, world: World, node: SimNode, before: dict[int, bytes]) -> None:
        if node.rot and node.state.recovering:
            self.lost_rounds.setdefault(node.id, {}).update(before)

    def on_lost(self, world: World, node: SimNode) -> None:
        """Keep counting the lost rounds: votes for them may be in flight, and the new journal does not vote in their stead."""
        self.lost_rounds.setdefault(node.id, {}).update(node.lost)

    def on_decided(self, world: World, node: SimNode, round_: Round) -> None:
        if round_.index <= self.seen:
            return
        self.seen = round_.index
        voters = world.truth.voters(world, round_.index)
        holders = []
        for voter in voters:
            durable = world.nodes[voter].durable.get(round_.index)
            lost = self.lost_rounds.get(voter, {}).get(round_.index)
            if round_.digest in (durable, lost):
                holders.append(voter)
        if len(holders) * 2 <= len(voters):
            raise Violation(self, f"round {round_.index} was decided with only {holders} holding it on disk")


class DurableStays(Checker):
    """Durable rounds survive any restart, and a node that lost some to corruption detects it (invariants 15, 20 to 25)."""

    def on_boot(self, world: World, node: SimNode, before: dict[int, bytes]) -> None:
        gone = [index for index, digest in before.items() if node.durable.get(index) != digest]
        if not gone:
            return
        if not node.rot:
            raise Violation(self, f"node {node.id} had round {min(gone)} on disk and starts without it")
        if not node.state.recovering:
            raise Violation(self, f"node {node.id} lost round {min(gone)} to rot and does not know it")


class RecoveringIsSilent(Checker):
    """Invariant 21: a node that lost rounds gives no vote and asks for none."""

    def on_send(self, world: World, node: SimNode, receiver: NodeId, message: PeerMessage) -> None:
        votes = isinstance(message, VoteRequest) or (isinstance(message, VoteReply) and message.granted)
        if votes and node.state.recovering:
            raise Violation(self, f"node {node.id} takes part in an election while it is recovering")


class CheckpointsAreTrue(Checker):
    """Checkpoints match on all nodes and cover only decided rounds; compacted data is on disk (invariants 90, 91, 93)."""

    def __init__(self) -> None:
        self.contents: dict[int, bytes] = {}

    def on_trace(self, world, node, event):
        if event["event"] == "checkpoint":
            file = node.journal.checkpoints.files[event["last"]]
            content = node.disk.content(file.path)
            if event["last"] not in self.contents:
                self._compare(world.truth, file.checkpoint, IdleSessions([content[file.sessions.start : file.sessions.stop]]))
            if self.contents.setdefault(event["last"], content) != content:
                raise Violation(self, f"node {node.id} has made another checkpoint of round {event['last']}")
        elif event["event"] in ("compacted", "installed") and not world.file_was_cut:
            end = event["position"]
            if world.stored(0, end, node.id) != world.truth.file[:end]:
                raise Violation(self, f"node {node.id} has neither round {event['last']} nor a durable copy of the file")

    def _compare(self, truth, checkpoint, sessions):
        index = checkpoint.round.index
        byte_range = checkpoint.hashed_range(checkpoint.range_count - 1)
        positions = {session: [seq, placed.round] for (session, seq), placed in truth.placed.items() if placed.round <= index}
        facts = {
            "round": [checkpoint.round.digest] == [round_.digest for round_ in truth.rounds[index - 1 : index]],
            "hash": byte_range.sha256 == hashlib.sha256(truth.file[byte_range.start : checkpoint.round.end]).digest(),
            "members": [(change.index, change.members) for change in checkpoint.changes]
            == [change for change in truth.lists if change[0] <= index],
            "sessions": len(sessions) == len(positions)
            and all(list(sessions.positions_of(name)) == position for name, position in positions.items()),
        }
        if not all(facts.values()):
            raise Violation(self, f"the checkpoint of round {index} is not what was decided: {facts}")


def log_checkers() -> list[Checker]:
    """Return the checkers of this module."""
    return [
        OneLeaderATerm(),
        OneVoteATerm(),
        LogMatching(),
        LeaderCompleteness(),
        MajorityHolds(),
        DurableStays(),
        RecoveringIsSilent(),
        CheckpointsAreTrue(),
    ]
