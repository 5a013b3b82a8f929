"""Medians and spreads of a few repetitions. Pure."""

import statistics
from collections.abc import Callable, Sequence
from typing import NamedTuple


class Spread(NamedTuple):
    """The median of some values, the least and the greatest of them."""

    median: float
    least: float
    most: float


def spread(values: Sequence[float]) -> Spread | None:
    """The spread of the values, or None where there are none."""
    if not values:
        return None
    return Spread(statistics.median(values), min(values), max(values))


def short(value: float | None, digits: int = 3) -> str:
    """A number in so many digits, as people write it: `0.142`, `5.1`, `1,240`, `402 k`, `1.08 M`."""
    if value is None:
        return "–"
    for unit, name in ((1e6, " M"), (1e4, " k")):
        if abs(value) >= unit:
            return _digits(value / (1e6 if name == " M" else 1e3), digits) + name
    return _digits(value, digits)


def format_ratio(ratio: float) -> str:
    """Return a ratio with two significant digits, such as `0.061`, `1.0` or `30`. More would only show noise."""
    rounded = float(f"{ratio:.2g}")
    return f"{rounded:,.0f}" if rounded >= 10 else f"{rounded:#.2g}"


def _digits(value: float, digits: int) -> str:
    if value == 0:
        return "0"
    whole = len(str(int(abs(value)))) if abs(value) >= 1 else 0
    return f"{value:,.{max(0, digits - whole)}f}"


def spread_text(values: Spread | None, show: Callable[[float], str] = short) -> str:
    """`5,120 (4,980–5,300)`; one number where there is no spread."""
    if values is None:
        return "–"
    if values.least == values.most:
        return show(values.median)
    return f"{show(values.median)} ({show(values.least)}–{show(values.most)})"


def table(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """A Markdown table; all columns but the first are numbers."""
    lines = ["| " + " | ".join(columns) + " |", "| --- " + "| ---: " * (len(columns) - 1) + "|"]
    lines += ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in rows]
    return "\n".join(lines)
