"""Finds when the nodes repaired the file, their journals and their checkpoints. Does no I/O."""

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from votesync_cli.evidence.votelog.events import Event, Kept, Repaired


class RepairPeriod(NamedTuple):
    """The time from the first to the last repair of one `part`: the file, a journal or a checkpoint."""

    part: str
    start: int
    end: int
    nodes: tuple[int, ...]
    has_only_added: bool = False  # no byte of the file was replaced, as after all nodes have died within a round


def find_repairs(events: Iterable[Event]) -> list[RepairPeriod]:
    """Return a period for each part that was repaired. Repairs are not counted, since a node logs a large one in pieces."""
    by_part: dict[str, list[Event]] = defaultdict(list)
    for event in events:
        if isinstance(event, Repaired):
            by_part[event.part].append(event)
        elif isinstance(event, Kept):
            by_part["file"].append(event)
    periods = []
    for part, logged in by_part.items():
        nodes = tuple(sorted({event.node for event in logged}))
        has_only_added = part == "file" and not any(isinstance(event, Kept) for event in logged)
        periods.append(RepairPeriod(part, logged[0].t, logged[-1].t, nodes, has_only_added))
    return periods
