"""Tracks the damage on this node's disk, and logs and counts each damage and each repair (invariant 104).

The background tasks in `node_runtime.checkpoints` find and repair it. Damage to decided data never stops a node from voting:
it still knows the end of its log, which is all that an election compares.
"""

from __future__ import annotations

from node_runtime.core import members
from node_runtime.core.state import CoreState, Leader
from node_runtime.core.steps import FILE, JOURNAL, Damage, DamageFound, DamageRepaired, HandOver

HAND_OVER_AFTER = 10  # election timeouts for which a member may wait for rounds that the leader cannot read


def on_found(core: CoreState, item: DamageFound) -> None:
    """Record damage, unless it is known already."""
    damage = item.damage
    is_new = damage.key not in core.damage
    core.damage[damage.key] = damage
    if is_new:
        core.counters[f"damage_{damage.part}"] += 1
        core.trace("damage", part=damage.part, start=damage.start, end=damage.end)


def on_repaired(core: CoreState, item: DamageRepaired) -> None:
    """Remove damage from the list."""
    damage = core.damage.pop(item.damage.key, None)
    if damage is not None:
        core.counters[f"repaired_{damage.part}"] += 1
        if damage.part == FILE:
            core.counters["repairs"] += 1
        core.trace("repaired", part=damage.part, start=damage.start, end=damage.end)


def record_repair(core: CoreState, damage: Damage) -> None:
    """Record damage that was repaired as soon as it was found."""
    on_found(core, DamageFound(damage))
    on_repaired(core, DamageRepaired(damage))


def on_journal_restored(core: CoreState) -> None:
    """Record that a leader has refilled a journal that was found damaged at the start."""
    for damage in list(core.damage.values()):
        if damage.part == JOURNAL:
            on_repaired(core, DamageRepaired(damage))


def hand_over_if_blocked(core: CoreState, leader: Leader) -> None:
    """Transfer leadership if a member needs rounds that this leader can neither read nor fetch (invariant 103).

    Nodes of older versions do not answer requests for rounds, but they do send them once they lead. This is tried only once for
    each damaged round, because all journals may have the same damage.
    """
    cutoff = core.now - HAND_OVER_AFTER * core.timing.election_max
    for blocked in leader.peers.values():
        if blocked.blocked_since is None or blocked.blocked_since > cutoff:
            continue
        if blocked.next_index in core.handed_over_for:
            continue
        for node, progress in leader.peers.items():
            if progress.match_index >= blocked.next_index and not members.rejection_reason(core, HandOver(node)):
                core.handed_over_for.add(blocked.next_index)
                members.on_hand_over(core, HandOver(node))
                return
