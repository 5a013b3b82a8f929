"""The diagram as a log for ShiViz, with the host and the vector clock of each event. Pure.

Arrows that would make a cycle are skipped. They exist because an event may be logged slightly after what it caused.
"""

from __future__ import annotations

import json
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence

from votesync_cli.insight.timeline.diagram import Mark, Timeline

PARSER = r"(?<host>\S*) (?<clock>{.*})\n(?<event>.*)"


def shiviz(picture: Timeline) -> Iterator[str]:
    """The log, with two lines per event, in causal order.

    The first line is the regular expression with which ShiViz parses the rest, the second an empty delimiter.
    """
    yield f"{PARSER}\n\n"
    hosts = [lane.replace(" ", "_", 1) for lane in picture.lanes]
    clocks: dict[int, dict[int, int]] = {}
    now: list[dict[int, int]] = [{} for _ in hosts]
    for number, causes in _in_causal_order(picture):
        mark = picture.marks[number]
        clock = now[mark.lane]
        for cause in causes:
            for host, count in clocks[cause].items():
                clock[host] = max(clock.get(host, 0), count)
        clock[mark.lane] = clock.get(mark.lane, 0) + 1
        clocks[number] = dict(clock)
        named = {hosts[host]: count for host, count in sorted(clock.items())}
        yield f"{hosts[mark.lane]} {json.dumps(named)}\n{_event_text(mark)}\n"


def _event_text(mark: Mark) -> str:
    about = f" round {mark.round}" if mark.round is not None else ""
    return f"{mark.kind}{about}: {mark.text}".replace("\n", " ")


def _in_causal_order(picture: Timeline) -> Iterator[tuple[int, Sequence[int]]]:
    """Each mark and its causes on other lanes, which come before it."""
    causes: dict[int, list[int]] = defaultdict(list)
    for arrow in picture.arrows:
        if arrow.cause >= 0 and arrow.effect >= 0 and picture.marks[arrow.cause].lane != picture.marks[arrow.effect].lane:
            causes[arrow.effect].append(arrow.cause)
    lanes: list[deque[int]] = [deque() for _ in picture.lanes]
    for number, mark in enumerate(picture.marks):
        lanes[mark.lane].append(number)
    done: set[int] = set()
    while any(lanes):
        heads = [lane[0] for lane in lanes if lane]
        ready = [head for head in heads if all(cause in done for cause in causes[head])]
        earliest = min(ready or heads, key=lambda head: (picture.marks[head].t, head))
        lanes[picture.marks[earliest].lane].popleft()
        done.add(earliest)
        yield earliest, [cause for cause in causes.pop(earliest, ()) if cause in done]
