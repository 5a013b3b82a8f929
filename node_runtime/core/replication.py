"""Log replication: how the leader proposes rounds, and how followers check, store and confirm them (invariants 8 to 18).

This follows sections 5.3 and 5.4.2 of the Raft paper. A `Ballot` is an AppendEntries request, and a `Vote` is its reply. There
is one difference: logs are matched by the digest of a round instead of its term. The digest covers the previous round's digest,
so equal digests mean equal logs.
"""

from collections.abc import Sequence
from dataclasses import replace
from operator import attrgetter

from node_runtime.core import damage, members
from node_runtime.core.quorum import majority, reached_by_majority
from node_runtime.core.rounds import build_round, check_round, split_by_writer, summarize_round
from node_runtime.core.state import CoreState, FileHealth, Leader, PeerProgress, Proposal
from node_runtime.core.steps import LinkChanged, Persisted
from node_runtime.protocol.messages import ANY_JOURNAL, Ballot, Compacted, NodeId, Policy, Round, RoundMessage, Vote, VoteResult
from node_runtime.protocol.round_codec import encode_member_round

MAX_BALLOT_BYTES = 256 * 1024
MAX_PROBE_BYTES = 4 * 1024  # a probe carries rounds only up to this size, since it may be rejected
MAX_IN_FLIGHT_BYTES = 8 * 1024 * 1024  # unconfirmed bytes per peer: what a link of 300 Mbit/s carries in 200 ms
BUSY_SESSIONS = 32  # a round with this many sessions means that the cluster is busy
BUSY_WINDOWS = 4  # how many round windows the next round then waits
STREAM_PIECE_BYTES = 32 * 1024  # with so many bytes pending, more are likely to follow: half of what a node reads at a time
STREAM_ROUND_BYTES = 512 * 1024  # a round of this size is not worth delaying for further pieces
MAX_DISK_WAIT = 2_000_000  # ticks; a longer fsync probably means that the process was paused, not that the disk is slow
INVALID_ROUND_PAUSE = 1_000_000  # ticks before a round is sent again to a peer that has found it invalid
MAX_TIMED_ROUNDS = 64  # vote times are recorded for at most this many rounds per vote

_node_of = attrgetter("node")


# --- the leader's side ---


def become_leader(core: CoreState) -> None:
    """Become the leader, and propose a no-op round.

    A leader may only decide rounds of its own term by counting votes. The no-op gives it such a round, and deciding it decides
    all earlier ones. No turn is granted before that (invariant 10).
    """
    core.role = Leader(
        leader=core.me,
        noop_index=core.log.last.index + 1,
        peers={},
        heartbeat_at=core.now,
        deadline=core.now + core.timing.election_max,
    )
    core.file = FileHealth(sync_at=core.now + core.timing.sync_interval)
    update_peers(core, core.role)
    core.intake.forward_again(core.now)
    propose(core, [], frozenset())


def update_peers(core: CoreState, leader: Leader) -> None:
    """Make `leader.peers` match the current members. Nodes that were members before keep their progress."""
    old_peers = leader.peers
    leader.peers = {}
    for member in core.members:
        node = member.node_id
        if node == core.me:
            continue
        progress = old_peers.get(node)
        if progress is None:
            progress = PeerProgress(
                next_index=core.log.last.index + 1, heard_at=core.now, is_connected=node not in core.links.down
            )
        progress.is_voter = member.voter
        if member.journal != ANY_JOURNAL:
            progress.journal = member.journal
        leader.peers[node] = progress


def propose(core: CoreState, messages: list[RoundMessage], participants: frozenset[NodeId]) -> None:
    """Append a new round to the leader's log and have it written to the journal. `send_ballots` sends it to the peers.

    `participants` are the nodes with messages in this round, or in one that is proposed together with it.
    """
    leader = core.role
    assert isinstance(leader, Leader)
    round_ = build_round(core.log.last, core.term, core.policy, messages)
    core.log.append(round_)
    core.out.rounds.append(round_)
    leader.proposals[round_.index] = Proposal(core.now, participants)
    if messages:
        core.counters["rounds"] += 1
        core.trace(
            "ballot",
            round=round_.index,
            digest=round_.digest.hex()[:16],
            count=round_.count,
            offset=round_.offset,
            size=round_.size,
            messages=summarize_round(round_),
        )


