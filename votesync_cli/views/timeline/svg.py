"""The diagram as an SVG: lanes from top to bottom, time from left to right, idle time shortened. Does no I/O.

Colors follow the reader's light or dark scheme, and every kind also has its own shape or dashes.
"""

from collections import Counter
from collections.abc import Iterator
from html import escape
from operator import attrgetter, itemgetter

from votesync_cli.evidence.votelog.activity import PeerMessage
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.evidence.votelog.text import format_duration, format_range
from votesync_cli.views.timeline.axis import Axis
from votesync_cli.views.timeline.diagram import PROCESS_STATES, Arrow, Band, DiagramPoint, Timeline
from votesync_cli.views.timeline.labels import ROW_HEIGHT, LabelledBar, place_bars

# In pixels:
LEFT_MARGIN = 96
RIGHT_MARGIN = 72
TITLE_HEIGHT = 38
TIMES_HEIGHT = 26  # between the faults and the lanes
MAX_FAULT_ROWS = 16
LANE_HEIGHT = 72
FOOTER_HEIGHT = 100
MIN_AXIS_LENGTH = 720
MAX_WIDTH = 60_000
CHAR_WIDTH = 6.8  # the approximate width of a character

STYLE = """
text{font:12px system-ui,"Noto Sans",sans-serif;fill:#1b1f24}.soft{fill:#5d6670}.title{font-size:16px;font-weight:bold}
.background{fill:#fff}.lane{stroke:#9aa5b1}.hold{fill:#cc79a7}.round{fill:#0072b2;opacity:.06}.break{stroke:#5d6670;stroke-width:1.5}
.ballot{stroke:#0072b2;fill:#0072b2}.vote{stroke:#00795a;fill:#00795a;stroke-dasharray:5 3}
.late{stroke:#a86400;fill:#a86400;stroke-dasharray:1.5 3}.refusal{stroke:#b8430a;fill:#b8430a;stroke-dasharray:2 2}
.grant{stroke:#a3457f;fill:#a3457f;stroke-width:2.2}.written{stroke:#5d6670;fill:#5d6670;stroke-dasharray:7 3}
.election{stroke:#1a7fb5;fill:#1a7fb5}.client{stroke:#6b5b00;fill:#6b5b00}.bad{stroke:#b8430a;fill:#b8430a}
.fault{fill:#d55e00;stroke:#d55e00;fill-opacity:.18}.down{fill:#8a929b;stroke:#8a929b;fill-opacity:.22;stroke-dasharray:2 4}
.edge{stroke:#d55e00;stroke-dasharray:3 3}
.shape{stroke-dasharray:none;stroke-width:1}text.bad,text.election{stroke:#fff;stroke-width:4;paint-order:stroke}
@media(prefers-color-scheme:dark){text{fill:#e8ecf0}.soft{fill:#9aa5b1}.background{fill:#14171b}
.ballot{stroke:#56b4e9;fill:#56b4e9}.vote{stroke:#2fc795;fill:#2fc795}.late{stroke:#e69f00;fill:#e69f00}
.refusal,.bad{stroke:#ff7a33;fill:#ff7a33}.grant{stroke:#e39ac3;fill:#e39ac3}.written{stroke:#9aa5b1;fill:#9aa5b1}
.election{stroke:#8fd0f5;fill:#8fd0f5}.client{stroke:#f0e442;fill:#f0e442}
text.bad,text.election{stroke:#14171b}}
"""
# The CSS class of an arrow, where that is not its kind.
_ARROW_CLASSES = {
    "pass": "grant",
    "asks": "election",
    "elects": "election",
    "leads": "election",
    "send": "client",
    "ack": "client",
}
_ARROWS_LEGEND = (
    ("ballot", "ballot"),
    ("vote", "vote"),
    ("late", "late vote"),
    ("refusal", "vote no"),
    ("grant", "grant, passed on"),
    ("written", "report"),
    ("election", "election"),
)
_SHAPES_LEGEND = (
    ("ballot", "proposes"),
    ("vote", "votes"),
    ("decided", "has a majority"),
    ("written", "fully written"),
    ("leader", "elected"),
    ("problem", "trouble"),
)
# kind or topic -> CSS class and the points of its shape, or None for a circle
_SHAPES: dict[str, tuple[str, str | None]] = {
    "ballot": ("ballot", "-4,-4 4,-4 4,4 -4,4"),
    "decided": ("ballot", "0,-6 6,0 0,6 -6,0"),
    "vote": ("vote", None),
    "grant": ("grant", "-4,-5 5,0 -4,5"),
    "turn": ("grant", "-1,-7 1,-7 1,7 -1,7"),
    "written": ("written", "-1,-9 6,-9 6,-4 1,-4 1,9 -1,9"),
    "leader": ("election", "0,-9 3,-3 9,-3 4,1 6,8 0,4 -6,8 -4,1 -9,-3 -3,-3"),
    "problem": ("bad", "-6,-5 -5,-6 0,-1 5,-6 6,-5 1,0 6,5 5,6 0,1 -5,6 -6,5 -1,0"),
    "elections": ("election", None),
    "send": ("client", None),
    "ok": ("client", None),
}
_DEFAULT_SHAPE = ("written", None)


