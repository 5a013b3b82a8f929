"""The capabilities of a terminal: width, colours and characters. A pipe gets lines without colours, and unwrapped ones
unless COLUMNS says how wide they may be.

Colours say nothing that words and marks do not say too. Cyan, yellow and bold magenta can be told apart by the colour-blind.
"""

from __future__ import annotations

import io
import os
import re
from collections.abc import Iterable
from functools import partial
from typing import TextIO

from rich.color import ColorSystem
from rich.console import Console
from rich.theme import Theme

from node_runtime import platform
from votesync_cli import streams

WHOLE = 100_000  # columns of a pipe: nothing is folded
PIPED = 120  # columns of what would otherwise grow with the width, where nobody says how wide a pipe is
STYLES = {"yes": "cyan", "good": "bold cyan", "late": "yellow", "event": "yellow", "no": "bold magenta", "bad": "bold magenta"}
MARKS = re.compile(r"(?P<yes>[✓◆★▪][\w.]*)|(?P<late>[~○][\w.]*)|(?P<no>✗[\w.-]*)|(?P<event>[■█])")


verbatim_console = partial(Console, theme=Theme(STYLES), highlight=False, markup=False, emoji=False)


def console(stream: TextIO, *, color: bool, plain: bool = False) -> Console:
    """A rich console that prints what it is given as it is, on the terminal's width, on COLUMNS, or on as many as it needs.

    Sentences of `--plain` in a pipe are for programs, and never wrapped.
    """
    if isinstance(stream, io.TextIOWrapper) and stream.errors != streams.JSON:
        stream.reconfigure(errors=streams.SIGNS)
    terminal = stream.isatty()
    color = color and terminal and platform.understands_escapes(stream)
    columns = os.environ.get("COLUMNS", "")
    wide = int(columns) if columns.isdecimal() and not plain else 0
    width = None if terminal else wide or WHOLE
    return verbatim_console(file=stream, width=width, force_terminal=terminal, color_system="standard" if color else None)


def print_lines(paper: Console, lines: Iterable[str]) -> None:
    """Print lines as they are.

    Raises: BrokenPipeError where nobody reads any more.
    """
    paper.file.write("".join(f"{line}\n" for line in lines))
    paper.file.flush()


def painted(paper: Console, line: str, style: str = "") -> str:
    """The line in a style, or with the marks in it coloured."""
    if paper.color_system is None:
        return line
    if style:
        return paper.get_style(style).render(line, color_system=ColorSystem.STANDARD)
    return MARKS.sub(lambda mark: painted(paper, mark[0], str(mark.lastgroup)), line)
