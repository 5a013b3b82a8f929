"""What all background tasks share. A task is a generator that yields after every few milliseconds of work."""

from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Any

from node_runtime.core.state import CoreState
from node_runtime.core.steps import Damage, DamageFound, DamageRepaired, Input
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import SharedFile
from node_runtime.protocol.messages import NodeId, PeerMessage

SECOND = 1_000_000  # ticks
CHUNK_BYTES = 1024 * 1024  # bytes that are hashed or written at a time


class TaskState(Enum):
    """What a task yields. It has no file open at that point, so it can safely be discarded there."""

    BUSY = "can continue immediately"
    IDLE = "waits for rounds, a reply or a timer"


type Task[Result] = Generator[TaskState, None, Result]


@dataclass(frozen=True)
class TaskContext:
    """What background tasks have access to. They never modify `core` directly, but `report` inputs to it."""

    core: CoreState
    journal: Journal
    file: SharedFile
    report: Callable[[Input], None]
    broadcast: Callable[[list[NodeId], PeerMessage], None]
    trace: Callable[[dict[str, Any]], None]

    def report_repair(self, damage: Damage) -> None:
        """Report damage that was repaired as soon as it was found."""
        self.report(DamageFound(damage))
        self.report(DamageRepaired(damage))

    def sleep(self, ticks: int) -> Task[None]:
        """Yield until `ticks` have passed."""
        deadline = self.core.now + ticks
        while self.core.now < deadline:
            yield TaskState.IDLE


def split_range(start: int, end: int, size: int = CHUNK_BYTES) -> Iterator[tuple[int, int]]:
    """Split the bytes [start, end) into chunks of at most `size`. Yield the offset and length of each."""
    return ((offset, min(size, end - offset)) for offset in range(start, end, size))
