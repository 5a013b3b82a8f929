"""The diagram as a log for ShiViz, with the host and the vector clock of each event. Does no I/O.

Arrows that would make a cycle are skipped. They exist because an event may be logged slightly after what it caused.
"""

import json
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence

from votesync_cli.views.timeline.diagram import DiagramPoint, Timeline

PARSER = r"(?<host>\S*) (?<clock>{.*})\n(?<event>.*)"


def render_shiviz(diagram: Timeline) -> Iterator[str]:
    """Yield the log, with two lines per event, in causal order.

    The first line is the regular expression with which ShiViz parses the rest, the second an empty delimiter.
    """
    yield f"{PARSER}\n\n"
    hosts = [lane.replace(" ", "_", 1) for lane in diagram.lanes]
    clocks: dict[int, dict[int, int]] = {}
    lane_clocks: list[dict[int, int]] = [{} for _ in hosts]
    for index, causes in _in_causal_order(diagram):
        point = diagram.points[index]
        clock = lane_clocks[point.lane]
        for cause in causes:
            for host, count in clocks[cause].items():
                clock[host] = max(clock.get(host, 0), count)
        clock[point.lane] = clock.get(point.lane, 0) + 1
        clocks[index] = dict(clock)
        named = {hosts[host]: count for host, count in sorted(clock.items())}
        yield f"{hosts[point.lane]} {json.dumps(named)}\n{_event_text(point)}\n"


def _event_text(point: DiagramPoint) -> str:
    round_text = f" round {point.round}" if point.round is not None else ""
    return f"{point.kind}{round_text}: {point.text}".replace("\n", " ")


def _in_causal_order(diagram: Timeline) -> Iterator[tuple[int, Sequence[int]]]:
    """Yield the index of each point, after those of its causes on other lanes, together with these causes."""
    causes: dict[int, list[int]] = defaultdict(list)
    for arrow in diagram.arrows:
        if arrow.cause >= 0 and arrow.effect >= 0 and diagram.points[arrow.cause].lane != diagram.points[arrow.effect].lane:
            causes[arrow.effect].append(arrow.cause)
    lanes: list[deque[int]] = [deque() for _ in diagram.lanes]
    for index, point in enumerate(diagram.points):
        lanes[point.lane].append(index)
    done: set[int] = set()
    while any(lanes):
        heads = [lane[0] for lane in lanes if lane]
        ready = [head for head in heads if all(cause in done for cause in causes[head])]
        earliest = min(ready or heads, key=lambda head: (diagram.points[head].t, head))
        lanes[diagram.points[earliest].lane].popleft()
        done.add(earliest)
        yield earliest, [cause for cause in causes.pop(earliest, ()) if cause in done]
