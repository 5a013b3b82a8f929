"""How a file is looked after: compare it with the log, fsync it, and start over when its disk fails.

Where the nodes share one file, that is the leader's work; where each has a copy of its own, every node does the same for
its copy.

A new leader grants no turn before every decided round is in its file. It writes everything since the last fsync that is
known to have succeeded once more, on a new descriptor: after a failed write-back the kernel may show bytes that never
reached the disk, and it reports the failure only once to each descriptor (rules 44, 45, 60). An error is no reason to end
the process: the node tries again, less and less often, and lets another node lead if its own access stays broken.
"""

from __future__ import annotations

from node_runtime.core import damage
from node_runtime.core.election import stand_aside
from node_runtime.core.state import CoreState, FileState, Leader
from node_runtime.core.steps import FILE, Compare, Compared, Copied, Copy, Damage, FileSynced
from node_runtime.protocol.round_codec import rendered

RETRY_FIRST = 50_000
RETRY_MOST = 2_000_000
RESIGN_AFTER = 3_000_000
AT_ONCE = 16  # rounds that a copy takes in one write; if it lacks more, it is compared part by part


def restore(core: CoreState) -> None:
    """Take the next step towards a file that is known to hold every round that belongs there."""
    care, leader = core.file, core.role
    if care.state is FileState.UNCHECKED and core.now >= care.due:
        if core.leads or not isinstance(leader, Leader):
            _compare(core, core.upto.synced, reopen=True)
    elif care.state is FileState.DOUBTED and isinstance(leader, Leader) and leader.confirmed >= care.question:
        core.out.foreign.append(core.log.round(core.upto.written).end)


def _compare(core: CoreState, after: int, *, reopen: bool) -> None:
    core.file.state = FileState.COMPARING
    core.out.compare[:] = [Compare(after, _permitted(core), reopen)]


def _permitted(core: CoreState) -> int:
    """The last round that this node may write without a turn: a leader all that is decided, others what was written."""
    decided = core.log.decided
    return decided if isinstance(core.role, Leader) else min(core.upto.written, decided)


def check(core: CoreState) -> None:
    """The file is shorter than before, because somebody truncated it: compare it again."""
    if core.file.state is FileState.GOOD:
        _doubt(core, core.now)


def _doubt(core: CoreState, due: int) -> None:
    core.file.state, core.file.due = FileState.UNCHECKED, due
    if isinstance(core.role, Leader):
        core.role.chain = None


def on_compared(core: CoreState, compared: Compared) -> None:
    """The file holds all rounds up to `compared.index`; once these are all that belong there, turns are granted and taken."""
    care, leader = core.file, core.role
    is_scrubbed = core.has_copy and care.state is FileState.GOOD
    if not core.keeps_file or (care.state is not FileState.COMPARING and not is_scrubbed):
        return
    if compared.after < core.log.base.index:  # the log has got another base meanwhile
        return
    if is_scrubbed and not compared.changed:
        care.scrubbed = compared.index if compared.index < core.upto.copied else 0
        return
    end = core.log.round(compared.index).end
    # What was missing below it has been rewritten and is not fsynced yet.
    core.upto.synced = min(core.upto.synced, compared.after)
    if is_scrubbed:
        damage.record_repair(core, Damage(FILE, core.log.round(compared.after).end, end))
    elif compared.changed:
        core.counters["repairs"] += 1
    if compared.changed or isinstance(leader, Leader):
        core.trace("repair", start=core.log.round(compared.after).end, end=end, changed=compared.changed)
    if is_scrubbed:  # the next look at the same part moves on
        return
    core.upto.copied = compared.index
    if compared.index < _permitted(core):
        core.out.compare.append(Compare(compared.index, _permitted(core), reopen=False))
        return
    if isinstance(leader, Leader):
        core.upto.written = max(core.upto.written, compared.index)
        if compared.size > end and not core.seen_written and not core.has_copy:
            # Somebody else has written here, or this node was paused and a newer leader has (rule 68).
            care.state, care.question = FileState.DOUBTED, leader.ask()
            return
    care.state = FileState.GOOD
    if core.file_error:
        core.out.sync.append(core.in_file)


def on_failed(core: CoreState, error: str) -> None:
    """A call on the file failed."""
    core.counters["file_errors"] += 1
    core.file_error = error
    care = core.file
    if not core.keeps_file:
        core.trace("file_error", error=error, retry_us=0)
        return
    if care.state is FileState.UNCHECKED:
        return  # several calls of one step have failed
    if not care.failures:
        care.failing_since = core.now
    delay = min(RETRY_MOST, RETRY_FIRST << min(care.failures, 10))
    care.failures += 1
    _doubt(core, core.now + delay)
    core.trace("file_error", error=error, retry_us=delay)
    if isinstance(core.role, Leader) and core.peers and core.now - care.failing_since >= RESIGN_AFTER:
        stand_aside(core, "it cannot write the shared file")


def on_synced(core: CoreState, synced: FileSynced) -> None:
    """The file is fsynced up to the end of a round."""
    core.upto.synced = max(core.upto.synced, synced.index)
    if core.keeps_file and core.file.state is FileState.GOOD:
        core.file.failures = 0
        if core.file_error:
            works(core)


def works(core: CoreState) -> None:
    """A call that failed before has succeeded."""
    core.file_error = ""
    core.trace("file_recovered")


def look_after(core: CoreState) -> None:
    """Periodically fsync what is new in the file, check whether somebody has truncated it, and look at a copy's old bytes."""
    care, leader = core.file, core.role
    care.sync_at = core.now + core.timing.sync_every
    if care.state is not FileState.GOOD:
        return
    if core.in_file > core.upto.synced:
        core.out.sync.append(core.in_file)
    if not isinstance(leader, Leader) or leader.chain is None:
        core.out.check.append(core.log.round(core.in_file).end)
    if core.has_copy:
        core.out.compare.append(Compare(care.scrubbed, core.upto.copied, reopen=False, scrub=True))


# --- a copy of the file on every node (docs/decisions/0010) ---


def follow(core: CoreState) -> None:
    """Permission has gone through all writers of some rounds: write them into this node's copy too (rule 71)."""
    if not isinstance(core.role, Leader):
        if core.now >= core.file.sync_at:
            look_after(core)
        if core.file.state is not FileState.GOOD:
            restore(core)
    if core.file.state is not FileState.GOOD or core.upto.copied >= core.upto.written or core.out.copies or core.out.writes:
        return
    if not fill(core, min(core.upto.written, core.log.decided)):
        _compare(core, core.upto.copied, reopen=False)


def fill(core: CoreState, upto: int, part: bytes = b"") -> bool:
    """Write what this node's copy lacks up to round `upto`, and `part` of the next one; False if that is impossible now."""
    if core.file.state is not FileState.GOOD or upto - core.upto.copied > AT_ONCE:
        return False
    after = min(core.upto.copied, upto)
    data = b"".join([rendered(core.log.round(index)) for index in range(after + 1, upto + 1)]) + part
    if data:
        core.out.copies.append(Copy(upto, core.log.round(after).end, data))
    else:
        core.upto.copied = max(core.upto.copied, upto)
    return True


def on_copied(core: CoreState, done: Copied) -> None:
    """The result of a `Copy`."""
    if done.error:
        on_failed(core, done.error)
    elif done.short:
        check(core)
    elif core.file.state is FileState.GOOD:
        core.upto.copied = max(core.upto.copied, done.copy.upto)
