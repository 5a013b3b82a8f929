"""What all chores have in common: each is a generator that yields after a few milliseconds of work."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Any, TypeVar

from node_runtime.core.state import CoreState
from node_runtime.core.steps import Damage, DamageFound, DamageRepaired, Input
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import SharedFile
from node_runtime.protocol.messages import NodeId, PeerMessage

SECOND = 1_000_000  # ticks
BLOCK = 1024 * 1024  # bytes that are hashed or written at a time


class Pause(Enum):
    """Why a chore yields. It holds no open file when it does, so it can be dropped there."""

    BUSY = "it can go on at once"
    IDLE = "it waits for rounds, for a reply, or for some time"


Result = TypeVar("Result")
Job = Generator[Pause, None, Result]


@dataclass(frozen=True)
class Workplace:
    """What chores work with. They only read `core`, and change it by the inputs that they `report`."""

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

    def rest(self, ticks: int) -> Job[None]:
        """Do nothing for a while."""
        until = self.core.now + ticks
        while self.core.now < until:
            yield Pause.IDLE


def blocks(start: int, end: int, size: int = BLOCK) -> Iterator[tuple[int, int]]:
    """Offset and length of each part of the bytes [start, end)."""
    return ((offset, min(size, end - offset)) for offset in range(start, end, size))
