"""Prints a result to a terminal or a pipe, or in the words of `--plain`; rich draws the tables."""

from __future__ import annotations

import io
import sys
import textwrap
from collections.abc import Iterable, Iterator
from importlib import import_module
from itertools import zip_longest
from typing import Any, Literal, TextIO

from rich.console import Console
from rich.table import Table as Grid
from rich.text import Text

from votesync_cli.common import Common
from votesync_cli.result import File, Part, Quote, Table
from votesync_cli.views.terminal import WHOLE, console, print_lines
from votesync_cli.votes.text import BARS, spelled_out

BAR, LEAST_BAR = 40, 6  # columns of the longest bar, and where there is little room
LEAST_TEXT = 24  # columns that a last column of sentences needs to be readable
STYLE_OF = {
    **dict.fromkeys(("healthy", "leader", "ok", "PASS", "decided", "written"), "good"),
    **dict.fromkeys(("unhealthy", "dead", "exited", "unreachable", "recovering", "candidate", "stalled", "replaced"), "bad"),
    **dict.fromkeys(("MISSING", "FAIL"), "bad"),
    **dict.fromkeys(("-", "absent", "NOT CHECKED"), "dim"),
}


def show_result(result: Any, look: Common, stream: TextIO | None = None) -> None:
    """Print a result in the requested form. A diagram names the module of `views` that draws it.

    Raises: BrokenPipeError where nobody reads any more.
    """
    paper = console(stream or sys.stdout, color=look.color, plain=look.plain)
    view = import_module(f"votesync_cli.views.{result.view}") if hasattr(result, "view") else None
    if look.plain:
        sentences = view.spoken(result) if view else words(result.page)
        print_lines(paper, (part for line in sentences for part in folded(line, paper.width)))
    else:
        print_lines(paper, view.lines(result, paper) if view else page_lines(result.page, paper))


def page_lines(page: Iterable[Part], paper: Console) -> Iterator[str]:
    """The page in the available width; nothing is truncated."""
    for part in page:
        if isinstance(part, str):
            for line in part.split("\n"):
                yield from folded(line, paper.width)
        elif isinstance(part, File):
            yield part.text
        elif isinstance(part, Quote):
            yield from _quoted(part, paper.width)
        elif not _fits(part, paper.width):
            yield from _stacked(part, paper.width)
        else:
            with paper.capture() as drawn:
                paper.print(grid(part, paper.width))
            yield from (line.rstrip() for line in drawn.get().splitlines())


def text(page: Iterable[Part], width: int = WHOLE) -> str:
    """The page without colours, as in a pipe or a file: each line is as long as it needs to be."""
    return "".join(f"{line}\n" for line in page_lines(page, Console(file=io.StringIO(), width=width, color_system=None)))


def folded(line: str, width: int, indent: str = "") -> list[str]:
    """Wrap a sentence; words, including paths, are never broken."""
    if len(line) <= width:
        return [line]
    lead = indent or line[: len(line) - len(line.lstrip())]
    return textwrap.wrap(line, width, subsequent_indent=lead, break_long_words=False, break_on_hyphens=False)


def _widths(table: Table) -> list[int]:
    return [max(map(len, column)) for column in zip(table.columns, *table.rows, strict=True)]


def _fits(table: Table, width: int) -> bool:
    *firm, last = _widths(table)
    return sum(firm) + 2 * len(firm) + min(last, LEAST_TEXT) <= width


def grid(table: Table, width: int) -> Grid:
    """One line per row; only the last column wraps. Bars come after the numbers."""
    drawn = Grid(box=None, padding=(0, 2, 0, 0), pad_edge=False, show_header=any(table.columns), header_style="bold")
    place = sum(name in table.right for name in table.columns)
    for number, name in enumerate(table.columns, 1):
        justify: Literal["right", "left"] = "right" if name in table.right else "left"
        drawn.add_column(name.upper(), justify=justify, no_wrap=number < len(table.columns))
        if table.bars and number == place:
            drawn.add_column(no_wrap=True)
    room = max(LEAST_BAR, min(BAR, width - sum(_widths(table)) - 2 * len(table.columns)))
    for row, share in zip_longest(table.rows, table.bars):
        cells = [Text(cell, STYLE_OF.get(cell.partition(" (")[0], "")) for cell in row]
        if share is not None:
            cells.insert(place, Text("█" * round(share * room), "yes"))
        drawn.add_row(*cells)
    return drawn


def _stacked(table: Table, width: int) -> Iterator[str]:
    """One paragraph per row, with the name of the column before each cell; empty cells are omitted."""
    for row in table.rows:
        cells = zip((name.upper().replace(" ", "\xa0") for name in table.columns), row, strict=True)
        labelled = "  ".join(f"{name}\xa0{cell}" for name, cell in cells if cell not in {"", "-"})
        yield from (line.replace("\xa0", " ") for line in folded(labelled, width, "  "))


def _quoted(quote: Quote, width: int) -> Iterator[str]:
    """Each line after its place and a bar. Trailing blanks are kept because they may be the error."""
    room = max((len(place) for place, _ in quote.lines), default=0)
    for place, line in quote.lines:
        whole = f"  {place:>{room}} | {line}"
        yield from [whole] if len(whole) <= width else textwrap.wrap(whole, width, subsequent_indent=f"  {'':{room}} | ")


def words(page: Iterable[Part]) -> Iterator[str]:
    """The page for `--plain`: one fact per line, without symbols. Quotes are unchanged."""
    for part in page:
        if isinstance(part, Table):
            yield from (row_in_words(part.columns, row) for row in part.rows)
        elif isinstance(part, File):
            yield part.text
        elif isinstance(part, Quote):
            yield from (f"{place}: {line}" for place, line in part.lines)
        else:
            yield from (spelled_out(line.strip(BARS + " ")) for line in part.split("\n") if line.strip())


def row_in_words(columns: tuple[str, ...], row: tuple[str, ...]) -> str:
    """`node 0: role leader; term 3`: each cell after the name of its column; empty cells are omitted."""
    labelled = [f"{name} {cell}".strip() for name, cell in zip(columns, row, strict=True) if cell not in {"", "-"}]
    return spelled_out(": ".join(filter(None, ["".join(labelled[:1]), "; ".join(labelled[1:])])))
