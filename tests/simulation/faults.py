"""The faults of a run. The plan enables the kinds, and everything heals at the end."""

from __future__ import annotations

import errno
from collections.abc import Callable
from typing import TYPE_CHECKING

from tests.simulation.clients import ENDLESS
from tests.simulation.damage import damage_old_data, roll_back_later
from tests.simulation.disk import SimDisk
from tests.simulation.membership import change_members, is_calm, lose_a_disk_unnoticed
from tests.simulation.node_disk import CALLS, STAGES, Doom, Freeze
from tests.simulation.plan import DEAD, MEMBERS, MILLI, SECOND, VANISH
from tests.simulation.rot import flip_somewhere
from tests.simulation.shapes import all_links, draw_cut

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World


class FaultMaker:
    """Draws a fault from the plan's kinds every now and then."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._over = False
        self._kinds = sorted(world.plan.kinds & set(_STRIKES))

    def start(self) -> None:
        """Turn on what lasts for the whole fault phase, then strike again and again."""
        world = self._world
        network, kinds, rng = world.network, world.plan.kinds, world.rng
        network.loss = rng.choice((0.01, 0.1, 0.3)) if "loss" in kinds else 0.0
        network.extra_delay = rng.choice((5, 50, 400)) * MILLI if "delay" in kinds else 0
        network.duplicate = 0.1 if "duplicate" in kinds else 0.0
        network.reorder = 0.2 if "reorder" in kinds else 0.0
        network.replay = 0.03 if "replay" in kinds else 0.0
        if "narrow" in kinds:
            network.narrow({link: rng.choice((20_000, 100_000, 1_000_000)) for link in sorted(all_links(len(world.nodes)))})
        for kind in sorted(kinds - set(_STRIKES)):
            world.totals.faults[kind] += 1
        for node in world.nodes:
            if "clock" in kinds:
                node.rate = rng.choice((0.9, 1.0, 1.0, 1.1, 1.5))
            if "slow_cpu" in kinds:
                node.cost = rng.choice((100, 1000, 5000))
            if "die" in kinds and rng.random() < 0.5:
                node.doom = _doom(world)
            if "freeze" in kinds and rng.random() < 0.5:
                node.pause_at = _pause_in_a_call(world)
        self._next()

    def heal_all(self) -> None:
        """Everything works from here on."""
        world = self._world
        self._over = True
        network = world.network
        network.loss = network.duplicate = network.reorder = network.replay = 0.0
        network.extra_delay = 0
        network.heal()
        network.narrow({})
        for client in world.clients:
            if client.most == ENDLESS:
                client.most = client.next - 1
        world.shared.faults.clear()
        for node in world.nodes:
            node.disk.faults.clear()
            node.doom = node.pause_at = None
            node.slow_until = node.cost = 0
            if node.core is not None:
                node.storage.doom = node.storage.pause = None
                node.storage.break_mount(False)
            node.pause(False)
            node.boot()
            for other in world.nodes:
                if other is not node and node.core is not None:
                    node.link(other.id, True)

    def _next(self) -> None:
        if self._over or not self._kinds:
            return
        world, rng = self._world, self._world.rng
        kind = rng.choice(self._kinds)
        node = rng.choice(world.nodes)
        if rng.random() < 0.3:
            node = self._leader() or node
        world.trace(node.id, {"event": "fault", "kind": kind, "term": 0})
        world.totals.faults[kind] += 1
        _STRIKES[kind](world, node)
        world.after(rng.randint(1, world.plan.fault_every), self._next)

    def _leader(self) -> SimNode | None:
        leaders = [node for node in self._world.nodes if node.core is not None and node.core.state.leads]
        return leaders[-1] if leaders else None


# --- processes and machines ---


def _kill(world: World, node: SimNode) -> None:
    node.kill()
    world.after(world.rng.randint(1, 2000) * MILLI, node.boot)


def _die_for_good(world: World, node: SimNode) -> None:
    """Nobody starts the process again, on a minority of the nodes."""
    if sum(other.is_dead for other in world.nodes) < (world.plan.nodes - 1) // 2:
        node.kill()
        node.is_dead = True


def _die(world: World, node: SimNode) -> None:
    """The process dies in the middle of a call to its disk, in its work or while it starts."""
    if node.core is not None and world.rng.random() < 0.7:
        node.storage.doom = _doom(world)
        return
    node.doom = _doom(world)
    _kill(world, node)


def _doom(world: World) -> Doom:
    rng = world.rng
    return Doom(rng.choice((*CALLS, "any", "any", "pwrite", "fdatasync")), rng.choice((0, 0, 1, 2, 5, 20)), rng.choice(STAGES))


def _crash(world: World, node: SimNode) -> None:
    node.crash()
    world.after(world.rng.randint(1, 2000) * MILLI, node.boot)


def _power(world: World, _: SimNode) -> None:
    """All machines lose power at once, the one with the shared file too."""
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
    """SIGSTOP in the middle of a step, between two calls to the disk or between a call and its result."""
    if node.core is not None:
        node.storage.pause = _pause_in_a_call(world)


def _pause_in_a_call(world: World) -> Freeze:
    rng = world.rng
    kind = rng.choice(("any", "pread", "pwrite", "info_at", "fdatasync"))
    return Freeze(kind, rng.choice((0, 0, 1, 2, 5, 20)), rng.randint(10, 3000) * MILLI, after=rng.random() < 0.5)


def _clock(world: World, node: SimNode) -> None:
    """A jump forward, or back: the core's time stands still then."""
    node.skew += world.rng.choice((-2, -1, 1, 2, 30)) * SECOND // 2


# --- the network ---


