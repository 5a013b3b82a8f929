"""Turns: how the permission to write a decided round passes from writer to writer, and what happens when a writer stalls.

The leader grants the first turn of a decided round. Each writer writes its turn and grants the next one. The last writer
reports to the leader, which then starts the next round. The order of writers follows from the round itself, except that the
leader writes the turns of nodes that the grant lists as absent.

Safety does not depend on any of this. Only decided bytes are written, each at its fixed offset, so a writer with an outdated
grant can only repeat what is already there (invariants 39 to 44).

If each node has its own copy of the file, a turn also lets its writer write everything before it, and the last writer's report
lets all nodes write the round (invariant 71).
"""

from operator import attrgetter

from node_runtime.core import file_repair, settlement
from node_runtime.core.rounds import turn_bytes
from node_runtime.core.state import CoreState, FileState, Leader, TurnChain
from node_runtime.core.steps import TurnDone, WriteTurn
from node_runtime.protocol.messages import Grant, NodeId, Policy, Round, Turn, TurnRefused, Written
from node_runtime.protocol.votelog import MAX_TURNS

REPORTS_PER_TIMEOUT = 8  # how often, per turn timeout, a writer reports progress to the leader
FAR_BEHIND = 16  # a node that lacks more rounds than this counts as absent
_writer_of = attrgetter("writer")


# --- the leader's side ---


def advance_turns(core: CoreState, leader: Leader) -> None:
    """Take over a turn that has timed out, and start writing the next decided round. If needed, repair the file first."""
    if core.file.state is not FileState.GOOD:
        file_repair.advance_repair(core)
        return
    if leader.chain is not None and core.now - leader.chain.progress_at >= core.timing.turn_timeout:
        _on_turn_timeout(core, leader, leader.chain)
    while leader.chain is None and core.upto.written < core.log.decided:
        round_ = core.log.round(core.upto.written + 1)
        if round_.size:
            _start_round(core, leader, round_)
        else:
            core.upto.written = round_.index


def on_written(core: CoreState, _: NodeId, written: Written) -> None:
    """Handle a writer's progress report. It also tells a follower that holds the same round that the round is decided."""
    if find_matching_round(core, written.round, written.digest) is None:
        return
    role = core.role
    if isinstance(role, Leader):
        chain = role.chain
        if chain is not None and chain.round == written.round and written.turn >= chain.turn:
            chain.turn = written.turn + 1
            chain.progress_at = core.now
            if written.is_last:
                _finish_round(core, role, chain)
        return
    if written.round > core.log.decided:
        core.log.decide(written.round)
    if written.is_last:
        core.upto.written = max(core.upto.written, written.round)
        core.seen_written = True


def on_refused(core: CoreState, sender: NodeId, refused: TurnRefused) -> None:
    """Handle a writer's refusal: repair the file if it is too short, or else write the rest of the round on the leader."""
    leader = core.role
    if not isinstance(leader, Leader) or leader.chain is None or leader.chain.round != refused.round:
        return
    if refused.short:
        file_repair.recheck_file(core)
        return
    leader.absent_until[sender] = core.now + 4 * core.timing.turn_timeout
    _take_over_turns(core, leader.chain, f"node {sender} cannot write it")


def _start_round(core: CoreState, leader: Leader, round_: Round) -> None:
    """Grant the first turn of a decided round."""
    absent = _absent_nodes(core, leader, round_)
    leader.chain = TurnChain(round_.index, attempt=0, turn=0, progress_at=core.now, is_assisted=bool(absent))
    _grant_current_turn(core, round_, leader.chain, absent, "")


def _on_turn_timeout(core: CoreState, leader: Leader, chain: TurnChain) -> None:
    """Take over a stalled round, and try to find out which writer has stalled.

    Writers report only now and then, so after a first timeout the leader does not know who had the turn. For a while it relays
    every turn itself. A timeout during that time identifies the writer, which then counts as absent.
    """
    waited = core.now - chain.progress_at
    round_ = core.log.round(chain.round)
    stalled = core.turns(round_)[chain.turn]
    core.counters["timeouts"] += 1
    core.trace("timeout", round=chain.round, turn=chain.turn, writer=stalled.writer, waited_us=waited)
    if core.now < leader.relay_until:
        leader.absent_until[stalled.writer] = core.now + 16 * core.timing.turn_timeout
    leader.relay_until = core.now + 8 * core.timing.turn_timeout
    _take_over_turns(core, chain, "timeout")


