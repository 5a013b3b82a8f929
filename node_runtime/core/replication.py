"""Ballots and votes: how the leader proposes rounds and how the others check and confirm them (rules 8 to 18).

Raft's log replication (thesis section 3.5) with rounds as entries and digests in place of terms for matching.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from operator import attrgetter

from node_runtime.core import damage, members
from node_runtime.core.quorum import majority, reached_by_majority
from node_runtime.core.rounds import build_round, check_round, split, summary
from node_runtime.core.state import BallotTimes, CoreState, FileCare, Leader, PeerProgress
from node_runtime.core.steps import LinkChanged, Persisted
from node_runtime.protocol.messages import ANY_JOURNAL, Ballot, Compacted, Message, No, NodeId, Policy, Round, Vote
from node_runtime.protocol.round_codec import encode_member_round

MAX_BALLOT_BYTES = 256 * 1024
CROWD = 32  # sessions in one round
CROWDED_WINDOWS = 4  # how many round windows the next round waits behind theirs
MAX_IN_FLIGHT = 8 * 1024 * 1024  # bytes of rounds that a peer has not confirmed; what a link of 300 Mbit/s holds in 200 ms
MAX_PROBE_BYTES = 4 * 1024
LONGEST_WAIT = 2_000_000  # a process that was paused in the middle of an fsync tells nothing about the disk
TIMED = 64  # the newest rounds, of which it is noted when each node voted

_node_of = attrgetter("node")


# --- the leader's side ---


def start_leading(core: CoreState) -> None:
    """Start a term as leader with a no-op round; no turn is granted before it is decided (rule 10)."""
    log, now = core.log, core.now
    core.role = Leader(
        leader=core.me,
        noop=log.last.index + 1,
        peers={},
        heartbeat=now,
        deadline=now + core.timing.election_max,
    )
    core.file = FileCare(sync_at=now + core.timing.sync_every)
    meet_members(core, core.role)
    core.intake.forward_again(core.now)
    propose(core, [], frozenset())


def meet_members(core: CoreState, leader: Leader) -> None:
    """Follow the progress of exactly those that are members now."""
    before, leader.peers = leader.peers, {}
    for seat, journal, voter, _ in core.members:
        if seat != core.me:
            progress = before.get(seat)
            if progress is None:
                progress = PeerProgress(next=core.log.last.index + 1, heard=core.now, up=seat not in core.links.down)
            progress.counts = voter
            progress.journal = journal if journal != ANY_JOURNAL else progress.journal
            leader.peers[seat] = progress


def propose(core: CoreState, messages: list[Message], participants: frozenset[NodeId]) -> None:
    """Append a new round and have it written to the journal; `send_ballots` sends it.

    `participants` have messages in it, or in another round that is proposed with it.
    """
    leader = core.role
    assert isinstance(leader, Leader)
    round_ = build_round(core.log.last, core.term, core.policy, messages)
    core.log.append(round_)
    core.out.rounds.append(round_)
    leader.ballots[round_.index] = BallotTimes(core.now, participants)
    if messages:
        core.counters["rounds"] += 1
        core.trace(
            "ballot",
            round=round_.index,
            digest=round_.digest.hex()[:16],
            count=round_.count,
            offset=round_.offset,
            size=round_.size,
            messages=summary(round_),
        )


def change_members(core: CoreState, leader: Leader) -> None:
    """Propose a new list of members when it is time for one; it counts from here on (rule 77)."""
    listed = members.next_list(core, leader)
    if listed is None:
        return
    level = members.level_for(core, listed)
    round_ = encode_member_round(core.log.last, core.term, listed, members.key_of_leaver(leader, listed), level)
    if level:
        core.trace("level", level=level)
    core.log.append(round_)
    core.out.rounds.append(round_)
    change = leader.change
    if change is not None and (change.address is None) != (change.seat in [member.seat for member in listed]):
        leader.change = None
    members.meet(core, listed)
    before = leader.peers
    meet_members(core, leader)
    leader.leaving = {seat: progress for seat, progress in before.items() if seat not in leader.peers}
    core.trace(
        "members", round=round_.index, voters=list(core.nodes), learners=[each.seat for each in listed if not each.voter]
    )


def close_rounds(core: CoreState, leader: Leader) -> None:
    """Propose the gathered messages once the round is full, complete or old enough.

    They are one round; or one for each writer, all on one ballot, if the writers would alternate too often. While a crowd's
    round is under way, the next one waits longer: the messages of many clients trickle in, and would make many small rounds.
    """
    pool = leader.gathering
    while pool.count:
        if leader.opened is None:
            leader.opened = core.now
        is_crowded = len(core.log.last.sessions.names) >= CROWD and core.upto.written < core.log.last.index
        leader.closes = leader.opened + core.timing.round_window * (CROWDED_WINDOWS if is_crowded else 1)
        is_due = core.now >= leader.closes or pool.count >= core.limits.round_messages
        if not (is_due or (not is_crowded and _is_complete(core, leader))) or not may_propose(core):
            return
        messages = pool.take(core.limits.round_messages)
        participants = frozenset(map(_node_of, messages))
        for part in split(messages, core.limits.writer_turns) if core.policy is Policy.TURNS else [messages]:
            propose(core, part, participants)
        leader.opened = None


def _is_complete(core: CoreState, leader: Leader) -> bool:
    """Whether all nodes that can be expected have messages here: those of the last decided round, whose clients get answers.

    Nodes with messages in an undecided round are not waited for: their clients may be waiting for that round.
    """
    expected = leader.participants
    for index in range(core.log.decided + 1, core.log.last.index + 1):
        times = leader.ballots.get(index)
        if times is not None:
            expected = expected - times.nodes
    return bool(leader.participants) and all(map(leader.gathering.nodes.get, expected))


def may_propose(core: CoreState) -> bool:
    """Whether one more round may be in flight: undecided and unwritten rounds are both bounded (rule 17).

    While the links to a majority are busy it would only queue there. If it waits here, it can still take new messages.
    """
    last, most, busy = core.log.last.index, core.limits.rounds_in_flight, core.links.busy
    if last - core.log.decided >= most or last - core.upto.written >= 2 * most:
        return False
    if isinstance(core.role, Leader) and core.role.is_pausing:
        return False
    return not busy or len(core.nodes) - len(busy.intersection(core.nodes)) >= majority(len(core.nodes))


def send_ballots(core: CoreState, leader: Leader) -> None:
    """Send each peer the rounds it lacks, and heartbeats when they are due or leadership has to be confirmed."""
    leader.request += 1
    is_due = core.now >= leader.heartbeat
    if is_due:
        leader.heartbeat = core.now + core.timing.heartbeat
        leader.lately.append(core.log.decided)
    if is_due or (leader.question > leader.under_way and leader.confirmed >= leader.under_way):  # one question at a time
        _send_heartbeats(core, leader)
        leader.under_way = leader.request
    made: dict[tuple[int, int], Ballot] = {}
    last = core.log.last.index
    leader.has_more = False
    for peer, progress in leader.peers.items():
        if peer == leader.waits_for:
            continue
        if progress.next <= core.log.base.index:
            if not is_due:
                continue
            _refer_to_checkpoint(core, leader, peer)
        has_all = progress.next > last and not progress.probing
        if (is_due or not has_all) and progress.up and peer not in core.links.busy:
            if progress.next <= core.log.decided and _is_blocked(core, progress, check=is_due):
                continue
            progress.blocked_since = None
            rounds = _next_rounds(core, progress, check=is_due)
            if rounds is not None:
                _send_ballot(core, leader, peer, rounds, made)
                leader.has_more |= _can_send(core, progress)


def _is_blocked(core: CoreState, progress: PeerProgress, *, check: bool) -> bool:
    """Whether a peer has to wait until this journal is repaired (rule 102). A blocked peer is looked at with each heartbeat."""
    if core.log.is_in_memory(progress.next - 1):
        return False
    if progress.blocked_since is not None and not check:
        return True
    is_due = check or _can_send(core, progress) or (progress.probing and not progress.asked)
    indexes = (progress.next - 1, min(progress.next, core.log.last.index))
    if not is_due or all(core.log.round_if_sound(index) is not None for index in indexes):
        return False
    if progress.blocked_since is None:
        progress.blocked_since = core.now
    return True


def _refer_to_checkpoint(core: CoreState, leader: Leader, peer: NodeId) -> None:
    """A peer may need rounds that are gone: tell it, and ask with each heartbeat whether it has the base by now."""
    base = core.log.base
    core.out.early.append((peer, Compacted(core.term, base.index, base.digest)))
    leader.peers[peer].start_over(base.index + 1, leader.request)


def _send_heartbeats(core: CoreState, leader: Leader) -> None:
    """Send all peers a heartbeat that overtakes any rounds in flight (rule 63).

    So it follows a round that the peer has confirmed, or the origin of the log where that round is no longer in memory.
    """
    made: dict[int, Ballot] = {}
    for peer, progress in leader.peers.items():
        if peer == leader.waits_for:
            continue
        index = progress.match if core.log.is_in_memory(progress.match) else 0
        if index not in made:
            made[index] = _ballot(core, leader, core.log.round(index), ())
        core.out.early.append((peer, made[index]))


def _can_send(core: CoreState, progress: PeerProgress) -> bool:
    return not progress.probing and progress.next <= core.log.last.index and progress.in_flight_bytes < MAX_IN_FLIGHT


def _next_rounds(core: CoreState, progress: PeerProgress, *, check: bool) -> Sequence[Round] | None:
    """What to send a peer now, or None.

    An empty ballot asks: do you have everything up to here? It travels behind the rounds in flight, so a "no" means
    that something was lost, not that it is late; nothing is sent again before that is known (rules 62 and 69).
    """
    if _can_send(core, progress):
        return core.log.batch_if_sound(progress.next, MAX_BALLOT_BYTES)
    if progress.probing and not progress.asked:
        rounds = core.log.batch_if_sound(progress.next, MAX_PROBE_BYTES)
        return rounds if sum([len(round_.encoded) for round_ in rounds]) <= MAX_PROBE_BYTES else ()
    return () if check and (progress.probing or progress.in_flight) else None


def _send_ballot(
    core: CoreState, leader: Leader, peer: NodeId, rounds: Sequence[Round], made: dict[tuple[int, int], Ballot]
) -> None:
    """Send rounds; peers that lack the same ones get the same ballot, so it is encoded once."""
    progress = leader.peers[peer]
    key = progress.next, len(rounds)
    if key not in made:
        made[key] = _ballot(core, leader, core.log.round(progress.next - 1), rounds)
    core.out.bulk.append((peer, made[key]))
    progress.asked = True
    if rounds and not progress.probing:
        progress.has_sent(rounds[-1].index, sum([len(round_.encoded) for round_ in rounds]))


def _ballot(core: CoreState, leader: Leader, before: Round, rounds: Sequence[Round]) -> Ballot:
    progress = core.log.decided, core.upto.written, core.upto.synced
    return Ballot(core.term, leader.request, before.index, before.term, before.digest, *progress, tuple(rounds))


def on_vote(core: CoreState, sender: NodeId, vote: Vote) -> None:
    """A vote for this leader's ballots; only those of its own term get here."""
    leader = core.role
    if not isinstance(leader, Leader) or sender not in leader.peers or vote.index > core.log.last.index:
        return
    progress = leader.peers[sender]
    if progress.journal != vote.journal:
        if progress.journal != ANY_JOURNAL:
            core.counters["votes_of_strangers"] += 1
            return
        progress.journal = vote.journal
    progress.heard = core.now
    progress.answered = max(progress.answered, vote.request)
    if vote.request >= progress.valid_from:  # so the link works, whatever was said of it
        progress.up = True
        core.links.down.discard(sender)
    if vote.reason is not No.YES:
        if vote.request < progress.valid_from:
            return
        if _has_lost_rounds(progress, vote):
            core.counters["rollbacks"] += 1
            core.trace("rolled_back", peer=sender, confirmed=progress.match)
            progress.match = 0
        progress.start_over(max(progress.match + 1, min(progress.next - 1, vote.index + 1)), leader.request + 1)
        core.counters["votes_no"] += 1
        return
    before = progress.match
    progress.confirm(vote.index)
    if progress.match > before:
        _note_times(core, leader, sender, before + 1, progress.match)
        if progress.match > core.log.decided:
            advance_decided(core, leader)


