"""The diagram as an SVG: lanes from top to bottom, time from left to right, idle time shortened. Pure.

Colours follow the light or dark scheme of the reader, and every kind also has its own shape or dashes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from html import escape

from votesync_cli.insight.timeline.axis import Axis
from votesync_cli.insight.timeline.diagram import STATES, Arrow, Mark, Timeline
from votesync_cli.insight.timing import turns_text
from votesync_cli.votes.text import duration

LEFT, TOP, LANE, FOOT = 96, 64, 72, 100
LEAST, MOST = 720, 60_000  # pixels of time
LETTER = 6.8  # pixels per letter, roughly

STYLE = """
text{font:12px system-ui,"Noto Sans",sans-serif;fill:#1b1f24}.soft{fill:#5d6670}.title{font-size:16px;font-weight:bold}
.paper{fill:#fff}.lane{stroke:#9aa5b1}.hold{fill:#cc79a7}.round{fill:#0072b2;opacity:.06}.break{stroke:#5d6670;stroke-width:1.5}
.ballot{stroke:#0072b2;fill:#0072b2}.vote{stroke:#00795a;fill:#00795a;stroke-dasharray:5 3}
.late{stroke:#a86400;fill:#a86400;stroke-dasharray:1.5 3}.refusal{stroke:#b8430a;fill:#b8430a;stroke-dasharray:2 2}
.grant{stroke:#a3457f;fill:#a3457f;stroke-width:2.2}.written{stroke:#5d6670;fill:#5d6670;stroke-dasharray:7 3}
.election{stroke:#1a7fb5;fill:#1a7fb5}.client{stroke:#6b5b00;fill:#6b5b00}.bad{stroke:#b8430a;fill:#b8430a}
.fault{fill:#d55e00;stroke:#d55e00;fill-opacity:.18}.down{fill:#8a929b;stroke:#8a929b;fill-opacity:.22;stroke-dasharray:2 4}
.shape{stroke-dasharray:none;stroke-width:1}text.bad,text.election{stroke:#fff;stroke-width:4;paint-order:stroke}
@media(prefers-color-scheme:dark){text{fill:#e8ecf0}.soft{fill:#9aa5b1}.paper{fill:#14171b}
.ballot{stroke:#56b4e9;fill:#56b4e9}.vote{stroke:#2fc795;fill:#2fc795}.late{stroke:#e69f00;fill:#e69f00}
.refusal,.bad{stroke:#ff7a33;fill:#ff7a33}.grant{stroke:#e39ac3;fill:#e39ac3}.written{stroke:#9aa5b1;fill:#9aa5b1}
.election{stroke:#8fd0f5;fill:#8fd0f5}.client{stroke:#f0e442;fill:#f0e442}
text.bad,text.election{stroke:#14171b}}
"""
# The CSS class of an arrow, where that is not its kind.
_ARROWS = {"pass": "grant", "asks": "election", "elects": "election", "leads": "election", "send": "client", "ack": "client"}
_LEGEND = (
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
    ("timeout", "trouble"),
)
# kind -> CSS class and the points of its shape, or None for a circle
_SHAPES: dict[str, tuple[str, str | None]] = {
    "ballot": ("ballot", "-4,-4 4,-4 4,4 -4,4"),
    "decided": ("ballot", "0,-6 6,0 0,6 -6,0"),
    "vote": ("vote", None),
    "grant": ("grant", "-4,-5 5,0 -4,5"),
    "turn": ("grant", "-1,-7 1,-7 1,7 -1,7"),
    "written": ("written", "-1,-9 6,-9 6,-4 1,-4 1,9 -1,9"),
    "leader": ("election", "0,-9 3,-3 9,-3 4,1 6,8 0,4 -6,8 -4,1 -9,-3 -3,-3"),
    "timeout": ("bad", "-6,-5 -5,-6 0,-1 5,-6 6,-5 1,0 6,5 5,6 0,1 -5,6 -6,5 -1,0"),
    "election": ("election", None),
    "voted": ("election", None),
    "send": ("client", None),
    "ok": ("client", None),
}
_SHAPES |= dict.fromkeys(("step_down", "no_quorum", "fail", "refused", "peer_down"), _SHAPES["timeout"])
_OTHER = ("written", None)


def svg(picture: Timeline, title: str, *, styled: bool = True) -> Iterator[str]:
    """Draw it. A page that includes STYLE itself does not need it `styled`."""
    times = [mark.t for mark in picture.marks] + [spell.start for spell in picture.rounds] + [bar.end for bar in picture.bars]
    times += [] if picture.has_votes else [bar.start for bar in picture.bars]
    axis = Axis(times, [(spell.start, spell.end) for spell in picture.rounds], LEAST, MOST)
    drawing, length = _SvgDiagram(picture, axis), round(LEFT + axis.length + 72)
    height = TOP + LANE * len(picture.lanes) + FOOT
    size = f'width="{length}" height="{height}"'
    yield f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {length} {height}" role="img">\n'
    yield f"<title>{escape(title)}</title>\n<desc>{escape(_described(picture))}</desc>\n"
    yield f"<style>{STYLE}</style>\n" if styled else ""
    yield f'<rect class="paper" {size}/>\n'
    yield f'<text class="title" x="16" y="26">{escape(title)}</text>\n'
    yield from _legend(height, picture)
    yield from drawing.rounds()
    yield from drawing.lanes(length)
    yield from drawing.bands()
    yield from drawing.bars()
    yield from map(drawing.arrow, picture.arrows)
    yield from map(drawing.mark, picture.marks)
    yield from drawing.violations()
    yield "</svg>\n"


def _described(picture: Timeline) -> str:
    many = f"{len(picture.rounds)} rounds of {picture.nodes} nodes, {len(picture.marks)} events"
    return f"{many}, {len(picture.violations)} violations. " + " ".join(picture.notes)


def _legend(height: int, picture: Timeline) -> Iterator[str]:
    """One row for arrows and one for shapes."""
    arrows = list(_LEGEND) if picture.has_votes else []
    if len(picture.lanes) > picture.nodes:
        arrows.append(("client", "message, answer"))
    bar = "holds the permission" if picture.has_votes else "in the critical section"
    x, y = 16, height - 38
    for kind, text in arrows:
        yield f'<path class="{kind}" d="M{x} {y}h24"/><text class="soft" x="{x + 29}" y="{y + 4}">{text}</text>\n'
        x += 44 + 7 * len(text)
    yield f'<rect class="hold" x="{x}" y="{y - 5}" width="24" height="10"/>'
    yield f'<text class="soft" x="{x + 29}" y="{y + 4}">{bar}</text>\n'
    x, y = 24, height - 16
    for kind, text in _SHAPES_LEGEND if picture.has_votes else ():
        yield f'{_shape(kind, x, y)}<text class="soft" x="{x + 12}" y="{y + 4}">{text}</text>\n'
        x += 30 + round(LETTER * len(text))
    yield f'<text class="soft" x="{x}" y="{y + 4}">Busy periods are stretched.</text>\n'


def _shape(kind: str, x: float, y: int, inside: str = "") -> str:
    """The shape of an event."""
    style, points = _SHAPES.get(kind, _OTHER)
    form, name = ('r="3.6"', "circle") if points is None else (f'points="{points}"', "polygon")
    return f'<{name} class="{style} shape" transform="translate({x} {y})" {form}>{inside}</{name}>'


class _SvgDiagram:
    def __init__(self, picture: Timeline, axis: Axis) -> None:
        self._picture = picture
        self._axis = axis
        self._bottom = TOP + LANE * len(picture.lanes)
        self._proposed = {(spell.round, f"node {spell.leader}"): spell.start for spell in picture.rounds}

    def _x(self, t: int) -> float:
        return round(LEFT + self._axis.at(t), 1)

    def _column(self, x: float, width: float) -> str:
        return f'x="{x:.1f}" y="{TOP - 8}" width="{width:.1f}" height="{self._bottom - TOP + 8}"'

    @staticmethod
    def _y(lane: int) -> int:
        return TOP + LANE * lane + LANE // 2

    def lanes(self, length: int) -> Iterator[str]:
        """The lanes with their names, and marks where idle time was shortened."""
        for lane, name in enumerate(self._picture.lanes):
            yield f'<path class="lane" d="M{LEFT} {self._y(lane)}H{length - 12}"/>'
            yield f'<text x="16" y="{self._y(lane) + 4}">{escape(name)}</text>\n'
        for place, us in self._axis.breaks:
            x = LEFT + place
            yield f'<path class="break" fill="none" d="M{x - 4:.1f} {TOP - 4}l8 -8M{x + 1:.1f} {TOP - 4}l8 -8"/>'
            yield f'<text class="soft" text-anchor="middle" x="{x:.1f}" y="{self._bottom + 40}">{duration(us)} idle</text>\n'

    def rounds(self) -> Iterator[str]:
        """A faint column per round, with its start above and its number and duration below."""
        above, below = 0.0, [0.0, 0.0]  # the ends of the labels
        for spell in self._picture.rounds:
            x, end = self._x(spell.start), self._x(spell.end)
            yield f'<rect class="round" {self._column(x, max(2.0, end - x))}/>'
            began = f"+{duration(spell.start)}" if spell.start else "0"
            if x >= above:
                above = x + LETTER * (len(began) + 1)
                yield f'<text class="soft" x="{x:.1f}" y="{TOP - 14}">{began}</text>'
            name = f"round {spell.round}, {duration(spell.end - spell.start)}"
            row = 0 if x >= below[0] else 1
            if x >= below[row]:
                below[row] = x + LETTER * (len(name) + 1)
                yield f'<text class="soft" x="{x:.1f}" y="{self._bottom + 14 + 13 * row}">{name}</text>\n'

    def bands(self) -> Iterator[str]:
        """Faults and nodes that were down."""
        for band in self._picture.bands:
            x, end, y = self._x(band.start), self._x(band.end), self._y(band.lane) - LANE * 0.36
            kind = "down" if band.kind in STATES else "fault"
            yield f'<g><title>{escape(band.text)}</title><rect class="{kind}" x="{x:.1f}" y="{y:.1f}" '
            yield f'width="{max(2.0, end - x):.1f}" height="{LANE * 0.72:.1f}"/>'
            name = band.text if band.kind not in STATES and LETTER * len(band.text) < end - x else band.kind
            yield f'<text x="{x + 4:.1f}" y="{y + 12:.1f}">{escape(name)}</text></g>\n'

    def bars(self) -> Iterator[str]:
        """Bars for the permission to write."""
        for bar in self._picture.bars:
            x, end = self._x(bar.start), self._x(bar.end)
            text = f"{self._picture.lanes[bar.lane]} holds the permission: {turns_text(*bar[4:6])} of round {bar.round}"
            if not self._picture.has_votes:
                text = f"{self._picture.lanes[bar.lane]} is in the critical section"
            shade = "" if bar.sure else ' opacity=".5"'
            place = f'x="{x:.1f}" y="{self._y(bar.lane) - 7}" width="{max(1.5, end - x):.1f}" height="14"'
            yield f'<rect class="hold" {place}{shade}>'
            yield f"<title>{escape(text)}</title></rect>\n"

    def arrow(self, arrow: Arrow) -> str:
        """An arrow."""
        x, y, a, b = self._x(arrow.t), self._y(arrow.lane), self._x(arrow.arrives), self._y(arrow.to)
        long = ((a - x) ** 2 + (b - y) ** 2) ** 0.5 or 1.0
        u, v = (a - x) / long, (b - y) / long
        head = f"M{a:.1f} {b}L{a - 7 * u - 3 * v:.1f} {b - 7 * v + 3 * u:.1f}L{a - 7 * u + 3 * v:.1f} {b - 7 * v - 3 * u:.1f}z"
        kind = _ARROWS.get(arrow.kind, arrow.kind)
        line = f'<path class="{kind}" fill="none" d="M{x:.1f} {y}L{a:.1f} {b}"/>'
        return f'{line}<path class="{kind} shape" d="{head}"/>\n'

    def mark(self, mark: Mark) -> str:
        """The shape of an event with a tooltip. A ballot is drawn when it was sent, which is before it was logged."""
        name = self._picture.lanes[mark.lane]
        t = self._proposed.get((mark.round or 0, name), mark.t) if mark.kind == "ballot" else mark.t
        about = f", round {mark.round}" if mark.round is not None else ""
        title = f"<title>{escape(f'{name}{about}: {mark.text}')}</title>"
        shape = _shape(mark.kind, self._x(t), self._y(mark.lane), title)
        if mark.kind != "leader" and not mark.stale:
            return shape + "\n"
        label, kind = (f"leads term {mark.term}", "election") if mark.kind == "leader" else ("stale write, harmless", "soft")
        x = self._x(mark.t) + 12
        return f'{shape}<text class="{kind}" x="{x:.1f}" y="{self._y(mark.lane) - 12}">{label}</text>\n'

    def violations(self) -> Iterator[str]:
        """Columns with the names of broken rules."""
        before: Counter[int] = Counter()
        for violation in self._picture.violations:
            x, end = self._x(violation.start), self._x(violation.end)
            column, row = divmod(before[violation.start], 3)
            before[violation.start] += 1
            yield f"<g><title>{escape(violation.text)}</title>"
            if column == row == 0:
                yield f'<rect class="bad" fill-opacity=".15" {self._column(x, max(3.0, end - x))}/>'
            place = f'x="{x + 4 + 110 * column:.1f}" y="{TOP + 6 + 14 * row}"'
            yield f'<text class="bad" {place}>✗ {escape(violation.rule)}</text></g>\n'