def change_members(core: CoreState, leader: Leader) -> None:
    """Propose a new list of members if one is due. It takes effect at once, before it is decided (invariant 77)."""
    new_members = members.next_member_list(core, leader)
    if new_members is None:
        return
    is_unchanged = {each.node_id: each.voter for each in new_members} == {each.node_id: each.voter for each in core.members}
    level = members.level_to_raise(core, new_members)
    revoked_key = members.key_to_revoke(leader, new_members)
    round_ = encode_member_round(core.log.last, core.term, new_members, revoked_key, level)
    if level:
        core.trace("level", level=level)
    core.log.append(round_)
    core.out.rounds.append(round_)

    change = leader.change
    if change is not None:
        is_addition = change.address is not None
        is_member = change.node_id in [member.node_id for member in new_members]
        if is_addition == is_member:  # this list carries the change out
            leader.change = None

    members.connect_to_members(core, new_members)
    old_peers = leader.peers
    update_peers(core, leader)
    leader.leaving = {node: progress for node, progress in old_peers.items() if node not in leader.peers}
    learners = [member.node_id for member in new_members if not member.voter]
    core.trace("members", round=round_.index, voters=list(core.voters), learners=learners, unchanged=is_unchanged)


def propose_pending(core: CoreState, leader: Leader) -> None:
    """Propose the pending messages once the round is full, its time is up, or no more messages are expected.

    If the writers would alternate too often, the messages become one round per writer, all sent in the same ballot.
    """
    pending = leader.pending
    while pending.count:
        if leader.round_opened_at is None:
            leader.round_opened_at = core.now

        # The messages of many clients trickle in, and would make many small rounds. So wait longer while a round with many
        # sessions is in progress.
        last = core.log.last
        is_busy = len(last.sessions.names) >= BUSY_SESSIONS and core.upto.written < last.index
        windows = BUSY_WINDOWS if is_busy else 1
        leader.round_closes_at = leader.round_opened_at + windows * core.timing.round_window

        is_ready = core.now >= leader.round_closes_at or pending.count >= core.limits.round_messages
        # A long stream arrives in pieces, because a node reads only so much at a time. A round for each piece would cost
        # far more than fewer and larger ones, so the pieces are collected while the nodes are voting anyway.
        is_collecting = core.log.decided < last.index and STREAM_PIECE_BYTES <= pending.bytes < STREAM_ROUND_BYTES
        if not is_ready and not is_busy and not is_collecting:
            is_ready = _has_all_expected_nodes(core, leader)
        if not is_ready or not may_propose(core):
            return

        messages = pending.take(core.limits.round_messages)
        participants = frozenset(map(_node_of, messages))
        if core.policy is Policy.TURNS:
            for part in split_by_writer(messages, core.limits.writer_turns):
                propose(core, part, participants)
        else:
            propose(core, messages, participants)
        leader.round_opened_at = None


def _has_all_expected_nodes(core: CoreState, leader: Leader) -> bool:
    """Return True if every node from which a message is expected has one pending.

    Messages are expected from the nodes of the last decided round, because their clients are being answered and will send more.
    They are not expected from nodes with messages in an undecided round, because their clients may be waiting for that round.
    """
    if not leader.participants:
        return False
    expected = leader.participants
    for index in range(core.log.decided + 1, core.log.last.index + 1):
        proposal = leader.proposals.get(index)
        if proposal is not None:
            expected = expected - proposal.participants
    return all(map(leader.pending.count_by_node.get, expected))