def _take_over_turns(core: CoreState, chain: TurnChain, reason: str) -> None:
    """Start a new attempt, in which the leader writes all remaining turns of the round."""
    chain.attempt += 1
    chain.is_assisted = True
    chain.progress_at = core.now
    round_ = core.log.round(chain.round)
    all_others = frozenset((*core.peers, *round_.nodes)) - {core.me}
    _grant_current_turn(core, round_, chain, all_others, reason)


def _grant_current_turn(core: CoreState, round_: Round, chain: TurnChain, absent: frozenset[NodeId], reason: str) -> None:
    """Log and send the grant for the chain's current turn. Its writer passes the later turns on."""
    turns = core.turns(round_)
    remaining = turns[chain.turn :]
    logged = [[turn.writer, turn.stop - turn.first, turn.start, turn.end] for turn in remaining[:MAX_TURNS]]
    core.trace(
        "grant",
        round=round_.index,
        turn=chain.turn,
        attempt=chain.attempt,
        turns=logged,
        more=len(remaining) - len(logged),
        absent=sorted(absent),
        reason=reason,
    )
    send_grant(core, round_, turns, Grant(core.term, round_.index, round_.digest, chain.turn, chain.attempt, absent))


def _removed_writers(core: CoreState, leader: Leader, round_: Round) -> frozenset[NodeId]:
    """Return the writers of a round that are no longer members."""
    if not core.log.member_lists:
        return frozenset()
    return frozenset(round_.nodes) - leader.peers.keys() - {core.me}


def _absent_nodes(core: CoreState, leader: Leader, round_: Round) -> frozenset[NodeId]:
    """Return the nodes whose turns the leader writes: disconnected, far behind, silent, known to stall, or removed."""
    max_silence = core.timing.election_min // 2
    absent = [
        peer
        for peer, progress in leader.peers.items()
        if not progress.is_connected
        or progress.match_index + FAR_BEHIND < round_.index
        or core.now - progress.heard_at > max_silence
        or core.now < leader.absent_until.get(peer, 0)
    ]
    return frozenset(absent) | _removed_writers(core, leader, round_)


def _finish_round(core: CoreState, leader: Leader, chain: TurnChain) -> None:
    """Record that all turns of a round are written."""
    leader.chain = None
    core.upto.written = max(core.upto.written, chain.round)
    core.seen_written = True
    if chain.is_assisted and not file_repair.needs_every_report(core):
        _announce_written(core, chain)
    proposal = leader.proposals.pop(chain.round, None)
    if proposal is not None:
        votes = list(proposal.vote_delays.items())
        late_votes = dict(votes[proposal.votes_at_decision :])
        round_ = core.log.round(chain.round)
        duration = core.now - proposal.proposed_at
        core.latency.add(duration, round_.count)
        core.trace("written", round=chain.round, position=round_.end, late=late_votes, took_us=duration)
    earlier_rounds = [index for index in leader.proposals if index < chain.round]
    for index in earlier_rounds:
        del leader.proposals[index]


def _announce_written(core: CoreState, chain: TurnChain) -> None:
    """Tell all peers that a round is written.

    A node normally learns from its own turn that it can answer its clients, so this is needed when the leader has written turns
    of others. With copies it is not, because the last writer tells every node.
    """
    digest = core.log.round(chain.round).digest
    report = Written(core.term, chain.round, digest, chain.turn, chain.attempt, is_last=True)
    core.out.replies.extend((peer, report) for peer in core.peers)


# --- every node's side ---


def find_matching_round(core: CoreState, index: int, digest: bytes) -> Round | None:
    """Return this node's round with the given index and digest, or None if it has no such round or cannot read it."""
    if not core.log.base.index < index <= core.log.last.index:
        return None
    round_ = core.log.round_if_intact(index)
    if round_ is None or round_.digest != digest:
        return None
    return round_


