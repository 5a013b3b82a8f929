"""The entry point of the core: `Core.step(now, inputs) -> Output`.

The result depends only on the core's state and its inputs. It uses no clock, random source, socket, file or logger, so the
daemon and the simulator can drive the same code. This module passes each input to its handler (see the tables at the end), and
then does the work that is due at the end of a step.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable
from itertools import accumulate, islice
from operator import attrgetter
from typing import Any

from node_runtime.core import compaction, damage, election, health, members, reads, replication, turns, upkeep
from node_runtime.core.intake import Intake
from node_runtime.core.log import Log
from node_runtime.core.state import (
    CoreState,
    FileCare,
    FileState,
    Follower,
    Leader,
    Limits,
    Question,
    Reads,
    Seat,
    Timing,
    Watermarks,
)
from node_runtime.core.steps import (
    AddMember,
    Asked,
    Checkpointed,
    Compared,
    Copied,
    CopyChecked,
    DamageFound,
    DamageRepaired,
    Fetched,
    FileFailed,
    FileShort,
    FileSynced,
    GoOn,
    HandOver,
    Input,
    LinkBusy,
    LinkChanged,
    LookedUp,
    Output,
    Persisted,
    Received,
    RemoveMember,
    Submitted,
    TurnDone,
)
from node_runtime.protocol.budget import share
from node_runtime.protocol.messages import (
    Ballot,
    Compacted,
    Fetch,
    Forward,
    Grant,
    HardState,
    Invite,
    Joins,
    No,
    NodeId,
    PeerMessage,
    Piece,
    Policy,
    ReadReply,
    ReadRequest,
    TakeOver,
    TurnRefused,
    Vote,
    VoteReply,
    VoteRequest,
    Written,
)

# The limits of one `Forward` message.
FORWARD_MESSAGES = 4096
FORWARD_BYTES = 256 * 1024

_block_of = attrgetter("block")


class Core:
    """The consensus state machine of one node. Call `step` with the inputs, then carry out its output in order."""

    def __init__(
        self,
        me: NodeId,
        nodes: Iterable[NodeId],
        policy: Policy,
        timing: Timing,
        hard: HardState,
        log: Log,
        draw: Callable[[int, int], int],
        now: int,
        *,
        seat: Seat,
        limits: Limits,
        synced: int = 0,
        copied: int | None = None,
        queue_messages: int = 8192,
    ) -> None:
        """Start as a follower, from the term, vote and log that were read from disk.

        `nodes` are the initial members. `random_int(low, high)` returns a random integer. For `synced` and `copied`, see
        `Watermarks.at_start`.
        """
        self.state = CoreState(
            me=me,
            first=tuple(sorted(nodes)),
            policy=policy,
            has_copy=copied is not None,
            timing=timing,
            limits=limits,
            draw=draw,
            term=hard.term,
            voted_for=hard.voted_for,
            recovering=hard.recovering,
            role=Follower(now + draw(timing.election_min // 2, timing.election_max // 2)),
            seat=seat,
            log=log,
            upto=Watermarks.at_start(log, synced, copied),
            file=FileCare(now + timing.sync_every),
            intake=Intake(queue_messages, log, timing.retry, timing.ack_timeout),
            reads=Reads(number=now),
            now=now,
        )

    def step(self, now: int, inputs: Iterable[Input]) -> Output:
        """Process a batch of inputs at tick `now`, and return everything that the driver has to do."""
        core = self.state
        core.now = max(core.now, now)
        core.out = out = Output()

        # Inputs come before timers, so that a node that was paused learns the current term before it acts (invariant 49).
        for item in inputs:
            _HANDLERS[type(item)](core, item)

        # This runs for every step, so each condition is tested here instead of in the function that it guards.
        if core.election.standing is not None or core.writer.early_grant is not None:
            _run_deferred_work(core)
        if core.now >= core.role.deadline:
            _on_deadline(core)
        if core.intake.count and core.now >= core.intake.due:
            _check_intake(core)
        if core.intake.outbox:
            _forward_messages(core)

        role = core.role
        has_own_reads = core.reads.waiting or core.reads.under_way or core.reads.confirmed
        has_reads = has_own_reads or (isinstance(role, Leader) and role.reads)
        if has_reads:
            reads.ask_leader(core)
        if isinstance(role, Leader):
            _run_leader(core, role)
        if core.has_copy:
            upkeep.follow(core)
        if core.upto.answered < core.upto.written:
            turns.settle(core)
        if has_reads:
            reads.answer(core)

        answers = core.intake.answers
        if answers.ready or core.now >= answers.searches.due:
            out.answers.extend(answers.take(core.now))
        if answers.searches.for_the_file:
            out.chores.extend(answers.searches.hand_over())
        if core.now >= core.compaction.due or core.log.last.end >= core.compaction.due_offset:
            _run_periodic_checks(core)
        return out

    def deadline(self) -> int:
        """Return the tick at which `step` has to be called next, even if there is no input."""
        core = self.state
        role = core.role
        if core.intake.outbox and _can_forward(core):
            return core.now
        search_at = core.intake.answers.searches.due

        if isinstance(role, Leader):
            if role.has_more:
                return core.now
            deadlines = [role.heartbeat, role.deadline, search_at]
            if role.opened is not None and replication.may_propose(core):
                deadlines.append(role.closes)
            if role.chain is not None:
                deadlines.append(role.chain.progress + core.timing.turn_timeout)
            if core.file.state is FileState.UNCHECKED and core.leads:
                deadlines.append(core.file.due)
            return min(deadlines)

        earliest = min(role.deadline + core.election.slack, search_at)
        if core.has_copy and core.file.state is FileState.UNCHECKED:
            earliest = min(earliest, core.file.due)
        if core.intake.count or core.reads:
            earliest = min(earliest, core.now + core.timing.retry)
        return earliest


def _run_periodic_checks(core: CoreState) -> None:
    """Run the checks that are due a few times per second."""
    compaction.look_after(core)
    health.watch_progress(core)
    if core.damage and isinstance(core.role, Leader):
        damage.hand_over_if_blocked(core, core.role)


def _run_leader(core: CoreState, role: Leader) -> None:
    """Do the leader's work at the end of a step: change members, propose rounds, grant turns and send ballots."""
    if role.is_pausing or core.now >= role.heartbeat or role.change is not None or role.successor is not None:
        replication.change_members(core, role)
    if core.now >= core.file.sync_at:
        upkeep.look_after(core)
    if role.gathering.count:
        replication.close_rounds(core, role)
    if core.upto.written < core.log.decided or core.file.state is not FileState.GOOD:
        turns.lead_on(core, role)
    replication.send_ballots(core, role)


