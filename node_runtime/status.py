"""The `status` and `health` of a node, as plain data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from node_runtime.core.members import below_level, is_outside
from node_runtime.core.quorum import majority
from node_runtime.core.state import Candidate, CoreState, FileState, Leader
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
        "last": core.log.last.index,
        "written_round": core.in_file,
        "written": core.log.round(min(core.in_file, core.log.last.index)).end,
        "synced": core.upto.synced,
        "file_error": core.file_error,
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
    """Whether the node can have messages decided now (rule 55), and why not."""
    role = core.role
    if core.recovering:
        return False, "recovering a damaged journal from the other nodes"
    if isinstance(role, Leader):
        limit = core.now - core.timing.election_max - core.election.slack
        heard = 1 + sum(progress.counts and progress.heard >= limit for progress in role.peers.values())
        if heard < majority(len(core.nodes)):
            return False, f"leader without a majority: in contact with {heard} of {len(core.nodes)} nodes"
        if core.file_error and core.file.state is not FileState.GOOD:
            return False, f"cannot write the shared file: {core.file_error}"
        return (True, "") if core.leads else (False, "new leader, nothing decided in its term yet")
    if core.seat.is_new and is_outside(core):
        unlisted = "" if core.me in core.first else f", because PEERS does not list node {core.me}"
        return False, f"not a member: waiting to be added to the cluster{unlisted}"
    if core.seat.is_stranger:
        return (
            False,
            f"the members know another journal of node {core.me}: run `votesync replace {core.me}` if its disk was lost",
        )
    if core.me not in [member.seat for member in core.members]:
        return False, "not a member any more"
    if isinstance(role, Candidate) or role.leader is None:
        return False, "no leader known"
    if core.has_copy and core.file_error and core.file.state is not FileState.GOOD:
        return False, f"cannot write its copy of the file: {core.file_error}"
    return True, ""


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