def _has_lost_rounds(progress: PeerProgress, vote: Vote) -> bool:
    """Whether a rejection proves that a peer lacks rounds that it has confirmed, as after a restore from a snapshot (rule 100).

    A rejection may be older than a confirmation that overtook it. But while the peer is probed at its match index, no ballot
    since `valid_from` has asked about a later round.
    """
    is_probed_at_match = progress.probing and 0 < progress.match == progress.next - 1
    return is_probed_at_match and vote.reason in (No.GAP, No.CONFLICT) and vote.index < progress.match


def on_persisted(core: CoreState, persisted: Persisted) -> None:
    """The own journal holds everything up to a round: now the own copy counts (rule 8).

    The disk's time counts twice for patience: this node heard nobody meanwhile, and others need as long for the same (rule 66).
    """
    core.election.slack = 2 * min(persisted.waited, LONGEST_WAIT)
    index = persisted.index
    if not core.log.base.index <= index <= core.log.last.index or core.log.round(index).term != persisted.term:
        return
    core.upto.persisted = max(core.upto.persisted, index)
    if core.recovering:
        _restore(core, index)
    if isinstance(core.role, Leader):
        _note_times(core, core.role, core.me, core.role.noop, index)
        advance_decided(core, core.role)


def advance_decided(core: CoreState, leader: Leader) -> None:
    """Decide what a majority holds, counting only rounds of the own term (rules 9 and 18)."""
    index = reached_by_majority([core.upto.persisted, *[peer.match for peer in leader.peers.values() if peer.counts]])
    if index <= core.log.decided or index < leader.noop:
        return
    first = core.log.decided + 1
    core.log.decide(index)
    for number in range(first, index + 1):
        round_ = core.log.round(number)
        times = leader.ballots.get(round_.index)
        if times is not None and round_.size:
            leader.participants = times.nodes
            times.counted = len(times.votes)
            core.trace(
                "decided",
                round=round_.index,
                digest=round_.digest.hex()[:16],
                votes=dict(times.votes),
                quorum_us=core.now - times.started,
            )


