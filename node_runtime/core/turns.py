"""Turns: how permission to write passes from writer to writer, and what the leader does when a writer stalls.

The leader grants the first turn of a decided round; each writer writes its turn and passes the permission on; the
last one reports to the leader, which starts the next round. Who writes next follows from the round itself and from
the nodes that the grant names as absent. Whatever happens, only decided bytes are written, each at its place, so a
writer whose grant was superseded does no harm (rules 39 to 44).

Where each node has a copy of the file, a turn also lets its writer write all that comes before it, and the last writer's
report lets everybody write the round (rule 71).
"""

from __future__ import annotations

from operator import attrgetter

from node_runtime.core import upkeep
from node_runtime.core.rounds import turn_bytes
from node_runtime.core.state import Chain, CoreState, FileState, Leader
from node_runtime.core.steps import TurnDone, WriteTurn
from node_runtime.protocol.messages import Grant, NodeId, Policy, Round, Turn, TurnRefused, Written
from node_runtime.protocol.votelog import MAX_TURNS

REPORTS_PER_TIMEOUT = 8
FAR_BEHIND = 16
_writer_of = attrgetter("writer")


# --- the leader's side ---


def lead_on(core: CoreState, leader: Leader) -> None:
    """Start the turns of the next decided round, and watch the clock, while the shared file is known to be right."""
    if core.file.state is not FileState.GOOD:
        upkeep.restore(core)
        return
    if leader.chain is not None and core.now - leader.chain.progress >= core.timing.turn_timeout:
        _reassign(core, leader, leader.chain)
    while leader.chain is None and core.upto.written < core.log.decided:
        round_ = core.log.round(core.upto.written + 1)
        if round_.size:
            _start(core, leader, round_)
        else:
            core.upto.written = round_.index


def on_written(core: CoreState, _: NodeId, written: Written) -> None:
    """A writer's report; it proves that the round is decided, to whoever holds the same one."""
    if same_round(core, written.round, written.digest) is None:
        return
    leader = core.role
    if isinstance(leader, Leader):
        chain = leader.chain
        if chain is not None and chain.round == written.round and written.turn >= chain.turn:
            chain.turn, chain.progress = written.turn + 1, core.now
            if written.last:
                _finish(core, leader, chain)
        return
    if written.round > core.log.decided:
        core.log.decide(written.round)
    if written.last:
        core.upto.written = max(core.upto.written, written.round)
        core.seen_written = True


def on_refused(core: CoreState, sender: NodeId, refused: TurnRefused) -> None:
    """A writer cannot take its turn: the leader writes the rest of the round, or repairs a file that is too short."""
    leader = core.role
    if not isinstance(leader, Leader) or leader.chain is None or leader.chain.round != refused.round:
        return
    if refused.short:
        upkeep.check(core)
        return
    leader.absent_until[sender] = core.now + 4 * core.timing.turn_timeout
    _take_over(core, leader.chain, f"node {sender} cannot write it")


def _start(core: CoreState, leader: Leader, round_: Round) -> None:
    absent = _absent(core, leader, round_)
    leader.chain = Chain(round_.index, 0, 0, core.now, core.now, helped=bool(absent))
    _grant(core, round_, leader.chain, absent, "")


def _reassign(core: CoreState, leader: Leader, chain: Chain) -> None:
    """Give a stalled turn to the leader itself, with all later ones of the round."""
    waited = core.now - chain.progress
    round_ = core.log.round(chain.round)
    stalled = core.turns(round_)[chain.turn]
    core.counters["timeouts"] += 1
    core.trace("timeout", round=chain.round, turn=chain.turn, writer=stalled.writer, waited_us=waited)
    if core.now < leader.relay_until:
        leader.absent_until[stalled.writer] = core.now + 16 * core.timing.turn_timeout
    leader.relay_until = core.now + 8 * core.timing.turn_timeout
    _take_over(core, chain, "timeout")


def _take_over(core: CoreState, chain: Chain, reason: str) -> None:
    chain.attempt += 1
    chain.helped = True
    chain.progress = core.now
    round_ = core.log.round(chain.round)
    _grant(core, round_, chain, frozenset((*core.peers, *round_.nodes)) - {core.me}, reason)


def _grant(core: CoreState, round_: Round, chain: Chain, absent: frozenset[NodeId], reason: str) -> None:
    """Grant the chain's current turn, and with it all later ones."""
    turns = core.turns(round_)
    rest = turns[chain.turn :]
    shown = [[each.writer, each.last - each.first, each.start, each.end] for each in rest[:MAX_TURNS]]
    core.trace(
        "grant",
        round=round_.index,
        turn=chain.turn,
        attempt=chain.attempt,
        turns=shown,
        more=len(rest) - len(shown),
        absent=sorted(absent),
        reason=reason,
    )
    give(core, round_, turns, Grant(core.term, round_.index, round_.digest, chain.turn, chain.attempt, absent))


