"""Arranges labelled bars in rows, so that no label touches another label or another bar. Does no I/O.

The diagram and the report's chart draw faults this way. All positions are in pixels.
"""

from collections.abc import Iterable, Sequence
from html import escape
from typing import NamedTuple

ROW_HEIGHT = 20
BAR_HEIGHT = 16
LABEL_CHAR_WIDTH = 7.0  # enough for a wide font of 12 pixels
_MIN_BAR_WIDTH = 2.0
_PADDING = 4.0


class LabelledBar(NamedTuple):
    """A bar with a label and a tooltip. `kind` is its CSS class."""

    kind: str
    left: float
    right: float
    label: str
    tooltip: str


class PlacedBar(NamedTuple):
    """A bar in a row. Its label begins at `label_x`."""

    bar: LabelledBar
    row: int
    label_x: float

    def to_svg(self, top: float) -> str:
        """Return the bar and its label, for rows that begin at `top`."""
        kind, left, right, label, tooltip = self.bar
        y = top + ROW_HEIGHT * self.row
        box = f'x="{left:.1f}" y="{y:.1f}" width="{max(_MIN_BAR_WIDTH, right - left):.1f}" height="{BAR_HEIGHT}"'
        anchor = f'x="{self.label_x:.1f}"'
        if self.label_x + LABEL_CHAR_WIDTH * len(label) < left:  # the font may be narrower, and the label has to reach its bar
            anchor = f'x="{left - _PADDING:.1f}" text-anchor="end"'
        text = f'<text class="label" {anchor} y="{y + 12:.1f}">{escape(label)}</text>' if label else ""
        return f'<g><title>{escape(tooltip)}</title><rect class="{kind}" {box} rx="2"/>{text}</g>'


def place_bars(bars: Sequence[LabelledBar], left: float, right: float, max_rows: int) -> list[PlacedBar]:
    """Put each bar into the first row that has room for it and its label, which stays between `left` and `right`.

    If `max_rows` rows have no room for all, the longest bars are placed first. Those that are left share one more row, without
    labels. The result is in the order of `bars`.
    """
    placed = _fill_rows(bars, left, right, max_rows)
    if all(bar.row < max_rows for bar in placed):
        return placed
    longest_first = sorted(range(len(bars)), key=lambda index: bars[index].left - bars[index].right)
    placed = _fill_rows((bars[index] for index in longest_first), left, right, max_rows)
    return [bar for _, bar in sorted(zip(longest_first, placed, strict=True))]


def place_bars_in_order(bars: Sequence[LabelledBar], left: float, right: float, max_rows: int) -> list[PlacedBar]:
    """Put each bar below the one that begins before it.

    More than `max_rows` bars continue at the top, after as few rows as their labels need, but at least half of `max_rows`. If
    no number of rows has room for all labels, they are arranged as in `place_bars`.
    """
    ordered = sorted(bars, key=lambda bar: bar.left)
    min_rows = max_rows if len(bars) <= max_rows else (max_rows + 1) // 2
    for row_count in range(min_rows, max_rows + 1):
        placed = _fill_rows(ordered, left, right, row_count, descends=True)
        if all(bar.row < row_count for bar in placed):
            return placed
    return place_bars(bars, left, right, max_rows)


def _fill_rows(
    bars: Iterable[LabelledBar], left: float, right: float, max_rows: int, *, descends: bool = False
) -> list[PlacedBar]:
    """Place the bars in the given order. With `descends`, the search for a free row begins below the previous bar."""
    max_chars = int((right - left) / LABEL_CHAR_WIDTH) - 1
    rows: list[list[tuple[float, float]]] = [[] for _ in range(max_rows)]  # what is taken in each row
    placed: list[PlacedBar] = []
    for whole in bars:
        bar = whole._replace(label=f"{whole.label[: max_chars - 1]}…") if len(whole.label) > max_chars else whole
        label_x = _place_label(bar, left, right)
        start = min(bar.left, label_x)
        end = max(bar.right, label_x + LABEL_CHAR_WIDTH * len(bar.label) + _PADDING)
        first = placed[-1].row + 1 if descends and placed else 0
        candidates = ((first + step) % max_rows for step in range(max_rows))
        free_rows = (row for row in candidates if all(end <= since or until <= start for since, until in rows[row]))
        row = next(free_rows, max_rows)
        if row == max_rows:
            placed.append(PlacedBar(bar._replace(label=""), row, label_x))
            continue
        # A label beside its bar needs a gap to the next bar, or it could be taken for the label of that one.
        rows[row].append((start - _PADDING * (start < bar.left), end + 3 * _PADDING * (end > bar.right)))
        placed.append(PlacedBar(bar, row, label_x))
    return placed


def _place_label(bar: LabelledBar, left: float, right: float) -> float:
    """Return where a label begins: in its bar if it fits, or else after it, before it, or across it."""
    width = LABEL_CHAR_WIDTH * len(bar.label) + _PADDING
    if bar.left + width <= bar.right:
        return bar.left + _PADDING
    if bar.right + _MIN_BAR_WIDTH + width <= right:
        return max(bar.right, bar.left + _MIN_BAR_WIDTH) + _PADDING
    if bar.left - width >= left:
        return bar.left - width
    return min(bar.left + _PADDING, right - width)
