"""Finds when faults were active and when nodes were down or paused, for the diagram, the page and the report. Does no I/O.

Times are on the axis of the `Recording`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import NamedTuple

from node_runtime.net.faults.rules import LOCAL_KINDS
from votesync_cli.evidence.votelog.events import Event, Fault, Heal, PeerDown, Start, Stop
from votesync_cli.evidence.votelog.faults import merge_cuts
from votesync_cli.evidence.votelog.recording import Recording
from votesync_cli.evidence.votelog.wording import describe_faults


class FaultInterval(NamedTuple):
    """The time in which a node had a fault, or was `down` or `paused`.

    `links` are the affected (from, to) nodes. `is_open` means that the interval had not ended when the logs end.
    """

    node: int
    start: int
    end: int
    kind: str
    text: str
    links: tuple[tuple[int, int], ...] = ()
    is_open: bool = False
    amount: float = 0.0  # the largest of the fault, with its jitter
    sides: tuple[tuple[int, ...], ...] = ()  # of a partition
    command: str = ""  # that took the node down, if known


def find_fault_intervals(recording: Recording, start: int, end: int) -> list[FaultInterval]:
    """Return the intervals between two times, clipped to them. A node counts as down from its last event on."""
    intervals = [*_find_logged_intervals(recording, end), *_find_pauses(recording, end)]
    return [
        interval._replace(start=max(interval.start, start), end=min(interval.end, end))
        for interval in intervals
        if interval.start <= end and interval.end >= start
    ]


def find_noticed_intervals(recording: Recording) -> list[FaultInterval]:
    """Return the intervals of a whole run. A node counts as down from when another node noticed it."""
    events = recording.events
    start = events[0].t if events else 0
    end = events[-1].t if events else 0
    losses = [event for event in events if isinstance(event, PeerDown)]
    intervals = []
    for interval in find_fault_intervals(recording, start, end):
        if interval.kind == "down":
            intervals.append(interval._replace(start=find_notice_time(losses, interval.node, interval.start, interval.end)))
        else:
            intervals.append(interval)
    return intervals


def find_notice_time(losses: Iterable[PeerDown], node: int, start: int, end: int) -> int:
    """Return when a node that was silent from `start` to `end` was first reported as lost, or else `start`.

    An idle node logs nothing, so its last event may be much older than its crash.
    """
    return min((loss.t for loss in losses if loss.peer == node and start <= loss.t <= end), default=start)


def _find_logged_intervals(recording: Recording, end: int) -> Iterator[FaultInterval]:
    """Yield each fault until it was healed or its node restarted, and each time that a node was down."""
    active: dict[tuple[int, str], list[Fault]] = {}  # by node and kind
    last_events: dict[int, Event] = {}
    last_lost: dict[int, int] = {}  # when another node last reported each node as lost
    for event in recording.events:
        match event:
            case Start():
                for node, kind in list(active):
                    if node == event.node:
                        yield _fault_interval(active.pop((node, kind)), event.t)
                if event.node in last_events:
                    yield _down_interval(last_events[event.node], event.t)
            case Fault():
                active.setdefault((event.node, event.fault), []).append(event)
            case Heal() if (event.node, event.fault) in active:
                yield _fault_interval(active.pop((event.node, event.fault)), event.t)
            case PeerDown():
                last_lost[event.peer] = event.t
        last_events[event.node] = event

    for faults in active.values():
        yield _fault_interval(faults, end)._replace(is_open=True)
    still_paused = {node for _, until, node in recording.paused if until >= end}  # these are reported as lost, too
    for node, last_event in last_events.items():
        is_lost = last_lost.get(node, -1) >= last_event.t and node not in still_paused
        if is_lost or isinstance(last_event, Stop):
            yield _down_interval(last_event, end)._replace(is_open=True)


def _find_pauses(recording: Recording, end: int) -> Iterator[FaultInterval]:
    known_nodes = recording.nodes if recording.paused else ()  # listing them reads all events
    for since, until, node in recording.paused:
        if node in known_nodes:
            yield FaultInterval(node, since, until, "paused", f"node {node} was paused manually", is_open=until >= end)


def _fault_interval(faults: Sequence[Fault], until: int) -> FaultInterval:
    """Combine the simultaneous faults of one kind at a node."""
    links: set[tuple[int, int]] = set()
    for fault in faults:
        if fault.detail.kind not in LOCAL_KINDS:
            links.update(product(fault.detail.sources, fault.detail.targets))
    kind, text = describe_faults(faults)
    amount = max(fault.detail.amount + fault.detail.jitter for fault in faults)
    sides = merge_cuts([fault.detail for fault in faults])[0].groups
    return FaultInterval(faults[0].node, faults[0].t, until, kind, text, tuple(sorted(links)), amount=amount, sides=sides)


def _down_interval(last_event: Event, until: int) -> FaultInterval:
    text = f"node {last_event.node} was down: it logged nothing until its next start"
    return FaultInterval(last_event.node, last_event.t, until, "down", text)