def _gone(core: CoreState, leader: Leader, round_: Round) -> frozenset[NodeId]:
    """Writers of a round that are no members any more."""
    return frozenset(round_.nodes) - leader.peers.keys() - {core.me} if core.log.lists else frozenset()


def _absent(core: CoreState, leader: Leader, round_: Round) -> frozenset[NodeId]:
    """Nodes whose turns the leader writes: unreachable, far behind, silent, found stalling, or no members any more.

    After a stall whose writer is not known, each writer in turn answers to the leader (all others are "absent" to
    it), which finds the one that stalls.
    """
    silent = core.timing.election_min // 2
    absent = [
        peer
        for peer, progress in leader.peers.items()
        if not progress.up
        or progress.match + FAR_BEHIND < round_.index
        or core.now - progress.heard > silent
        or core.now < leader.absent_until.get(peer, 0)
    ]
    return frozenset(absent) | _gone(core, leader, round_)


def _finish(core: CoreState, leader: Leader, chain: Chain) -> None:
    leader.chain = None
    core.upto.written = max(core.upto.written, chain.round)
    core.seen_written = True
    if chain.helped and not core.has_copy:
        _tell_all(core, chain)
    times = leader.ballots.pop(chain.round, None)
    if times is not None:
        late = dict(list(times.votes.items())[times.counted :])
        round_ = core.log.round(chain.round)
        core.waits.add(core.now - times.started, round_.count)
        core.trace("written", round=chain.round, position=round_.end, late=late, took_us=core.now - times.started)
    for index in [index for index in leader.ballots if index < chain.round]:
        del leader.ballots[index]


def _tell_all(core: CoreState, chain: Chain) -> None:
    """The leader wrote for others: they cannot know from a turn of their own that their clients may be answered.

    With copies, the last writer has report everybody.
    """
    digest = core.log.round(chain.round).digest
    report = Written(core.term, chain.round, digest, chain.turn, chain.attempt, last=True)
    core.out.replies.extend((peer, report) for peer in core.peers)


# --- every node's side ---


def same_round(core: CoreState, index: int, digest: bytes) -> Round | None:
    """The round that a peer names, if this node holds the same one."""
    round_ = core.log.round_if_sound(index) if core.log.base.index < index <= core.log.last.index else None
    return round_ if round_ is not None and round_.digest == digest else None


def on_grant(core: CoreState, sender: NodeId, grant: Grant) -> None:
    """A turn was granted: write it if the grant is of the current term (rule 42) and this node holds the round."""
    leader = core.role.leader
    if leader is None:
        return
    if grant.round > core.log.last.index:
        core.writer.early_grant = (sender, grant)  # the ballot with the round comes on another connection and may arrive later
        return
    round_ = core.log.round_if_sound(grant.round) if grant.round > core.log.base.index else None
    if round_ is None or round_.digest != grant.digest:
        _refuse(core, leader, grant, short=False)
        return
    if grant.round > core.log.decided:  # only decided rounds are granted
        core.log.decide(grant.round)
    turns = core.turns(round_)
    if grant.turn >= len(turns):
        return
    if isinstance(core.role, Leader):
        _relay(core, core.role, round_, turns, grant)
    elif (grant.term, grant.round, grant.attempt, grant.turn) > core.writer.last_turn:
        _perform(core, round_, turns, grant, leader)


def unpark(core: CoreState) -> None:
    """A grant that came before its round is taken up when the round is here; one of an older term is forgotten."""
    assert core.writer.early_grant is not None
    sender, grant = core.writer.early_grant
    if grant.term != core.term:
        core.writer.early_grant = None
    elif grant.round <= core.log.last.index:
        core.writer.early_grant = None
        on_grant(core, sender, grant)


def on_turn_done(core: CoreState, done: TurnDone) -> None:
    """A turn is in the file: answer the clients whose messages it held and pass the permission on."""
    write = done.write
    if done.error:
        upkeep.on_failed(core, done.error)
    elif core.file_error and not core.keeps_file:
        upkeep.works(core)
    key = (write.term, write.round, write.attempt)
    absent = core.writer.absent.pop(key, frozenset())
    leader = core.role.leader
    if write.term != core.term or leader is None:
        return
    if done.short or done.error or write.round <= core.log.base.index:
        _refuse(core, leader, write, short=done.short)
        return
    round_ = core.log.round(write.round)
    turns = core.turns(round_)
    last = write.upto + 1 == len(turns)
    if last and core.file.state is FileState.GOOD:
        core.upto.copied = max(core.upto.copied, round_.index)
    core.writer.unlogged.append([write.turn, write.start, write.start + len(write.data)])
    if core.intake.count and not last:
        core.intake.settle(round_, turns[write.upto].last, core.now)
    _report(core, leader, round_, write, last=last)
    if len(core.writer.unlogged) >= MAX_TURNS or core.me not in map(_writer_of, turns[write.upto + 1 :]):
        position = write.start + len(write.data)
        core.trace("turn", round=round_.index, attempt=write.attempt, turns=core.writer.unlogged, position=position)
        core.writer.unlogged = []
    if not last:
        give(core, round_, turns, Grant(write.term, write.round, round_.digest, write.upto + 1, write.attempt, absent))


