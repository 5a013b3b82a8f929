"""Keeps the file correct: compares it with the log, repairs and fsyncs it, and retries after disk errors.

If the nodes share one file, the leader does this. If each node has its own copy, each does it for that copy.

A new leader grants no turn until every decided round is in its file. It reopens the file and rewrites everything since the last
fsync that is known to have succeeded. Reading would not be enough: after a failed write-back the kernel may return bytes that
never reached the disk, and it reports the failure only once per descriptor (invariants 44, 45 and 60).

A disk error does not end the process. The node retries with exponential backoff, and a leader steps down if the errors persist.
"""

from node_runtime.core import damage
from node_runtime.core.election import resign
from node_runtime.core.rounds import turn_bytes
from node_runtime.core.state import CoreState, FileState, Leader
from node_runtime.core.steps import FILE, Compare, Compared, Copied, Copy, Damage, FileSynced
from node_runtime.protocol.messages import Round
from node_runtime.protocol.round_codec import file_bytes_of

MIN_RETRY_DELAY = 50_000  # ticks
MAX_RETRY_DELAY = 2_000_000
RESIGN_AFTER = 3_000_000  # ticks of disk errors after which a leader steps down
MAX_ROUNDS_PER_COPY = 16  # rounds per write to a copy; a copy that lacks more is repaired chunk by chunk, with `Compare`


def advance_repair(core: CoreState) -> None:
    """Take the next step with a file that is not known to be good: start comparing it, or report a foreign writer."""
    file = core.file
    role = core.role
    if file.state is FileState.UNCHECKED and core.now >= file.compare_at:
        # A new leader has to wait for its no-op, because only then does it know which rounds are decided.
        if core.is_ready_leader or not isinstance(role, Leader):
            _start_compare(core, core.upto.synced, reopen=True)
    elif file.state is FileState.TOO_LONG and isinstance(role, Leader) and role.confirmed_request >= file.confirmation:
        # There is no newer leader, so the extra bytes come from outside the cluster.
        core.out.foreign_writes.append(core.log.round(core.upto.written).end)


def _start_compare(core: CoreState, after: int, *, reopen: bool) -> None:
    """Have the driver compare and repair the file from round `after + 1` on."""
    core.file.state = FileState.COMPARING
    core.file.known_round = max(core.file.known_round, core.last_in_file)
    core.out.compare[:] = [Compare(after, _last_writable_round(core), reopen)]


def _last_writable_round(core: CoreState) -> int:
    """Return the last round that this node may write without a turn: any decided one on the leader, else only written ones."""
    if isinstance(core.role, Leader):
        return core.log.decided
    return min(core.upto.written, core.log.decided)


def recheck_file(core: CoreState) -> None:
    """Have the file compared again, for example because someone has truncated it."""
    if core.file.state is FileState.GOOD:
        _mark_unchecked(core, core.now)


def _mark_unchecked(core: CoreState, compare_at: int) -> None:
    """Schedule a comparison of the file. A leader abandons the round that is being written; the repair will write it."""
    core.file.state = FileState.UNCHECKED
    core.file.compare_at = compare_at
    if isinstance(core.role, Leader):
        core.role.chain = None


def on_compared(core: CoreState, compared: Compared) -> None:
    """Handle the result of a `Compare`: continue with the next rounds, or mark the file as good so that turns can resume."""
    file = core.file
    role = core.role
    if compared.after < core.log.base.index:
        return  # the log has been compacted or replaced in the meantime
    if compared.changed:
        _log_repair(core, compared)  # even if this node has stopped leading since it ordered the comparison
    if not core.maintains_file:
        return
    if core.has_copy and file.state is FileState.GOOD:
        _on_scrubbed(core, compared)
        return
    if file.state is not FileState.COMPARING:
        return

    end = core.log.round(compared.index).end
    core.upto.synced = min(core.upto.synced, compared.after)  # what has been rewritten is not fsynced yet
    if isinstance(role, Leader) and not compared.changed:
        core.trace("repair", start=core.log.round(compared.after).end, end=end, changed=0, first=None)
    core.upto.copied = compared.index
    last_writable = _last_writable_round(core)
    if compared.index < last_writable:
        core.out.compare.append(Compare(compared.index, last_writable, reopen=False))
        return

    if isinstance(role, Leader):
        core.upto.written = max(core.upto.written, compared.index)
        if compared.size > end and not core.seen_written and not core.has_copy:
            # Either another program has written to the file, or this node was paused and a newer leader has. A majority
            # has to confirm that this node still leads before it can tell which (invariant 68).
            file.state = FileState.TOO_LONG
            file.confirmation = role.request_confirmation()
            return
    file.state = FileState.GOOD
    if core.file_error:
        core.out.sync.append(core.last_in_file)


def _on_scrubbed(core: CoreState, compared: Compared) -> None:
    """Handle the result of scrubbing a chunk of this node's copy. A repaired chunk is checked again next time."""
    if not compared.changed:
        has_reached_end = compared.index >= core.upto.copied
        core.file.scrubbed = 0 if has_reached_end else compared.index
        return
    core.upto.synced = min(core.upto.synced, compared.after)  # what has been rewritten is not fsynced yet


def _log_repair(core: CoreState, compared: Compared) -> None:
    """Log and count a comparison that has changed the file. It counts as damage only if that is known."""
    end = core.log.round(compared.index).end
    if _is_known_as_written(core, compared.first_changed):
        damage.record_repair(core, Damage(FILE, compared.first_changed, end))
    else:
        core.counters["repairs"] += 1
    start = core.log.round(compared.after).end
    core.trace("repair", start=start, end=end, changed=compared.changed, first=compared.first_changed)