def may_propose(core: CoreState) -> bool:
    """Return True if the leader may propose another round. Undecided and unwritten rounds are limited (invariant 17)."""
    limit = core.limits.rounds_in_flight
    undecided = core.log.last.index - core.log.decided
    unwritten = core.log.last.index - core.upto.written
    if undecided >= limit or unwritten >= 2 * limit:
        return False
    if isinstance(core.role, Leader) and core.role.is_pausing:
        return False
    if not core.links.busy:
        return True
    # Without a majority of free connections the round would only wait in their buffers. Here it can still take more messages.
    voters = core.voters
    free_voters = [node for node in voters if node not in core.links.busy]
    return len(free_voters) >= majority(len(voters))


def send_ballots(core: CoreState, leader: Leader) -> None:
    """Send each peer the rounds that it lacks. Send heartbeats if they are due, or if leadership has to be confirmed."""
    leader.request += 1
    is_heartbeat_due = core.now >= leader.heartbeat_at
    if is_heartbeat_due:
        leader.heartbeat_at = core.now + core.timing.heartbeat
        leader.recently_decided.append(core.log.decided)
        core.out.check_followers = True
    # Only one confirmation is in flight at a time.
    wants_confirmation = leader.confirmation_wanted > leader.confirmation_sent
    if is_heartbeat_due or (wants_confirmation and leader.confirmed_request >= leader.confirmation_sent):
        _send_heartbeats(core, leader)
        leader.confirmation_sent = leader.request

    cache: dict[tuple[int, int], Ballot] = {}
    leader.has_more_to_send = False
    for peer, progress in leader.peers.items():
        if peer == leader.muted_peer:
            continue
        if progress.next_index <= core.log.base.index:
            if not is_heartbeat_due:
                continue
            _refer_to_checkpoint(core, leader, peer)
        has_sent_all = progress.next_index > core.log.last.index and not progress.probing
        if has_sent_all and not is_heartbeat_due:
            continue
        if not progress.is_connected or peer in core.links.busy or core.now < progress.paused_until:
            continue
        if progress.next_index <= core.log.decided and _check_blocked(core, progress, is_heartbeat_due):
            continue
        progress.is_blocked = False
        rounds = _rounds_to_send(core, progress, is_heartbeat_due)
        if rounds is not None:
            _send_ballot(core, leader, peer, rounds, cache)
            if _can_send(core, progress):
                leader.has_more_to_send = True


def _check_blocked(core: CoreState, progress: PeerProgress, is_heartbeat_due: bool) -> bool:
    """Return True if a peer needs a round that is damaged in this journal, and has to wait for the repair (invariant 102).

    For a peer that is already blocked, the journal is read again only with each heartbeat. While rounds are being sent to a
    peer, nothing is read here, because reading the next ones reveals the damage too.
    """
    if progress.previous_round is not None or core.log.is_in_memory(progress.next_index - 1):
        return False
    if progress.is_blocked and not is_heartbeat_due:
        return True
    needs_probe = progress.probing and not progress.probe_sent
    if not (is_heartbeat_due or _can_send(core, progress) or needs_probe):
        return False
    indexes = (progress.next_index - 1, min(progress.next_index, core.log.last.index))
    if all(core.log.round_if_intact(index) is not None for index in indexes):
        return False
    progress.is_blocked = True
    return True


def _refer_to_checkpoint(core: CoreState, leader: Leader, peer: NodeId) -> None:
    """Tell a peer that rounds it may need have been compacted, and probe whether it has the log's base by now."""
    base = core.log.base
    core.out.early.append((peer, Compacted(core.term, base.index, base.digest)))
    leader.peers[peer].start_probe(base.index + 1, leader.request)


def _send_heartbeats(core: CoreState, leader: Leader) -> None:
    """Send every peer an empty ballot, on the connection that does not carry rounds (invariant 63).

    It may overtake rounds in flight, so it refers to a round that the peer has already confirmed. If that round is no longer in
    memory, it refers to the start of the log.
    """
    cache: dict[int, Ballot] = {}
    for peer, progress in leader.peers.items():
        if peer == leader.muted_peer:
            continue
        index = progress.match_index if core.log.is_in_memory(progress.match_index) else 0
        if index not in cache:
            cache[index] = _build_ballot(core, leader, core.log.round(index), ())
        core.out.early.append((peer, cache[index]))


