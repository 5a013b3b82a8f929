"""When a node forgets old rounds, and how it goes on from another node's checkpoint (rules 93 to 96; docs/CHECKPOINTS.md).

Only the decisions are made here. Making, sending and checking checkpoints is slow work on files, which the core orders as
chores and `node_runtime.checkpoints` does between its steps.
"""

from __future__ import annotations

from node_runtime.core import members
from node_runtime.core.state import CoreState, FileState, Follower, Leader, Watermarks
from node_runtime.core.steps import CatchUp, CheckCopy, Checkpointed, CopyChecked, Fetched, GoOn, Received
from node_runtime.core.turns import same_round
from node_runtime.protocol.messages import THE_ROUNDS, Compacted, Fetch, NodeId, Piece, Round

LOOK_EVERY = 250_000  # ticks
LOOK_EVERY_BYTES = 128 * 1024  # so rounds are still in memory when they are added to the next checkpoint
AWAY_AFTER = 10  # election timeouts of silence, after which no rounds are kept for a member


def look_after(core: CoreState) -> None:
    """Let the chores go on, and forget the rounds up to the older of the two newest checkpoints if that is safe."""
    plan, log = core.compaction, core.log
    plan.due, plan.due_offset = core.now + LOOK_EVERY, log.last.end + LOOK_EVERY_BYTES
    core.out.chores.append(GoOn())
    checked = plan.checked
    plan.checked = 0  # a check that cannot be used at once is repeated later
    if not plan.is_wanted or not log.level:
        return
    if plan.next_base is None and len(plan.checkpoints) == 2 and plan.checkpoints[0].index > log.base.index:
        plan.next_base = plan.checkpoints[0]  # it stays the aim: newer ones may come faster than the file is fsynced
    base = plan.next_base
    if base is not None and _is_in_copy(core, base) and not _is_needed(core, base):
        if checked != base.index:
            core.out.chores.append(CheckCopy(base.index))
            return
        log.base, plan.next_base = base, None
        core.out.compact.append(base.index)
        core.trace("compacted", last=base.index, position=base.end)


def _is_in_copy(core: CoreState, base: Round) -> bool:
    """Whether this node's copy of the file no longer depends on these rounds."""
    return core.file.state is FileState.GOOD and min(core.upto.synced, core.upto.copied, core.upto.answered) >= base.index


def _is_needed(core: CoreState, base: Round) -> bool:
    """Whether a member that is catching up lacks some of these rounds, and the leader can still afford to keep them."""
    if not isinstance(core.role, Leader) or core.log.last.end - base.end > core.compaction.spare_bytes:
        return False
    lately = core.now - AWAY_AFTER * core.timing.election_max
    return any(peer.match < base.index and peer.heard >= lately for peer in core.role.peers.values())


def on_go_on(core: CoreState, item: GoOn) -> None:
    """The chores have let everything else go first."""
    core.out.chores.append(item)


def on_checkpointed(core: CoreState, item: Checkpointed) -> None:
    """There is a new checkpoint on the disk."""
    core.compaction.checkpoints = item.last_two


def on_copy_checked(core: CoreState, item: CopyChecked) -> None:
    """Let the rounds be deleted at the end of this step, now that their replacement has matched its hashes (rule 105)."""
    core.compaction.checked = item.round
    core.compaction.due = core.now


def on_compacted(core: CoreState, _: NodeId, notice: Compacted) -> None:
    """The leader's log begins at a round: a node that does not have that one needs a checkpoint."""
    if core.has_copy and _lacks(core, notice.round, notice.digest):
        core.out.chores.append(CatchUp(notice.round))


def on_transfer(core: CoreState, sender: NodeId, message: Fetch | Piece) -> None:
    """Pass a request or a reply on to the chores.

    The sender's term has been adopted by now, so every leader that this node follows has the rounds of its checkpoint.
    """
    if isinstance(message, Piece) and message.checkpoint != THE_ROUNDS and not isinstance(core.role, Leader):
        core.upto.written = max(core.upto.written, message.checkpoint)  # so what is fetched is not taken for a stranger's
    core.out.chores.append(Received(sender, message))


def on_fetched(core: CoreState, item: Fetched) -> None:
    """Replace log, sessions and members by a checkpoint, all at once; term and vote stay (rule 95).

    A log that has its round by now is kept: this node may have voted for what follows.
    """
    base, log, out = item.checkpoint.round, core.log, core.out
    if not isinstance(core.role, Follower) or not _lacks(core, base.index, base.digest):
        return
    log.start_at(item.checkpoint, item.sessions, base)
    for about_the_old_log in (out.rounds, out.copies, out.writes, out.compare):
        about_the_old_log.clear()
    out.install.append(base.index)
    written = max(core.upto.written, base.index)
    core.upto = Watermarks(persisted=base.index, written=written, copied=base.index, answered=base.index, synced=base.index)
    core.file.state, core.file.due = FileState.UNCHECKED, core.now
    core.compaction.checkpoints, core.compaction.next_base = (base,), None
    core.intake.settle_all()
    members.meet(core, log.members)
    core.trace("installed", last=base.index, position=base.end, source=item.source)


def _lacks(core: CoreState, index: int, digest: bytes) -> bool:
    return index > core.log.decided and same_round(core, index, digest) is None
