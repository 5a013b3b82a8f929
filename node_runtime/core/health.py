"""Decides whether a message sent to this node would be written, and gives the reason if not (invariants 55 and 99).

`status`, `/health`, the metrics and the errors sent to clients all use `diagnose`, so they cannot disagree. A follower cannot
see the leader's disk or connections, so it goes by their effect: the rounds that it knows of must reach its file in time.
"""

from typing import NamedTuple

from node_runtime.core.file_repair import describe_file
from node_runtime.core.members import is_uninvited
from node_runtime.core.quorum import majority
from node_runtime.core.state import CoreState, Follower, Leader

# Error codes for clients.
NO_QUORUM = "no_quorum"
UNAVAILABLE = "unavailable"

MIN_STALL = 2_000_000  # ticks without progress before a node counts as stalled


class Problem(NamedTuple):
    """Why a node is not healthy: the error code that its clients get, and a sentence for people."""

    code: str
    why: str


def watch_progress(core: CoreState) -> None:
    """Record whether a leader is known. Once the awaited round is in the file, start waiting for the newest known one."""
    progress = core.progress
    if core.role.leader is not None:
        progress.leader_seen_at = core.now
    newest = max(core.log.last.index, progress.leader_decided)
    if core.upto.answered >= min(progress.awaited_round, newest):
        progress.awaited_round = newest
        progress.awaited_since = core.now


def diagnose(core: CoreState) -> Problem | None:
    """Return what keeps this node from having messages written, or None if it is healthy."""
    if core.recovering:
        return Problem(NO_QUORUM, "recovering a damaged journal from the other nodes")
    stall = _check_progress(core)
    if stall is not None and stall.code == UNAVAILABLE and _is_changing_leaders(core):
        return stall  # the missing leader is only a consequence
    if isinstance(core.role, Leader):
        problem = _check_leader(core, core.role)
    else:
        problem = _check_membership(core) or _check_follower(core)
    return problem or stall


def explain_timeout(core: CoreState) -> Problem:
    """Return what to tell a client whose request has run out of time."""
    problem = diagnose(core)
    if problem is None or problem.code == NO_QUORUM:
        return Problem(NO_QUORUM, "timed out waiting for a majority of the nodes")
    return problem


def _is_changing_leaders(core: CoreState) -> bool:
    """Return True if the leader was lost a moment ago, after a round had already stalled under it.

    A leader that cannot write the file resigns, which should not be reported as a missing majority. But a round that stalled
    only when the leader went silent says nothing about the file: the report that it was written may have been lost.
    """
    progress = core.progress
    if core.role.leader is not None or core.now - progress.leader_seen_at >= 4 * core.timing.election_max:
        return False
    stalled_under_leader = progress.leader_seen_at - progress.awaited_since
    return stalled_under_leader > core.timing.election_max + core.election.slack or bool(core.file_error)


def _check_leader(core: CoreState, leader: Leader) -> Problem | None:
    """Return a problem if this leader lacks a majority, cannot write the file, or has not decided its no-op yet."""
    cutoff = core.now - core.timing.election_max - core.election.slack
    heard_peers = [peer for peer in leader.peers.values() if peer.is_voter and peer.heard_at >= cutoff]
    heard = len(heard_peers) + 1  # including this node
    if heard < majority(len(core.voters)):
        return Problem(NO_QUORUM, f"leader without a majority: in contact with {heard} of {len(core.voters)} nodes")
    if core.has_failing_file:
        return _file_problem(core)
    if not core.is_ready_leader:
        return Problem(NO_QUORUM, "newly elected leader, waiting for its first round to be decided")
    return None


def _check_membership(core: CoreState) -> Problem | None:
    """Return a problem if this node is not a member of the cluster with its present journal."""
    if core.identity.is_new and is_uninvited(core):
        why = "not a member: waiting to be added to the cluster"
        if core.me not in core.initial_members:
            why += f", because PEERS does not list node {core.me}"
        return Problem(NO_QUORUM, why)
    if core.identity.has_wrong_journal:
        hint = f"run `votesync replace {core.me}` if its disk was lost"
        return Problem(NO_QUORUM, f"node {core.me} has a different journal than the cluster expects: {hint}")
    if core.me not in [member.node_id for member in core.members]:
        return Problem(NO_QUORUM, "removed from the cluster")
    return None


def _check_follower(core: CoreState) -> Problem | None:
    """Return a problem if this node cannot write its copy, knows no leader, or is not heard by the leader."""
    if core.has_failing_file:
        return _file_problem(core)
    progress = core.progress
    if core.role.leader is None:
        return Problem(NO_QUORUM, "no leader known")
    if core.election.is_held and isinstance(core.role, Follower):  # it does not give up a leader that is silent
        silent_for = core.now - core.role.heard_at
        if silent_for > core.timing.election_max + core.election.slack:
            return Problem(NO_QUORUM, f"the leader, node {core.role.leader}, is silent")
    if core.maintains_file and core.is_behind_file:
        return Problem(UNAVAILABLE, "its copy of the file has messages that its journal does not have yet")
    is_unheard = core.now - progress.unheard_at <= core.timing.election_min
    unheard_for = progress.unheard_at - progress.unheard_since
    if is_unheard and unheard_for > core.timing.election_max + core.election.slack:
        return Problem(NO_QUORUM, f"the leader, node {core.role.leader}, receives nothing from this node")
    return None


def _check_progress(core: CoreState) -> Problem | None:
    """Return a problem if the awaited round, or the messages of this node's clients, have made no progress for too long."""
    progress = core.progress
    cutoff = core.now - max(MIN_STALL, 2 * core.timing.election_max) - core.election.slack
    if core.upto.answered < progress.awaited_round and progress.awaited_since < cutoff:
        return _explain_stall(core)
    if core.intake.count and core.intake.stalled_since < cutoff:
        return Problem(NO_QUORUM, "its clients' messages are not being decided")
    return None


def _explain_stall(core: CoreState) -> Problem:
    """Return the first stage at which the awaited round is stuck."""
    decided = core.log.decided
    next_round = core.upto.answered + 1
    if decided < min(core.progress.awaited_round, core.progress.leader_decided):
        return Problem(UNAVAILABLE, f"behind the cluster: has round {decided} of {core.progress.leader_decided}")
    if next_round > decided:
        return Problem(NO_QUORUM, f"no majority has voted for round {next_round}")
    if core.file_error:
        return _file_problem(core)
    if core.last_in_file < next_round <= core.upto.written:
        return Problem(UNAVAILABLE, f"its copy of the file is behind: has round {next_round - 1} of {decided}")
    return Problem(UNAVAILABLE, f"round {next_round} is decided, but the leader has not written it to the file")


def _file_problem(core: CoreState) -> Problem:
    return Problem(UNAVAILABLE, f"cannot write {describe_file(core)}: {core.file_error}")
