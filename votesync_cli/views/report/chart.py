"""Charts as SVG: axes with round ticks, lines, steps, bars, markers, a legend. `report.css` colors their classes. No I/O."""

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from itertools import pairwise
from math import log
from typing import NamedTuple

from votesync_cli.evidence.votelog.text import format_duration, format_round_duration, one_two_five_series
from votesync_cli.views.timeline.labels import ROW_HEIGHT, PlacedBar

# In pixels:
LEFT_MARGIN = 64
RIGHT_MARGIN = 16
BOTTOM_MARGIN = 38
TEXT_ROW_HEIGHT = 15  # the height of a row of text above the axes
CHAR_WIDTH = 6.4  # the approximate width of a character

# Shares of an axis:
_GAP_SHARE = 0.05  # for a time that is shortened
_MAX_GAPS_SHARE = 0.3  # for all of them

# The shapes of markers, as SVG paths relative to their center:
DOT = "m-2.5 0a2.5 2.5 0 1 0 5 0a2.5 2.5 0 1 0-5 0"
TRIANGLE = "m0-3.5l3.5 6h-7z"
STROKE = "m-.5-5h1v10h-1z"
STAR = "m0-7l2 4.6 5 .5-3.7 3.3 1 4.9-4.3-2.5-4.3 2.5 1-4.9-3.7-3.3 5-.5z"
_LEGEND_BAR = "m-9-5h18v10h-18z"


class Scale(NamedTuple):
    """The values from `low` to `high` on an axis, and the labels of its ticks. The `gaps` are drawn shortened."""

    low: float
    high: float
    ticks: Mapping[int, str]
    is_log: bool = False
    gaps: Sequence[tuple[int, int]] = ()

    def position_of(self, value: float) -> float:
        """Return the position of a value, from 0 at the low end to 1 at the high end. Values beyond an end are clamped."""
        if self.is_log:
            share = log(max(value, self.low) / self.low) / log(self.high / self.low)
        elif self.gaps:
            share = self._place_between_gaps(value)
        else:
            share = (value - self.low) / (self.high - self.low)
        return min(1.0, max(0.0, share))

    def _place_between_gaps(self, value: float) -> float:
        gap_share = min(_GAP_SHARE, _MAX_GAPS_SHARE / len(self.gaps))
        shown = self.high - self.low - sum(end - start for start, end in self.gaps)
        slope = (1 - gap_share * len(self.gaps)) / shown
        share = (value - self.low) * slope
        for start, end in self.gaps:
            passed = min(max(value, start), end) - start
            share += passed * (gap_share / (end - start) - slope)
        return share


def linear_scale(high: float, max_ticks: int, unit: int = 1) -> Scale:
    """Return a scale from 0 to `high` with up to `max_ticks` ticks after 0, whose labels are in units of `unit`."""
    high = max(1, high)
    step = next(step for step in one_two_five_series() if step * max_ticks >= high)
    return Scale(0, high, {tick: f"{tick / unit:,.13g}" for tick in range(0, int(high) + 1, step)})


def time_scale(parts: Sequence[tuple[int, int]], max_ticks: int) -> Scale:
    """Return a scale for these periods of microseconds, with ticks in seconds. The times between them are shortened."""
    gaps = [(end, start) for (_, end), (start, _) in pairwise(parts)]
    shown = sum(end - start for start, end in parts)
    step = next(step for step in one_two_five_series() if step * max_ticks >= shown)
    scale = Scale(parts[0][0], parts[-1][1], {}, gaps=gaps)
    ticks = {}
    free_from = 0.0
    for start, end in parts:
        for tick in range(start + -start % step, end + 1, step):
            if scale.position_of(tick) >= free_from:  # labels on the two sides of a gap could touch
                ticks[tick] = f"{tick / 1e6:,.13g}"
                free_from = scale.position_of(tick) + (1 - _MAX_GAPS_SHARE) / max_ticks
    return scale._replace(ticks=ticks)


