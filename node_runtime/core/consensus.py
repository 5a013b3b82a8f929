"""The entry point of the core: `Core.step(now, inputs) -> Output`.

The result depends only on the core's state and its inputs. It uses no clock, random source, socket, file or logger, so the
daemon and the simulator can drive the same code. This module passes each input to its handler (see the tables at the end), and
then does the work that is due at the end of a step.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable
from itertools import accumulate, islice
from operator import attrgetter
from typing import Any

from node_runtime.core import compaction, damage, election, file_repair, health, members, reads, replication, turns
from node_runtime.core.answers import Answer
from node_runtime.core.intake import Intake
from node_runtime.core.log import Log
from node_runtime.core.state import (
    CampaignReason,
    CoreState,
    FileHealth,
    FileState,
    Follower,
    Identity,
    Leader,
    Limits,
    ReadQuery,
    ReadQueue,
    Timing,
    Watermarks,
)
from node_runtime.core.steps import (
    AddMember,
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
    ForceTimeout,
    HandOver,
    HoldTimer,
    Input,
    LinkBusy,
    LinkChanged,
    LookedUp,
    Output,
    Persisted,
    ReadRequested,
    Received,
    RemoveMember,
    ResumeTasks,
    Submitted,
    TurnDone,
)
from node_runtime.protocol.budget import pending_bytes_per_node
from node_runtime.protocol.messages import (
    Ballot,
    Compacted,
    Fetch,
    FetchReply,
    Forward,
    Grant,
    HardState,
    Invite,
    JoinRequest,
    NodeId,
    PeerMessage,
    Policy,
    ReadReply,
    ReadRequest,
    TimeoutNow,
    TurnRefused,
    Vote,
    VoteReply,
    VoteRequest,
    VoteResult,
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
        hard_state: HardState,
        log: Log,
        random_int: Callable[[int, int], int],
        now: int,
        *,
        identity: Identity,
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
            initial_members=tuple(sorted(nodes)),
            policy=policy,
            has_copy=copied is not None,
            timing=timing,
            limits=limits,
            random_int=random_int,
            term=hard_state.term,
            voted_for=hard_state.voted_for,
            recovering=hard_state.recovering,
            role=Follower(now + random_int(timing.election_min // 2, timing.election_max // 2)),
            identity=identity,
            log=log,
            upto=Watermarks.at_start(log, synced, copied),
            file=FileHealth(now + timing.sync_interval, known_round=min(synced, log.decided)),
            intake=Intake(queue_messages, log, timing.retry, timing.ack_timeout),
            reads=ReadQueue(number=now),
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
        if core.election.pending_campaign is not None or core.writer.early_grant is not None:
            _run_deferred_work(core)
        if core.now >= core.role.deadline:
            _on_deadline(core)
        if core.intake.count and core.now >= core.intake.due_at:
            _check_intake(core)
        if core.intake.outbox:
            _forward_messages(core)

        role = core.role
        has_own_reads = core.reads.waiting or core.reads.in_flight or core.reads.confirmed
        has_reads = has_own_reads or (isinstance(role, Leader) and role.reads)
        if has_reads:
            reads.request_read_index(core)
        if isinstance(role, Leader):
            _run_leader(core, role)
        if core.has_copy:
            file_repair.update_copy(core)
        if core.upto.answered < core.upto.written:
            turns.settle_written_rounds(core)
        if has_reads:
            reads.finish_reads(core)

        answers = core.intake.answers
        if answers.ready or core.now >= answers.searches.due_at:
            out.answers.extend(answers.take(core.now))
        if answers.searches.new_file_searches:
            out.tasks.extend(answers.searches.take_file_searches())
        if core.now >= core.compaction.due_at or core.log.last.end >= core.compaction.due_offset:
            _run_periodic_checks(core)
        return out

    def expire_requests(self, now: int) -> list[Answer]:
        """Refuse the clients' requests that have timed out, and return the answers.

        This takes the place of `step` while the last output waits for disk space. It touches neither the log nor the role.
        """
        core = self.state
        core.intake.check_timeouts(now)
        reads.expire_reads(core, now)
        return core.intake.take_answers(now)

    def deadline(self) -> int:
        """Return the tick at which `step` has to be called next, even if there is no input."""
        core = self.state
        role = core.role
        if core.intake.outbox and _can_forward(core):
            return core.now
        search_at = core.intake.answers.searches.due_at

        if isinstance(role, Leader):
            if role.has_more_to_send:
                return core.now
            deadlines = [role.heartbeat_at, role.deadline, search_at]
            if role.round_opened_at is not None and replication.may_propose(core):
                deadlines.append(role.round_closes_at)
            if role.demo.held:
                deadlines.append(role.demo.opened_at + core.timing.demo_window)
            if role.chain is not None:
                deadlines.append(role.chain.progress_at + core.timing.turn_timeout)
            if core.file.state is FileState.UNCHECKED and core.is_ready_leader:
                deadlines.append(core.file.compare_at)
            return min(deadlines)

        earliest = min(role.deadline + core.election.slack, search_at)
        if core.file.state is FileState.UNCHECKED and core.maintains_file:
            earliest = min(earliest, core.file.compare_at)
        if core.intake.count or core.reads:
            earliest = min(earliest, core.now + core.timing.retry)
        return earliest


def _run_periodic_checks(core: CoreState) -> None:
    """Run the checks that are due a few times per second."""
    compaction.maybe_compact(core)
    health.watch_progress(core)


def _run_leader(core: CoreState, role: Leader) -> None:
    """Do the leader's work at the end of a step: change members, propose rounds, grant turns and send ballots."""
    if role.is_pausing or core.now >= role.heartbeat_at or role.change is not None or role.transfer is not None:
        replication.change_members(core, role)
    if core.now >= core.file.sync_at:
        file_repair.maintain(core)
    if role.demo.held and role.pending.add(role.demo.take_messages(core.now, core.timing.demo_window), core.log.sessions):
        role.round_opened_at = core.now - core.timing.round_window  # these messages have waited already
    if role.pending.count:
        replication.propose_pending(core, role)
    if core.upto.written < core.log.decided or core.file.state is not FileState.GOOD:
        turns.advance_turns(core, role)
    replication.send_ballots(core, role)


