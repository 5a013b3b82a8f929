"""Leader election: terms, votes and changes of role (invariants 1 to 7 and 29 to 31).

This follows sections 5.2 and 5.4.1 of the Raft paper, with two additions from the thesis. A node first asks for pre-votes, and
increments its term only if it could win (section 9.6). And a node that still hears its leader refuses to vote (section 4.2.3).
Both keep a node that was partitioned from deposing a working leader.

A node whose journal was damaged (`recovering`) may have lost rounds that it had confirmed. It neither votes nor campaigns until
a leader has refilled its log (invariant 21).

Both ends log each request and each answer, so that the page can draw an election without guessing. `repeats` limits that.
"""

from typing import Any

from node_runtime.core import members
from node_runtime.core.quorum import VoteTally
from node_runtime.core.replication import become_leader
from node_runtime.core.state import CampaignReason, Candidate, CoreState, FileState, Follower, Leader
from node_runtime.core.steps import ForceTimeout, HoldTimer
from node_runtime.protocol.messages import NodeId, VoteReply, VoteRequest


def become_follower(core: CoreState, term: int, leader: NodeId | None, reason: str) -> None:
    """Become or remain a follower in `term`. If `leader` is given, it has just been heard: reset the election timer.

    A higher term is saved with no vote; within a term the vote is kept (invariant 2). A leader logs `reason` as it steps down.
    """
    assert term >= core.term, "terms never decrease (invariant 5)"
    role = core.role
    if isinstance(role, Leader):
        core.trace("step_down", reason=reason)
        if core.out.compare and core.file.state is FileState.COMPARING:
            # Cancel a repair that was ordered in this step: only a leader may write rounds without a turn (invariant 71).
            core.out.compare.clear()
            core.file.state = FileState.UNCHECKED
    core.election.pending_campaign = None
    is_new_term = term > core.term
    if is_new_term:
        core.term = term
        core.voted_for = None
        core.save_hard_state()
    if not isinstance(role, Follower):
        core.role = role = Follower(core.new_election_deadline())
    if leader is None:
        role.leader = None
        return
    if is_new_term or role.leader != leader:
        core.election.timeout = core.random_int(core.timing.election_min, core.timing.election_max)
        core.trace("follow", leader=leader, timeout_us=core.election.timeout)
        core.intake.forward_again(core.now)
    role.leader = leader
    role.heard_at = core.now
    role.deadline = core.now + core.election.timeout


def resign(core: CoreState, reason: str) -> None:
    """Step down, and delay this node's election timer so that another node campaigns first."""
    become_follower(core, core.term, None, reason)
    assert isinstance(core.role, Follower)
    core.role.deadline += core.timing.election_max


def on_hold_timer(core: CoreState, item: HoldTimer) -> None:
    """Hold or release the election timer. A released timer starts over."""
    if core.election.is_held and not item.is_held:
        core.role.deadline = core.new_election_deadline()
    core.election.is_held = item.is_held


def on_force_timeout(core: CoreState, _: ForceTimeout) -> None:
    """Act as if the timer had expired: a leader steps down, and any other node asks for pre-votes.

    This is always safe, because a real timer may expire at any moment too.
    """
    if isinstance(core.role, Leader):
        resign(core, "it was made to time out")
    else:
        on_timeout(core, forced=True)


def on_timeout(core: CoreState, *, forced: bool = False) -> None:
    """Handle an election timeout: ask for pre-votes, if this node is eligible (invariant 29)."""
    role = core.role
    assert not isinstance(role, Leader)
    role.deadline = core.new_election_deadline()
    if isinstance(role, Follower):
        role.leader = None
    if core.recovering or not members.may_campaign(core):
        return
    if _lacks_decided(core, core.log.last.index):
        return
    campaign(core, pre=True, forced=forced)


def on_vote_request(core: CoreState, sender: NodeId, request: VoteRequest) -> None:
    """Answer a request for a vote or a pre-vote. This is the receiver of Raft's RequestVote."""
    if request.term > core.term and _leader_is_heard(core) and not request.handover:
        # The leader is alive, so neither grant the vote nor adopt the term (invariant 31).
        _refuse_vote(core, sender, request, "leader")
        return
    if request.term > core.term and not request.pre:
        become_follower(core, request.term, None, f"node {sender} asks for votes of term {request.term}")

    reason = _find_refusal_reason(core, sender, request)
    if reason is not None:
        _refuse_vote(core, sender, request, reason)
        return
    if request.pre:
        # A pre-vote changes no term, vote or timer (invariant 29).
        _trace_unless_repeated(core, "pre_voted", sender, candidate=sender, for_term=request.term)
    else:
        assert isinstance(core.role, Follower)
        core.role.deadline = core.new_election_deadline()
        if core.voted_for is None:
            core.voted_for = sender
            core.save_hard_state()
            core.election.voted_at = core.now
            core.trace("voted", candidate=sender, timeout_us=core.role.deadline - core.now)
    _send_reply(core, sender, request, granted=True)


def _find_refusal_reason(core: CoreState, sender: NodeId, request: VoteRequest) -> str | None:
    """Return why this node refuses a request, as a key of `events.VOTE_REFUSALS`, or None if it grants it."""
    if request.term < core.term or (request.pre and request.term == core.term):
        return "term"
    if not request.pre:
        if core.voted_for not in (None, sender):
            return "voted"
        if core.role.leader is not None:
            return "leader"
        if not isinstance(core.role, Follower):
            return "campaigning"
    if core.recovering:
        return "recovering"
    if not members.may_vote(core):
        return "joining"
    if not _is_up_to_date(core, request):
        return "older_log" if request.last_term < core.log.last.term else "shorter_log"
    if _lacks_decided(core, request.last_index):
        return "lacks_decided"
    if request.pre and _is_recent(core, core.election.voted_at):
        return "just_voted"  # the candidate that has this node's vote may still win
    return None


