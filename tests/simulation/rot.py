"""Bit rot: flips one bit of a stopped node's journal, only where the journal can detect it (decision 4)."""

from typing import TYPE_CHECKING

from node_runtime.disk.frames import SEGMENT_HEADER_BYTES, FrameReader, JournalOwner, decode_watermark, read_first_frame_number
from node_runtime.errors import NewerFormatError

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World

STATE = "/data/state"
PROMISED = "/data/promised"


def flip_random_bit(world: World, node: SimNode) -> bool:
    """Flip one bit on the node's disk. Return False if there was nothing to flip.

    At most one copy of the state is damaged between two starts. If the plan has power losses, the last fsynced frame is spared:
    with the unsynced watermark gone that looks like a torn write, which the decision record states as a limit.
    """
    rng = world.rng
    disk = node.disk
    segments = sorted(name for name in disk.names if "/journal/" in name and name.endswith(".log"))
    target = rng.choice(("log", "log", "log", "state", "promised"))
    if target == "state" and STATE in disk.names and not node.rotted_state:
        node.rotted_state = True
        disk.flip(STATE, rng.randrange(max(1, len(disk.content(STATE)))), rng.randrange(8))
        return True
    if target == "promised" and PROMISED in disk.names and disk.content(PROMISED):
        return _flip_watermark(node, rng.randrange(len(disk.content(PROMISED))), rng.randrange(8))
    checkpoints = sorted(name for name in disk.names if name.endswith((".checkpoint", ".base", ".index")))
    if checkpoints and rng.random() < 0.4:
        name = rng.choice(checkpoints)
        disk.flip(name, rng.randrange(len(disk.content(name))), rng.randrange(8))
        return True
    spans = [(name, low, high) for name in segments for low, high in intact_frames(node, name)]
    if world.plan.kinds & {"power", "crash"}:
        synced = [
            (name, low, high)
            for name, low, high in spans
            if disk.names[name].stored[low:high] == disk.names[name].seen[low:high]
        ]
        spans = synced[:-1]
    if not spans:
        return False
    name, low, high = rng.choice(spans)
    disk.flip(name, rng.randrange(low, high), rng.randrange(8))
    return True


def _flip_watermark(node: SimNode, offset: int, bit: int) -> bool:
    """Flip a bit, unless that gives the watermark both another version and a wrong checksum: later formats look like that."""
    node.disk.flip(PROMISED, offset, bit)
    try:
        decode_watermark(JournalOwner(node.config().cluster_tag, node.id).checksum_seed, node.disk.content(PROMISED))
    except NewerFormatError:
        node.disk.flip(PROMISED, offset, bit)
        return False
    return True


def flip_first_frame(node: SimNode) -> None:
    """Flip a bit in the oldest frame of a stopped node's journal, where it cannot be mistaken for a torn write."""
    name = min(name for name in node.disk.names if "/journal/" in name and name.endswith(".log"))
    node.disk.flip(name, intact_frames(node, name)[0][0] + 4, 0)
    node.rot += 1


def intact_frames(node: SimNode, name: str) -> list[tuple[int, int]]:
    """Return the intact frames of a segment as [start, end)."""
    storage = node.disk.mount()
    faults = node.disk.faults
    node.disk.faults = []
    try:
        handle = storage.open(name)
        owner = JournalOwner(node.config().cluster_tag, node.id)
        reader = FrameReader(storage, handle, storage.fstat(handle).size, owner.checksum_seed)
        header = storage.pread(handle, SEGMENT_HEADER_BYTES, 0)
        if read_first_frame_number(header, name, owner, int(name[-12:-4])) is None:
            return []
        return [(frame.start, frame.end) for frame in reader.frames(SEGMENT_HEADER_BYTES)]
    finally:
        storage.kill()
        node.disk.faults = faults