def give(core: CoreState, round_: Round, turns: tuple[Turn, ...], grant: Grant) -> None:
    """Hand a turn to whoever writes it: the node whose messages it holds, or the leader for one that is absent."""
    leader = core.role.leader
    assert leader is not None
    writer = turns[grant.turn].writer
    if writer in grant.absent:
        writer = leader
    if isinstance(core.role, Leader) and core.now < core.role.relay_until and writer != core.me:
        others = frozenset((core.me, *core.peers, *round_.nodes))
        grant = Grant(grant.term, grant.round, grant.digest, grant.turn, grant.attempt, others - {writer})
    if writer == core.me:
        _perform(core, round_, turns, grant, leader)
    else:
        core.out.replies.append((writer, grant))


def settle(core: CoreState) -> None:
    """Answer clients for all rounds that are decided and in the file by now, and let go of old ones."""
    upto = min(core.upto.written, core.log.decided)
    answerable = min(core.in_file, upto)
    while core.upto.answered < answerable:
        core.upto.answered += 1
        if core.intake.count:
            round_ = core.log.round(core.upto.answered)
            core.intake.settle(round_, round_.count, core.now)
    # A copy that cannot be written for long must not keep everything in memory.
    done = max(core.upto.answered, upto - upkeep.AT_ONCE)
    core.log.trim(min(done, core.upto.persisted) + 1)  # what is forgotten here can be read back from the journal


def _relay(core: CoreState, leader: Leader, round_: Round, turns: tuple[Turn, ...], grant: Grant) -> None:
    """The permission came back to the leader: write for the absent node, or pass it to the next writer."""
    chain = leader.chain
    if chain is None or (grant.round, grant.attempt) != (chain.round, chain.attempt) or grant.turn < chain.turn:
        return
    chain.turn, chain.progress = grant.turn, core.now
    absent = _absent(core, leader, round_)
    give(core, round_, turns, Grant(grant.term, grant.round, grant.digest, grant.turn, grant.attempt, absent))


def _perform(core: CoreState, round_: Round, turns: tuple[Turn, ...], grant: Grant, leader: NodeId) -> None:
    """Order the write of a turn, together with the neighbouring turns that are this node's to write too."""
    upto = grant.turn
    while upto + 1 < len(turns):
        writer = turns[upto + 1].writer
        if (leader if writer in grant.absent else writer) != core.me:
            break
        upto += 1
    start, end = turns[grant.turn].start, turns[upto].end
    if core.has_copy and not upkeep.fill(core, round_.index - 1, turn_bytes(round_, round_.offset, start)):
        _refuse(core, leader, grant, short=False)
        return
    if core.writer.last_turn[:2] != (grant.term, grant.round):
        core.writer.unlogged = []
    core.writer.last_turn = (grant.term, grant.round, grant.attempt, upto)
    core.writer.absent[(grant.term, grant.round, grant.attempt)] = grant.absent
    data = turn_bytes(round_, start, end)
    core.out.writes.append(WriteTurn(grant.term, grant.round, grant.turn, upto, grant.attempt, start, data))


def _refuse(core: CoreState, leader: NodeId, turn: Grant | WriteTurn, *, short: bool) -> None:
    if short and core.has_copy:  # nobody else can repair it
        upkeep.check(core)
        short = False
    refused = TurnRefused(turn.term, turn.round, turn.turn, turn.attempt, short)
    if leader == core.me:
        upkeep.check(core)
    else:
        core.out.replies.append((leader, refused))


def _report(core: CoreState, leader: NodeId, round_: Round, write: WriteTurn, *, last: bool) -> None:
    """Tell the leader that the round is written, or now and then how far it is; a winner tells everybody."""
    is_due = last or core.now - core.writer.reported_at > core.timing.turn_timeout // REPORTS_PER_TIMEOUT
    if leader != core.me and not is_due:
        return
    written = Written(write.term, write.round, round_.digest, write.upto, write.attempt, last)
    if last or leader == core.me:
        on_written(core, core.me, written)
    if leader != core.me:
        core.writer.reported_at = core.now
        core.out.replies.append((leader, written))
    if last and (round_.policy is Policy.WINNER or core.has_copy):
        core.out.replies.extend([(peer, written) for peer in core.peers if peer != leader])
