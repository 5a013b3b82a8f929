"""The `status` and `health` of a node, as plain data."""

from collections.abc import Mapping
from typing import Any

from node_runtime.core.health import diagnose
from node_runtime.core.members import is_uninvited, members_below_level, silent_members
from node_runtime.core.state import Candidate, CoreState, Leader
from node_runtime.protocol.messages import ANY_JOURNAL, NodeId
from node_runtime.protocol.status import RaftRole

_STARTUP_TICKS = 10_000_000  # how long the nodes of a cluster may take to start and elect their first leader
_MAX_WAITING_WRITERS = 16  # listed in the status


def build_status(core: CoreState, connected: Mapping[NodeId, bool]) -> dict[str, Any]:
    """Return the fields of the response to `{"op":"status"}` that come from the core (docs/reference/protocols.md)."""
    healthy, why = check_health(core)
    return {
        "node": core.me,
        "role": role_name(core),
        "pre_candidate": isinstance(core.role, Candidate) and core.role.pre_votes is not None,
        "term": core.term,
        "leader": core.role.leader,
        "voted_for": core.voted_for,
        "decided": core.log.decided,
        "leader_decided": max(core.progress.leader_decided, core.log.decided),
        "last": core.log.last.index,
        "written_round": core.last_in_file,
        "written": core.log.round(min(core.last_in_file, core.log.last.index)).end,
        "synced": core.upto.synced,
        "file_error": core.file_error,
        "damage": [damage._asdict() for damage in sorted(core.damage.values())],
        "queue": core.intake.count,
        "sessions": len(core.log.sessions),
        **_checkpoint_fields(core),
        "healthy": healthy,
        "why": why,
        "writer": core.policy.name.lower(),
        "nodes": len(core.voters),
        **_turn_fields(core),
        "peers": {str(peer): _peer_fields(core, peer, connected.get(peer, False)) for peer in core.peers},
        "counters": dict(core.counters),
    }


def role_name(core: CoreState) -> RaftRole:
    """Return "leader", "candidate", "recovering" or "follower"."""
    if core.recovering:
        return "recovering"
    if isinstance(core.role, Leader):
        return "leader"
    return "candidate" if isinstance(core.role, Candidate) else "follower"


def check_health(core: CoreState) -> tuple[bool, str]:
    """Return whether a message sent to this node would be written, and the reason if not (invariant 55)."""
    problem = diagnose(core)
    if problem is None:
        return True, ""
    return False, problem.why


def has_lost_quorum(core: CoreState, started_at: int) -> bool:
    """Return whether a member has had no leader for longer than an election or the start of a cluster takes.

    `started_at` is the core's time when this process started.
    """
    if core.role.leader is not None:
        return False
    if core.me not in core.voters or core.identity.has_wrong_journal or (core.identity.is_new and is_uninvited(core)):
        return False  # the cluster may well have a leader, which does not talk to this node
    if core.progress.leader_seen_at < started_at:
        return core.now - started_at >= _STARTUP_TICKS
    return core.now - core.progress.leader_seen_at >= 4 * core.timing.election_max


def has_current_leader(core: CoreState) -> bool:
    """Return whether a leader is known and this node has seen a round of its term decided."""
    return core.role.leader is not None and core.log.round(core.log.decided).term == core.term


def _checkpoint_fields(core: CoreState) -> dict[str, Any]:
    compaction = core.compaction
    log = core.log
    outdated_members = []
    if compaction.is_enabled and not log.level:
        outdated_members = members_below_level(core, core.members)
    return {
        "checkpoint": compaction.checkpoints[-1].index if compaction.checkpoints else 0,
        "compacted": log.base.index,
        "level": log.level,
        "level_waits_for": outdated_members,
    }


def _peer_fields(core: CoreState, peer: NodeId, connected: bool) -> dict[str, Any]:
    role = core.role
    if not isinstance(role, Leader):
        return {"connected": connected, "next": None, "match": None, "lag": None, "heard_ms": None}
    progress = role.peers[peer]
    return {
        "connected": connected,
        "next": progress.next_index,
        "match": progress.match_index,
        "lag": core.log.last.index - progress.match_index,
        "heard_ms": (core.now - progress.heard_at) // 1000,
    }


def describe_members(core: CoreState) -> dict[str, Any]:
    """Return the response to `{"op":"members"}` (docs/internals/node-protocols.md)."""
    role = core.role
    joining = None
    silent = []
    if isinstance(role, Leader):
        silent = silent_members(core, role)
        member_ids = [member.node_id for member in core.members]
        if role.change is not None and role.change.node_id not in member_ids:
            joining = role.change.node_id
    return {
        "round": core.log.members_round,
        "decided": core.log.members_round <= core.log.decided,
        "leader": role.leader,
        "joining": joining,
        "silent": silent,
        "members": [
            {"node": node_id, "voter": voter, "journal": None if journal == ANY_JOURNAL else journal.hex(), "address": address}
            for node_id, journal, voter, address in core.members
        ],
    }


def _turn_fields(core: CoreState) -> dict[str, Any]:
    """Return the current writer and the next ones. Only the leader knows them."""
    role = core.role
    if not isinstance(role, Leader) or role.chain is None:
        return {"holder": None, "waiting": []}
    chain = role.chain
    turns = core.turns(core.log.round(chain.round))
    writers = [turn.writer for turn in turns[chain.turn :]]
    holder = {"round": chain.round, "turn": chain.turn, "writer": writers[0] if writers else None, "attempt": chain.attempt}
    return {"holder": holder, "waiting": writers[1 : 1 + _MAX_WAITING_WRITERS]}
