"""Changes of the cluster's members, one node at a time (invariants 75 to 83; decision 9).

This follows chapter 4 of the thesis. A change is a round that holds the complete new list of members. It takes effect as soon
as it is appended, and is undone if that round is truncated. The leader adds a node as a learner, and promotes it to voter once
it has caught up. The leader itself is never removed: it transfers leadership first.

A voter is identified by its node id and by the id of its journal. A node that has lost its disk has forgotten its votes, so it
must not count as the voter that it was (invariant 76).
"""

from collections.abc import Iterable, Sequence

from node_runtime.core.quorum import majority, reached_by_majority
from node_runtime.core.state import CoreState, Leader, LeaderTransfer, MemberChange
from node_runtime.core.steps import CHECKPOINT, AddMember, HandOver, RemoveMember
from node_runtime.protocol.messages import ANY_JOURNAL, LEVEL, Invite, JoinRequest, Member, NodeId, TimeoutNow, VoteResult

Members = tuple[Member, ...]


# --- every node's side ---


def may_campaign(core: CoreState) -> bool:
    """Return True if this node may start an election: it is a voter in the current list, with its present journal."""
    if core.identity.has_wrong_journal:
        return False
    return any(member.voter and member.node_id == core.me and _has_own_journal(core, member) for member in core.members)


def is_uninvited(core: CoreState) -> bool:
    """Return True if this node has been neither invited nor listed.

    A new node must stay silent until then, or it could be mistaken for an earlier node with the same id (invariant 75).
    """
    return not core.identity.is_invited and not _was_listed(core)


def may_vote(core: CoreState) -> bool:
    """Return True if this node may vote. A new node may not until its log has the list that names it (invariant 75)."""
    return not core.identity.is_new or _was_listed(core)


def has_expected_journal(core: CoreState, node_id: NodeId, journal: bytes) -> bool:
    """Return False if the current list names a different journal for this node id, which makes it a different voter."""
    return all(member.journal in (ANY_JOURNAL, journal) for member in core.log.members if member.node_id == node_id)


def accept_member_list(core: CoreState, members: Members) -> VoteResult:
    """Check a list of members that the leader proposes, and connect to its nodes. Return `VoteResult.YES` if it is valid."""
    if not is_single_change(core.members, members):
        return VoteResult.MEMBERS
    connect_to_members(core, members)
    return VoteResult.YES


def is_single_change(old: Members, new: Members) -> bool:
    """Return True if the lists differ by at most one voter, so that any two of their majorities overlap (invariant 79)."""
    old_journals = {member.node_id: member.journal for member in old if member.voter}
    new_journals = {member.node_id: member.journal for member in new if member.voter}
    for node in old_journals.keys() & new_journals.keys():
        if old_journals[node] not in (ANY_JOURNAL, new_journals[node]):
            return False
    added_or_removed = old_journals.keys() ^ new_journals.keys()
    return len(added_or_removed) <= 1


def announce_members(core: CoreState) -> None:
    """Send the list of members to all peers before asking for their votes. A peer that is behind may not know this node."""
    if core.log.member_lists:
        core.out.early.extend([(peer, Invite(core.term, core.members)) for peer in core.peers])


def on_invite(core: CoreState, sender: NodeId, invite: Invite) -> None:
    """Learn the members' addresses from an invitation, and join the cluster if it lists this node as a new member."""
    connect_to_members(core, _merge_invitation(core, sender, invite.members))
    if sender == core.role.leader and invite.term == core.term:
        _record_unheard(core)
    own_entry = _find_member(invite.members, core.me)
    if own_entry is None:
        return
    names_other_journal = own_entry.journal not in (ANY_JOURNAL, core.identity.journal)
    if not core.identity.is_new:
        core.identity.has_wrong_journal = names_other_journal and not _was_listed(core)
        return
    if names_other_journal:
        return
    if own_entry.journal == ANY_JOURNAL:
        if own_entry.voter:
            return  # the entry is that of an initial member with the same id
        if _was_listed(core, core.log.decided):
            return  # this journal was removed from the cluster, and never comes back
        core.out.early.append((sender, JoinRequest(invite.term, core.identity.journal)))
    # If the entry names this journal already, the node has joined before and its log has since lost that list.
    core.identity.is_invited = True


