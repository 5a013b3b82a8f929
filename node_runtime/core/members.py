"""Who takes part: members change one at a time, through the log (rules 75 to 83; docs/decisions/0009).

A change is a round that holds the whole new list. It counts as soon as it is appended, and no longer when it is cut off.
The leader adds a new member as a learner, makes it a voter once it keeps up, and hands over before it leaves itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from node_runtime.core.quorum import majority, reached_by_majority
from node_runtime.core.state import Change, CoreState, Leader, Successor
from node_runtime.core.steps import CHECKPOINT, AddMember, HandOver, RemoveMember
from node_runtime.protocol.messages import ANY_JOURNAL, LEVEL, Invite, Joins, Member, No, NodeId, TakeOver

Members = tuple[Member, ...]


# --- every node's side ---


def may_stand(core: CoreState) -> bool:
    """Whether this node votes, with this journal, in the list that counts here: others stand for no election."""
    is_voter = any(member.voter and member.seat == core.me and _is_own(core, member) for member in core.members)
    return is_voter and not core.seat.is_stranger


def is_outside(core: CoreState) -> bool:
    """Whether a node that was no first member has not been let in yet: its word could be taken for that of a lost journal."""
    return not core.seat.is_invited and not _was_listed(core)


def may_vote(core: CoreState) -> bool:
    """Whether this node can judge a candidate's log: a new one cannot before its own has the list that names it (rule 75)."""
    return not core.seat.is_new or _was_listed(core)


def is_journal(core: CoreState, seat: NodeId, journal: bytes) -> bool:
    """Whether the member in this seat has this journal: another one is another voter (rule 76)."""
    return all(member.journal in (ANY_JOURNAL, journal) for member in core.log.members if member.seat == seat)


def on_list(core: CoreState, members: Members) -> No:
    """A leader proposes a new list: check that it is one step from the old one (rule 79)."""
    if not is_step(core.members, members):
        return No.MEMBERS
    meet(core, members)
    return No.YES


def is_step(old: Members, new: Members) -> bool:
    """Whether at most one voter differs, so that majorities of both lists have a node in common."""
    before, after = ({member.seat: member.journal for member in members if member.voter} for members in (old, new))
    same_journals = all(before[seat] in (ANY_JOURNAL, after[seat]) for seat in before.keys() & after.keys())
    return same_journals and len(before.keys() ^ after.keys()) <= 1


def introduce(core: CoreState) -> None:
    """A candidate's voters may be behind and not know it yet: say where it is before it asks them."""
    if core.log.lists:
        core.out.early.extend([(peer, Invite(core.term, core.members)) for peer in core.peers])


def on_invite(core: CoreState, sender: NodeId, invite: Invite) -> None:
    """Learn where the members are; a new node that is listed may take part from here on, also one whose log lost the list."""
    meet(core, _news(core, sender, invite.members))
    if sender == core.role.leader and invite.term == core.term:
        _note_unheard(core)
    listed = next((member for member in invite.members if member.seat == core.me), None)
    if listed is None:
        return
    if not core.seat.is_new:
        core.seat.is_stranger = listed.journal not in (ANY_JOURNAL, core.seat.journal) and not _was_listed(core)
    if not core.seat.is_new or listed.journal not in (ANY_JOURNAL, core.seat.journal):
        return
    if listed.journal == ANY_JOURNAL:
        if listed.voter or _was_listed(core, core.log.decided):
            return  # it was removed: with this journal it never comes back
        core.out.early.append((sender, Joins(invite.term, core.seat.journal)))
    core.seat.is_invited = True


def _note_unheard(core: CoreState) -> None:
    """A leader invites only members that it has not heard for a while, so this node's messages do not reach it (rule 99)."""
    progress = core.progress
    if core.now - progress.unheard_at > core.timing.election_min:
        progress.unheard_since = core.now
    progress.unheard_at = core.now


def _news(core: CoreState, sender: NodeId, members: Members) -> Members:
    """What an invitation tells that the own list does not know better: its sender may be behind, or have left (rule 88).

    It is believed about its own seat, unless another one has followed it there.
    """
    current = {member.seat: member for member in core.log.members}
    former = {(member.seat, member.journal) for _, listed in core.log.lists[:-1] for member in listed}
    return tuple(
        [
            member if member.seat == sender and member[:2] not in former else current.get(member.seat, member)
            for member in members
        ]
    )


