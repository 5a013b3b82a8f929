"""Elections: terms, PreVote, votes, stickiness, and what a node does when it loses or wins (rules 1 to 7, 29 to 31).

Raft as in Ongaro's thesis, sections 3.4, 3.6 and 9.6. A node whose journal was damaged (`recovering`) gives no
vote and stands for no election until a leader has filled its log again (rule 21).
"""

from __future__ import annotations

from node_runtime.core import members
from node_runtime.core.quorum import VoteCount
from node_runtime.core.replication import start_leading
from node_runtime.core.state import Candidate, CoreState, FileState, Follower, Leader
from node_runtime.protocol.messages import NodeId, VoteReply, VoteRequest


def follow(core: CoreState, term: int, leader: NodeId | None, reason: str) -> None:
    """Become (or stay) a follower in `term`; a higher term is saved with no vote given in it."""
    assert term >= core.term, "terms never fall (rule 5)"
    old = core.role
    if isinstance(old, Leader):
        core.trace("step_down", reason=reason)
        if core.out.compare and core.file.state is FileState.COMPARING:  # what was to be written in this very step (rule 71)
            core.out.compare.clear()
            core.file.state = FileState.UNCHECKED
    moved = term > core.term
    if moved:
        core.term, core.voted_for = term, None
        core.save()
    if not isinstance(old, Follower):
        core.role = old = Follower(core.election_deadline())
    if leader is None:
        old.leader = None
        return
    if moved or old.leader != leader:
        core.trace("follow", leader=leader)
        core.intake.forward_again(core.now)
        core.election.patience = core.draw(core.timing.election_min, core.timing.election_max)
    core.election.standing = None
    old.leader = leader
    old.heard = core.now
    old.deadline = core.now + core.election.patience


def stand_aside(core: CoreState, reason: str) -> None:
    """Give up leadership and let any other node become a candidate first."""
    follow(core, core.term, None, reason)
    assert isinstance(core.role, Follower)
    core.role.deadline += core.timing.election_max


def on_timeout(core: CoreState) -> None:
    """The election timeout expired: first ask whether an election could be won (PreVote, rule 29)."""
    role = core.role
    assert not isinstance(role, Leader)
    role.deadline = core.election_deadline()
    if isinstance(role, Follower):
        role.leader = None
    if core.recovering or not members.may_stand(core):
        return
    if _lacks_decided(core, core.log.last.index):
        return
    stand(core, pre=True)


def on_request(core: CoreState, sender: NodeId, request: VoteRequest) -> None:
    """A candidate asks for a vote. While a leader is heard, neither grant it nor adopt the term (rule 31)."""
    if request.term > core.term and _leader_is_heard(core) and not request.handover:
        _answer(core, sender, request, granted=False)
        return
    if request.pre:
        granted = (
            request.term > core.term
            and not _is_recent(core, core.election.voted_at)  # whoever has that vote may still win
            and _is_up_to_date(core, request)
            and not core.recovering
        )
        _answer(core, sender, request, granted=granted)
        return
    if request.term > core.term:
        follow(core, request.term, None, f"node {sender} asks for votes of term {request.term}")
    granted = (
        request.term == core.term
        and core.voted_for in (None, sender)
        and isinstance(core.role, Follower)
        and core.role.leader is None
        and _is_up_to_date(core, request)
        and not core.recovering
    )
    if granted:
        if core.voted_for is None:
            core.voted_for = sender
            core.save()
            core.election.voted_at = core.now
            core.trace("voted", candidate=sender)
        assert isinstance(core.role, Follower)
        core.role.deadline = core.election_deadline()
    _answer(core, sender, request, granted=granted)


def on_reply(core: CoreState, sender: NodeId, reply: VoteReply) -> None:
    """Count a vote if it is for the term that was asked for (rules 4 and 6)."""
    if reply.term > core.term:
        follow(core, reply.term, None, f"node {sender} is in term {reply.term}")
        return
    role = core.role
    if not isinstance(role, Candidate) or not reply.granted:
        return
    tally, term = (role.answers, core.term + 1) if reply.pre else (role.votes, core.term)
    if tally is not None and reply.asked == term and members.is_journal(core, sender, reply.journal):
        tally.add(sender)
        _count(core, role, tally)


def stand(core: CoreState, *, pre: bool, handover: bool = False) -> None:
    """Ask for votes of the next term, or whether they would be given (`pre`)."""
    term = core.term + 1
    core.election.standing = None
    if not pre:
        core.term, core.voted_for = term, core.me
        core.save()
        core.election.voted_at = core.now
        core.counters["elections"] += 1
    core.trace("election", pre=pre)
    tally = VoteCount(core.nodes)
    tally.add(core.me)
    role = Candidate(core.election_deadline(), core.now)
    if not pre:
        role.votes = tally
    else:
        role.answers = tally
        if isinstance(core.role, Candidate):  # it has not given up its term yet
            role.votes, role.since = core.role.votes, core.role.since
    core.role = role
    if pre and tally.won:  # nobody else votes
        stand(core, pre=False)
        return
    last = core.log.last
    members.introduce(core)
    for peer in core.peers:
        core.out.early.append((peer, VoteRequest(term, last.term, last.index, pre, handover)))
    _count(core, role, tally)


def _count(core: CoreState, role: Candidate, tally: VoteCount) -> None:
    if not tally.won:
        return
    if tally is role.answers:
        core.election.standing = False  # news of a leader may be waiting behind the answers (rule 49)
        return
    core.trace("leader", votes=sorted(tally.granted), took_us=core.now - role.since)
    start_leading(core)


def _leader_is_heard(core: CoreState) -> bool:
    role = core.role
    if isinstance(role, Leader):
        return True
    return isinstance(role, Follower) and role.leader is not None and _is_recent(core, role.heard)


def _is_recent(core: CoreState, tick: int) -> bool:
    """Whether nobody's election deadline can have passed since."""
    return core.now - tick < core.timing.election_min + core.election.slack


def _is_up_to_date(core: CoreState, request: VoteRequest) -> bool:
    """Rule 3: the candidate's log is at least as up to date as this one; the last term is compared first."""
    last = core.log.last
    if not members.may_vote(core):
        return False
    if _lacks_decided(core, request.last_index):
        return False
    return (request.last_term, request.last_index) >= (last.term, last.index)


def _lacks_decided(core: CoreState, last: int) -> bool:
    """Whether a log that ends at round `last` lacks rounds that a leader has announced as decided (rule 101).

    Such a log cannot win an election, unless a voter has lost rounds that it had confirmed, and this node may be that voter.
    """
    return last < core.progress.leader_decided


def _answer(core: CoreState, sender: NodeId, request: VoteRequest, *, granted: bool) -> None:
    core.out.early.append((sender, VoteReply(core.term, request.term, request.pre, granted, core.seat.journal)))
