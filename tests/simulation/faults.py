"""The faults of a run. The plan enables the kinds, and everything heals at the end."""

import errno
from collections.abc import Callable
from typing import TYPE_CHECKING

from node_runtime.core.steps import ForceTimeout, HoldTimer
from tests.simulation.clients import ENDLESS
from tests.simulation.damage import damage_old_data, roll_back_later
from tests.simulation.disk import SimDisk
from tests.simulation.membership import change_members, is_membership_stable, lose_a_disk_unnoticed
from tests.simulation.node_disk import CALLS, STAGES, PlannedDeath, PlannedFreeze
from tests.simulation.plan import DEAD, MEMBERS, MILLI, SECOND, TIMERS, VANISH
from tests.simulation.rot import flip_random_bit
from tests.simulation.shapes import all_links, draw_cut

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World


class FaultInjector:
    """Injects a random fault of the plan's kinds at random intervals."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._is_over = False
        self._kinds = sorted(world.plan.kinds & set(_INJECTORS))

    def start(self) -> None:
        """Enable the faults that last for the whole fault phase, and start injecting the others."""
        world = self._world
        network = world.network
        kinds = world.plan.kinds
        rng = world.rng
        network.loss = rng.choice((0.01, 0.1, 0.3)) if "loss" in kinds else 0.0
        network.extra_delay = rng.choice((5, 50, 400)) * MILLI if "delay" in kinds else 0
        network.duplicate = 0.1 if "duplicate" in kinds else 0.0
        network.reorder = 0.2 if "reorder" in kinds else 0.0
        network.replay = 0.03 if "replay" in kinds else 0.0
        if "narrow" in kinds:
            network.narrow({link: rng.choice((20_000, 100_000, 1_000_000)) for link in sorted(all_links(len(world.nodes)))})
        for kind in sorted(kinds - set(_INJECTORS)):
            world.totals.faults[kind] += 1
        for node in world.nodes:
            if "clock" in kinds:
                node.rate = rng.choice((0.9, 1.0, 1.0, 1.1, 1.5))
            if "slow_cpu" in kinds:
                node.cost = rng.choice((100, 1000, 5000))
            if "die" in kinds and rng.random() < 0.5:
                node.planned_death = _draw_death(world)
            if "freeze" in kinds and rng.random() < 0.5:
                node.planned_freeze = _draw_freeze(world)
        self._inject_next()

    def heal_all(self) -> None:
        """Stop injecting faults, end the active ones, and restart the nodes that are down."""
        world = self._world
        self._is_over = True
        network = world.network
        network.loss = network.duplicate = network.reorder = network.replay = 0.0
        network.extra_delay = 0
        network.heal()
        network.narrow({})
        for client in world.clients:
            if client.message_limit == ENDLESS:
                client.message_limit = client.next - 1
        world.shared.faults.clear()
        for node in world.nodes:
            node.disk.faults.clear()
            node.planned_death = node.planned_freeze = None
            node.slow_until = node.cost = 0
            if node.core is not None:
                node.storage.planned_death = node.storage.pause = None
                node.storage.break_mount(False)
            node.pause(False)
            node.boot()
            if TIMERS in world.plan.kinds:
                node.enqueue_input(HoldTimer(is_held=False))
            for other in world.nodes:
                if other is not node and node.core is not None:
                    node.link(other.id, True)

    def _inject_next(self) -> None:
        if self._is_over or not self._kinds:
            return
        world = self._world
        rng = self._world.rng
        kind = rng.choice(self._kinds)
        node = rng.choice(world.nodes)
        if rng.random() < 0.3:
            node = self._leader() or node
        world.trace(node.id, {"event": "fault", "kind": kind, "term": 0})
        world.totals.faults[kind] += 1
        _INJECTORS[kind](world, node)
        world.after(rng.randint(1, world.plan.fault_every), self._inject_next)

    def _leader(self) -> SimNode | None:
        leaders = [node for node in self._world.nodes if node.core is not None and node.core.state.is_ready_leader]
        return leaders[-1] if leaders else None


# --- processes and machines ---


def _kill(world: World, node: SimNode) -> None:
    node.kill()
    world.after(world.rng.randint(1, 2000) * MILLI, node.boot)


def _kill_permanently(world: World, node: SimNode) -> None:
    """Kill the process permanently, if the dead nodes remain a minority."""
    if sum(other.is_dead for other in world.nodes) < (world.plan.nodes - 1) // 2:
        node.kill()
        node.is_dead = True


def _die_in_disk_call(world: World, node: SimNode) -> None:
    """Make the process die in a disk call, while it runs or during its next start."""
    if node.core is not None and world.rng.random() < 0.7:
        node.storage.planned_death = _draw_death(world)
        return
    node.planned_death = _draw_death(world)
    _kill(world, node)


def _draw_death(world: World) -> PlannedDeath:
    rng = world.rng
    kind = rng.choice((*CALLS, "any", "any", "pwrite", "fdatasync"))
    calls = rng.choice((0, 0, 1, 2, 5, 20))
    return PlannedDeath(kind, calls, rng.choice(STAGES))


def _crash(world: World, node: SimNode) -> None:
    node.crash()
    world.after(world.rng.randint(1, 2000) * MILLI, node.boot)


def _lose_power(world: World, _: SimNode) -> None:
    """Cut the power of all machines at once, including the one with the shared file."""
    for node in world.nodes:
        node.crash()
        world.after(world.rng.randint(1, 1000) * MILLI, node.boot)
    world.network.drop_all()
    world.shared.crash()
    if not world.plan.copies:
        world.lose_power()


def _pause(world: World, node: SimNode) -> None:
    node.pause(True)
    world.after(world.rng.randint(10, 3000) * MILLI, lambda: node.pause(False))


def _freeze(world: World, node: SimNode) -> None:
    """Pause the process in the middle of a step: between two disk calls, or between a call and its result."""
    if node.core is not None:
        node.storage.pause = _draw_freeze(world)


def _draw_freeze(world: World) -> PlannedFreeze:
    rng = world.rng
    kind = rng.choice(("any", "pread", "pwrite", "info_at", "fdatasync"))
    return PlannedFreeze(kind, rng.choice((0, 0, 1, 2, 5, 20)), rng.randint(10, 3000) * MILLI, after=rng.random() < 0.5)


def _jump_clock(world: World, node: SimNode) -> None:
    """Make the clock jump. After a jump back, the core's time stands still until the clock catches up."""
    node.skew += world.rng.choice((-2, -1, 1, 2, 30)) * SECOND // 2