def on_grant(core: CoreState, sender: NodeId, grant: Grant) -> None:
    """Write the granted turn if this node holds the round. The caller has checked that the term is current (invariant 42)."""
    leader = core.role.leader
    if leader is None:
        return
    if grant.round > core.log.last.index:
        # The ballot with this round travels on another connection, and may still arrive.
        core.writer.early_grant = (sender, grant)
        return
    round_ = None
    if grant.round > core.log.base.index:
        round_ = core.log.round_if_intact(grant.round)
    if round_ is None or round_.digest != grant.digest:
        _refuse_turn(core, leader, grant, short=False)
        return
    if grant.round > core.log.decided:
        core.log.decide(grant.round)  # only decided rounds are granted
    turns = core.turns(round_)
    if grant.turn >= len(turns):
        return
    if isinstance(core.role, Leader):
        _relay_grant(core, core.role, round_, turns, grant)
    elif (grant.term, grant.round, grant.attempt, grant.turn) > core.writer.last_turn:
        _write_turn(core, round_, turns, grant, leader)


def retry_early_grant(core: CoreState) -> None:
    """Handle a grant that arrived before its round, if the round is here now. Drop it if the term has changed."""
    assert core.writer.early_grant is not None
    sender, grant = core.writer.early_grant
    if grant.term != core.term:
        core.writer.early_grant = None
    elif grant.round <= core.log.last.index:
        core.writer.early_grant = None
        on_grant(core, sender, grant)


def on_turn_done(core: CoreState, done: TurnDone) -> None:
    """Handle the result of writing a turn: answer the clients whose messages it held, report it, and grant the next turn."""
    write = done.write
    if done.error:
        file_repair.on_file_error(core, done.error)
    elif core.file_error and not core.maintains_file:
        file_repair.clear_file_error(core)
    absent = core.writer.absent.pop((write.term, write.round, write.attempt), frozenset())
    leader = core.role.leader
    if write.term != core.term or leader is None:
        return
    if done.short or done.error or write.round <= core.log.base.index:
        _refuse_turn(core, leader, write, short=done.short)
        return

    round_ = core.log.round(write.round)
    turns = core.turns(round_)
    next_turn = write.last_turn + 1
    is_last = next_turn == len(turns)
    end = write.start + len(write.data)
    if is_last and core.file.state is FileState.GOOD:
        core.upto.copied = max(core.upto.copied, round_.index)
    core.writer.unlogged.append([write.turn, write.start, end])
    if core.intake.count and not is_last and not core.has_failing_file:
        settlement.settle_round(core.intake, round_, turns[write.last_turn].stop, core.now)
    _report_written(core, leader, round_, write, is_last=is_last)

    # All turns that this node writes in a round are logged as one event, unless there are too many.
    has_later_turn = core.me in map(_writer_of, turns[next_turn:])
    if len(core.writer.unlogged) >= MAX_TURNS or not has_later_turn:
        core.trace("turn", round=round_.index, attempt=write.attempt, turns=core.writer.unlogged, position=end)
        core.writer.unlogged = []
    if not is_last:
        send_grant(core, round_, turns, Grant(write.term, write.round, round_.digest, next_turn, write.attempt, absent))


def send_grant(core: CoreState, round_: Round, turns: tuple[Turn, ...], grant: Grant) -> None:
    """Pass a grant to the turn's writer, or to the leader if that writer is absent. If that is this node, write the turn."""
    leader = core.role.leader
    assert leader is not None
    writer = turns[grant.turn].writer
    if writer in grant.absent:
        writer = leader
    if isinstance(core.role, Leader) and core.now < core.role.relay_until and writer != core.me:
        # Mark all other nodes as absent, so that the writer hands the next turn back to the leader.
        all_nodes = frozenset((core.me, *core.peers, *round_.nodes))
        grant = Grant(grant.term, grant.round, grant.digest, grant.turn, grant.attempt, all_nodes - {writer})
    if writer == core.me:
        _write_turn(core, round_, turns, grant, leader)
    else:
        core.out.replies.append((writer, grant))