def _on_received(core: CoreState, item: Received) -> None:
    """Check the sender and the term of a peer's message, and pass it to its handler."""
    sender, message = item
    if isinstance(message, Invite):
        # An invitation is how a node learns who the members are, so it is accepted from any node.
        members.on_invite(core, sender, message)
        return
    if sender == core.me or sender not in core.links.seats:
        return
    if core.seat.is_new and members.is_outside(core):
        return

    # Election messages have their own rules for terms: a pre-vote, for example, never changes the term.
    if isinstance(message, VoteRequest):
        election.on_request(core, sender, message)
    elif isinstance(message, VoteReply):
        election.on_reply(core, sender, message)
    elif message.term < core.term:
        _on_stale_message(core, sender, message)
    else:
        if message.term > core.term:
            election.follow(core, message.term, None, f"node {sender} is in term {message.term}")
        _PEER_HANDLERS[type(message)](core, sender, message)


def _on_stale_message(core: CoreState, sender: NodeId, message: PeerMessage) -> None:
    """Ignore a message of an older term, but reject a stale leader's ballot so that it steps down (invariants 6 and 31)."""
    if isinstance(message, Ballot):
        core.out.replies.append((sender, Vote(core.term, message.request, 0, No.STALE_TERM, core.seat.journal)))


def _on_ballot(core: CoreState, sender: NodeId, ballot: Ballot) -> None:
    """Accept the sender as the leader of this term, and vote on its ballot."""
    assert not isinstance(core.role, Leader), f"node {sender} leads term {core.term} too"
    election.follow(core, ballot.term, sender, "")
    core.out.replies.append((sender, replication.on_ballot(core, ballot)))


def _on_forward(core: CoreState, _: NodeId, forward: Forward) -> None:
    """Add forwarded messages to those that wait for the next round. A node that is not the leader drops them."""
    role = core.role
    if isinstance(role, Leader):
        role.gathering.offer(forward.messages, core.log.sessions)
        if role.opened is None and role.gathering.count:
            role.opened = core.now


def _on_submitted(core: CoreState, item: Submitted) -> None:
    """Queue a client's messages, or answer them if they are in the file already."""
    core.counters["messages"] += len(item.messages)
    written = min(core.upto.answered, core.log.decided)
    after_gap = core.intake.submit(item.messages, item.client, written, core.now)
    if after_gap:
        # This node may just be behind, so it checks with the leader before it reports a gap (invariant 57).
        core.intake.hold(after_gap)
        core.reads.waiting.append(Question(item.client, "", after_gap, core.now))