def expelled(core: CoreState) -> frozenset[bytes]:
    """The keys of former members, which open nothing here any more (rule 86).

    The leader still hears one that is being told that it was removed.
    """
    upto = core.log.decided
    if isinstance(core.role, Leader) and not core.role.peers.keys() | core.role.leaving.keys() <= set(core.peers):
        upto = min(upto, core.log.listed - 1)
    return frozenset([key for index, key in core.log.expelled if index <= upto])


def _is_own(core: CoreState, member: Member) -> bool:
    return member.journal == core.seat.journal or (member.journal == ANY_JOURNAL and not core.seat.is_new)


def _was_listed(core: CoreState, upto: int | None = None) -> bool:
    """Whether any list in the log, up to this round, has this node with this journal."""
    lists = [members for index, members in core.log.lists if upto is None or index <= upto]
    return any((member.seat, member.journal) == (core.me, core.seat.journal) for members in lists for member in members)


def meet(core: CoreState, members: Members) -> None:
    """Have the driver connect to these, with the journals that are known of them."""
    core.links.seats.update([member.seat for member in members])
    core.out.contacts.extend(members)


# --- what the operator wants ---


def objection(core: CoreState, item: AddMember | RemoveMember | HandOver) -> str:
    """Why this node cannot do that now; empty if it can."""
    leader, seat = core.role, item.seat
    if not isinstance(leader, Leader) or not core.leads:
        return "this node does not lead" if core.role.leader != core.me else "this leader has not decided anything yet"
    if isinstance(item, RemoveMember) and _is_joining(leader, seat):
        return ""
    if leader.change is not None or leader.successor is not None or core.log.listed > core.log.decided:
        return "another change is under way"
    member = next((member for member in core.members if member.seat == seat), None)
    if isinstance(item, AddMember):
        learner = next((member.seat for member in core.members if not member.voter), None)
        if member is not None:
            return f"node {seat} is a member already"
        return "" if learner is None else f"node {learner} is still catching up, and members join one at a time"
    if member is None:
        return f"node {seat} is not a member"
    if seat == core.me:
        return f"node {seat} leads" if isinstance(item, HandOver) else f"node {seat} leads: let another node lead first"
    if isinstance(item, HandOver):
        is_ready = member.voter and core.now - leader.peers[seat].heard <= core.timing.election_min + core.election.slack
        return "" if is_ready else f"node {seat} cannot lead now"
    if seat not in silent_members(core, leader) and _has_lost_data(core):
        return f"the leader is repairing damaged data, and node {seat} may have the only sound copy"
    rest = [node for node in core.nodes if node != seat]
    return "" if is_heard(core, leader, rest) else f"without node {seat}, no majority is there"


def _has_lost_data(core: CoreState) -> bool:
    """Whether this node depends on other members for rounds or for parts of the file (rule 103)."""
    return any(damage.part != CHECKPOINT for damage in core.damage.values())


def on_add(core: CoreState, item: AddMember) -> None:
    """Invite a new member."""
    if not objection(core, item):
        leader = core.role
        assert isinstance(leader, Leader)
        leader.peers.pop(item.seat, None)  # a member that left this seat
        leader.leaving.pop(item.seat, None)
        leader.change = Change(item.seat, item.address)
        meet(core, (Member(item.seat, ANY_JOURNAL, False, item.address),))


def on_remove(core: CoreState, item: RemoveMember) -> None:
    """Let a member go, or withdraw an invitation."""
    if not objection(core, item):
        leader = core.role
        assert isinstance(leader, Leader)
        is_withdrawn = _is_joining(leader, item.seat) and not item.key
        leader.change = None if is_withdrawn else Change(item.seat, None, expelled=item.key)


def on_hand_over(core: CoreState, item: HandOver) -> None:
    """Stop proposing until another node leads, or has failed to."""
    if not objection(core, item):
        assert isinstance(core.role, Leader)
        core.role.successor = Successor(item.seat, core.now + core.timing.election_max)


def on_joins(core: CoreState, sender: NodeId, joins: Joins) -> None:
    """The new member has named its journal."""
    leader = core.role
    if isinstance(leader, Leader) and _is_joining(leader, sender):
        assert leader.change is not None
        leader.change.journal = joins.journal