def check_quorum(core: CoreState, leader: Leader) -> bool:
    """Rule 30: whether a majority was heard within an election timeout; to be asked at `leader.deadline`."""
    leader.deadline = core.now + core.timing.election_min
    return members.is_heard(core, leader, core.nodes)


def on_link(core: CoreState, changed: LinkChanged) -> None:
    """Anything sent on the old connection may be lost: start again from what the peer has confirmed.

    A peer that has confirmed nothing in this term is probed, as after an election. Sending it the log from
    round 1 would keep a node that was away for a moment busy with rounds it already has.
    """
    peer, up = changed.peer, changed.up
    (core.links.down.discard if up else core.links.down.add)(peer)
    core.links.busy.discard(peer)
    core.links.levels[peer] = changed.level if up else 0
    leader = core.role
    if isinstance(leader, Leader) and peer in leader.peers:
        progress = leader.peers[peer]
        progress.up = up
        progress.start_over((progress.match or core.log.last.index) + 1, leader.request + 1)
    elif up and core.role.leader == peer:
        core.intake.forward_again(core.now)


def _note_times(core: CoreState, leader: Leader, node: NodeId, first: int, last: int) -> None:
    for index in range(max(first, last - TIMED, core.upto.written), last + 1):
        times = leader.ballots.get(index)
        if times is not None:
            times.votes.setdefault(str(node), core.now - times.started)