def _partition(world: World, _: SimNode) -> None:
    """Any shape."""
    shape, links = draw_cut(len(world.nodes), world.rng)
    world.totals.shapes[shape] += 1
    world.trace(-1, {"event": "partition", "shape": shape, "cut": sorted(links)})
    _heal_later(world, world.network.cut(links))


def _one_way(world: World, node: SimNode) -> None:
    other = world.rng.choice(world.nodes)
    _heal_later(world, world.network.cut({(node.id, other.id)}))


def _heal_later(world: World, number: int) -> None:
    world.after(world.rng.randint(50, 4000) * MILLI, lambda: world.network.heal(number))


def _reconnect(world: World, node: SimNode) -> None:
    world.network.reconnect(node.id, world.rng.choice(world.nodes).id)


# --- disks ---


def _some_disk(world: World, node: SimNode) -> SimDisk:
    return world.rng.choice((node.disk, world.shared))


def _disk_error(world: World, node: SimNode) -> None:
    kind = world.rng.choice(("pwrite", "fdatasync", "pwrite", "fdatasync", "open", "pread", "rename", "allocate", "fsync_dir"))
    _some_disk(world, node).fail(kind, errno.EIO, after=world.rng.choice((1, 1, 2, 5)))


def _disk_full(world: World, node: SimNode) -> None:
    kind = world.rng.choice(("pwrite", "pwrite", "allocate"))
    _for_a_while(world, _some_disk(world, node), kind, errno.ENOSPC)


def _write_back(world: World, node: SimNode) -> None:
    """The kernel cannot write the file back, once or for a while; each descriptor is told once a failure."""
    disk, path = world.place(node.id)
    disk.fail_write_back(path)
    if world.rng.random() < 0.5:
        _for_a_while(world, disk, "fdatasync", errno.EIO)


def _for_a_while(world: World, disk: SimDisk, kind: str, error: int) -> None:
    fault = disk.fail(kind, error, times=1 << 30)
    world.after(world.rng.randint(10, 5000) * MILLI, lambda: setattr(fault, "times", 0))


def _mount(world: World, node: SimNode) -> None:
    """One node loses the shared directory for a while."""
    if node.core is not None:
        disk = node.storage
        disk.break_mount(True)
        world.after(world.rng.randint(10, 8000) * MILLI, lambda: disk.break_mount(False))


def _torn_write(world: World, node: SimNode) -> None:
    """Short writes; the rest is the node's to write. (No kernel cuts the few bytes of a watermark in two.)"""
    _some_disk(world, node).fail("pwrite", 0, times=3, path=world.rng.choice((".log", "output.txt", "/state")))


def _fsync_slow(world: World, node: SimNode) -> None:
    node.slow_until = world.now + world.rng.randint(100, 3000) * MILLI


def _rot(world: World, node: SimNode) -> None:
    """A bit of a stopped node's disk flips; on a minority of the nodes, so that a majority is intact."""
    voters = world.truth.voters(world, len(world.truth.rounds))
    harmed = {seat for seat in voters if world.nodes[seat].rot or world.nodes[seat].is_lost} | {node.id}
    if len(harmed) > (len(voters) - 1) // 2:
        return
    if MEMBERS in world.plan.kinds and (node.id not in voters or not is_calm(world)):
        return
    _kill(world, node)
    if flip_somewhere(world, node):
        node.rot += 1


# --- the shared file, by somebody else's hand ---


def _is_between_calls(world: World) -> bool:
    """Whether a node is paused between its look at the file's size and its write: nobody can see a cut that comes just then."""
    return any(node.frozen for node in world.nodes)


def _can_be_repaired(world: World, node: SimNode) -> bool:
    """Where journals are compacted, the copies are all there is: only one is harmed, and only where no disk gets lost."""
    plan = world.plan
    is_spare = node.id == 0 and plan.nodes > 1 and not plan.kinds & {MEMBERS, DEAD, VANISH}
    return (plan.keep == "all" or is_spare) and not _is_between_calls(world)


def _file_cut(world: World, node: SimNode) -> None:
    """Somebody deletes the tail of the file; or changes a byte of a copy, or appends to it."""
    file = world.file_of(node.id)
    if file is not None and file.seen and _can_be_repaired(world, node):
        world.cut_by_hand = True
        keep = world.rng.randrange(len(file.seen))
        harm = world.rng.choice(("cut", "change", "append")) if world.plan.copies else "cut"
        if harm == "cut":
            del file.seen[keep:]
        else:
            world.unsure.add(node.id)
        if harm == "change":
            file.seen[keep] ^= 1
        if harm == "append":
            keep = len(file.seen)
            file.seen += b"my diary\n"
        file.touch(keep, keep + 1)


def _file_gone(world: World, node: SimNode) -> None:
    """Somebody removes the file."""
    disk, path = world.place(node.id)
    if path in disk.names and _can_be_repaired(world, node):
        world.cut_by_hand = True
        storage = disk.mount()
        disk.faults.clear()
        storage.unlink(path)
        storage.fsync_dir(path.rpartition("/")[0])
        storage.kill()


_STRIKES: dict[str, Callable[[World, SimNode], None]] = {
    "clock": _clock,
    "crash": _crash,
    "die": _die,
    "disk_error": _disk_error,
    "disk_full": _disk_full,
    "file_cut": _file_cut,
    "file_gone": _file_gone,
    "freeze": _freeze,
    "fsync_slow": _fsync_slow,
    "kill": _kill,
    "members": change_members,
    "mount": _mount,
    "old_damage": damage_old_data,
    "one_way": _one_way,
    "partition": _partition,
    "pause": _pause,
    "power": _power,
    "reconnect": _reconnect,
    "rollback": roll_back_later,
    "rot": _rot,
    "torn_write": _torn_write,
    "dead": _die_for_good,
    "vanish": lose_a_disk_unnoticed,
    "write_back": _write_back,
}