def render_svg(diagram: Timeline, title: str, *, styled: bool = True, max_width: int = MAX_WIDTH) -> Iterator[str]:
    """Yield the diagram as an SVG. A page that includes `STYLE` and shows the title itself passes `styled=False`."""
    times = [point.t for point in diagram.points]
    times += [span.start for span in diagram.rounds]
    times += [bar.end for bar in diagram.bars]
    times += [t for band in diagram.bands if band.downtime for t in (band.start, band.end)]
    times += [t for fault in diagram.faults for t in (fault.start, fault.end)]
    if not diagram.has_votes:
        times += [bar.start for bar in diagram.bars]
        times += [item.t for item in diagram.messages]
        times += [line.t for line in diagram.printed]
    axis = Axis(
        times, [(span.start, span.end) for span in diagram.rounds], MIN_AXIS_LENGTH, max_width - LEFT_MARGIN - RIGHT_MARGIN
    )
    drawing = _SvgDiagram(diagram, axis, TITLE_HEIGHT if styled else 10)
    width = drawing.width
    height = drawing.bottom + FOOTER_HEIGHT
    size = f'width="{width}" height="{height}"'
    yield f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {width} {height}" role="img">\n'
    yield f"<title>{escape(title)}</title>\n<desc>{escape(_describe(diagram))}</desc>\n"
    if styled:
        yield f"<style>{STYLE}</style>\n"
    yield f'<rect class="background" {size}/>\n'
    if styled:
        yield f'<text class="title" x="16" y="26">{escape(title)}</text>\n'
    yield from _legend(height, diagram)
    yield from drawing.draw_rounds()
    yield from drawing.draw_lanes()
    yield from drawing.draw_bands()
    yield from drawing.draw_bars()
    yield from map(drawing.draw_arrow, diagram.arrows)
    yield from map(drawing.draw_message, diagram.messages)
    printed = (DiagramPoint(t, lane, "printed", 0, None, escape_for_terminal(text)) for t, lane, text in diagram.printed)
    points = [point for point in diagram.points if point.kind not in ("fault", "heal")]  # the bars above show those
    yield from map(drawing.draw_point, [*points, *printed])
    yield from drawing.draw_violations()
    yield "</svg>\n"


def _describe(diagram: Timeline) -> str:
    counts = f"{len(diagram.rounds)} rounds of {diagram.nodes} nodes, {len(diagram.points)} events"
    return f"{counts}, {len(diagram.violations)} violations. " + " ".join(diagram.notes)


def _legend(height: int, diagram: Timeline) -> Iterator[str]:
    """Yield the legend: one row for arrows and one for shapes."""
    arrows = list(_ARROWS_LEGEND) if diagram.has_votes else []
    if diagram.messages:
        arrows += [("ballot", "between nodes"), ("refusal", "dropped or held")]
    if len(diagram.lanes) > diagram.nodes:
        arrows.append(("client", "message, answer"))
    bar = "holds the permission" if diagram.has_votes else "in the critical section"
    x = 16
    y = height - 38
    for kind, text in arrows:
        yield f'<path class="{kind}" d="M{x} {y}h24"/><text class="soft" x="{x + 29}" y="{y + 4}">{text}</text>\n'
        x += 44 + 7 * len(text)
    yield f'<rect class="hold" x="{x}" y="{y - 5}" width="24" height="10"/>'
    yield f'<text class="soft" x="{x + 29}" y="{y + 4}">{bar}</text>\n'
    x = 24
    y = height - 16
    if diagram.has_votes:
        for kind, text in _SHAPES_LEGEND:
            yield f'{_shape(kind, x, y)}<text class="soft" x="{x + 12}" y="{y + 4}">{text}</text>\n'
            x += 30 + round(CHAR_WIDTH * len(text))
    yield f'<text class="soft" x="{x}" y="{y + 4}">Busy periods are stretched.</text>\n'


def _shape(kind: str, x: float, y: int, content: str = "") -> str:
    """Return the element for an event of this kind."""
    style, corners = _SHAPES.get(kind, _DEFAULT_SHAPE)
    attributes = f'class="{style} shape" transform="translate({x} {y})"'
    if corners is None:
        return f'<circle {attributes} r="3.6">{content}</circle>'
    return f'<polygon {attributes} points="{corners}">{content}</polygon>'