def _can_send(core: CoreState, progress: PeerProgress) -> bool:
    """Return True if the peer's position is known, it lacks rounds, and not too much is in flight to it."""
    return (
        not progress.probing and progress.next_index <= core.log.last.index and progress.in_flight_bytes < MAX_IN_FLIGHT_BYTES
    )


def _rounds_to_send(core: CoreState, progress: PeerProgress, is_heartbeat_due: bool) -> Sequence[Round] | None:
    """Return the rounds for a peer's next ballot, which may be empty, or None if no ballot is to be sent."""
    if _can_send(core, progress):
        rounds = core.log.batch_if_intact(progress.next_index, MAX_BALLOT_BYTES)
        if not rounds:
            progress.last_sent = None  # the next round is damaged, so `_check_blocked` has to look at the journal from now on
        return rounds or None
    if progress.probing and not progress.probe_sent:
        rounds = core.log.batch_if_intact(progress.next_index, MAX_PROBE_BYTES)
        size = sum([len(round_.encoded) for round_ in rounds])
        return rounds if size <= MAX_PROBE_BYTES else ()
    if is_heartbeat_due and (progress.probing or progress.in_flight):
        # An empty ballot asks whether everything has arrived. It travels behind the rounds in flight, so a rejection means
        # that they are lost, not late. Nothing is sent again before that is known (invariants 62 and 69).
        return ()
    return None


def _send_ballot(
    core: CoreState, leader: Leader, peer: NodeId, rounds: Sequence[Round], cache: dict[tuple[int, int], Ballot]
) -> None:
    """Send rounds to a peer. Peers that lack the same rounds get the same `Ballot` object, so that it is encoded only once."""
    progress = leader.peers[peer]
    key = (progress.next_index, len(rounds))
    if key not in cache:
        previous = progress.previous_round or core.log.round(progress.next_index - 1)
        cache[key] = _build_ballot(core, leader, previous, rounds)
    core.out.bulk.append((peer, cache[key]))
    progress.probe_sent = True
    if rounds and not progress.probing:
        size = sum([len(round_.encoded) for round_ in rounds])
        progress.record_sent(rounds[-1].index, size)
        progress.last_sent = rounds[-1]


def _build_ballot(core: CoreState, leader: Leader, previous: Round, rounds: Sequence[Round]) -> Ballot:
    return Ballot(
        core.term,
        leader.request,
        previous.index,
        previous.term,
        previous.digest,
        core.log.decided,
        core.upto.written,
        core.upto.synced,
        tuple(rounds),
    )


def on_vote(core: CoreState, sender: NodeId, vote: Vote) -> None:
    """Handle a peer's reply to a ballot: advance its match index, or go back after a rejection.

    The caller has checked that the vote belongs to the current term.
    """
    leader = core.role
    if not isinstance(leader, Leader) or sender not in leader.peers or vote.index > core.log.last.index:
        return
    progress = leader.peers[sender]
    if progress.journal != vote.journal:
        if progress.journal != ANY_JOURNAL:
            # The same node id with another journal is not the same voter (invariant 76).
            core.counters["votes_of_strangers"] += 1
            return
        progress.journal = vote.journal
    progress.heard_at = core.now
    progress.answered_request = max(progress.answered_request, vote.request)
    if vote.request >= progress.first_valid_request:
        # The connection works, whatever the driver has reported.
        progress.is_connected = True
        core.links.down.discard(sender)

    if progress.probing:
        core.out.check_followers = True
    if vote.reason is not VoteResult.YES:
        _on_rejection(core, leader, sender, vote)
        return
    old_match = progress.match_index
    progress.record_match(vote.index)
    if progress.match_index > old_match:
        _record_vote_times(core, leader, sender, old_match + 1, progress.match_index)
        if progress.match_index > core.log.decided:
            advance_decided(core, leader)