def _find_member(members: Members, node_id: NodeId) -> Member | None:
    for member in members:
        if member.node_id == node_id:
            return member
    return None


def _record_unheard(core: CoreState) -> None:
    """Record that this node's messages do not reach the leader, which only invites members that are silent (invariant 99)."""
    progress = core.progress
    if core.now - progress.unheard_at > core.timing.election_min:
        progress.unheard_since = core.now
    progress.unheard_at = core.now


def _merge_invitation(core: CoreState, sender: NodeId, invited: Members) -> Members:
    """Return the members of an invitation, preferring this node's own entries where it has them.

    The sender may be behind, or may have been removed (invariant 88). It is trusted only about itself, and not even that if an
    earlier list names its journal, because another node may have taken over its id since.
    """
    current = {member.node_id: member for member in core.log.members}
    former: set[tuple[NodeId, bytes]] = set()
    for _, members in core.log.member_lists[:-1]:
        former.update([(member.node_id, member.journal) for member in members])
    merged: list[Member] = []
    for member in invited:
        is_trusted = member.node_id == sender and (member.node_id, member.journal) not in former
        merged.append(member if is_trusted else current.get(member.node_id, member))
    return tuple(merged)


def revoked_keys_in_effect(core: CoreState) -> frozenset[bytes]:
    """Return the keys of former members, whose connections are to be refused (invariant 86).

    A key is revoked once the removal is decided. The leader accepts it a little longer, to tell that node about its removal.
    """
    last_round = core.log.decided
    if isinstance(core.role, Leader):
        tracked = core.role.peers.keys() | core.role.leaving.keys()
        is_notifying_removed = not tracked <= set(core.peers)
        if is_notifying_removed:
            last_round = min(last_round, core.log.members_round - 1)
    return frozenset([key for index, key in core.log.revoked_keys if index <= last_round])


def _has_own_journal(core: CoreState, member: Member) -> bool:
    """Return True if a member's entry refers to this node's journal. An entry without a journal means an initial member."""
    if member.journal == core.identity.journal:
        return True
    return member.journal == ANY_JOURNAL and not core.identity.is_new


def _was_listed(core: CoreState, last_round: int | None = None) -> bool:
    """Return True if any list in the log, optionally only up to `last_round`, names this node with its present journal."""
    for index, members in core.log.member_lists:
        if last_round is not None and index > last_round:
            continue
        for member in members:
            if member.node_id == core.me and member.journal == core.identity.journal:
                return True
    return False


def connect_to_members(core: CoreState, members: Members) -> None:
    """Accept messages from these members, and have the driver connect to them."""
    core.links.known_nodes.update([member.node_id for member in members])
    core.out.contacts.extend(members)


# --- the operator's requests ---


