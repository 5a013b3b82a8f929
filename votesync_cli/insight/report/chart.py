"""Charts as SVG: axes with round ticks, lines, steps, bars, marks, a legend. `report.css` colours their classes. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from itertools import pairwise
from math import log
from typing import NamedTuple

from votesync_cli.votes.text import round_duration, round_numbers

LEFT, RIGHT, BOTTOM, ROW = 64, 16, 38, 15  # pixels around the axes, and of a row of text above them
LETTER = 6.4  # pixels per letter, roughly
DOT, TRIANGLE, STROKE = "m-2.5 0a2.5 2.5 0 1 0 5 0a2.5 2.5 0 1 0-5 0", "m0-3.5l3.5 6h-7z", "m-.5-5h1v10h-1z"
STAR = "m0-7l2 4.6 5 .5-3.7 3.3 1 4.9-4.3-2.5-4.3 2.5 1-4.9-3.7-3.3 5-.5z"


class Scale(NamedTuple):
    """The values from `low` to `high` on an axis, and the labels of its ticks."""

    low: float
    high: float
    ticks: Mapping[int, str]
    is_log: bool = False

    def share(self, value: float) -> float:
        """The place of a value: 0 is the low end, 1 the high end. Values beyond an end are placed there."""
        low, high = self.low, self.high
        share = log(max(value, low) / low) / log(high / low) if self.is_log else (value - low) / (high - low)
        return min(1.0, max(0.0, share))


def linear(high: float, most: int, unit: int = 1) -> Scale:
    """From 0 to `high`, with up to `most` ticks after 0, whose labels are in units of `unit`."""
    high = max(1, high)
    step = next(step for step in round_numbers() if step * most >= high)
    return Scale(0, high, {tick: f"{tick / unit:,.10g}" for tick in range(0, int(high) + 1, step)})


def durations(values: Iterable[int], most: int) -> Scale:
    """A logarithmic axis for microseconds, with ticks at 1, 2 and 5 times a power of ten, or only at the powers if needed."""
    ordered = sorted(max(1, value) for value in values)
    ticks: list[int] = []
    for number in round_numbers():
        ticks = [*ticks, number] if number > ordered[0] else [number]
        if number > ordered[-1]:
            break
    shown = ticks if len(ticks) <= most else [tick for tick in ticks if str(tick).startswith("1")]
    return Scale(ticks[0], ticks[-1], {tick: round_duration(tick) for tick in shown}, is_log=True)


def rows(names: Sequence[str]) -> Scale:
    """One row for each name, from top to bottom. The first one reaches from -0.5 to 0.5."""
    return Scale(len(names) - 0.5, -0.5, dict(enumerate(names)))


class Chart:
    """A chart with axes of `high` pixels. Later shapes cover earlier ones; their `kind` is a class of the style sheet."""

    def __init__(self, width: int, high: int, x: Scale, y: Scale, about: str, *, above: int = 0, left: int = LEFT) -> None:
        """`about` explains the x axis. There is room for some rows of text `above` the axes, and for labels on the `left`."""
        self._x, self._y, self._left = x, y, left
        self._top, self._right = 10 + ROW * above, width - RIGHT
        self._bottom = self._top + high
        self._parts: list[str] = []
        for tick, name in y.ticks.items():
            self._path("grid", f"M{self._left} {self._down(tick)}H{self._right}")
            self._text(self._left - 8, self._down(tick) + 4, name, ' text-anchor="end"')
        for tick, name in x.ticks.items():
            self._path("grid", f"M{self._along(tick)} {self._top}V{self._bottom + 4}")
            self._text(self._along(tick), self._bottom + 17, name, ' text-anchor="middle"')
        self._text(self._left, self._bottom + 34, about)

    def _along(self, value: float) -> float:
        return round(self._left + self._x.share(value) * (self._right - self._left), 1)

    def _down(self, value: float) -> float:
        return round(self._bottom - self._y.share(value) * (self._bottom - self._top), 1)

    def _at(self, point: tuple[float, float]) -> str:
        return f"{self._along(point[0])} {self._down(point[1])}"

    def _path(self, kind: str, points: str, tip: str = "") -> None:
        inside = f"<title>{escape(tip)}</title>" if tip else ""
        self._parts.append(f'<path class="{kind}" d="{points}">{inside}</path>')

    def _text(self, x: float, y: float, text: str, more: str = "") -> None:
        self._parts.append(f'<text x="{x:.5g}" y="{y:.5g}"{more}>{escape(text)}</text>')

    def legend(self, *key: tuple[str, str, str]) -> None:
        """In the first row of text. Each entry has a text, a kind, and the shape of its marks, or "" for bars."""
        x = 10.0
        for text, kind, shape in key:
            self._path(f"{kind} {'mark' if shape else 'bar'}", f"M{x:.5g} 10{shape or 'm-9-5h18v10h-18z'}")
            self._text(x + 14, 14, text)
            x += 38 + LETTER * len(text)

    def notes(self, notes: Iterable[tuple[float, str, str]]) -> None:
        """Write texts above values of the x axis, in ascending order. Texts for which two rows have no room are omitted."""
        taken = [0.0, 0.0]
        for value, text, kind in notes:
            wide = LETTER * len(text)
            x = min(self._along(value), self._right + RIGHT - wide)
            row = next((row for row, end in enumerate(taken) if x >= end), None)
            if row is not None:
                taken[row] = x + wide + LETTER
                self._text(x, self._top - 10 - ROW * row, text, f' class="{kind}"')

    def rule(self, kind: str, x: float) -> None:
        """A vertical line."""
        self._path(f"{kind} line", f"M{self._along(x)} {self._top}V{self._bottom}")

    def line(self, kind: str, points: Sequence[tuple[float, float] | None], mark: str) -> None:
        """A line with marks, and with a gap at each None."""
        path = (f"{'L' if before else 'M'}{self._at(point)}" for before, point in pairwise([None, *points]) if point)
        self._path(f"{kind} line", "".join(path))
        self.marks(kind, filter(None, points), mark)

    def marks(self, kind: str, points: Iterable[tuple[float, float]], mark: str) -> None:
        """A mark at each point."""
        self._path(f"{kind} mark", "".join(f"M{self._at(point)}{mark}" for point in points))

    def steps(self, kind: str, edges: Sequence[float], values: Sequence[float]) -> None:
        """An area under steps. Each value reaches from one edge to the next."""
        steps = (f"V{self._down(value)}H{self._along(end)}" for value, end in zip(values, edges[1:], strict=True))
        self._path(f"{kind} area", f"M{self._along(edges[0])} {self._bottom}{''.join(steps)}V{self._bottom}")

    def bar(self, kind: str, start: float, end: float, tip: str, row: float | None = None, high: float = 0.6) -> None:
        """A bar in a row, or as high as the axes, and wide enough to be seen. Whoever points at it reads `tip`."""
        left, right = self._along(start), self._along(end)
        top, bottom = (self._top, self._bottom) if row is None else (self._down(row - high / 2), self._down(row + high / 2))
        form = "band" if row is None else "bar"
        self._path(f"{kind} {form}", f"M{left} {top}H{max(right, left + 1.5)}V{bottom}H{left}z", tip)

    def svg(self, title: str, alt: str) -> str:
        """The picture with its description."""
        size, label = f"0 0 {self._right + RIGHT} {self._bottom + BOTTOM}", escape(f"{title}. {alt}")
        head = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="{size}" role="img" aria-label="{label}">'
        return "\n".join([f"{head}<title>{escape(title)}</title><desc>{escape(alt)}</desc>", *self._parts, "</svg>"])