def _is_joining(leader: Leader, seat: NodeId) -> bool:
    return leader.change is not None and leader.change.seat == seat and leader.change.address is not None


# --- the leader's side ---


def is_heard(core: CoreState, leader: Leader, voters: Sequence[NodeId]) -> bool:
    """Whether a majority of these was heard within an election timeout."""
    limit = core.now - core.timing.election_max - core.election.slack
    heard = [seat for seat in voters if seat == core.me or (seat in leader.peers and leader.peers[seat].heard >= limit)]
    return len(heard) >= majority(len(voters))


def silent_members(core: CoreState, leader: Leader) -> list[NodeId]:
    """Return the members that the leader has not heard within an election timeout."""
    limit = core.now - core.timing.election_max - core.election.slack
    return [node for node in core.peers if leader.peers[node].heard < limit]


def next_list(core: CoreState, leader: Leader) -> Members | None:
    """Look after the members, once a step; returns the list that is to be proposed now.

    That is only when nothing is undecided, so a round of this term is decided (rule 78). Until then, no other is proposed.
    """
    log = core.log
    if leader.successor is not None:
        _hand_over(core, leader, leader.successor)
    if core.now >= leader.heartbeat:
        _invite(core, leader)
    if log.listed > log.decided:
        leader.is_pausing = True
        return None
    _see_off(core, leader)
    wanted = _wanted(core, leader) or _to_name(core, leader) or _to_raise(core) if leader.successor is None else None
    leader.is_pausing = wanted is not None or leader.successor is not None or _is_first_to_come(core, leader)
    return _with_journals(core, leader, wanted) if wanted is not None and log.decided == log.last.index else None


def _wanted(core: CoreState, leader: Leader) -> Members | None:
    members, change = core.members, leader.change
    if change is not None and change.address is None:
        rest = tuple([member for member in members if member.seat != change.seat])
        voters = [member.seat for member in rest if member.voter]
        if not is_heard(core, leader, voters):
            leader.change = None  # rule 81
        elif _can_go_on(core, leader, voters):
            return rest
    elif change is not None and change.address is not None and change.journal is not None:
        return tuple(sorted([*members, Member(change.seat, change.journal, False, change.address)]))
    for member in members:
        has_list = member.voter or leader.peers[member.seat].match >= core.log.listed  # without it, it could not vote
        if not member.voter and has_list and _has_kept_up(core, leader, member.seat):
            return tuple([each._replace(voter=True) if each is member else each for each in members])
    return None


def _is_first_to_come(core: CoreState, leader: Leader) -> bool:
    """Whether no message has ever been proposed, and none may be before a list names the journals (rule 84)."""
    return not core.log.lists and core.log.last.end == 0 and not _has_older_version(core, leader)


def _has_older_version(core: CoreState, leader: Leader) -> bool:
    """Whether somebody answers without naming its journal: it could not read a list of members either."""
    return core.seat.journal == ANY_JOURNAL or any(
        progress.answered and progress.journal == ANY_JOURNAL for progress in leader.peers.values()
    )


def _to_name(core: CoreState, leader: Leader) -> Members | None:
    """The members, if journals of theirs can be named now that no list names.

    The first list waits a heartbeat for those that are slow. In a log that an older version may have begun it waits for all,
    since a silent member may still run that version.
    """
    nameless = [member.seat for member in core.members if member.journal == ANY_JOURNAL]
    silent = [seat for seat in nameless if seat != core.me and leader.peers[seat].journal == ANY_JOURNAL]
    if len(silent) == len(nameless) or _has_older_version(core, leader):
        return None
    is_enough = not silent or core.log.lists or (core.log.last.end == 0 and len(leader.lately) > 1)
    return core.members if is_enough else None


def _to_raise(core: CoreState) -> Members | None:
    """The members, if a round that lists them again can raise the level now."""
    return core.members if level_for(core, core.members) else None


def level_for(core: CoreState, members: Members) -> int:
    """The level to raise the log to, or 0: the operator has to want it, and all members have to be able to follow (rule 96)."""
    is_due = core.compaction.is_wanted and core.log.lists and not core.log.raised
    return LEVEL if is_due and not below_level(core, members) else 0


