"""Faults that nothing notices at once: damage in the old data of a running node, and a node that returns from a snapshot."""

import random

from tests.simulation.disk import SimDisk
from tests.simulation.membership import is_membership_stable
from tests.simulation.plan import MEMBERS, MILLI
from tests.simulation.rot import intact_frames


def damage_old_data(world, node):
    """Flip a bit or clear a sector in a running node's journal or checkpoints, mostly before its older checkpoint."""
    if node.core is None or node.frozen or not _may_damage(world, node) or not is_membership_stable(world):
        return
    if world.plan.keep == "all" and MEMBERS not in world.plan.kinds and world.rng.random() < 0.5:
        _damage_recent_frame(world, node)
        return
    files = node.journal.checkpoints
    if len(files.files) < 2:
        return
    older = files.last_two[0].index
    resume = files.resume_position(older)
    segments = [name for name in sorted(node.disk.names) if name.endswith(".log") and int(name[-12:-4]) < resume.segment]
    others = [name for name in sorted(node.disk.names) if name.endswith((".checkpoint", ".index", ".patch"))]
    if world.plan.keep == "recent":  # a damaged base may be the only one of its round, and then costs the journal at a start
        others = [name for name in others if name.endswith(".checkpoint")]
    name = world.rng.choice(segments * 3 + others or [None])
    if name is None:
        return
    node.rot += 1
    node.has_old_damage = True
    offset = world.rng.randrange(len(node.disk.content(name)))
    if world.rng.random() < 0.3:
        clear_sector(node, name, offset)
    else:
        node.disk.flip(name, offset, world.rng.randrange(8))


def _damage_recent_frame(world, node):
    """Flip a bit in a frame of the last segment. The last two frames are spared, where it could pass for a torn write."""
    name = max(name for name in node.disk.names if name.endswith(".log"))
    frames = intact_frames(node, name)[:-2]
    if frames:
        node.rot += 1
        node.disk.flip(name, world.rng.choice(frames)[0] + 4, world.rng.randrange(8))


def clear_sector(node, name, offset):
    """Overwrite the 512 bytes around an offset with zeros."""
    file = node.disk.names[name]
    start = offset - offset % 512
    for data in (file.seen, file.stored):
        data[start : start + 512] = bytes(len(data[start : start + 512]))


def flip_round(node, index):
    """Flip a bit in the frame that holds a round, whether the node runs or not."""
    encoded = node.world.truth.rounds[index - 1].encoded
    for name in sorted(name for name in node.disk.names if name.endswith(".log")):
        content = node.disk.content(name)
        for start, end in intact_frames(node, name):
            if encoded in content[start:end]:
                node.disk.flip(name, content.index(encoded, start) + 3)
    node.rot += 1


def roll_back_later(world, node):
    """Take a snapshot of a node, and restore it a little later."""
    if node.core is not None and not node.frozen:
        snapshot = Snapshot(node)
        world.after(world.rng.randint(50, 2000) * MILLI, lambda: _roll_back_if_harmless(world, snapshot))


def _roll_back_if_harmless(world, snapshot):
    """No protocol survives a forgotten vote or the loss of a majority's copy, so neither is injected.

    See docs/guides/backup.md.
    """
    node = snapshot.node
    if world.now >= world.plan.fault_until or node.core is None or node.frozen or not _may_damage(world, node):
        return
    if (
        node.journal.state != snapshot.state
        or node.state.role.leader in (None, node.id)
        or node.state.log.member_lists != snapshot.lists
    ):
        return
    if all(node.durable.items() <= other.durable.items() for other in world.nodes):
        snapshot.restore()


def _may_damage(world, node):
    """Return True if a majority of the voters stays intact when this node is damaged."""
    voters = world.truth.voters(world, len(world.truth.rounds))
    damaged = {voter for voter in voters if world.nodes[voter].rot or world.nodes[voter].is_lost} | {node.id}
    return node.id in voters and len(damaged) <= (len(voters) - 1) // 2


class Snapshot:
    """A copy of everything on a node's disk."""

    def __init__(self, node):
        self.node = node
        self.state = node.journal.state
        self.lists = list(node.state.log.member_lists)
        self._durable = dict(node.durable)
        self._files = {name: node.disk.content(name) for name in sorted(node.disk.names)}

    def restore(self):
        """Stop the node, give it a disk with the copied files, and start it."""
        node = self.node
        world = node.world
        node.kill()
        node.disk = SimDisk(random.Random(f"snapshot {world.plan.seed} {node.id} {node.starts}"))
        storage = node.disk.mount()
        for name, content in self._files.items():
            directory = name.rpartition("/")[0]
            storage.mkdir(directory)
            handle = storage.open(name, create=True)
            storage.pwrite(handle, content, 0)
            storage.fdatasync(handle)
            storage.fsync_dir(directory)
        storage.kill()
        node.lost = node.durable
        node.durable = dict(self._durable)
        node.rot += 1
        world.file_was_cut = world.file_was_cut or world.plan.copies
        world.damaged_copies.add(node.id)
        world.trace(node.id, {"event": "restored from a snapshot"})
        node.boot()
