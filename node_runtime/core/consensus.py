"""The core: `step(now, inputs) -> Output`, which depends on nothing but its state and its inputs.

It imports no clock, no random source, no socket, no file and no log; the daemon and the simulator drive the same
core. `election`, `replication`, `turns` and `intake` hold its parts; this module decides which part handles an input
and what to do after a batch of inputs.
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

FORWARD_MESSAGES = 4096
FORWARD_BYTES = 256 * 1024

_block_of = attrgetter("block")


class Core:
    """The protocol as run by one node. Feed it inputs with `step`, then carry out the output in order."""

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
        """`nodes` are the first members; `log` holds what the journal held; `draw(low, high)` draws an integer."""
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
        """Process a batch of inputs at tick `now` and return everything that the driver has to do."""
        core = self.state
        core.now = max(core.now, now)
        core.out = out = Output()
        for item in inputs:
            _HANDLERS[type(item)](core, item)
        if core.election.standing is not None or core.writer.early_grant is not None:
            _resume(core)
        if core.now >= core.role.deadline:
            _time_out(core)
        if core.intake.count and core.now >= core.intake.due:
            _tend(core)
        if core.intake.outbox:
            _forward(core)
        role = core.role
        own = core.reads
        is_asked = own.waiting or own.under_way or own.confirmed or (isinstance(role, Leader) and role.reads)
        if is_asked:
            reads.ask_leader(core)
        if isinstance(role, Leader):
            _lead(core, role)
        if core.has_copy:
            upkeep.follow(core)
        if core.upto.answered < core.upto.written:
            turns.settle(core)
        if is_asked:
            reads.answer(core)
        if core.intake.answers or core.now >= core.intake.searches.due:
            out.answers.extend(core.intake.take_answers(core.now))
        if core.intake.searches.for_the_file:
            out.chores.extend(core.intake.searches.hand_over())
        if core.now >= core.compaction.due or core.log.last.end >= core.compaction.due_offset:
            _run_periodic_checks(core)
        return out

    def deadline(self) -> int:
        """The tick at which to call `step` next even if nothing arrives."""
        core = self.state
        role = core.role
        if core.intake.outbox and _can_forward(core):
            return core.now
        if isinstance(role, Leader):
            if role.has_more:
                return core.now
            due = [role.heartbeat, role.deadline, core.intake.searches.due]
            if role.opened is not None and replication.may_propose(core):
                due.append(role.closes)
            if role.chain is not None:
                due.append(role.chain.progress + core.timing.turn_timeout)
            if core.file.state is FileState.UNCHECKED and core.leads:
                due.append(core.file.due)
            return min(due)
        due_at = min(role.deadline + core.election.slack, core.intake.searches.due)
        if core.has_copy and core.file.state is FileState.UNCHECKED:
            due_at = min(due_at, core.file.due)
        if core.intake.count or core.reads:
            due_at = min(due_at, core.now + core.timing.retry)
        return due_at


def _run_periodic_checks(core: CoreState) -> None:
    """Do what is due a few times a second."""
    compaction.look_after(core)
    health.watch_progress(core)
    if core.damage and isinstance(core.role, Leader):
        damage.hand_over_if_blocked(core, core.role)


def _lead(core: CoreState, role: Leader) -> None:
    """What a leader does at the end of each step."""
    if role.is_pausing or core.now >= role.heartbeat or role.change is not None or role.successor is not None:
        replication.change_members(core, role)
    if core.now >= core.file.sync_at:
        upkeep.look_after(core)
    if role.gathering.count:
        replication.close_rounds(core, role)
    if core.upto.written < core.log.decided or core.file.state is not FileState.GOOD:
        turns.lead_on(core, role)
    replication.send_ballots(core, role)


def _received(core: CoreState, item: Received) -> None:
    sender, message = item
    if isinstance(message, Invite):
        members.on_invite(core, sender, message)
    elif sender == core.me or sender not in core.links.seats or (core.seat.is_new and members.is_outside(core)):
        return
    elif isinstance(message, VoteRequest):
        election.on_request(core, sender, message)
    elif isinstance(message, VoteReply):
        election.on_reply(core, sender, message)
    elif message.term < core.term:
        _stale(core, sender, message)
    else:
        if message.term > core.term:
            election.follow(core, message.term, None, f"node {sender} is in term {message.term}")
        _PEER_HANDLERS[type(message)](core, sender, message)


def _stale(core: CoreState, sender: NodeId, message: PeerMessage) -> None:
    """Rule 6: ignore messages of older terms, but answer a stale leader so that it steps down (rule 31)."""
    if isinstance(message, Ballot):
        core.out.replies.append((sender, Vote(core.term, message.request, 0, No.STALE_TERM, core.seat.journal)))


def _ballot(core: CoreState, sender: NodeId, ballot: Ballot) -> None:
    assert not isinstance(core.role, Leader), f"node {sender} leads term {core.term} too"
    election.follow(core, ballot.term, sender, "")
    core.out.replies.append((sender, replication.on_ballot(core, ballot)))


def _offer(core: CoreState, _: NodeId, forward: Forward) -> None:
    role, messages = core.role, forward.messages
    if isinstance(role, Leader):
        role.gathering.offer(messages, core.log.sessions)
        if role.opened is None and role.gathering.count:
            role.opened = core.now


def _submitted(core: CoreState, item: Submitted) -> None:
    """Queue or answer messages. A gap may only seem to be one here, so the leader is asked before it is refused (rule 57)."""
    core.counters["messages"] += len(item.messages)
    ahead = core.intake.submit(item.messages, item.client, min(core.upto.answered, core.log.decided), core.now)
    if ahead:
        core.intake.hold(ahead)
        core.reads.waiting.append(Question(item.client, "", ahead, core.now))


def _asked(core: CoreState, item: Asked) -> None:
    core.reads.waiting.append(Question(item.client, item.session, [], core.now))


def _looked_up(core: CoreState, item: LookedUp) -> None:
    core.intake.searches.end(item.search, item.conflicts, is_unreadable=item.is_unreadable)


def _file_failed(core: CoreState, item: FileFailed) -> None:
    upkeep.on_failed(core, item.error)


def _file_short(core: CoreState, item: FileShort) -> None:
    if core.keeps_file:
        upkeep.check(core)


def _take_over(core: CoreState, sender: NodeId, _: TakeOver) -> None:
    """The leader has handed over: stand without asking first, for everybody still hears that leader (rule 83)."""
    if core.role.leader == sender and members.may_stand(core) and not core.recovering:
        core.election.standing = True


def _link_busy(core: CoreState, item: LinkBusy) -> None:
    (core.links.busy.add if item.busy else core.links.busy.discard)(item.peer)


def _resume(core: CoreState) -> None:
    """Do what had to wait until everything that has arrived is known."""
    if core.election.standing is not None:
        election.stand(core, pre=False, handover=core.election.standing)
    if core.writer.early_grant is not None:
        turns.unpark(core)


def _time_out(core: CoreState) -> None:
    """The deadline of the role has passed. Inputs come first, so a late timer sees the newest term (rule 49)."""
    role = core.role
    if isinstance(role, Leader):
        if not replication.check_quorum(core, role):
            election.follow(core, core.term, None, "no majority was heard within an election timeout")
    elif core.now >= role.deadline + core.election.slack:
        election.on_timeout(core)


def _tend(core: CoreState) -> None:
    core.intake.most_bytes = share(len(core.peers) + 1)
    gone = core.intake.tend(core.now)
    if gone:
        core.trace("no_quorum", waiting=gone)


def _forward(core: CoreState) -> None:
    """Hand queued messages to the leader: to this node itself, or as many as a frame takes while the link is not busy."""
    outbox, leader = core.intake.outbox, core.role.leader
    if not _can_forward(core):
        return
    if leader == core.me:
        core.intake.outbox = []
        _offer(core, core.me, Forward(core.term, tuple(outbox)))
        return
    assert leader is not None
    ends = accumulate(map(len, map(_block_of, islice(outbox, FORWARD_MESSAGES))))
    count = max(1, bisect_right(list(ends), FORWARD_BYTES))
    core.out.bulk.append((leader, Forward(core.term, tuple(outbox[:count]))))
    core.intake.outbox = outbox[count:]


def _can_forward(core: CoreState) -> bool:
    return core.role.leader is not None and core.role.leader not in core.links.busy


_PEER_HANDLERS: dict[type, Callable[[CoreState, NodeId, Any], None]] = {
    Ballot: _ballot,
    Vote: replication.on_vote,
    Forward: _offer,
    Grant: turns.on_grant,
    Written: turns.on_written,
    TurnRefused: turns.on_refused,
    ReadRequest: reads.on_request,
    ReadReply: reads.on_reply,
    Joins: members.on_joins,
    TakeOver: _take_over,
    Compacted: compaction.on_compacted,
    Fetch: compaction.on_transfer,
    Piece: compaction.on_transfer,
}
_HANDLERS: dict[type, Callable[[CoreState, Any], None]] = {
    Received: _received,
    Submitted: _submitted,
    Asked: _asked,
    Persisted: replication.on_persisted,
    TurnDone: turns.on_turn_done,
    Copied: upkeep.on_copied,
    Compared: upkeep.on_compared,
    FileSynced: upkeep.on_synced,
    FileFailed: _file_failed,
    FileShort: _file_short,
    LinkBusy: _link_busy,
    LinkChanged: replication.on_link,
    AddMember: members.on_add,
    RemoveMember: members.on_remove,
    HandOver: members.on_hand_over,
    GoOn: compaction.on_go_on,
    Checkpointed: compaction.on_checkpointed,
    Fetched: compaction.on_fetched,
    LookedUp: _looked_up,
    CopyChecked: compaction.on_copy_checked,
    DamageFound: damage.on_found,
    DamageRepaired: damage.on_repaired,
}
