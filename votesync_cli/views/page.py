"""Prints a result to a terminal or a pipe, or as sentences for `--plain`. Tables are drawn by rich."""

import io
import sys
import textwrap
from collections.abc import Iterable, Iterator
from importlib import import_module
from itertools import zip_longest
from typing import Any, Literal, TextIO

from rich.cells import cell_len
from rich.console import Console
from rich.table import Table as RichTable
from rich.text import Text

from votesync_cli.evidence.votelog.text import PRE_CANDIDATE, SPARKLINE_BARS, spell_out_symbols
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.wrapping import wrap_line
from votesync_cli.result import FileContent, PagePart, Quote, Table
from votesync_cli.views.terminal import UNLIMITED_WIDTH, create_console, print_lines

MAX_BAR_WIDTH = 40  # columns of the longest bar
MIN_BAR_WIDTH = 6  # the same on a narrow terminal
MIN_TEXT_WIDTH = 24  # columns that a last column of sentences needs to be readable
CELL_STYLES = {
    **dict.fromkeys(("healthy", "leader", "ok", "PASS", "yes", "decided", "written"), "good"),
    **dict.fromkeys(("unhealthy", "dead", "exited", "unreachable", "recovering", "candidate", "stalled", "replaced"), "bad"),
    **dict.fromkeys(("MISSING", "FAIL", "no", "probably not", PRE_CANDIDATE), "bad"),
    **dict.fromkeys(("-", "absent", "NOT CHECKED", "not tested"), "dim"),
}


def show_result(result: Any, options: GlobalOptions, stream: TextIO | None = None) -> None:
    """Print a result in the requested form. A result with a `view` attribute names the module of `views` that draws it."""
    output = create_console(stream or sys.stdout, color=options.color, plain=options.plain)
    view = import_module(f"votesync_cli.views.{result.view}") if hasattr(result, "view") else None
    if options.plain and view:
        print_lines(output, (part for line in view.spoken(result) for part in wrap_line(line, output.width)))
    elif options.plain:
        for part in result.page:
            width = UNLIMITED_WIDTH if isinstance(part, FileContent) else output.width
            print_lines(output, (line for sentence in page_in_words([part]) for line in wrap_line(sentence, width)))
    elif view:
        print_lines(output, view.lines(result, output))
    else:
        print_lines(output, page_lines(result.page, output))


def page_lines(page: Iterable[PagePart], output: Console) -> Iterator[str]:
    """Yield the lines of a page, wrapped to the width of the console. Nothing is truncated."""
    for part in page:
        if isinstance(part, str):
            for line in part.split("\n"):
                yield from wrap_line(line, output.width)
        elif isinstance(part, FileContent):
            yield part.text
        elif isinstance(part, Quote):
            yield from _format_quote(part, output.width)
        elif not _fits(part, output.width):
            yield from _stack_rows(part, output.width)
        else:
            with output.capture() as capture:
                output.print(build_rich_table(part, output.width))
            yield from (line.rstrip() for line in capture.get().splitlines())


def render_page_text(page: Iterable[PagePart], width: int = UNLIMITED_WIDTH) -> str:
    """Return a page as text without colours, as for a pipe or a file. By default, no line is wrapped."""
    return "".join(f"{line}\n" for line in page_lines(page, Console(file=io.StringIO(), width=width, color_system=None)))


def _column_widths(table: Table) -> list[int]:
    return [max(map(cell_len, column)) for column in zip(table.columns, *table.rows, strict=True)]


def _fits(table: Table, width: int) -> bool:
    *fixed, last = _column_widths(table)
    gaps = 2 * len(fixed)
    return sum(fixed) + gaps + min(last, MIN_TEXT_WIDTH) <= width


def build_rich_table(table: Table, width: int) -> RichTable:
    """Build a rich table with one line per row, in which only the last column wraps. Bars come after the numbers."""
    rich_table = RichTable(box=None, padding=(0, 2, 0, 0), pad_edge=False, show_header=any(table.columns), header_style="bold")
    bar_column = sum(1 for name in table.columns if name in table.right)
    for number, name in enumerate(table.columns, 1):
        justify: Literal["right", "left"] = "right" if name in table.right else "left"
        rich_table.add_column(name.upper(), justify=justify, no_wrap=number < len(table.columns))
        if table.bars and number == bar_column:
            rich_table.add_column(no_wrap=True)
    free_width = width - sum(_column_widths(table)) - 2 * len(table.columns)
    bar_width = max(MIN_BAR_WIDTH, min(MAX_BAR_WIDTH, free_width))
    for row, share in zip_longest(table.rows, table.bars):
        cells = [Text(cell, CELL_STYLES.get(cell.partition(" (")[0], "")) for cell in row]
        if share is not None:
            cells.insert(bar_column, Text("█" * round(share * bar_width), "yes"))
        rich_table.add_row(*cells)
    return rich_table


def _stack_rows(table: Table, width: int) -> Iterator[str]:
    """Yield one paragraph per row, with the name of the column before each cell; empty cells are omitted."""
    labels = [name.upper().replace(" ", "\xa0") for name in table.columns]  # no-break spaces keep a label with its cell
    for row in table.rows:
        cells = zip(labels, row, strict=True)
        labelled = "  ".join(f"{name}\xa0{cell}" for name, cell in cells if cell not in {"", "-"})
        yield from (line.replace("\xa0", " ") for line in wrap_line(labelled, width, "  "))


def _format_quote(quote: Quote, width: int) -> Iterator[str]:
    """Yield each line after its label and a bar. Trailing blanks are kept because they may be the error."""
    label_width = max((len(label) for label, _ in quote.lines), default=0)
    for label, line in quote.lines:
        labelled = f"  {label:>{label_width}} | {line}"
        if len(labelled) <= width:
            yield labelled
        else:
            yield from textwrap.wrap(labelled, width, subsequent_indent=f"  {'':{label_width}} | ")


def page_in_words(page: Iterable[PagePart]) -> Iterator[str]:
    """Yield the page for `--plain`: one fact per line, without symbols. Quotes are unchanged."""
    for part in page:
        if isinstance(part, Table):
            yield from (row_in_words(part.columns, row) for row in part.rows)
        elif isinstance(part, FileContent):
            yield part.text
        elif isinstance(part, Quote):
            yield from (f"{label}: {line}" for label, line in part.lines)
        else:
            yield from (spell_out_symbols(line.strip(SPARKLINE_BARS + " ")) for line in part.split("\n") if line.strip())


def row_in_words(columns: tuple[str, ...], row: tuple[str, ...]) -> str:
    """Format a row as `node 0: role leader; term 3`: each cell after the name of its column, without empty cells."""
    labelled = [f"{name} {cell}".strip() for name, cell in zip(columns, row, strict=True) if cell not in {"", "-"}]
    subject = "".join(labelled[:1])
    facts = "; ".join(labelled[1:])
    return spell_out_symbols(": ".join(filter(None, [subject, facts])))