def on_vote_reply(core: CoreState, sender: NodeId, reply: VoteReply) -> None:
    """Count a granted vote or pre-vote, unless it belongs to an earlier election (invariant 4). Adopt a higher term."""
    _trace_unless_repeated(
        core, "vote_received", sender, voter=sender, for_term=reply.requested_term, pre=reply.pre, granted=reply.granted
    )
    if reply.term > core.term:
        become_follower(core, reply.term, None, f"node {sender} is in term {reply.term}")
        return
    role = core.role
    if not isinstance(role, Candidate) or not reply.granted:
        return
    if reply.pre:
        tally = role.pre_votes
        term = core.term + 1
    else:
        tally = role.votes
        term = core.term
    if tally is not None and reply.requested_term == term and members.has_expected_journal(core, sender, reply.journal):
        tally.add(sender)
        _check_tally(core, role, tally)


def campaign(core: CoreState, *, pre: bool, handover: bool = False, forced: bool = False) -> None:
    """Become a candidate, and ask all peers for their vote in the next term.

    With `pre`, only ask whether they would vote, and leave the term unchanged. `handover` means that the leader has asked this
    node to take over, and `forced` that the operator has made its timer expire.
    """
    term = core.term + 1
    core.election.pending_campaign = None
    if not pre:
        core.term = term
        core.voted_for = core.me
        core.save_hard_state()
        core.election.voted_at = core.now
        core.counters["elections"] += 1

    tally = VoteTally(core.voters)
    tally.add(core.me)
    role = Candidate(core.new_election_deadline(), core.now)
    _trace_campaign(core, role, pre=pre, forced=forced)
    if pre:
        role.pre_votes = tally
        if isinstance(core.role, Candidate):
            # The election of the current term has timed out, but late votes may still win it (invariant 66).
            role.votes = core.role.votes
            role.started_at = core.role.started_at
    else:
        role.votes = tally
    core.role = role
    if pre and tally.won:
        # This node is the only voter.
        campaign(core, pre=False)
        return

    last = core.log.last
    members.announce_members(core)
    for peer in core.peers:
        core.out.early.append((peer, VoteRequest(term, last.term, last.index, pre, handover)))
    _check_tally(core, role, tally)


def _check_tally(core: CoreState, role: Candidate, tally: VoteTally) -> None:
    """With a majority of votes, become the leader. With a majority of pre-votes, schedule the real election."""
    if not tally.won:
        return
    if tally is role.pre_votes:
        # Wait for the end of the step: a leader's ballot may be among the remaining inputs (invariant 49).
        core.election.pending_campaign = CampaignReason.WON_PRE_VOTE
        return
    if core.is_behind_file:
        # The winner of an election has every decided round, unless the journals are older than the file (invariant 116).
        core.out.foreign_writes.append(core.log.last.end)
        return
    core.election.pending_campaign = None
    core.trace("leader", votes=sorted(tally.granted), took_us=core.now - role.started_at)
    become_leader(core)


def _leader_is_heard(core: CoreState) -> bool:
    """Return True if this node is the leader, or has heard from the leader within the minimum election timeout."""
    role = core.role
    if isinstance(role, Leader):
        return True
    return isinstance(role, Follower) and role.leader is not None and _is_recent(core, role.heard_at)


def _is_recent(core: CoreState, tick: int) -> bool:
    """Return True if less than the minimum election timeout has passed since `tick`."""
    return core.now - tick < core.timing.election_min + core.election.slack


def _is_up_to_date(core: CoreState, request: VoteRequest) -> bool:
    """Return True if the candidate's log is at least as up to date as this node's (invariant 3; Raft paper, section 5.4.1).

    The log with the later last term is more up to date. If those terms are equal, the longer log is.
    """
    last = core.log.last
    return (request.last_term, request.last_index) >= (last.term, last.index)


def _lacks_decided(core: CoreState, last: int) -> bool:
    """Return True if a log that ends at round `last` lacks rounds that a leader has announced as decided.

    Such a log can only win an election if a voter has lost rounds that it had confirmed. This node may be that voter, so it
    does not support such a log (invariant 101).
    """
    return last < core.progress.leader_decided


def _refuse_vote(core: CoreState, sender: NodeId, request: VoteRequest, reason: str) -> None:
    rival = {"leader": core.role.leader, "voted": core.voted_for}.get(reason)
    _trace_unless_repeated(
        core, "vote_refused", sender, candidate=sender, for_term=request.term, pre=request.pre, reason=reason, rival=rival
    )
    _send_reply(core, sender, request, granted=False)


def _trace_campaign(core: CoreState, role: Candidate, *, pre: bool, forced: bool) -> None:
    """Log that this node is about to take on `role`. Only a pre-candidate that times out again can be repeating itself."""
    if forced or not isinstance(core.role, Candidate):
        core.repeats.reset()
    asked = core.peers
    skipped = core.repeats.admit("election", (core.term, pre, asked), core.now)
    if skipped is not None:
        core.trace("election", pre=pre, forced=forced, asked=list(asked), timeout_us=role.deadline - core.now, skipped=skipped)


def _trace_unless_repeated(core: CoreState, event: str, peer: NodeId, **fields: Any) -> None:
    """Log an answer to or from a peer, unless the same one has been logged several times in a row."""
    skipped = core.repeats.admit((event, peer), (core.term, *fields.values()), core.now)
    if skipped is not None:
        core.trace(event, **fields, skipped=skipped)


def _send_reply(core: CoreState, sender: NodeId, request: VoteRequest, *, granted: bool) -> None:
    core.out.early.append((sender, VoteReply(core.term, request.term, request.pre, granted, core.identity.journal)))
