"""The space-time diagram as text: time runs downwards, with a column for each lane.

A round takes a few lines: its ballot, its decision with the votes, one line for each writer's turn, and its completion.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from rich.console import Console

from votesync_cli.evidence.votelog.activity import PeerMessage
from votesync_cli.evidence.votelog.events import ClusterEvent, Fault, Grant, Heal, Vote
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.evidence.votelog.text import format_duration, format_nodes, format_range, shorten_text, spell_out_symbols
from votesync_cli.output.wrapping import wrap_line
from votesync_cli.views.terminal import UNLIMITED_WIDTH, colorize
from votesync_cli.views.timeline.diagram import PROCESS_STATES, Arrow, Bar, DiagramPoint, Timeline

# The underscores keep an entry on one line, and are printed as spaces.
LEGEND = "■_ballot  ●_vote  ○_late_vote  ◆_decided  █_writing  ▪_written  ★_elected  ✗_problem  ╎_fault"
CUSTOM_LEGEND = "●_sends  •_client  ▪_prints  █_critical_section  ✗_problem  ╎_fault"  # for nodes that log no votes
FOCUS_NOTE = "This is the part around the first violation. --html FILE writes a page with the whole run."
MAX_SHOWN_CONTENT = 100  # characters of a message
LANE_SYMBOLS = {"held": "┃", "down": " ", "fault": "╎", "": "│"}  # by the state of the lane, in order of precedence
LEFT_WIDTH = 18  # columns of the time and the round
MIN_TEXT_WIDTH = 40
MAX_LANE_WIDTH = 8
MIN_LANE_WIDTH = 2


class DiagramRow(NamedTuple):
    """A line of the diagram. The flags mark the lines that the keys of the full-screen view jump to."""

    line: str
    starts_round: bool = False
    is_violation: bool = False


class DiagramItem(NamedTuple):
    """An event on a lane (-1: on all lanes), with its symbol and the other lanes that are involved.

    The other lanes get `other_symbol`, or an arrowhead if there is none. `order` sorts items that have the same time.
    An item that `is_shared` is a fault, which concerns all of `other_lanes` alike.
    """

    t: int
    order: int
    lane: int
    symbol: str
    text: str
    round: int | None = None
    other_lanes: Sequence[int] = ()
    other_symbol: str = ""
    is_fault: bool = False
    is_shared: bool = False


def lines(timeline: Timeline, output: Console) -> Iterator[str]:
    """Yield the lines of the diagram, starting with its legend and the names of its lanes."""
    drawing = TextDiagram(timeline, output.width)
    return (colorize(output, line) for line in chain(drawing.header_lines, (row.line for row in drawing.rows())))


def spoken(timeline: Timeline) -> Iterator[str]:
    """Yield the events in words, one per line."""
    yield from map(spell_out_symbols, _list_notes(timeline))
    for item in list_diagram_items(timeline):
        lane = timeline.title_of(item.lane) if item.lane >= 0 else "violation of"
        subject = "" if item.is_shared or item.text.startswith((f"{lane} ", f"{lane}: ")) else f"{lane}: "
        round_text = f", round {item.round}" if item.round is not None else ""
        yield spell_out_symbols(f"at {_format_seconds(item.t, timeline)} s{round_text}: {subject}{item.text}")


def _list_notes(timeline: Timeline) -> list[str]:
    return timeline.notes if timeline.focus is None else [*timeline.notes, FOCUS_NOTE]


def _format_seconds(t: int, timeline: Timeline) -> str:
    digits = 4 if timeline.has_votes else 6  # as many as `grade` prints
    return f"{(t - timeline.zero) / 1e6:.{digits}f}"


# --- the items of the diagram ---


def list_diagram_items(timeline: Timeline) -> list[DiagramItem]:
    """Return all items in the order of time."""
    arrows: dict[tuple[str, int | None], list[Arrow]] = defaultdict(list)
    for arrow in timeline.arrows:
        arrows[arrow.kind, arrow.round].append(arrow)
    entries = [item for mark in timeline.points if (item := _item_for_mark(mark, arrows, timeline)) is not None]
    grant_arrows = [arrow for arrow in timeline.arrows if arrow.kind in ("grant", "pass")]
    granting_lanes = {(arrow.round, arrow.to, arrow.arrives): arrow.lane for arrow in grant_arrows}
    entries += [_item_for_bar(bar, granting_lanes.get((bar.round, bar.lane, bar.start)), timeline) for bar in timeline.bars]
    entries += _list_earlier_faults(timeline)
    for band in timeline.bands:
        if band.downtime is not None and band.downtime.command:  # no event of a node tells of a command
            text = band.downtime.describe_at(timeline.origin, timeline.names)
            entries.append(DiagramItem(band.start, 0, band.lane, "✗", text, is_fault=True))
    entries += [
        DiagramItem(violation.start, 0, -1, "", f"{violation.rule}: {violation.text}", violation.round)
        for violation in timeline.violations
    ]
    entries += [_item_for_message(message, timeline) for message in timeline.messages]
    entries += [
        DiagramItem(t, 5, lane, "▪", f"{timeline.title_of(lane)} prints: {escape_for_terminal(text)}")
        for t, lane, text in timeline.printed
    ]
    if timeline.focus is not None:  # earlier faults stay, since they may still be active
        start, end = timeline.focus
        entries = [item for item in entries if item.t <= end and (item.t >= start or item.is_fault)]
    return sorted(entries, key=lambda item: (item.t, item.order))


def _list_earlier_faults(timeline: Timeline) -> Iterator[DiagramItem]:
    """Yield the faults that began before the diagram does."""
    injected = {point.event.detail.injection for point in timeline.points if isinstance(point.event, Fault) and point.t == 0}
    for period in timeline.faults:
        if period.start == 0 and period.fault.injection not in injected:
            item = _item_for_fault(0, "✗", f"fault active since earlier: {period.title}", period.nodes, timeline)
            yield item._replace(order=0)


def _item_for_fault(t: int, symbol: str, text: str, nodes: Iterable[int], timeline: Timeline) -> DiagramItem:
    lanes = timeline.lanes_of(node for node in nodes if f"node {node}" in timeline.lanes)
    return DiagramItem(t, 4, min(lanes, default=0), symbol, text, other_lanes=lanes, is_fault=True, is_shared=True)


def _item_for_message(message: PeerMessage, timeline: Timeline) -> DiagramItem:
    text = f"{message.label} to {timeline.title_of(message.target)}"
    if message.fate:
        text += f", {message.fate_text}"
    content = shorten_text(escape_for_terminal(" ".join(message.content.split())), MAX_SHOWN_CONTENT)
    if content and content != message.label:
        text += f": {content}"
    return DiagramItem(message.t, 5, message.source, "●", text, None, [message.target], "✗" if message.is_stopped else "")


def _item_for_mark(
    mark: DiagramPoint, arrows: dict[tuple[str, int | None], list[Arrow]], timeline: Timeline
) -> DiagramItem | None:
    def make_item(order: int, symbol: str, others: Sequence[int] = (), other_symbol: str = "") -> DiagramItem:
        return DiagramItem(mark.t, order, mark.lane, symbol, mark.text, mark.round, others, other_symbol)

    def incoming(kind: str) -> list[Arrow]:
        return [arrow for arrow in arrows[kind, mark.round] if arrow.to == mark.lane]

    def outgoing(kind: str) -> list[Arrow]:
        return [arrow for arrow in arrows[kind, mark.round] if arrow.lane == mark.lane]

    match mark.kind:
        case "ballot":
            return make_item(1, "■", [arrow.to for arrow in outgoing("ballot")])
        case "decided":
            return make_item(3, "◆", [arrow.lane for arrow in incoming("vote")], "●")
        case "written":
            late = [arrow.lane for arrow in incoming("late")]
            late_note = f"; {format_nodes(late)} voted after the decision" if late else ""
            return make_item(6, "▪", late, "○")._replace(text=mark.text + late_note)
        case "vote" if isinstance(mark.event, Vote) and not mark.event.ok:
            return make_item(2, "✗", [arrow.to for arrow in outgoing("refusal")])
        case "grant" if isinstance(mark.event, Grant) and mark.event.reason:
            return make_item(4, "•")
        case "leader":
            voters = [arrow.lane for arrow in incoming("elects") if arrow.arrives == mark.t]
            return make_item(3, "★", voters, "●")._replace(
                text=f"{timeline.title_of(mark.lane)} {mark.text} in term {mark.term}"
            )
        case "send":
            return make_item(7, "•", [arrow.to for arrow in outgoing("send") if arrow.t == mark.t])
        case "ok":
            return make_item(7, "•", [arrow.lane for arrow in incoming("ack") if arrow.t == mark.t], "•")
        case "turn" if mark.stale:
            return make_item(5, "•")
    return _item_for_news(mark, timeline)


def _item_for_news(mark: DiagramPoint, timeline: Timeline) -> DiagramItem | None:
    """Return the item of a mark without arrows. A routine event has none, and arrows and bars show those of a round."""
    symbol = "✗" if mark.is_problem else "•"
    event = mark.event
    if event is None:
        return DiagramItem(mark.t, 4, mark.lane, symbol, mark.text, mark.round)
    if not isinstance(event, ClusterEvent) or not event.is_news:
        return None
    text = event.fill(event.sentence)
    if isinstance(event, Fault | Heal) and event.detail and not getattr(event, "resumed", False):
        return _item_for_fault(mark.t, symbol, text, {event.node, *event.detail.nodes}, timeline)
    return DiagramItem(mark.t, 4, mark.lane, symbol, text, mark.round, is_fault=isinstance(event, Fault | Heal))


def _item_for_bar(bar: Bar, granting_lane: int | None, timeline: Timeline) -> DiagramItem:
    length = format_duration(bar.end - bar.start)
    if not timeline.has_votes:
        if bar.sure:
            text = f"{timeline.title_of(bar.lane)} is in the critical section for {length}"
        else:
            text = f"{timeline.title_of(bar.lane)} enters the critical section, and prints no LEAVE"
        return DiagramItem(bar.start, 5, bar.lane, "█", text, bar.round)
    if not bar.sure:
        length = f"about {length}"
    text = f"may write for {length} ({format_range('turn', bar.turn, bar.upto)})"
    other_lanes = () if granting_lane is None else (granting_lane,)
    return DiagramItem(bar.start, 5, bar.lane, "█", text, bar.round, other_lanes, "•")


# --- drawing ---


class TextDiagram:
    """Draws the diagram within `width` terminal columns."""

    def __init__(self, timeline: Timeline, width: int = UNLIMITED_WIDTH) -> None:
        self._timeline = timeline
        self._width = width
        width_per_lane = (width - LEFT_WIDTH - MIN_TEXT_WIDTH) // max(1, len(timeline.lanes))
        self._lane_width = max(MIN_LANE_WIDTH, min(MAX_LANE_WIDTH, width_per_lane))
        self._text_width = max(12, width - LEFT_WIDTH - self._lane_width * len(timeline.lanes) - 1)

    @property
    def header_lines(self) -> list[str]:
        """The notes, the legend and the names of the lanes."""
        titles = (self._lane_title(self._timeline.title_of(lane)) for lane in range(len(self._timeline.lanes)))
        names = "".join(f"{title:^{self._lane_width}}"[: self._lane_width] for title in titles)
        entries = LEGEND if self._timeline.has_votes else CUSTOM_LEGEND
        legend = [line.replace("_", " ") for line in wrap_line(entries, self._width)]
        heading = f"{'seconds':>10}  {'round':<6}{names}".rstrip()
        return [*_list_notes(self._timeline), *legend, heading[: self._width]]

    def rows(self) -> Iterator[DiagramRow]:
        """Yield one line per event, or more if its text needs them."""
        state = LaneStates(self._timeline)
        for item in list_diagram_items(self._timeline):
            round_label = f"r{item.round}" if item.round is not None else ""
            first, *more = wrap_line(item.text, self._text_width)
            lanes = self._draw_lanes(item, state)
            line = f"{_format_seconds(item.t, self._timeline):>10}  {round_label:<6}{lanes} {first}"
            yield DiagramRow(line[: self._width], item.symbol == "■", item.lane < 0)
            for text in more:
                background = "".join(self._draw_background(item.t, state))
                yield DiagramRow(f"{'':{LEFT_WIDTH}}{background} {text}"[: self._width])

    def _lane_title(self, lane: str) -> str:
        """Return the name of a lane, abbreviated if the lane is too narrow for it: `node 3`, `n3`, `3`."""
        if self._lane_width > len(lane):
            return lane
        name = lane.partition(" ")[2]
        if not name:  # services tend to differ at their ends
            return lane[1 - self._lane_width :]
        if name.startswith(lane[0]):  # client c0
            return name
        return lane[0] + name if self._lane_width > 2 or len(name) > 1 else name

    def _draw_background(self, t: int, state: LaneStates) -> list[str]:
        """Return the characters of a row that shows only the state of each lane."""
        lane_count = len(self._timeline.lanes)
        row = [" "] * self._lane_width * lane_count
        for lane in range(lane_count):
            row[self._center(lane)] = LANE_SYMBOLS[state.state_at(lane, t)]
        return row

    def _center(self, lane: int) -> int:
        return lane * self._lane_width + self._lane_width // 2

    def _draw_lanes(self, item: DiagramItem, state: LaneStates) -> str:
        """Draw an item's symbol, and a horizontal line to the other lanes that are involved."""
        if item.lane < 0:  # a violation
            return "✗" * self._lane_width * len(self._timeline.lanes)
        row = self._draw_background(item.t, state)
        if item.is_shared:
            for lane in item.other_lanes:
                row[self._center(lane)] = item.symbol
            return "".join(row)
        other_lanes = [lane for lane in item.other_lanes if lane != item.lane]
        if other_lanes:
            left = self._center(min(item.lane, *other_lanes))
            right = self._center(max(item.lane, *other_lanes))
            for column in range(left, right + 1):
                if row[column] == " ":  # the line passes behind the lanes in between
                    row[column] = "─"
        for lane in other_lanes:
            side = 1 if lane > item.lane else -1
            if not item.other_symbol:
                row[self._center(lane)] = "▶" if side > 0 else "◀"
                continue
            row[self._center(lane)] = item.other_symbol
            if self._lane_width > 2 and item.other_symbol != "✗":  # the others answer, unless a message is stopped
                row[self._center(item.lane) + side] = "◀" if side > 0 else "▶"
        row[self._center(item.lane)] = item.symbol
        return "".join(row)


class _Span(NamedTuple):
    start: int
    end: int
    state: str


class LaneStates:
    """Tracks the state of each lane. The times in successive calls of `state_at` must not decrease."""

    def __init__(self, timeline: Timeline) -> None:
        spans: list[list[_Span]] = [[] for _ in timeline.lanes]
        for bar in timeline.bars:
            spans[bar.lane].append(_Span(bar.start, bar.end, "held"))
        for band in timeline.bands:
            spans[band.lane].append(_Span(band.start, band.end, "down" if band.kind in PROCESS_STATES else "fault"))
        self._upcoming = [sorted(lane_spans, reverse=True) for lane_spans in spans]
        self._active: list[list[_Span]] = [[] for _ in timeline.lanes]

    def state_at(self, lane: int, t: int) -> str:
        """Return the state of a lane at a time: "held" (it may write), "down", "fault" or ""."""
        upcoming = self._upcoming[lane]
        active = self._active[lane]
        while upcoming and upcoming[-1].start <= t:
            active.append(upcoming.pop())
        self._active[lane] = [span for span in active if span.end > t]
        states = {span.state for span in self._active[lane]}
        return next((state for state in LANE_SYMBOLS if state in states), "")