def rejection_reason(core: CoreState, item: AddMember | RemoveMember | HandOver) -> str:
    """Return the reason why this node cannot carry out a request now, or an empty string if it can."""
    leader = core.role
    node = item.node_id
    if not isinstance(leader, Leader):
        return "this node is not the leader"
    if not core.is_ready_leader:
        return "the leader was only just elected and is not ready yet"
    if isinstance(item, RemoveMember) and _is_joining(leader, node):
        return ""
    if leader.change is not None or leader.transfer is not None or core.log.members_round > core.log.decided:
        return "another membership change is in progress"

    member = _find_member(core.members, node)
    if isinstance(item, AddMember):
        if member is not None:
            return f"node {node} is already a member"
        learners = [other.node_id for other in core.members if not other.voter]
        if learners:
            return f"node {learners[0]} is still catching up, and members join one at a time"
        return ""
    if member is None:
        return f"node {node} is not a member"

    if isinstance(item, HandOver):
        if node == core.me:
            return f"node {node} is already the leader"
        silence = core.now - leader.peers[node].heard_at
        if not member.voter or silence > core.timing.election_min + core.election.slack:
            return f"node {node} cannot become the leader now: it is unreachable or still catching up"
        return ""

    if node == core.me:
        return f"node {node} is the leader: transfer leadership to another node first"
    if node not in silent_members(core, leader) and _has_lost_data(core):
        return f"the leader is repairing damaged data, and node {node} may have the only intact copy"
    remaining = [voter for voter in core.voters if voter != node]
    if not has_heard_majority(core, leader, remaining):
        return f"removing node {node} would leave no reachable majority"
    return ""


def _has_lost_data(core: CoreState) -> bool:
    """Return True if this node needs other members to restore rounds or parts of the file (invariant 103)."""
    return any(damage.part != CHECKPOINT for damage in core.damage.values())


def on_add(core: CoreState, item: AddMember) -> None:
    """Start inviting a new member."""
    if not rejection_reason(core, item):
        leader = core.role
        assert isinstance(leader, Leader)
        # Forget a removed member that had the same id.
        leader.peers.pop(item.node_id, None)
        leader.leaving.pop(item.node_id, None)
        leader.change = MemberChange(item.node_id, item.address)
        connect_to_members(core, (Member(item.node_id, ANY_JOURNAL, False, item.address),))


def on_remove(core: CoreState, item: RemoveMember) -> None:
    """Start removing a member, or withdraw an invitation."""
    if not rejection_reason(core, item):
        leader = core.role
        assert isinstance(leader, Leader)
        if _is_joining(leader, item.node_id) and not item.key:
            leader.change = None
        else:
            leader.change = MemberChange(item.node_id, address=None, revoked_key=item.key)


def on_hand_over(core: CoreState, item: HandOver) -> None:
    """Start a leadership transfer. No round is proposed until it has succeeded or failed."""
    if not rejection_reason(core, item):
        assert isinstance(core.role, Leader)
        core.role.transfer = LeaderTransfer(item.node_id, core.now + core.timing.election_max)


def on_join_request(core: CoreState, sender: NodeId, joins: JoinRequest) -> None:
    """Record the id of the journal that an invited node reports."""
    leader = core.role
    if isinstance(leader, Leader) and _is_joining(leader, sender):
        assert leader.change is not None
        leader.change.journal = joins.journal


def _is_joining(leader: Leader, node_id: NodeId) -> bool:
    """Return True if this node has been invited, and is not in the list of members yet."""
    return leader.change is not None and leader.change.node_id == node_id and leader.change.address is not None


# --- the leader's side ---


def has_heard_majority(core: CoreState, leader: Leader, voters: Sequence[NodeId]) -> bool:
    """Return True if the leader has heard from a majority of `voters`, counting itself, within an election timeout."""
    cutoff = core.now - core.timing.election_max - core.election.slack
    heard = 0
    for node in voters:
        if node == core.me or (node in leader.peers and leader.peers[node].heard_at >= cutoff):
            heard += 1
    return heard >= majority(len(voters))


def silent_members(core: CoreState, leader: Leader) -> list[NodeId]:
    """Return the members that the leader has not heard within an election timeout."""
    cutoff = core.now - core.timing.election_max - core.election.slack
    return [node for node in core.peers if leader.peers[node].heard_at < cutoff]