def _is_known_as_written(core: CoreState, offset: int) -> bool:
    """Return whether the file is known to have had a byte at `offset`. A later one may never have been written."""
    return offset < core.seen_size or core.log.find_offset(offset) < max(core.file.known_round, core.last_in_file)


def has_seen_repair(core: CoreState) -> bool:
    """Return whether a leader is known to have compared the file with the log since this node has started."""
    return core.seen_written or (core.is_ready_leader and core.file.state is FileState.GOOD)


def find_known_size(core: CoreState) -> int | None:
    """Return a size that the shared file is known to have reached. None for a copy, or if a cut may not have been found yet."""
    is_checked = core.seen_written or core.file.state is FileState.GOOD
    if core.has_copy or not is_checked:
        return None
    written = min(core.last_in_file, core.log.decided)
    return core.log.round(written).end if core.log.is_in_memory(written) else 0  # the journal may have failed


def on_file_error(core: CoreState, error: str) -> None:
    """Handle a disk error on the file: schedule a repair with backoff, and step down if the errors persist."""
    core.counters["file_errors"] += 1
    core.file_error = error
    file = core.file
    if not core.maintains_file:
        core.trace("file_error", error=error, retry_us=0)
        return
    if file.state is FileState.UNCHECKED:
        return  # another operation of the same step has already failed
    if not file.failures:
        file.failing_since = core.now
    delay = min(MAX_RETRY_DELAY, MIN_RETRY_DELAY << min(file.failures, 10))
    file.failures += 1
    _mark_unchecked(core, core.now + delay)
    core.trace("file_error", error=error, retry_us=delay)
    if isinstance(core.role, Leader) and core.peers and core.now - file.failing_since >= RESIGN_AFTER:
        resign(core, "it cannot write the shared file")


def on_synced(core: CoreState, synced: FileSynced) -> None:
    """Record that the file is fsynced up to the end of a round."""
    core.upto.synced = max(core.upto.synced, synced.index)
    if core.maintains_file and core.file.state is FileState.GOOD:
        core.file.failures = 0
        if core.file_error:
            clear_file_error(core)


def clear_file_error(core: CoreState) -> None:
    """Clear the recorded disk error, because an operation on the file has succeeded again."""
    core.file_error = ""
    core.trace("file_recovered")


def maintain(core: CoreState) -> None:
    """Do the periodic work on a good file: fsync new data, check that it was not truncated, and scrub a chunk of a copy."""
    file = core.file
    file.sync_at = core.now + core.timing.sync_interval
    if file.state is not FileState.GOOD:
        return
    if core.last_in_file > core.upto.synced:
        core.out.sync.append(core.last_in_file)
    is_writing_round = isinstance(core.role, Leader) and core.role.chain is not None
    if not is_writing_round:
        core.out.size_checks.append(core.log.round(core.last_in_file).end)
    if core.has_copy:
        core.out.compare.append(Compare(file.scrubbed, core.upto.copied, reopen=False, scrub=True))


# --- a copy of the file on every node (decision 10) ---


def describe_file(core: CoreState) -> str:
    """Return the name of this node's file in messages."""
    return "its copy of the file" if core.has_copy else "the shared file"


def needs_every_report(core: CoreState) -> bool:
    """Return whether all nodes must hear that a round is written, because each then writes it to its copy."""
    return core.has_copy


def prepare_turn(core: CoreState, round_: Round, start: int) -> bool:
    """Write what a copy lacks before the turn at offset `start`, since it must not have holes. Return False if that fails."""
    return not core.has_copy or extend_copy(core, round_.index - 1, turn_bytes(round_, round_.offset, start))


def may_cut_file(core: CoreState) -> bool:
    """Return whether the file is this node's own copy, and the log has every round that it can contain.

    That is not so at first on a replacement node, which inherits the copy of its predecessor.
    """
    if not core.has_copy or core.recovering:
        return False
    return (core.is_ready_leader or core.seen_written) and core.upto.written <= core.log.decided


def update_copy(core: CoreState) -> None:
    """Bring this node's copy up to date with the rounds whose turns have all been written (invariant 71)."""
    if not isinstance(core.role, Leader):
        if core.now >= core.file.sync_at:
            maintain(core)
        if core.file.state is not FileState.GOOD:
            advance_repair(core)
    if core.file.state is not FileState.GOOD or core.upto.copied >= core.upto.written:
        return
    if core.out.copies or core.out.writes:
        return  # wait for the results of this step's writes
    if not extend_copy(core, min(core.upto.written, core.log.decided)):
        _start_compare(core, core.upto.copied, reopen=False)


def extend_copy(core: CoreState, upto: int, part: bytes = b"") -> bool:
    """Write what this node's copy lacks up to round `upto`, followed by `part` of the next round.

    Return False, and write nothing, if the copy is not known to be good or is too far behind.
    """
    if core.file.state is not FileState.GOOD or upto - core.upto.copied > MAX_ROUNDS_PER_COPY:
        return False
    after = min(core.upto.copied, upto)
    data = b"".join([file_bytes_of(core.log.round(index)) for index in range(after + 1, upto + 1)]) + part
    if data:
        core.out.copies.append(Copy(upto, core.log.round(after).end, data))
    else:
        core.upto.copied = max(core.upto.copied, upto)
    return True


def on_copied(core: CoreState, done: Copied) -> None:
    """Handle the result of a `Copy`."""
    if done.error:
        on_file_error(core, done.error)
    elif done.short:
        recheck_file(core)
    elif core.file.state is FileState.GOOD:
        core.upto.copied = max(core.upto.copied, done.copy.upto)