# --- the follower's side ---


def on_ballot(core: CoreState, ballot: Ballot) -> Vote:
    """Check a ballot of the current leader, append its rounds, and return the vote to send once they are durable."""
    log = core.log
    if ballot.decided > core.progress.leader_decided:
        core.progress.leader_decided = ballot.decided
    if ballot.prev_index < log.base.index and (ballot.prev_index or ballot.rounds):
        ballot = _from_base(ballot, log.base)
    if ballot.prev_index < log.decided and not _can_compare(core, ballot):
        return Vote(core.term, ballot.request, 0, No.YES, core.seat.journal)  # it confirms nothing, but this node is heard
    if ballot.prev_index > log.last.index:
        return Vote(core.term, ballot.request, log.last.index, No.GAP, core.seat.journal)
    if log.round(ballot.prev_index).digest != ballot.prev_digest:
        assert ballot.prev_index > log.decided, f"decided round {ballot.prev_index} conflicts with the leader's (rule 12)"
        return Vote(core.term, ballot.request, _before_term(core, ballot.prev_index), No.CONFLICT, core.seat.journal)
    confirmed = ballot.prev_index
    reason = No.YES
    taken: list[Round] = []
    for round_ in ballot.rounds:
        reason = _take(core, round_, taken)
        if reason is not No.YES:
            break
        confirmed = round_.index
    decided = min(ballot.decided, confirmed)
    if decided > log.decided:
        log.decide(decided)
    if ballot.written > core.upto.written:
        core.upto.written, core.seen_written = ballot.written, True
    if not core.has_copy:
        core.upto.synced = min(ballot.synced, log.decided)
    if taken:
        _trace_vote(core, taken)
    if core.recovering and confirmed <= core.upto.persisted:
        _restore(core, confirmed)
    if core.recovering:  # the leader may count on its vote once it confirms a round of this term
        confirmed = min(confirmed, core.upto.persisted)
    if reason is not No.YES:
        core.trace("vote", first=confirmed + 1, round=confirmed + 1, digest="", ok=False, reason=reason.name.lower())
    return Vote(core.term, ballot.request, confirmed, reason, core.seat.journal)


