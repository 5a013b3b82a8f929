"""Decides whether a message sent to this node would be written, and names the reason if not (rules 55 and 99).

`status`, `/health`, the metrics and the errors of clients all use `diagnose`, so they cannot disagree. A follower cannot see
the leader's disk or links. It judges by their effect: rounds that it knows of must reach its file in time.
"""

from __future__ import annotations

from typing import NamedTuple

from node_runtime.core.members import is_outside
from node_runtime.core.quorum import majority
from node_runtime.core.state import CoreState, FileState, Leader

NO_QUORUM, UNAVAILABLE = "no_quorum", "unavailable"  # error codes for clients
MIN_STALL = 2_000_000  # ticks


class Problem(NamedTuple):
    """Why a node is not healthy: the error code that its clients get, and a sentence for people."""

    code: str
    why: str


def watch_progress(core: CoreState) -> None:
    """Set the next round that has to reach the file in time, once the previous one has."""
    progress = core.progress
    if core.role.leader is not None:
        progress.led_at = core.now
    newest = max(core.log.last.index, progress.leader_decided)
    if core.upto.answered >= min(progress.awaited, newest):
        progress.awaited = newest
        progress.awaited_since = core.now


def diagnose(core: CoreState) -> Problem | None:
    """Return what keeps this node from having messages written, or None if it is healthy."""
    if core.recovering:
        return Problem(NO_QUORUM, "recovering a damaged journal from the other nodes")
    stall = _check_progress(core)
    if stall is not None and stall.code == UNAVAILABLE and _is_changing_leaders(core):
        return stall
    if isinstance(core.role, Leader):
        problem = _check_leader(core, core.role)
    else:
        problem = _check_membership(core) or _check_follower(core)
    return problem or stall


def explain_timeout(core: CoreState) -> Problem:
    """Return what to tell a client whose request has run out of time."""
    problem = diagnose(core)
    if problem is None or problem.code == NO_QUORUM:
        return Problem(NO_QUORUM, "no majority decided this message in time")
    return problem


def _is_changing_leaders(core: CoreState) -> bool:
    """Whether a leader was lost only just now, after a round had stalled under it.

    Leaders that cannot write the file resign, which is no lack of a majority. But a round that stalled only when the leader
    fell silent says nothing about the file: the report that it was written may have been lost with the leader.
    """
    progress = core.progress
    if core.role.leader is not None or core.now - progress.led_at >= 4 * core.timing.election_max:
        return False
    has_stalled_under_leader = progress.led_at - progress.awaited_since > core.timing.election_max + core.election.slack
    return has_stalled_under_leader or bool(core.file_error)


def _check_leader(core: CoreState, leader: Leader) -> Problem | None:
    limit = core.now - core.timing.election_max - core.election.slack
    heard = 1 + sum(progress.counts and progress.heard >= limit for progress in leader.peers.values())
    if heard < majority(len(core.nodes)):
        return Problem(NO_QUORUM, f"leader without a majority: in contact with {heard} of {len(core.nodes)} nodes")
    if core.file_error and core.file.state is not FileState.GOOD:
        return _file_problem(core)
    if not core.leads:
        return Problem(NO_QUORUM, "new leader, nothing decided in its term yet")
    return None


def _check_membership(core: CoreState) -> Problem | None:
    if core.seat.is_new and is_outside(core):
        unlisted = "" if core.me in core.first else f", because PEERS does not list node {core.me}"
        return Problem(NO_QUORUM, f"not a member: waiting to be added to the cluster{unlisted}")
    if core.seat.is_stranger:
        hint = f"run `votesync replace {core.me}` if its disk was lost"
        return Problem(NO_QUORUM, f"the members know another journal of node {core.me}: {hint}")
    if core.me not in [member.seat for member in core.members]:
        return Problem(NO_QUORUM, "not a member any more")
    return None


def _check_follower(core: CoreState) -> Problem | None:
    if core.has_copy and core.file_error and core.file.state is not FileState.GOOD:
        return _file_problem(core)
    if core.role.leader is None:
        return Problem(NO_QUORUM, "no leader known")
    progress = core.progress
    is_unheard = core.now - progress.unheard_at <= core.timing.election_min
    if is_unheard and progress.unheard_at - progress.unheard_since > core.timing.election_max + core.election.slack:
        return Problem(NO_QUORUM, f"the leader, node {core.role.leader}, receives nothing from this node")
    return None


def _check_progress(core: CoreState) -> Problem | None:
    progress = core.progress
    in_time = core.now - max(MIN_STALL, 2 * core.timing.election_max) - core.election.slack
    if core.upto.answered < progress.awaited and progress.awaited_since < in_time:
        return _explain_stall(core)
    if core.intake.count and core.intake.stalled_since < in_time:
        return Problem(NO_QUORUM, "the messages of its clients are not being decided")
    return None


def _explain_stall(core: CoreState) -> Problem:
    """Name the first stage at which the awaited round is stuck."""
    decided = core.log.decided
    wanted = core.upto.answered + 1
    if decided < min(core.progress.awaited, core.progress.leader_decided):
        return Problem(UNAVAILABLE, f"behind the cluster: has round {decided} of {core.progress.leader_decided}")
    if wanted > decided:
        return Problem(NO_QUORUM, f"no majority has voted for round {wanted}")
    if core.file_error:
        return _file_problem(core)
    if core.has_copy and core.upto.written >= wanted:
        return Problem(UNAVAILABLE, f"its copy of the file is behind: has round {wanted - 1} of {decided}")
    return Problem(UNAVAILABLE, f"round {wanted} is decided, but the leader has not written it to the file")


def _file_problem(core: CoreState) -> Problem:
    file = "its copy of the file" if core.has_copy else "the shared file"
    return Problem(UNAVAILABLE, f"cannot write {file}: {core.file_error}")