def next_member_list(core: CoreState, leader: Leader) -> Members | None:
    """Advance any change of members or leader that is in progress. Return the list of members to propose now, if there is one.

    A list is proposed only when every round is decided. That includes the no-op of this term, without which two leaders could
    each change the list with majorities that do not overlap (invariant 78). Other proposals pause until the list is decided.
    """
    log = core.log
    if leader.transfer is not None:
        _advance_transfer(core, leader, leader.transfer)
    if core.now >= leader.heartbeat_at:
        _send_invitations(core, leader)
    if log.members_round > log.decided:
        leader.is_pausing = True
        return None
    _notify_removed_members(core, leader)
    if leader.transfer is not None:
        leader.is_pausing = True
        return None

    wanted = _changed_members(core, leader)
    if not wanted:
        knows_new_journals = _with_journals(core, leader, core.members) != core.members
        if knows_new_journals and _awaits_first_answers(core, leader):
            leader.is_pausing = True  # no message is proposed until a list names the journals (invariant 84)
            return None
        if not knows_new_journals and not level_to_raise(core, core.members):
            leader.is_pausing = False
            return None
        wanted = core.members  # the same nodes, proposed again to record their journals or to raise the level
    leader.is_pausing = True
    if log.decided < log.last.index:
        return None
    return _with_journals(core, leader, wanted)


def _changed_members(core: CoreState, leader: Leader) -> Members | None:
    """Return the list after the next change that is ready: a removal, an addition, or the promotion of a learner."""
    members = core.members
    change = leader.change
    if change is not None and change.address is None:
        remaining = tuple([member for member in members if member.node_id != change.node_id])
        voters = [member.node_id for member in remaining if member.voter]
        if not has_heard_majority(core, leader, voters):
            leader.change = None  # cancel the removal: the rest of the cluster would have no quorum (invariant 81)
        elif _is_majority_caught_up(core, leader, voters):
            return remaining
    elif change is not None and change.address is not None and change.journal is not None:
        learner = Member(change.node_id, change.journal, voter=False, address=change.address)
        return tuple(sorted([*members, learner]))

    for member in members:
        if member.voter:
            continue
        # A learner cannot vote before it has the list that names it.
        has_list = leader.peers[member.node_id].match_index >= core.log.members_round
        if has_list and _has_kept_up(core, leader, member.node_id):
            promoted = member._replace(voter=True)
            return tuple([promoted if other is member else other for other in members])
    return None


def _awaits_first_answers(core: CoreState, leader: Leader) -> bool:
    """Return True while the first list waits, for one heartbeat, for members that have not named their journals."""
    if core.log.member_lists or len(leader.recently_decided) > 1:
        return False
    return any(progress.journal == ANY_JOURNAL for progress in leader.peers.values())


def level_to_raise(core: CoreState, members: Members) -> int:
    """Return the level to raise the log format to, or 0 to leave it.

    It is raised once, if compaction is enabled and every member supports it (invariant 96).
    """
    if not core.compaction.is_enabled or not core.log.member_lists or core.log.level_round:
        return 0
    if members_below_level(core, members):
        return 0
    return LEVEL


def members_below_level(core: CoreState, members: Members) -> list[NodeId]:
    """Return the members that cannot follow this version's level, or that are not connected and so have not named theirs."""
    others = [member.node_id for member in members if member.node_id != core.me]
    return [node for node in others if core.links.levels.get(node, 0) < LEVEL]


def key_to_revoke(leader: Leader, members: Members) -> bytes:
    """Return the key to revoke together with this list: that of the node which it removes. Empty if there is none."""
    change = leader.change
    if change is None or _find_member(members, change.node_id) is not None:
        return b""
    return change.revoked_key


def _is_majority_caught_up(core: CoreState, leader: Leader, voters: Sequence[NodeId]) -> bool:
    """Return True if a majority of `voters` has nearly the whole log, so that they can carry on after a removal.

    Nothing is decided until such a majority has stored the new list. It must also have a round of this term, which shows that
    none of its nodes is recovering: those could not elect a leader (invariants 21 and 81).
    """
    matches = [core.log.decided if node == core.me else leader.peers[node].match_index for node in voters]
    index = reached_by_majority(matches)
    return index >= leader.noop_index and _is_nearly_caught_up(core, leader, index)