def _on_received(core: CoreState, item: Received) -> None:
    """Check the sender and the term of a peer's message, and pass it to its handler."""
    sender, message = item
    if isinstance(message, Invite):
        # An invitation is how a node learns who the members are, so it is accepted from any node.
        members.on_invite(core, sender, message)
        return
    if sender == core.me or sender not in core.links.known_nodes:
        return
    if core.identity.is_new and members.is_uninvited(core):
        return

    # Election messages have their own rules for terms: a pre-vote, for example, never changes the term.
    if isinstance(message, VoteRequest):
        election.on_vote_request(core, sender, message)
    elif isinstance(message, VoteReply):
        election.on_vote_reply(core, sender, message)
    elif message.term < core.term:
        _on_stale_message(core, sender, message)
    else:
        if message.term > core.term:
            election.become_follower(core, message.term, None, f"node {sender} is in term {message.term}")
        _PEER_HANDLERS[type(message)](core, sender, message)


def _on_stale_message(core: CoreState, sender: NodeId, message: PeerMessage) -> None:
    """Ignore a message of an older term, but reject a stale leader's ballot so that it steps down (invariants 6 and 31)."""
    if isinstance(message, Ballot):
        core.out.replies.append((sender, Vote(core.term, message.request, 0, VoteResult.STALE_TERM, core.identity.journal)))


def _on_ballot(core: CoreState, sender: NodeId, ballot: Ballot) -> None:
    """Accept the sender as the leader of this term, and vote on its ballot."""
    assert not isinstance(core.role, Leader), f"node {sender} leads term {core.term} too"
    election.become_follower(core, ballot.term, sender, "")
    core.out.replies.append((sender, replication.on_ballot(core, ballot)))


def _on_forward(core: CoreState, _: NodeId, forward: Forward) -> None:
    """Add forwarded messages to those that wait for the next round. A node that is not the leader drops them."""
    role = core.role
    if isinstance(role, Leader):
        messages = role.demo.hold_messages(forward.messages, core.now) if core.timing.demo_window else forward.messages
        role.pending.add(messages, core.log.sessions)
        if role.round_opened_at is None and role.pending.count:
            role.round_opened_at = core.now