def _on_read_requested(core: CoreState, item: Asked) -> None:
    core.reads.waiting.append(Question(item.client, item.session, [], core.now))


def _on_looked_up(core: CoreState, item: LookedUp) -> None:
    core.intake.answers.searches.end(item.search, item.conflicts, is_unreadable=item.is_unreadable)


def _on_file_failed(core: CoreState, item: FileFailed) -> None:
    upkeep.on_failed(core, item.error)


def _on_file_short(core: CoreState, item: FileShort) -> None:
    if core.keeps_file:
        upkeep.check(core)


def _on_timeout_now(core: CoreState, sender: NodeId, _: TakeOver) -> None:
    """Start an election at the leader's request. Skip the pre-vote, which would fail while that leader is heard."""
    if core.role.leader == sender and members.may_stand(core) and not core.recovering:
        core.election.standing = True


def _on_link_busy(core: CoreState, item: LinkBusy) -> None:
    if item.busy:
        core.links.busy.add(item.peer)
    else:
        core.links.busy.discard(item.peer)


def _run_deferred_work(core: CoreState) -> None:
    """Do what had to wait until all inputs of this step were processed."""
    if core.election.standing is not None:
        election.stand(core, pre=False, handover=core.election.standing)
    if core.writer.early_grant is not None:
        turns.unpark(core)


def _on_deadline(core: CoreState) -> None:
    """Handle the deadline of the current role: a leader checks its quorum, and any other node starts an election."""
    role = core.role
    if isinstance(role, Leader):
        if not replication.check_quorum(core, role):
            election.follow(core, core.term, None, "no majority was heard within an election timeout")
    elif core.now >= role.deadline + core.election.slack:
        election.on_timeout(core)


def _check_intake(core: CoreState) -> None:
    """Adjust the intake's capacity to the number of members, and retry or give up its messages."""
    core.intake.most_bytes = share(len(core.peers) + 1)
    given_up = core.intake.tend(core.now)
    if given_up:
        core.trace("no_quorum", waiting=given_up)


def _forward_messages(core: CoreState) -> None:
    """Pass the outbox to the leader: all of it if that is this node, or else as much as fits into one `Forward`."""
    if not _can_forward(core):
        return
    outbox = core.intake.outbox
    leader = core.role.leader
    if leader == core.me:
        core.intake.outbox = []
        _on_forward(core, core.me, Forward(core.term, tuple(outbox)))
        return
    assert leader is not None
    sizes = map(len, map(_block_of, islice(outbox, FORWARD_MESSAGES)))
    fitting = bisect_right(list(accumulate(sizes)), FORWARD_BYTES)
    count = max(1, fitting)
    core.out.bulk.append((leader, Forward(core.term, tuple(outbox[:count]))))
    core.intake.outbox = outbox[count:]


def _can_forward(core: CoreState) -> bool:
    """Return True if a leader is known and the connection to it takes more data."""
    return core.role.leader is not None and core.role.leader not in core.links.busy


_PEER_HANDLERS: dict[type, Callable[[CoreState, NodeId, Any], None]] = {
    Ballot: _on_ballot,
    Vote: replication.on_vote,
    Forward: _on_forward,
    Grant: turns.on_grant,
    Written: turns.on_written,
    TurnRefused: turns.on_refused,
    ReadRequest: reads.on_request,
    ReadReply: reads.on_reply,
    Joins: members.on_joins,
    TakeOver: _on_timeout_now,
    Compacted: compaction.on_compacted,
    Fetch: compaction.on_transfer,
    Piece: compaction.on_transfer,
}
_HANDLERS: dict[type, Callable[[CoreState, Any], None]] = {
    Received: _on_received,
    Submitted: _on_submitted,
    Asked: _on_read_requested,
    Persisted: replication.on_persisted,
    TurnDone: turns.on_turn_done,
    Copied: upkeep.on_copied,
    Compared: upkeep.on_compared,
    FileSynced: upkeep.on_synced,
    FileFailed: _on_file_failed,
    FileShort: _on_file_short,
    LinkBusy: _on_link_busy,
    LinkChanged: replication.on_link,
    AddMember: members.on_add,
    RemoveMember: members.on_remove,
    HandOver: members.on_hand_over,
    GoOn: compaction.on_go_on,
    Checkpointed: compaction.on_checkpointed,
    Fetched: compaction.on_fetched,
    LookedUp: _on_looked_up,
    CopyChecked: compaction.on_copy_checked,
    DamageFound: damage.on_found,
    DamageRepaired: damage.on_repaired,
}
