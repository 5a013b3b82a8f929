"""Log compaction: when a node deletes old rounds, and how it continues from another node's checkpoint (invariants 93 to 96).

A checkpoint is Raft's snapshot (section 7 of the paper). This module only makes the decisions.
Writing, transferring and verifying checkpoints is slow file work, which `node_runtime.checkpoints` does in background tasks.
"""

from node_runtime.core import members, settlement
from node_runtime.core.state import CoreState, FileState, Follower, Leader, Watermarks
from node_runtime.core.steps import CatchUp, CheckCopy, Checkpointed, CopyChecked, Fetched, Received, ResumeTasks
from node_runtime.core.turns import find_matching_round
from node_runtime.protocol.messages import FETCH_ROUNDS, Compacted, Fetch, FetchReply, NodeId, Round

CHECK_INTERVAL = 250_000  # ticks
CHECK_INTERVAL_BYTES = 128 * 1024  # often enough that rounds are still in memory when they are added to the next checkpoint
AWAY_AFTER = 10  # election timeouts of silence after which the leader stops keeping old rounds for a member


def maybe_compact(core: CoreState) -> None:
    """Wake the background tasks, and delete the rounds up to the older of the two newest checkpoints if that is safe."""
    state = core.compaction
    log = core.log
    state.due_at = core.now + CHECK_INTERVAL
    state.due_offset = log.last.end + CHECK_INTERVAL_BYTES
    core.out.tasks.append(ResumeTasks())
    checked = state.checked
    state.checked = 0  # a check that cannot be used right away is repeated later
    if not state.is_enabled or not log.level:
        return

    # The target stays fixed until it is reached, because new checkpoints may come faster than the file is fsynced.
    if state.next_base is None and len(state.checkpoints) == 2:
        older = state.checkpoints[0]
        if older.index > log.base.index:
            state.next_base = older
    base = state.next_base
    if base is None or not _is_safe_in_copy(core, base) or _is_needed_by_peer(core, base):
        return
    if checked != base.index:
        core.out.tasks.append(CheckCopy(base.index))
        return
    log.base = base
    state.next_base = None
    core.out.compact.append(base.index)
    core.trace("compacted", last=base.index, position=base.end)


def _is_safe_in_copy(core: CoreState, base: Round) -> bool:
    """Return True if the rounds up to `base` are fsynced in this node's copy of the file, and their clients are answered."""
    if core.file.state is not FileState.GOOD:
        return False
    return min(core.upto.synced, core.upto.copied, core.upto.answered) >= base.index


def _is_needed_by_peer(core: CoreState, base: Round) -> bool:
    """Return True if a live member still lacks rounds up to `base`, and this leader can afford to keep them.

    A member that waits for a damaged round does not count. The other nodes may have deleted that round, and then only a
    checkpoint gets the member past it (invariant 103).
    """
    if not isinstance(core.role, Leader):
        return False
    if core.log.last.end - base.end > core.compaction.max_retained_bytes:
        return False
    cutoff = core.now - AWAY_AFTER * core.timing.election_max
    served = [peer for peer in core.role.peers.values() if peer.heard_at >= cutoff and not peer.is_blocked]
    return any(peer.match_index < base.index for peer in served)


def on_resume_tasks(core: CoreState, item: ResumeTasks) -> None:
    """Resume the background tasks, which have yielded to the other inputs."""
    core.out.tasks.append(item)


def on_checkpointed(core: CoreState, item: Checkpointed) -> None:
    """Record that a new checkpoint is on disk."""
    core.compaction.checkpoints = item.last_two


def on_copy_checked(core: CoreState, item: CopyChecked) -> None:
    """Allow the rounds to be deleted at the end of this step: their replacement has matched its hashes (invariant 105)."""
    core.compaction.checked = item.round
    core.compaction.due_at = core.now


def on_compacted(core: CoreState, _: NodeId, notice: Compacted) -> None:
    """Start fetching a checkpoint if this node lacks the round at which the leader's log now begins."""
    if core.has_copy and _lacks_round(core, notice.round, notice.digest):
        core.out.tasks.append(CatchUp(notice.round))


def on_transfer(core: CoreState, sender: NodeId, message: Fetch | FetchReply) -> None:
    """Pass a request or a reply of a checkpoint transfer to the background tasks.

    The sender's term has been adopted by now, so every leader that this node will follow has the rounds of that checkpoint.
    """
    if isinstance(message, FetchReply) and message.checkpoint != FETCH_ROUNDS and not isinstance(core.role, Leader):
        # Otherwise the fetched part of the file would be mistaken for the work of a foreign writer.
        core.upto.written = max(core.upto.written, message.checkpoint)
    core.out.tasks.append(Received(sender, message))


def on_fetched(core: CoreState, item: Fetched) -> None:
    """Replace the log, the sessions and the members with a fetched checkpoint. This is Raft's InstallSnapshot.

    The term and the vote are kept. If the log has received the checkpoint's round in the meantime, nothing is replaced, because
    this node may have voted for the rounds that follow it (invariant 95).
    """
    base = item.checkpoint.round
    if not isinstance(core.role, Follower) or not _lacks_round(core, base.index, base.digest):
        return
    core.log.reset_to_checkpoint(item.checkpoint, item.sessions, base)

    # Whatever this step has ordered so far refers to the old log.
    out = core.out
    out.rounds.clear()
    out.copies.clear()
    out.writes.clear()
    out.compare.clear()
    out.install.append(base.index)

    written = max(core.upto.written, base.index)
    core.upto = Watermarks(persisted=base.index, written=written, copied=base.index, answered=base.index, synced=base.index)
    core.file.state = FileState.UNCHECKED
    core.file.compare_at = core.now
    core.compaction.checkpoints = (base,)
    core.compaction.next_base = None
    settlement.settle_checkpoint(core.intake)
    members.connect_to_members(core, core.log.members)
    core.trace("installed", last=base.index, position=base.end, source=item.source)


def _lacks_round(core: CoreState, index: int, digest: bytes) -> bool:
    """Return True if this node's log does not contain a decided round, given by its index and digest."""
    return index > core.log.decided and find_matching_round(core, index, digest) is None