def _is_nearly_caught_up(core: CoreState, leader: Leader, index: int) -> bool:
    """Return True if a log that ends at `index` is at most two ballots behind, or at most a few heartbeats.

    The second condition is for slow disks and links.
    """
    rounds_per_ballot = core.limits.rounds_in_flight + len(core.members)  # a round may be split into one per writer
    if index + 2 * rounds_per_ballot >= core.log.decided:
        return True
    return any(index >= decided for decided in leader.recently_decided)


def _has_kept_up(core: CoreState, leader: Leader, learner: NodeId) -> bool:
    """Track whether a learner is caught up. Return True once it has been for a whole election timeout (invariant 80)."""
    progress = leader.peers[learner]
    is_silent = core.now - progress.heard_at > core.timing.election_min + core.election.slack
    if is_silent or not _is_nearly_caught_up(core, leader, progress.match_index):
        progress.caught_up_since = None
        return False
    if progress.caught_up_since is None:
        progress.caught_up_since = core.now
    return core.now - progress.caught_up_since >= core.timing.election_max


def _with_journals(core: CoreState, leader: Leader, members: Iterable[Member]) -> Members:
    """Return the members with their missing journal ids filled in, as far as the leader has learned them in this term."""
    journals = {node: progress.journal for node, progress in leader.peers.items()}
    journals[core.me] = core.identity.journal
    completed: list[Member] = []
    for member in members:
        if member.journal == ANY_JOURNAL:
            completed.append(member._replace(journal=journals[member.node_id]))
        else:
            completed.append(member)
    return tuple(completed)


def _send_invitations(core: CoreState, leader: Leader) -> None:
    """Send the list of members to the node that is to join, and to silent members, which may not know this leader."""
    change = leader.change
    members = core.members
    if change is not None and change.address is not None and change.journal is None:
        newcomer = Member(change.node_id, ANY_JOURNAL, voter=False, address=change.address)
        with_newcomer = tuple(sorted([*members, newcomer]))
        core.out.early.append((change.node_id, Invite(core.term, with_newcomer)))
    if core.log.member_lists:
        for node, progress in leader.peers.items():
            if core.now - progress.heard_at > core.timing.election_min:
                core.out.early.append((node, Invite(core.term, members)))


def _notify_removed_members(core: CoreState, leader: Leader) -> None:
    """Keep replicating to removed members until they have the round that removes them, or have been silent for too long.

    This starts only once that round is decided, because until then they might be needed again.
    """
    leader.peers.update(leader.leaving)
    leader.leaving.clear()
    current = {member.node_id for member in core.members}
    removed = [node for node in leader.peers if node not in current]
    for node in removed:
        progress = leader.peers[node]
        progress.is_voter = False
        is_silent = core.now - progress.heard_at > 2 * core.timing.election_max
        if progress.match_index >= core.log.members_round or is_silent:
            del leader.peers[node]


def _advance_transfer(core: CoreState, leader: Leader, transfer: LeaderTransfer) -> None:
    """Send `TimeoutNow` to the target once it has the whole log. Abandon the transfer at its deadline.

    After `TimeoutNow` the target gets no ballots unless the transfer is abandoned. So if it was paused in between, a ballot
    tells it that the request is out of date.
    """
    progress = leader.peers.get(transfer.target)
    if progress is None or core.now >= transfer.deadline:
        core.trace("handover", to=transfer.target, ok=False)
        leader.transfer = None
        leader.muted_peer = None
        return
    has_whole_log = progress.match_index == core.log.last.index
    if not transfer.is_sent and has_whole_log and core.upto.written >= core.log.decided:
        core.trace("handover", to=transfer.target, ok=True)
        core.out.replies.append((transfer.target, TimeoutNow(core.term)))
        transfer.is_sent = True
        transfer.deadline = core.now + core.timing.election_min
        leader.muted_peer = transfer.target
