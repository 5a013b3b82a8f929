"""The `status` and `health` of a node, as plain data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from node_runtime.core.health import diagnose
from node_runtime.core.members import below_level, silent_members
from node_runtime.core.state import Candidate, CoreState, Leader
from node_runtime.protocol.messages import ANY_JOURNAL, NodeId


def status_of(core: CoreState, connected: Mapping[NodeId, bool]) -> dict[str, Any]:
    """The fields of `{"op":"status"}` that the core knows (docs/PROTOCOL.md)."""
    healthy, why = health_of(core)
    return {
        "node": core.me,
        "role": role_of(core),
        "term": core.term,
        "leader": core.role.leader,
        "decided": core.log.decided,
        "leader_decided": max(core.progress.leader_decided, core.log.decided),
        "last": core.log.last.index,
        "written_round": core.in_file,
        "written": core.log.round(min(core.in_file, core.log.last.index)).end,
        "synced": core.upto.synced,
        "file_error": core.file_error,
        "damage": [damage._asdict() for damage in sorted(core.damage.values())],
        "queue": core.intake.count,
        "sessions": len(core.log.sessions),
        **_checkpoints(core),
        "healthy": healthy,
        "why": why,
        "writer": core.policy.name.lower(),
        "nodes": len(core.nodes),
        **_turn(core),
        "peers": {str(peer): _peer(core, peer, connected.get(peer, False)) for peer in core.peers},
        "counters": dict(core.counters),
    }


def role_of(core: CoreState) -> str:
    """leader, candidate, recovering or follower."""
    if core.recovering:
        return "recovering"
    if isinstance(core.role, Leader):
        return "leader"
    return "candidate" if isinstance(core.role, Candidate) else "follower"


def health_of(core: CoreState) -> tuple[bool, str]:
    """Whether a message sent to this node would be written (rule 55), and why not."""
    problem = diagnose(core)
    return (True, "") if problem is None else (False, problem.why)


def has_current_leader(core: CoreState) -> bool:
    """Whether a leader is known and a round of its term is decided here."""
    return core.role.leader is not None and core.log.round(core.log.decided).term == core.term


def _checkpoints(core: CoreState) -> dict[str, Any]:
    plan, log = core.compaction, core.log
    return {
        "checkpoint": plan.checkpoints[-1].index if plan.checkpoints else 0,
        "compacted": log.base.index,
        "level": log.level,
        "level_waits_for": below_level(core, core.members) if plan.is_wanted and not log.level else [],
    }


def _peer(core: CoreState, peer: NodeId, connected: bool) -> dict[str, Any]:
    role = core.role
    if not isinstance(role, Leader):
        return {"connected": connected, "match": None, "lag": None, "heard_ms": None}
    progress = role.peers[peer]
    return {
        "connected": connected,
        "match": progress.match,
        "lag": core.log.last.index - progress.match,
        "heard_ms": (core.now - progress.heard) // 1000,
    }


def members_of(core: CoreState) -> dict[str, Any]:
    """The answer to `{"op":"members"}` (docs/PROTOCOL.md)."""
    role = core.role
    change = role.change if isinstance(role, Leader) else None
    joining = change if change is not None and change.seat not in [member.seat for member in core.members] else None
    return {
        "round": core.log.listed,
        "decided": core.log.listed <= core.log.decided,
        "leader": role.leader,
        "joining": None if joining is None else joining.seat,
        "silent": silent_members(core, role) if isinstance(role, Leader) else [],
        "members": [
            {"node": seat, "voter": voter, "journal": None if journal == ANY_JOURNAL else journal.hex(), "address": address}
            for seat, journal, voter, address in core.members
        ],
    }


def _turn(core: CoreState) -> dict[str, Any]:
    """The current writer and the next ones, as the leader knows them."""
    role = core.role
    if not isinstance(role, Leader) or role.chain is None:
        return {"holder": None, "waiting": []}
    chain = role.chain
    turns = core.turns(core.log.round(chain.round))
    writers = [turn.writer for turn in turns[chain.turn :]]
    holder = {"round": chain.round, "turn": chain.turn, "writer": writers[0] if writers else None, "attempt": chain.attempt}
    return {"holder": holder, "waiting": writers[1:17]}