def duration_scale(values: Iterable[int], max_ticks: int) -> Scale:
    """Return a logarithmic scale for microseconds. It has ticks at 1, 2, 5, 10 …, or at powers of ten if those are too many."""
    ordered = sorted(max(1, value) for value in values)
    ticks: list[int] = []
    for number in one_two_five_series():
        if number <= ordered[0]:
            ticks.clear()  # the scale starts at the last round number below all values
        ticks.append(number)
        if number > ordered[-1]:
            break
    shown = ticks
    if len(ticks) > max_ticks:
        shown = [tick for tick in ticks if str(tick).startswith("1")]
    return Scale(ticks[0], ticks[-1], {tick: format_round_duration(tick) for tick in shown}, is_log=True)


def row_scale(names: Sequence[str]) -> Scale:
    """Return a scale with one row for each name, from top to bottom. The first row reaches from -0.5 to 0.5."""
    return Scale(len(names) - 0.5, -0.5, dict(enumerate(names)))


class Chart:
    """A chart whose axes are `height` pixels high. Later shapes cover earlier ones; their `kind` is a CSS class."""

    def __init__(
        self,
        width: int,
        height: int,
        x: Scale,
        y: Scale,
        x_label: str,
        *,
        above: int = 0,
        left: int = LEFT_MARGIN,
        bar_rows: int = 0,
    ) -> None:
        """Draw the axes. Above them are `bar_rows` rows of labelled bars, and then `above` rows of text.

        `left` is the number of pixels for the labels of the y axis.
        """
        self._x = x
        self._y = y
        self._left = left
        self._top = 10 + ROW_HEIGHT * bar_rows + TEXT_ROW_HEIGHT * above
        self._right = width - RIGHT_MARGIN
        self._bottom = self._top + height
        self._parts: list[str] = []
        for tick, name in y.ticks.items():
            self._add_path("grid", f"M{self._left} {self._pixel_y(tick)}H{self._right}")
            self._add_text(self._left - 8, self._pixel_y(tick) + 4, name, ' text-anchor="end"')
        for tick, name in x.ticks.items():
            self._add_path("grid", f"M{self._pixel_x(tick)} {0 if bar_rows else self._top}V{self._bottom + 4}")
            self._add_text(self._pixel_x(tick), self._bottom + 17, name, ' text-anchor="middle"')
        for start, end in x.gaps:
            self._draw_gap(start, end, 0 if bar_rows else self._top)
        self._add_text(self._left, self._bottom + 34, f"{x_label}; // is idle time" if x.gaps else x_label)

    def _draw_gap(self, start: int, end: int, top: int) -> None:
        """Draw a band for a shortened time, with a break in the axis, and with its length if there is room."""
        left = self._pixel_x(start)
        right = self._pixel_x(end)
        middle = round((left + right) / 2, 1)
        text = f"{format_duration(end - start)} skipped"
        self._add_path("idle", f"M{left} {top}H{right}V{self._bottom}H{left}z", text)
        self._add_path("axis-break", f"M{middle} {self._bottom}m-5 5l4-10m2 10l4-10")
        if right - left >= 2 * CHAR_WIDTH and self._y.low < self._y.high:  # the bars of a chart with rows would cover it
            y = (self._top + self._bottom) / 2
            self._add_text(middle, y + 4, text, f' text-anchor="middle" transform="rotate(-90 {middle} {y})"')

    def _pixel_x(self, value: float) -> float:
        return round(self._left + self._x.position_of(value) * (self._right - self._left), 1)

    def _pixel_y(self, value: float) -> float:
        return round(self._bottom - self._y.position_of(value) * (self._bottom - self._top), 1)

    def _pixel_point(self, point: tuple[float, float]) -> str:
        return f"{self._pixel_x(point[0])} {self._pixel_y(point[1])}"

    def _add_path(self, kind: str, points: str, tooltip: str = "") -> None:
        content = f"<title>{escape(tooltip)}</title>" if tooltip else ""
        self._parts.append(f'<path class="{kind}" d="{points}">{content}</path>')

    def _add_text(self, x: float, y: float, text: str, attributes: str = "") -> None:
        self._parts.append(f'<text x="{x:.5g}" y="{y:.5g}"{attributes}>{escape(text)}</text>')

    def draw_legend(self, *entries: tuple[str, str, str]) -> None:
        """Draw a legend in the first row of text. Each entry has a text, a kind, and a marker shape or "" for a bar."""
        x = 10.0
        for text, kind, shape in entries:
            form = "mark" if shape else "bar"
            self._add_path(f"{kind} {form}", f"M{x:.5g} 10{shape or _LEGEND_BAR}")
            self._add_text(x + 14, 14, text)
            x += 38 + CHAR_WIDTH * len(text)

    def draw_notes(self, notes: Iterable[tuple[float, str, str]]) -> None:
        """Draw (x value, text, kind) notes above the axes, in ascending order. Notes that fit in neither row are omitted."""
        row_ends = [0.0, 0.0]
        for value, text, kind in notes:
            text_width = CHAR_WIDTH * len(text)
            x = min(self._pixel_x(value), self._right + RIGHT_MARGIN - text_width)
            row = next((row for row, end in enumerate(row_ends) if x >= end), None)
            if row is not None:
                row_ends[row] = x + text_width + CHAR_WIDTH
                self._add_text(x, self._top - 10 - TEXT_ROW_HEIGHT * row, text, f' class="{kind}"')

    def draw_bar_rows(self, name: str, first_row: int, bars: Iterable[PlacedBar]) -> None:
        """Draw labelled bars above the axes, from row `first_row` on, with a name at their left."""
        top = 2 + ROW_HEIGHT * first_row
        self._add_path("grid", f"M0 {top - 2}H{self._right}")
        self._add_text(self._left - 8, top + 12, name, ' text-anchor="end"')
        self._parts += [bar.to_svg(top) for bar in bars]

    def name_y_axis(self, name: str) -> None:
        """Draw a name above the labels of the y axis."""
        self._add_text(self._left - 8, self._top - 8, name, ' text-anchor="end"')

    def draw_vertical_line(self, kind: str, x: float) -> None:
        """Draw a vertical line."""
        self._add_path(f"{kind} line", f"M{self._pixel_x(x)} {self._top}V{self._bottom}")

    def draw_line(self, kind: str, points: Sequence[tuple[float, float] | None], marker: str) -> None:
        """Draw a line with markers, and with a gap at each None."""
        segments = []
        for previous, point in pairwise([None, *points]):
            if point:
                command = "L" if previous else "M"
                segments.append(command + self._pixel_point(point))
        self._add_path(f"{kind} line", "".join(segments))
        self.draw_markers(kind, filter(None, points), marker)

    def draw_markers(self, kind: str, points: Iterable[tuple[float, float]], marker: str) -> None:
        """Draw a marker at each point."""
        self._add_path(f"{kind} mark", "".join(f"M{self._pixel_point(point)}{marker}" for point in points))

    def draw_steps(self, kind: str, edges: Sequence[float], values: Sequence[float]) -> None:
        """Draw the area under a step function. Each value reaches from one edge to the next."""
        steps = (f"V{self._pixel_y(value)}H{self._pixel_x(end)}" for value, end in zip(values, edges[1:], strict=True))
        self._add_path(f"{kind} area", f"M{self._pixel_x(edges[0])} {self._bottom}{''.join(steps)}V{self._bottom}")

    def draw_bar(
        self, kind: str, start: float, end: float, tooltip: str, row: float | None = None, height: float = 0.6
    ) -> None:
        """Draw a bar in a row, or a band across all rows. It is always wide enough to be seen."""
        left = self._pixel_x(start)
        right = max(self._pixel_x(end), left + 1.5)
        top: float = self._top
        bottom: float = self._bottom
        form = "band"
        if row is not None:
            top = self._pixel_y(row - height / 2)
            bottom = self._pixel_y(row + height / 2)
            form = "bar"
        self._add_path(f"{kind} {form}", f"M{left} {top}H{right}V{bottom}H{left}z", tooltip)

    def to_svg(self, title: str, alt: str) -> str:
        """Return the chart as an SVG, with a title and a text alternative."""
        size = f"0 0 {self._right + RIGHT_MARGIN} {self._bottom + BOTTOM_MARGIN}"
        label = escape(f"{title}. {alt}")
        head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="{size}" role="img" aria-label="{label}">'
        return "\n".join([f"{head}<title>{escape(title)}</title><desc>{escape(alt)}</desc>", *self._parts, "</svg>"])