def _on_rejection(core: CoreState, leader: Leader, sender: NodeId, vote: Vote) -> None:
    """Probe the peer at the round that it suggests, unless the rejection is stale."""
    progress = leader.peers[sender]
    if vote.request < progress.first_valid_request:
        return
    if _has_lost_rounds(progress, vote):
        core.counters["rollbacks"] += 1
        core.trace("rolled_back", peer=sender, confirmed=progress.match_index)
        progress.match_index = 0
    # Go back by at least one round, but never into the rounds that the peer has confirmed.
    next_index = min(progress.next_index - 1, vote.index + 1)
    next_index = max(next_index, progress.match_index + 1)
    progress.start_probe(next_index, leader.request + 1)
    core.counters["votes_no"] += 1
    if vote.reason not in (VoteResult.STALE_TERM, VoteResult.GAP, VoteResult.CONFLICT):
        # The logs match, but the round itself is invalid. Sending it again at once would only get the same answer.
        progress.paused_until = core.now + INVALID_ROUND_PAUSE


def _has_lost_rounds(progress: PeerProgress, vote: Vote) -> bool:
    """Return True if a rejection proves that the peer has lost rounds that it had confirmed (invariant 100).

    That happens when its disk is restored from a snapshot. In general a rejection proves nothing, because a newer confirmation
    may have overtaken it. But while the peer is probed at its match index, no current ballot asks about a later round.
    """
    is_probed_at_match = progress.probing and 0 < progress.match_index == progress.next_index - 1
    return is_probed_at_match and vote.reason in (VoteResult.GAP, VoteResult.CONFLICT) and vote.index < progress.match_index


def on_persisted(core: CoreState, persisted: Persisted) -> None:
    """Record that rounds are fsynced in this node's journal. Only now does the leader's own vote count (invariant 8)."""
    # Extend the timeouts by twice the time that the disk took: this node heard nobody in the meantime, and the others probably
    # need as long for their own fsync (invariant 66).
    core.election.slack = 2 * min(persisted.waited, MAX_DISK_WAIT)

    index = persisted.index
    if not core.log.base.index <= index <= core.log.last.index:
        return
    if core.log.round(index).term != persisted.term:
        return  # the round has been replaced since it was handed to the journal (invariant 15)
    core.upto.persisted = max(core.upto.persisted, index)
    if core.recovering:
        _maybe_end_recovery(core, index)
    if isinstance(core.role, Leader):
        _record_vote_times(core, core.role, core.me, core.role.noop_index, index)
        advance_decided(core, core.role)


def advance_decided(core: CoreState, leader: Leader) -> None:
    """Advance the commit index, `Log.decided`, to the highest round that a majority of the voters has on disk.

    That round must belong to the leader's own term. A round of an earlier term can still be overwritten even if a majority has
    it, so it is only decided along with a later one (invariant 9; figure 8 of the Raft paper).
    """
    matches = [peer.match_index for peer in leader.peers.values() if peer.is_voter]
    index = reached_by_majority([core.upto.persisted, *matches])
    if index <= core.log.decided or index < leader.noop_index:
        return
    newly_decided = range(core.log.decided + 1, index + 1)
    core.log.decide(index)
    for round_ in map(core.log.round, newly_decided):
        proposal = leader.proposals.get(round_.index)
        if proposal is not None and round_.size:
            leader.participants = proposal.participants
            proposal.votes_at_decision = len(proposal.vote_delays)
            core.trace(
                "decided",
                round=round_.index,
                digest=round_.digest.hex()[:16],
                votes=dict(proposal.vote_delays),
                quorum_us=core.now - proposal.proposed_at,
            )


def check_quorum(core: CoreState, leader: Leader) -> bool:
    """Return True if a majority has answered within an election timeout, and schedule the next check.

    A leader for which this fails steps down (invariant 30; thesis section 6.2).
    """
    leader.deadline = core.now + core.timing.election_min
    return members.has_heard_majority(core, leader, core.voters)


