"""Tracks the damage on this node's disk, and logs and counts each damage and each repair (invariant 104).

The background tasks in `node_runtime.checkpoints` find and repair it. Damage to decided data never stops a node from voting:
it still knows the end of its log, which is all that an election compares.
"""

from node_runtime.core.state import CoreState
from node_runtime.core.steps import FILE, JOURNAL, Damage, DamageFound, DamageRepaired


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