def settle_written_rounds(core: CoreState) -> None:
    """Answer the clients of all rounds that are now decided and in the file, and drop old rounds from memory."""
    written = min(core.upto.written, core.log.decided)
    answerable = min(core.last_in_file, written)
    if core.has_failing_file:
        answerable = min(answerable, core.upto.synced)  # a node that reports itself unhealthy acknowledges nothing new
    while core.upto.answered < answerable:
        core.upto.answered += 1
        if core.intake.count:
            round_ = core.log.round(core.upto.answered)
            settlement.settle_round(core.intake, round_, round_.count, core.now)
    # If this node's copy cannot be written for a long time, its unanswered rounds must not pile up in memory.
    droppable = max(core.upto.answered, written - file_repair.MAX_ROUNDS_PER_COPY)
    # Only rounds that can be read back from the journal are dropped.
    core.log.trim(min(droppable, core.upto.persisted) + 1)


def _relay_grant(core: CoreState, leader: Leader, round_: Round, turns: tuple[Turn, ...], grant: Grant) -> None:
    """Handle a grant that has come back to the leader: write the turn of an absent node, or pass the grant to its writer."""
    chain = leader.chain
    if chain is None or (grant.round, grant.attempt) != (chain.round, chain.attempt) or grant.turn < chain.turn:
        return
    chain.turn = grant.turn
    chain.progress_at = core.now
    absent = _absent_nodes(core, leader, round_)
    send_grant(core, round_, turns, Grant(grant.term, grant.round, grant.digest, grant.turn, grant.attempt, absent))


def _write_turn(core: CoreState, round_: Round, turns: tuple[Turn, ...], grant: Grant, leader: NodeId) -> None:
    """Have the driver write the granted turn, together with the directly following turns that also fall to this node."""
    last_turn = grant.turn
    while last_turn + 1 < len(turns):
        writer = turns[last_turn + 1].writer
        if writer in grant.absent:
            writer = leader
        if writer != core.me:
            break
        last_turn += 1
    start = turns[grant.turn].start
    end = turns[last_turn].end

    if not file_repair.prepare_turn(core, round_, start):
        _refuse_turn(core, leader, grant, short=False)
        return
    is_new_round = core.writer.last_turn[:2] != (grant.term, grant.round)
    if is_new_round:
        core.writer.unlogged = []
    core.writer.last_turn = (grant.term, grant.round, grant.attempt, last_turn)
    core.writer.absent[(grant.term, grant.round, grant.attempt)] = grant.absent
    data = turn_bytes(round_, start, end)
    core.out.writes.append(WriteTurn(grant.term, grant.round, grant.turn, last_turn, grant.attempt, start, data))


def _refuse_turn(core: CoreState, leader: NodeId, turn: Grant | WriteTurn, *, short: bool) -> None:
    """Tell the leader that this node cannot write a turn. If this node is the leader, check the file instead."""
    if short and core.maintains_file:
        # Nobody else can repair it.
        file_repair.recheck_file(core)
        short = False
    if leader == core.me:
        file_repair.recheck_file(core)
    else:
        core.out.replies.append((leader, TurnRefused(turn.term, turn.round, turn.turn, turn.attempt, short)))


def _report_written(core: CoreState, leader: NodeId, round_: Round, write: WriteTurn, *, is_last: bool) -> None:
    """Report a written turn to the leader: always after the last turn of a round, and otherwise only now and then.

    With `Policy.WINNER` or with copies, the report of the last turn goes to all nodes.
    """
    interval = core.timing.turn_timeout // REPORTS_PER_TIMEOUT
    is_due = is_last or core.now - core.writer.reported_at > interval
    if leader != core.me and not is_due:
        return
    written = Written(write.term, write.round, round_.digest, write.last_turn, write.attempt, is_last)
    if is_last or leader == core.me:
        on_written(core, core.me, written)
    if leader != core.me:
        core.writer.reported_at = core.now
        core.out.replies.append((leader, written))
    if is_last and (round_.policy is Policy.WINNER or file_repair.needs_every_report(core)):
        core.out.replies.extend([(peer, written) for peer in core.peers if peer != leader])