def _on_submitted(core: CoreState, item: Submitted) -> None:
    """Queue a client's messages, or answer them if they are in the file already."""
    core.counters["messages"] += len(item.messages)
    written = min(core.upto.answered, core.log.decided)
    after_gap = core.intake.submit(item.messages, item.client, written, core.now)
    if after_gap:
        # This node may just be behind, so it checks with the leader before it reports a gap (invariant 57).
        core.intake.hold(after_gap)
        core.reads.waiting.append(ReadQuery(item.client, "", after_gap, core.now))


def _on_read_requested(core: CoreState, item: ReadRequested) -> None:
    core.reads.waiting.append(ReadQuery(item.client, item.session, [], core.now))


def _on_looked_up(core: CoreState, item: LookedUp) -> None:
    core.intake.answers.searches.finish_from_file(item.search, item.conflicts, is_unreadable=item.is_unreadable)


def _on_file_failed(core: CoreState, item: FileFailed) -> None:
    file_repair.on_file_error(core, item.error)


def _on_file_short(core: CoreState, item: FileShort) -> None:
    if core.maintains_file:
        file_repair.recheck_file(core)


def _on_timeout_now(core: CoreState, sender: NodeId, _: TimeoutNow) -> None:
    """Start an election at the leader's request. Skip the pre-vote, which would fail while that leader is heard."""
    if core.role.leader == sender and members.may_campaign(core) and not core.recovering:
        core.election.pending_campaign = CampaignReason.HANDOVER


def _on_link_busy(core: CoreState, item: LinkBusy) -> None:
    if item.busy:
        core.links.busy.add(item.peer)
    else:
        core.links.busy.discard(item.peer)


def _run_deferred_work(core: CoreState) -> None:
    """Do what had to wait until all inputs of this step were processed."""
    if core.election.pending_campaign is not None:
        election.campaign(core, pre=False, handover=core.election.pending_campaign is CampaignReason.HANDOVER)
    if core.writer.early_grant is not None:
        turns.retry_early_grant(core)


def _on_deadline(core: CoreState) -> None:
    """Handle the deadline of the current role: a leader checks its quorum, and any other node starts an election."""
    role = core.role
    if core.election.is_held:
        role.deadline = core.new_election_deadline()
    elif isinstance(role, Leader):
        if not replication.check_quorum(core, role):
            election.become_follower(core, core.term, None, "no majority was heard within an election timeout")
    elif core.now >= role.deadline + core.election.slack:
        election.on_timeout(core)


def _check_intake(core: CoreState) -> None:
    """Adjust the intake's capacity to the number of members, and retry or give up its messages."""
    core.intake.max_bytes = pending_bytes_per_node(len(core.peers) + 1)
    given_up = core.intake.check_timeouts(core.now)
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
    JoinRequest: members.on_join_request,
    TimeoutNow: _on_timeout_now,
    Compacted: compaction.on_compacted,
    Fetch: compaction.on_transfer,
    FetchReply: compaction.on_transfer,
}
_HANDLERS: dict[type, Callable[[CoreState, Any], None]] = {
    Received: _on_received,
    Submitted: _on_submitted,
    ReadRequested: _on_read_requested,
    Persisted: replication.on_persisted,
    TurnDone: turns.on_turn_done,
    Copied: file_repair.on_copied,
    Compared: file_repair.on_compared,
    FileSynced: file_repair.on_synced,
    FileFailed: _on_file_failed,
    FileShort: _on_file_short,
    LinkBusy: _on_link_busy,
    LinkChanged: replication.on_link_changed,
    AddMember: members.on_add,
    RemoveMember: members.on_remove,
    HandOver: members.on_hand_over,
    HoldTimer: election.on_hold_timer,
    ForceTimeout: election.on_force_timeout,
    ResumeTasks: compaction.on_resume_tasks,
    Checkpointed: compaction.on_checkpointed,
    Fetched: compaction.on_fetched,
    LookedUp: _on_looked_up,
    CopyChecked: compaction.on_copy_checked,
    DamageFound: damage.on_found,
    DamageRepaired: damage.on_repaired,
}
