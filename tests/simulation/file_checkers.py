"""Checkers of the shared file and its writers (promises 4, 6 and 7)."""

from typing import TYPE_CHECKING, Any

from node_runtime.core.state import Leader
from node_runtime.core.steps import WriteTurn
from node_runtime.protocol.messages import NodeId
from tests.simulation.checkers import Checker, Violation

if TYPE_CHECKING:
    from tests.simulation.process import SimNode
    from tests.simulation.world import World


def first_difference(left: bytes | bytearray, right: bytes | bytearray) -> int:
    """Return the first offset at which two byte strings differ."""
    for offset, (left_byte, right_byte) in enumerate(zip(left, right, strict=False)):
        if left_byte != right_byte:
            return offset
    return min(len(left), len(right))


class FileFollowsLog(Checker):
    """Each write puts decided bytes at their offset and leaves no hole (promises 3, 4 and 6, invariants 39 and 41)."""

    def on_write(self, world: World, node: SimNode, start: int, data: bytes) -> None:
        if world.truth.file[start : start + len(data)] != data:
            raise Violation(self, f"node {node.id} wrote at {start} what is not decided there: {data[:60]!r}")
        if start > (size := world.file_size(node.id)):
            raise Violation(self, f"node {node.id} wrote at {start}, beyond the end {size}")

    def at_end(self, world: World) -> None:
        for node in world.member_file_owners:
            found = world.content(node)
            if found != world.truth.file:
                offset = first_difference(found, world.truth.file)
                sizes = f"{len(found)} of {len(world.truth.file)} bytes"
                raise Violation(self, f"the file of node {node} differs from the log at byte {offset} ({sizes})")


class AlwaysAPrefix(Checker):
    """Promise 7, as a reader sees it at random moments: a prefix of what was decided, and never less than before.

    After a loss of power the file may lack what was not synced, until a leader of a newer term has repaired it, which it
    does before it grants anything. A file that was truncated from outside may be shorter, but is still a prefix.
    """

    def __init__(self) -> None:
        self.longest: dict[NodeId, int] = {}
        self.newest = 0
        self.before: int | None = None  # the newest term when power was lost

    def on_trace(self, world: World, node: SimNode, event: dict[str, Any]) -> None:
        self.newest = max(self.newest, event["term"])
        if world.power_lost and self.before is None:
            self.before = self.newest
        if self.before is not None and event["event"] == "grant" and event["term"] > self.before:
            self.before = None
            world.power_lost = False
            self.longest = {}

    def on_read(self, world: World, content: bytes, node: NodeId) -> None:
        if world.power_lost:
            return
        if world.plan.copies and node in world.damaged_copies:
            if world.truth.file.startswith(content):
                world.damaged_copies.discard(node)
                self.longest[node] = len(content)
            return
        if not world.truth.file.startswith(content):
            offset = first_difference(content, world.truth.file)
            raise Violation(
                self, f"at {offset} of {len(content)} a reader sees what is not decided: {content[offset : offset + 50]!r}"
            )
        longest = self.longest.get(node, 0)
        if len(content) < longest and not world.file_was_cut:
            raise Violation(self, f"a reader sees {len(content)} bytes after it had seen {longest}")
        self.longest[node] = len(content)


class OneWriter(Checker):
    """Promise 6, invariant 42: the permission is one token. Its turns are written one after the other, each by one node.

    Within an attempt no turn is skipped, and a new attempt starts no further than the earlier ones got. A
    turn may be written again (a grant that came twice, over a restart), but by the same node.
    """

    def __init__(self) -> None:
        self.next: dict[tuple[int, int, int], int] = {}
        self.furthest: dict[tuple[int, int], int] = {}
        self.writers: dict[tuple[int, int, int, int], NodeId] = {}

    def on_turn(self, world: World, node: SimNode, write: WriteTurn) -> None:
        token = (write.term, write.round, write.attempt)
        furthest = self.furthest.get(token[:2], 0)
        expected = self.next.get(token)
        if write.turn > (furthest if expected is None else expected):
            raise Violation(self, f"node {node.id} wrote turn {write.turn} of {token}, of which {expected} is next")
        for turn in range(write.turn, write.last_turn + 1):
            if self.writers.setdefault((*token, turn), node.id) != node.id:
                raise Violation(self, f"turn {turn} of {token} was written by {self.writers[*token, turn]} and {node.id}")
        self.next[token] = max(expected or 0, write.last_turn + 1)
        self.furthest[token[:2]] = max(furthest, write.last_turn + 1)


class WrittenIsTrue(Checker):
    """What a node considers written is in the file (promise 1). What it considers fsynced survives a crash (invariant 44)."""

    def __init__(self) -> None:
        self.synced: dict[tuple[NodeId, int], int] = {}  # (node, start) -> the last round that was compared

    def on_written(self, world: World, node: SimNode, written: int, synced: int) -> None:
        truth = world.truth
        if max(written, synced) > len(truth.rounds):
            raise Violation(self, f"node {node.id} considers round {max(written, synced)} of {len(truth.rounds)} written")
        if world.file_was_cut or world.power_lost:
            return
        if (size := world.file_size(node.id)) < truth.ends[written]:
            raise Violation(self, f"node {node.id} considers round {written} written, but the file has {size} bytes")
        start = truth.ends[self.synced.get((node.id, node.starts), 0)]
        end = truth.ends[synced]
        self.synced[node.id, node.starts] = synced
        if not world.stored(start, end, node.id) == truth.file[start:end]:
            raise Violation(self, f"node {node.id} considers round {synced} fsynced, but the disk has less")


class ByPermission(Checker):
    """Only the leader, or a node that has a turn, writes bytes that no copy has had yet (invariant 71)."""

    def __init__(self) -> None:
        self.furthest = 0

    def on_write(self, world: World, node: SimNode, start: int, data: bytes) -> None:
        end = start + len(data)
        if end <= self.furthest:
            return
        self.furthest = end
        if node.core is None:
            raise Violation(self, f"node {node.id} wrote up to {end} while it started")
        state = node.state
        if not isinstance(state.role, Leader) and end > world.truth.ends[state.writer.last_turn[1]]:
            raise Violation(
                self, f"node {node.id} wrote up to {end}, and its last turn was in round {state.writer.last_turn[1]}"
            )


def file_checkers() -> list[Checker]:
    """Return the checkers of this module. `World.forbidden` checks the rule "OnlyWrites" (invariant 40)."""
    return [FileFollowsLog(), AlwaysAPrefix(), OneWriter(), WrittenIsTrue(), ByPermission()]