def on_link_changed(core: CoreState, changed: LinkChanged) -> None:
    """Handle a connection that has come up or gone down. Anything sent on the old connection may have been lost."""
    peer = changed.peer
    core.links.busy.discard(peer)
    if changed.up:
        core.links.down.discard(peer)
        core.links.levels[peer] = changed.level
    else:
        core.links.down.add(peer)
        core.links.levels[peer] = 0

    role = core.role
    if isinstance(role, Leader) and peer in role.peers:
        progress = role.peers[peer]
        progress.is_connected = changed.up
        # Continue from what the peer has confirmed. If that is nothing in this term, probe from the end of the log, as after an
        # election. Starting at round 1 would keep a node that was briefly away busy with rounds that it already has.
        probe_index = progress.match_index or core.log.last.index
        progress.start_probe(probe_index + 1, role.request + 1)
    elif changed.up and role.leader == peer:
        core.intake.forward_again(core.now)


def _record_vote_times(core: CoreState, leader: Leader, node: NodeId, first: int, last: int) -> None:
    """Record how long a node took to vote for the rounds `first` to `last`, for the vote log."""
    for index in range(max(first, last - MAX_TIMED_ROUNDS, core.upto.written), last + 1):
        proposal = leader.proposals.get(index)
        if proposal is not None:
            proposal.vote_delays.setdefault(str(node), core.now - proposal.proposed_at)


# --- the follower's side ---


def on_ballot(core: CoreState, ballot: Ballot) -> Vote:
    """Check a ballot of the current leader, append its rounds, and return the vote to send once they are on disk.

    This is the receiver of AppendEntries; the numbers are those of figure 2 of the Raft paper. The caller has checked the term.
    """
    log = core.log
    journal = core.identity.journal
    if ballot.decided > core.progress.leader_decided:
        core.progress.leader_decided = ballot.decided
    if ballot.prev_index < log.base.index and (ballot.prev_index or ballot.rounds):
        ballot = _without_compacted_rounds(ballot, log.base)
    if ballot.prev_index < log.decided and not _can_compare(core, ballot):
        # Confirm nothing, but let the leader know that this node is alive.
        return Vote(core.term, ballot.request, 0, VoteResult.YES, journal)
    if ballot.prev_index <= log.decided and (lost_round := _find_lost_round(core, ballot)):
        core.out.lost_rounds.append(lost_round)
        return Vote(core.term, ballot.request, 0, VoteResult.YES, journal)

    # 2. Reject the ballot unless the log has the round that precedes it.
    if ballot.prev_index > log.last.index:
        return Vote(core.term, ballot.request, log.last.index, VoteResult.GAP, journal)
    if log.round(ballot.prev_index).digest != ballot.prev_digest:
        retry_index = _last_round_before_term(core, ballot.prev_index)
        return Vote(core.term, ballot.request, retry_index, VoteResult.CONFLICT, journal)

    # 3. and 4. Delete conflicting rounds, and append the new ones.
    confirmed = ballot.prev_index
    reason = VoteResult.YES
    appended: list[Round] = []
    for round_ in ballot.rounds:
        reason = _accept_round(core, round_, appended)
        if reason is not VoteResult.YES:
            break
        confirmed = round_.index

    # 5. Advance the commit index, but only over rounds that this ballot has shown to match the leader's (invariant 13).
    decided = min(ballot.decided, confirmed)
    if decided > log.decided:
        log.decide(decided)

    if ballot.written > core.upto.written:
        core.upto.written = ballot.written
        core.seen_written = True
    if not core.maintains_file:
        core.upto.synced = min(ballot.synced, log.decided)
    if appended:
        _trace_vote(core, appended)
    if core.recovering and confirmed <= core.upto.persisted:
        _maybe_end_recovery(core, confirmed)
    if core.recovering:
        # Once this node confirms a round of this term, the leader assumes that it can vote in elections again.
        confirmed = min(confirmed, core.upto.persisted)
    if reason is not VoteResult.YES:
        core.trace("vote", first=confirmed + 1, round=confirmed + 1, digest="", ok=False, reason=reason.name.lower())
    return Vote(core.term, ballot.request, confirmed, reason, journal)