def _can_compare(core: CoreState, ballot: Ballot) -> bool:
    """Whether the journal can still read the old rounds that a ballot repeats."""
    if core.log.is_in_memory(ballot.prev_index):
        return True
    last = min(ballot.prev_index + len(ballot.rounds), core.log.last.index)
    return all(core.log.round_if_sound(index) is not None for index in range(ballot.prev_index, last + 1))


def _from_base(ballot: Ballot, base: Round) -> Ballot:
    """A ballot without what this node has forgotten. That is decided, so the leader has the same (rule 12)."""
    rounds = tuple([round_ for round_ in ballot.rounds if round_.index > base.index])
    return replace(ballot, prev_index=base.index, prev_term=base.term, prev_digest=base.digest, rounds=rounds)


def _take(core: CoreState, round_: Round, taken: list[Round]) -> No:
    """One round of a ballot: known already, in conflict, or new."""
    log = core.log
    if round_.index <= log.last.index:
        if log.round(round_.index).digest == round_.digest:
            return No.YES
        log.cut_after(round_.index - 1)  # rule 11: only from the first conflict on; asserts rule 12
        core.upto.persisted = min(core.upto.persisted, round_.index - 1)
        core.out.rounds[:] = [owed for owed in core.out.rounds if owed.index < round_.index]
    reason = check_round(round_, log.last, log.sessions)
    if round_.members and reason is No.YES:
        reason = members.on_list(core, round_.members)
    if reason is No.YES:
        log.append(round_)
        core.out.rounds.append(round_)
        taken.append(round_)
    return reason


def _trace_vote(core: CoreState, taken: list[Round]) -> None:
    logged = [round_ for round_ in taken if round_.size]  # no-ops never are
    if logged:
        last = logged[-1]
        core.trace("vote", first=taken[0].index, round=last.index, digest=last.digest.hex()[:16], ok=True, reason="yes")


def _before_term(core: CoreState, index: int) -> int:
    """A round before the whole term that stands at `index`: one step back a term, not a round."""
    term = core.log.round(index).term
    while index > core.log.decided + 1 and core.log.round(index - 1).term == term:
        index -= 1
    return index - 1


def _restore(core: CoreState, index: int) -> None:
    """Rule 21: end recovery once the journal holds a leader's log up to a round of the leader's own term.

    The leader was elected without this node, in a higher term than any in which this node voted before the damage. So no
    decided round is missing.
    """
    if index and core.log.round(index).term == core.term:
        core.recovering = False
        core.save()
        damage.on_journal_restored(core)
        core.trace("restored", last=core.log.last.index)