def _control_timers(world: World, node: SimNode) -> None:
    """Make this node time out, or hold or release the election timers of some nodes or of all."""
    rng = world.rng
    if rng.random() < 0.6:
        node.enqueue_input(ForceTimeout())
        return
    is_held = rng.random() < 0.6
    count = rng.choice((len(world.nodes), rng.randint(1, len(world.nodes))))
    for other in rng.sample(world.nodes, count):
        other.enqueue_input(HoldTimer(is_held))


# --- the network ---


def _partition(world: World, _: SimNode) -> None:
    """Partition the network in a random shape."""
    shape, links = draw_cut(len(world.nodes), world.rng)
    world.totals.shapes[shape] += 1
    world.trace(-1, {"event": "partition", "shape": shape, "cut": sorted(links)})
    _heal_later(world, world.network.cut(links))


def _cut_one_way(world: World, node: SimNode) -> None:
    other = world.rng.choice(world.nodes)
    _heal_later(world, world.network.cut({(node.id, other.id)}))


def _heal_later(world: World, number: int) -> None:
    world.after(world.rng.randint(50, 4000) * MILLI, lambda: world.network.heal(number))


def _reconnect(world: World, node: SimNode) -> None:
    world.network.reconnect(node.id, world.rng.choice(world.nodes).id)


# --- disks ---


def _draw_disk(world: World, node: SimNode) -> SimDisk:
    return world.rng.choice((node.disk, world.shared))


def _disk_error(world: World, node: SimNode) -> None:
    kind = world.rng.choice(("pwrite", "fdatasync", "pwrite", "fdatasync", "open", "pread", "rename", "allocate", "fsync_dir"))
    _draw_disk(world, node).fail(kind, errno.EIO, after=world.rng.choice((1, 1, 2, 5)))


def _disk_full(world: World, node: SimNode) -> None:
    kind = world.rng.choice(("pwrite", "pwrite", "allocate"))
    _fail_for_a_while(world, _draw_disk(world, node), kind, errno.ENOSPC)


def _fail_write_back(world: World, node: SimNode) -> None:
    """Make the kernel fail to write the file back, once or for a while. Each descriptor sees each failure once."""
    disk, path = world.file_location(node.id)
    disk.fail_write_back(path)
    if world.rng.random() < 0.5:
        _fail_for_a_while(world, disk, "fdatasync", errno.EIO)