class _SvgDiagram:
    """Draws the elements of a diagram on a time axis."""

    def __init__(self, diagram: Timeline, axis: Axis, faults_top: int) -> None:
        self._diagram = diagram
        self._axis = axis
        self.width = round(LEFT_MARGIN + axis.length + RIGHT_MARGIN)
        self._lanes_end = self.width - 12
        self._faults_top = faults_top
        self._faults = place_bars(
            sorted(self._list_fault_bars(), key=attrgetter("left")), LEFT_MARGIN, self.width, MAX_FAULT_ROWS
        )
        self._top = faults_top + ROW_HEIGHT * max((fault.row + 1 for fault in self._faults), default=0) + TIMES_HEIGHT
        self.bottom = self._top + LANE_HEIGHT * len(diagram.lanes)

    def _x(self, t: int) -> float:
        return round(LEFT_MARGIN + self._axis.position_of(t), 1)

    def _column(self, x: float, width: float) -> str:
        return f'x="{x:.1f}" y="{self._top - 8}" width="{width:.1f}" height="{self.bottom - self._top + 8}"'

    def _list_fault_bars(self) -> Iterator[LabelledBar]:
        """Yield the bars above the lanes. Those that last beyond the diagram reach as far as the lanes do."""
        for fault in self._diagram.faults:
            right = self._lanes_end if fault.is_open else self._x(fault.end)
            yield LabelledBar("fault", self._x(fault.start), right, fault.title, fault.title)
        for band in self._diagram.bands:
            if band.downtime and not band.downtime.is_end_of_run:
                label = f"{self._diagram.title_of(band.lane)} {band.downtime.verb}"
                yield LabelledBar("down", self._x(band.start), self._find_band_end(band), label, band.text)

    def _find_band_end(self, band: Band) -> float:
        goes_on = band.is_open or (band.downtime is not None and band.downtime.end > self._diagram.origin + band.end)
        return self._lanes_end if goes_on else self._x(band.end)

    def _y(self, lane: int) -> int:
        return self._top + LANE_HEIGHT * lane + LANE_HEIGHT // 2

    def draw_lanes(self) -> Iterator[str]:
        """Yield the lanes with their names, and a break sign wherever idle time was shortened."""
        for lane in range(len(self._diagram.lanes)):
            yield f'<path class="lane" d="M{LEFT_MARGIN} {self._y(lane)}H{self._lanes_end}"/>'
            yield f'<text x="16" y="{self._y(lane) + 4}">{escape(self._diagram.title_of(lane))}</text>\n'
        labels: list[tuple[float, float]] = []  # the middle and half the width of each; the longest times come first
        for position, us in sorted(self._axis.breaks, key=itemgetter(1), reverse=True):
            x = LEFT_MARGIN + position
            yield f'<path class="break" fill="none" d="M{x - 4:.1f} {self._top - 4}l8 -8M{x + 1:.1f} {self._top - 4}l8 -8"/>'
            label = f"{format_duration(us)} idle"
            half_width = CHAR_WIDTH * (len(label) + 1) / 2
            if all(abs(x - other_x) >= half_width + other_half for other_x, other_half in labels):
                labels.append((x, half_width))
                yield f'<text class="soft" text-anchor="middle" x="{x:.1f}" y="{self.bottom + 40}">{label}</text>\n'

    def draw_rounds(self) -> Iterator[str]:
        """Yield a faint column per round, with its start time above and its number and duration below."""
        above = 0.0  # where the last label above the lanes ends
        below = [0.0, 0.0]  # the same for the two rows below them
        for span in self._diagram.rounds:
            x = self._x(span.start)
            end = self._x(span.end)
            yield f'<rect class="round" {self._column(x, max(2.0, end - x))}/>'
            began = f"+{format_duration(span.start)}" if span.start else "0"
            if x >= above:
                above = x + CHAR_WIDTH * (len(began) + 1)
                yield f'<text class="soft" x="{x:.1f}" y="{self._top - 14}">{began}</text>'
            name = f"round {span.round}"
            if span.end > span.start:  # otherwise no log has its end
                name += f", {format_duration(span.end - span.start)}"
            x = min(x, self.width - CHAR_WIDTH * len(name))
            row = 0 if x >= below[0] else 1
            if x >= below[row]:
                below[row] = x + CHAR_WIDTH * (len(name) + 1)
                yield f'<text class="soft" x="{x:.1f}" y="{self.bottom + 14 + 13 * row}">{name}</text>\n'

    def draw_bands(self) -> Iterator[str]:
        """Yield a labelled bar above the lanes for each fault and downtime, and shade the lanes of nodes that are down."""
        for fault in self._faults:
            yield fault.to_svg(self._faults_top) + "\n"
        edges = {fault.start for fault in self._diagram.faults if fault.start > 0}
        edges |= {fault.end for fault in self._diagram.faults if not fault.is_open}
        for t in sorted(edges):
            yield f'<path class="edge" d="M{self._x(t)} {self._top - 8}V{self.bottom}"/>\n'
        for band in self._diagram.bands:
            if band.kind in PROCESS_STATES:
                x = self._x(band.start)
                y = self._y(band.lane) - LANE_HEIGHT * 0.25
                size = f'width="{max(2.0, self._find_band_end(band) - x):.1f}" height="{LANE_HEIGHT // 2}"'
                yield f'<rect class="down" x="{x:.1f}" y="{y:.1f}" {size}><title>{escape(band.text)}</title></rect>\n'

    def draw_bars(self) -> Iterator[str]:
        """Yield a bar for each time that a node held the permission to write."""
        for bar in self._diagram.bars:
            x = self._x(bar.start)
            end = self._x(bar.end)
            node = self._diagram.title_of(bar.lane)
            if self._diagram.has_votes:
                text = f"{node} holds the permission: {format_range('turn', bar.turn, bar.upto)} of round {bar.round}"
            else:
                text = f"{node} is in the critical section"
            shade = "" if bar.sure else ' opacity=".5"'
            position = f'x="{x:.1f}" y="{self._y(bar.lane) - 7}" width="{max(1.5, end - x):.1f}" height="14"'
            yield f'<rect class="hold" {position}{shade}>'
            yield f"<title>{escape(text)}</title></rect>\n"

    def draw_arrow(self, arrow: Arrow) -> str:
        """Return the line and the head of an arrow."""
        x1 = self._x(arrow.t)
        y1 = self._y(arrow.lane)
        x2 = self._x(arrow.arrives)
        y2 = self._y(arrow.to)
        distance = ((x2 - x1) ** 2 + (y2 - y1) ** 2) ** 0.5 or 1.0
        dx = (x2 - x1) / distance
        dy = (y2 - y1) / distance
        # The head is 7 pixels long and 6 wide.
        base_x = x2 - 7 * dx
        base_y = y2 - 7 * dy
        head = f"M{x2:.1f} {y2}L{base_x - 3 * dy:.1f} {base_y + 3 * dx:.1f}L{base_x + 3 * dy:.1f} {base_y - 3 * dx:.1f}z"
        kind = _ARROW_CLASSES.get(arrow.kind, arrow.kind)
        line = f'<path class="{kind}" fill="none" d="M{x1:.1f} {y1}L{x2:.1f} {y2}"/>'
        return f'{line}<path class="{kind} shape" d="{head}"/>\n'

    def draw_message(self, message: PeerMessage) -> str:
        """Return the arrow of a message between custom nodes, with its content as a tooltip."""
        kind = "refusal" if message.is_stopped else "ballot"
        arrow = self.draw_arrow(Arrow(kind, message.source, message.t, message.target, message.arrives, None))
        text = ": ".join(filter(None, (message.label, message.fate_text, escape_for_terminal(message.content))))
        return f"<g><title>{escape(text)}</title>{arrow}</g>\n"

    def draw_point(self, point: DiagramPoint) -> str:
        """Return the shape of an event, with a tooltip."""
        name = self._diagram.title_of(point.lane)
        round_text = f", round {point.round}" if point.round is not None else ""
        tooltip = escape(f"{name}{round_text}: {point.text}")
        title = f"<title>{tooltip}</title>"
        shape_name = point.event.topic if point.event and point.kind not in _SHAPES else point.kind
        shape = _shape("problem" if point.is_problem else shape_name, self._x(point.t), self._y(point.lane), title)
        if point.kind == "leader":
            label = f"leads term {point.term}"
            kind = "election"
        elif point.stale:
            label = "stale write, harmless"
            kind = "soft"
        else:
            return shape + "\n"
        x = min(self._x(point.t) + 12, self.width - CHAR_WIDTH * (len(label) + 1))
        return f'{shape}<text class="{kind}" x="{x:.1f}" y="{self._y(point.lane) - 12}">{label}</text>\n'

    def draw_violations(self) -> Iterator[str]:
        """Yield a column for each violation, with the name of the rule."""
        label_counts: Counter[int] = Counter()  # labels drawn so far, by start time
        for violation in self._diagram.violations:
            x = self._x(violation.start)
            end = self._x(violation.end)
            column, row = divmod(label_counts[violation.start], 3)
            label_counts[violation.start] += 1
            yield f"<g><title>{escape(violation.text)}</title>"
            if column == row == 0:
                yield f'<rect class="bad" fill-opacity=".15" {self._column(x, max(3.0, end - x))}/>'
            position = f'x="{x + 4 + 110 * column:.1f}" y="{self._top + 6 + 14 * row}"'
            yield f'<text class="bad" {position}>✗ {escape(violation.rule)}</text></g>\n'