def _can_compare(core: CoreState, ballot: Ballot) -> bool:
    """Return False if a ballot repeats old rounds that are damaged in this node's journal."""
    if core.log.is_in_memory(ballot.prev_index):
        return True
    last = min(ballot.prev_index + len(ballot.rounds), core.log.last.index)
    return all(core.log.round_if_intact(index) is not None for index in range(ballot.prev_index, last + 1))


def _find_lost_round(core: CoreState, ballot: Ballot) -> int:
    """Return the first decided round that a ballot contradicts, or 0.

    That cannot happen (invariant 12) unless the journals of a majority were restored from an older copy.
    """
    log = core.log
    if ballot.prev_digest != log.round(ballot.prev_index).digest:
        return ballot.prev_index
    for round_ in ballot.rounds[: log.decided - ballot.prev_index]:
        if log.round(round_.index).digest != round_.digest:
            return round_.index
    return 0


def _without_compacted_rounds(ballot: Ballot, base: Round) -> Ballot:
    """Return the ballot without the rounds up to `base`. Those are decided, so they match the leader's (invariant 12)."""
    rounds = tuple([round_ for round_ in ballot.rounds if round_.index > base.index])
    return replace(ballot, prev_index=base.index, prev_term=base.term, prev_digest=base.digest, rounds=rounds)


def _accept_round(core: CoreState, round_: Round, appended: list[Round]) -> VoteResult:
    """Make sure that the log contains one round of a ballot. Return `VoteResult.YES`, or the reason to reject it.

    If the round is new to the log, it is also added to `appended`.
    """
    log = core.log
    if round_.index <= log.last.index:
        # Truncate only at a real conflict. A delayed or duplicated ballot must not remove later rounds (invariant 11).
        if log.round(round_.index).digest == round_.digest:
            return VoteResult.YES
        log.truncate_after(round_.index - 1)
        core.upto.persisted = min(core.upto.persisted, round_.index - 1)
        core.out.rounds[:] = [unsaved for unsaved in core.out.rounds if unsaved.index < round_.index]
    reason = check_round(round_, log.last, log.sessions)
    if round_.members and reason is VoteResult.YES:
        reason = members.accept_member_list(core, round_.members)
    if reason is VoteResult.YES:
        log.append(round_)
        core.out.rounds.append(round_)
        appended.append(round_)
    return reason


def _trace_vote(core: CoreState, appended: list[Round]) -> None:
    """Add a vote to the vote log, unless none of its rounds has messages."""
    with_messages = [round_ for round_ in appended if round_.size]
    if with_messages:
        last = with_messages[-1]
        core.trace("vote", first=appended[0].index, round=last.index, digest=last.digest.hex()[:16], ok=True, reason="yes")


def _last_round_before_term(core: CoreState, index: int) -> int:
    """Return the last round before the term of round `index`, or the last decided round if that is later.

    This lets the leader skip a whole conflicting term with one rejection (end of section 5.3 of the Raft paper).
    """
    term = core.log.round(index).term
    while index > core.log.decided + 1 and core.log.round(index - 1).term == term:
        index -= 1
    return index - 1


def _maybe_end_recovery(core: CoreState, index: int) -> None:
    """End recovery if round `index`, which is on disk and matches the leader's log, belongs to the leader's own term.

    The leader was elected without this node, in a higher term than any in which this node voted before the damage. So the log
    now has every decided round (invariant 21).
    """
    if index and core.log.round(index).term == core.term:
        core.recovering = False
        core.save_hard_state()
        damage.on_journal_restored(core)
        core.trace("restored", last=core.log.last.index)
