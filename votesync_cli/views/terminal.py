"""Adapts output to the width, colours and characters of a terminal.

A pipe gets lines without colours, which are not wrapped unless COLUMNS is set. Colours only repeat what words and symbols
already say. Cyan, yellow and bold magenta were chosen because colour-blind people can tell them apart.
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

UNLIMITED_WIDTH = 100_000  # for a pipe, so that no line is wrapped
PIPE_TABLE_WIDTH = 120  # for tables that would fill any width, in a pipe without COLUMNS
STYLES = {"yes": "cyan", "good": "bold cyan", "late": "yellow", "event": "yellow", "no": "bold magenta", "bad": "bold magenta"}
SYMBOL_PATTERN = re.compile(r"(?P<yes>[✓◆★▪][\w.]*)|(?P<late>[~○][\w.]*)|(?P<no>✗[\w.-]*)|(?P<event>[■█])")


verbatim_console = partial(Console, theme=Theme(STYLES), highlight=False, markup=False, emoji=False)


def create_console(stream: TextIO, *, color: bool, plain: bool = False) -> Console:
    """Return a rich console without markup. Its width is that of the terminal, or COLUMNS, or unlimited.

    Sentences of `--plain` in a pipe are for programs, and never wrapped.
    """
    if isinstance(stream, io.TextIOWrapper) and stream.errors != streams.JSON_ERRORS:
        stream.reconfigure(errors=streams.ASCII_ERRORS)
    is_terminal = stream.isatty()
    color = color and is_terminal and platform.enable_ansi_escapes(stream)
    columns = os.environ.get("COLUMNS", "")
    if is_terminal:
        width = None  # rich measures it
    elif columns.isdecimal() and not plain:
        width = int(columns) or UNLIMITED_WIDTH
    else:
        width = UNLIMITED_WIDTH
    return verbatim_console(file=stream, width=width, force_terminal=is_terminal, color_system="standard" if color else None)


def print_lines(output: Console, lines: Iterable[str]) -> None:
    """Print lines as they are."""
    output.file.write("".join(f"{line}\n" for line in lines))
    output.file.flush()


def colorize(output: Console, line: str, style: str = "") -> str:
    """Return the line in a style. Without a style, colour only the symbols in it."""
    if output.color_system is None:
        return line
    if style:
        return output.get_style(style).render(line, color_system=ColorSystem.STANDARD)
    return SYMBOL_PATTERN.sub(lambda match: colorize(output, match[0], str(match.lastgroup)), line)