def below_level(core: CoreState, members: Members) -> list[NodeId]:
    """Those that run an older version, or may, because they are not connected."""
    return [member.seat for member in members if member.seat != core.me and core.links.levels.get(member.seat, 0) < LEVEL]


def key_of_leaver(leader: Leader, members: Members) -> bytes:
    """The key that is to be expelled with this list: that of the node that the operator wants to leave, if it leaves now."""
    change = leader.change
    return change.expelled if change is not None and change.seat not in [member.seat for member in members] else b""


def _can_go_on(core: CoreState, leader: Leader, voters: Sequence[NodeId]) -> bool:
    """Whether a majority of these has nearly everything: nothing is decided before it has the list that leaves them alone.

    A round of this term is among it, so none of them is recovering: such a node could elect nobody (rules 21 and 81).
    """
    held = reached_by_majority([core.log.decided if seat == core.me else leader.peers[seat].match for seat in voters])
    return held >= leader.noop and _is_level(core, leader, held)


def _is_level(core: CoreState, leader: Leader, held: int) -> bool:
    """Whether only two ballots are missing; or, on a slow disk or link, only what was decided a few heartbeats ago."""
    one_ballot = core.limits.rounds_in_flight + len(core.members)  # rounds are split, one for each writer
    return held + 2 * one_ballot >= core.log.decided or any(held >= decided for decided in leader.lately)


def _has_kept_up(core: CoreState, leader: Leader, seat: NodeId) -> bool:
    """Whether a learner has had nearly everything for an election timeout (rule 80)."""
    progress = leader.peers[seat]
    if (
        not _is_level(core, leader, progress.match)
        or core.now - progress.heard > core.timing.election_min + core.election.slack
    ):
        progress.level_since = None
    elif progress.level_since is None:
        progress.level_since = core.now
    return progress.level_since is not None and core.now - progress.level_since >= core.timing.election_max


def _with_journals(core: CoreState, leader: Leader, members: Iterable[Member]) -> Members:
    """Name the journals of first members too, as far as they were heard in this term."""
    journals = {seat: progress.journal for seat, progress in leader.peers.items()} | {core.me: core.seat.journal}
    return tuple([each._replace(journal=journals[each.seat]) if each.journal == ANY_JOURNAL else each for each in members])


def _invite(core: CoreState, leader: Leader) -> None:
    """Write to the node that is to join, and to silent members, which may not know this leader."""
    change, members = leader.change, core.members
    if change is not None and change.address is not None and change.journal is None:
        guest = Member(change.seat, ANY_JOURNAL, False, change.address)
        core.out.early.append((change.seat, Invite(core.term, tuple(sorted([*members, guest])))))
    silent = [seat for seat, progress in leader.peers.items() if core.now - progress.heard > core.timing.election_min]
    if core.log.lists:
        core.out.early.extend([(seat, Invite(core.term, members)) for seat in silent])


def _see_off(core: CoreState, leader: Leader) -> None:
    """Members that were removed get the round that says so, once it is decided; before, they might be needed again."""
    leader.peers.update(leader.leaving)
    leader.leaving.clear()
    seats = {member.seat for member in core.members}
    for seat in [seat for seat in leader.peers if seat not in seats]:
        progress = leader.peers[seat]
        progress.counts = False
        if progress.match >= core.log.listed or core.now - progress.heard > 2 * core.timing.election_max:
            del leader.peers[seat]


def _hand_over(core: CoreState, leader: Leader, successor: Successor) -> None:
    """Tell the successor to stand once it has everything; go on leading if it does not.

    No ballot follows that word. So one that does, tells a successor that was frozen meanwhile that it is too late.
    """
    progress = leader.peers.get(successor.seat)
    if progress is None or core.now >= successor.until:
        core.trace("handover", to=successor.seat, ok=False)
        leader.successor = leader.waits_for = None
    elif not successor.asked and progress.match == core.log.last.index and core.upto.written >= core.log.decided:
        core.trace("handover", to=successor.seat, ok=True)
        core.out.replies.append((successor.seat, TakeOver(core.term)))
        successor.asked, successor.until = True, core.now + core.timing.election_min
        leader.waits_for = successor.seat