def _fail_for_a_while(world: World, disk: SimDisk, kind: str, error: int) -> None:
    fault = disk.fail(kind, error, times=1 << 30)
    world.after(world.rng.randint(10, 5000) * MILLI, lambda: setattr(fault, "times", 0))


def _break_mount(world: World, node: SimNode) -> None:
    """Take the shared directory away from one node for a while."""
    if node.core is not None:
        disk = node.storage
        disk.break_mount(True)
        world.after(world.rng.randint(10, 8000) * MILLI, lambda: disk.break_mount(False))


def _torn_write(world: World, node: SimNode) -> None:
    """Cause short writes, which the node must complete. The watermark is exempt: no kernel splits so few bytes."""
    _draw_disk(world, node).fail("pwrite", 0, times=3, path=world.rng.choice((".log", "output.txt", "/state")))


def _slow_down_fsync(world: World, node: SimNode) -> None:
    node.slow_until = world.now + world.rng.randint(100, 3000) * MILLI


def _flip_bit(world: World, node: SimNode) -> None:
    """Stop a node and flip a bit on its disk, if a majority of the voters stays intact."""
    voters = world.truth.voters(world, len(world.truth.rounds))
    damaged = {voter for voter in voters if world.nodes[voter].rot or world.nodes[voter].is_lost} | {node.id}
    if len(damaged) > (len(voters) - 1) // 2:
        return
    if MEMBERS in world.plan.kinds and (node.id not in voters or not is_membership_stable(world)):
        return
    _kill(world, node)
    if flip_random_bit(world, node):
        node.rot += 1


# --- changes to the output file from outside ---


def _is_between_calls(world: World) -> bool:
    """Return True if a node may be paused between checking the file's size and writing, when it cannot detect a cut."""
    return any(node.frozen for node in world.nodes)


def _can_be_repaired(world: World, node: SimNode) -> bool:
    """Return True if the cluster could repair this node's file. With compaction, only node 0's, and only if no disk is lost."""
    plan = world.plan
    is_spare = node.id == 0 and plan.nodes > 1 and not plan.kinds & {MEMBERS, DEAD, VANISH}
    return (plan.keep == "all" or is_spare) and not _is_between_calls(world)


def _damage_file(world: World, node: SimNode) -> None:
    """Truncate the file. If it is a node's own copy, possibly change a byte or append to it instead."""
    file = world.file_of(node.id)
    if file is not None and file.seen and _can_be_repaired(world, node):
        world.file_was_cut = True
        keep = world.rng.randrange(len(file.seen))
        damage = "cut"
        if world.plan.copies:
            damage = world.rng.choice(("cut", "change", "append"))
        if damage == "cut":
            del file.seen[keep:]
        else:
            world.damaged_copies.add(node.id)
        if damage == "change":
            file.seen[keep] ^= 1
        if damage == "append":
            keep = len(file.seen)
            file.seen += b"my diary\n"
        file.touch(keep, keep + 1)


def _remove_file(world: World, node: SimNode) -> None:
    """Remove the file."""
    disk, path = world.file_location(node.id)
    if path in disk.names and _can_be_repaired(world, node):
        world.file_was_cut = True
        storage = disk.mount()
        disk.faults.clear()
        storage.unlink(path)
        storage.fsync_dir(path.rpartition("/")[0])
        storage.kill()


_INJECTORS: dict[str, Callable[[World, SimNode], None]] = {
    "clock": _jump_clock,
    "crash": _crash,
    "die": _die_in_disk_call,
    "disk_error": _disk_error,
    "disk_full": _disk_full,
    "file_cut": _damage_file,
    "file_gone": _remove_file,
    "freeze": _freeze,
    "fsync_slow": _slow_down_fsync,
    "kill": _kill,
    "members": change_members,
    "mount": _break_mount,
    "old_damage": damage_old_data,
    "one_way": _cut_one_way,
    "partition": _partition,
    "pause": _pause,
    "power": _lose_power,
    "reconnect": _reconnect,
    "rollback": roll_back_later,
    "rot": _flip_bit,
    "timers": _control_timers,
    "torn_write": _torn_write,
    "dead": _kill_permanently,
    "vanish": lose_a_disk_unnoticed,
    "write_back": _fail_write_back,
}
