"""Adapts output to the width, colours and characters of a terminal.

A pipe gets no colours unless FORCE_COLOR is set, and no wrapped lines unless COLUMNS is set. Colours only repeat what words
and symbols already say. Cyan, yellow and bold magenta were chosen because colour-blind people can tell them apart.
"""

import contextlib
import io
import os
import re
import signal
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TextIO

from rich.color import ColorSystem
from rich.console import Console
from rich.live import Live
from rich.theme import Theme

from votesync_cli.output import streams
from votesync_cli.output.escapes import escape_codes
from votesync_cli.support import system
from votesync_cli.support.debug_log import suppress_and_log

UNLIMITED_WIDTH = 100_000  # for a pipe, so that no line is wrapped
PIPE_TABLE_WIDTH = 120  # for tables that would fill any width, in a pipe without COLUMNS
STYLES = {"yes": "cyan", "good": "bold cyan", "late": "yellow", "event": "yellow", "no": "bold magenta", "bad": "bold magenta"}
SYMBOL_PATTERN = re.compile(r"(?P<yes>[✓◆★▪][\w.]*)|(?P<late>[~○][\w.]*)|(?P<no>✗[\w.-]*)|(?P<event>[■█])")
SHOW_CURSOR = "\x1b[?25h"


verbatim_console = partial(Console, theme=Theme(STYLES), highlight=False, markup=False, emoji=False)


def create_console(stream: TextIO, *, color: bool, plain: bool = False) -> Console:
    """Return a rich console without markup. Its width is that of the terminal, or COLUMNS, or unlimited.

    Sentences of `--plain` in a pipe are for programs, and never wrapped.
    """
    if isinstance(stream, io.TextIOWrapper) and stream.errors != streams.JSON_ERRORS:
        stream.reconfigure(errors=streams.ASCII_ERRORS)
    is_terminal = stream.isatty()
    is_color_forced = os.environ.get("FORCE_COLOR", "") not in {"", "0"}
    color = color and (system.enable_ansi_escapes(stream) if is_terminal else is_color_forced)
    columns = os.environ.get("COLUMNS", "")
    if is_terminal:
        width = None  # rich measures it
    elif columns.isdecimal() and not plain:
        width = int(columns) or UNLIMITED_WIDTH
    else:
        width = UNLIMITED_WIDTH
    return verbatim_console(file=stream, width=width, force_terminal=is_terminal, color_system="standard" if color else None)


def measure_table_width(output: Console) -> int:
    """Return the width for a table that would fill any."""
    return PIPE_TABLE_WIDTH if output.width == UNLIMITED_WIDTH else output.width


def print_lines(output: Console, lines: Iterable[str]) -> None:
    """Print lines. A pipe gets them as they are, and a terminal no control code but colours: they may quote any program."""
    if output.is_terminal:
        lines = (escape_codes(line, has_colors=output.color_system is not None) for line in lines)
    output.file.write("".join(f"{line}\n" for line in lines))
    output.file.flush()


def colorize(output: Console, line: str, style: str = "") -> str:
    """Return the line in a style. Without a style, colour only the symbols in it."""
    if output.color_system is None:
        return line
    if style:
        return output.get_style(style).render(line, color_system=ColorSystem.STANDARD)
    return SYMBOL_PATTERN.sub(lambda match: colorize(output, match[0], str(match.lastgroup)), line)


def is_in_background() -> bool:
    """Return whether the shell runs this command in the background, so that the last line is the shell's prompt."""
    with suppress_and_log(OSError):  # not the terminal that controls this process
        return sys.platform != "win32" and os.tcgetpgrp(sys.stdout.fileno()) != os.getpgrp()
    return False


@contextlib.contextmanager
def restore_on_signals(stream: TextIO, leave: Callable[[], str]) -> Iterator[None]:
    """Inside the block, write `leave()` to the terminal before a signal ends or suspends the process.

    Such a signal runs no `finally` clause, unlike Ctrl-C. Signals that are ignored or handled already are left alone.
    """

    def on_signal(number: int, _: object) -> None:
        with suppress_and_log(OSError):  # the terminal is gone
            os.write(stream.fileno(), leave().encode())  # the signal may have interrupted `stream.write`
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)
        signal.signal(number, on_signal)  # after Ctrl-Z and `fg`

    numbers = [getattr(signal, name) for name in ("SIGTERM", "SIGHUP", "SIGQUIT", "SIGTSTP") if hasattr(signal, name)]
    is_main_thread = threading.current_thread() is threading.main_thread()  # no other may set handlers
    handled = [number for number in numbers if is_main_thread and signal.getsignal(number) is signal.SIG_DFL]
    for number in handled:
        signal.signal(number, on_signal)
    try:
        yield
    finally:
        for number in handled:
            signal.signal(number, signal.SIG_DFL)


def leave_display(live: Live) -> str:
    """Return the text that moves the cursor below a live display and shows it. If the display continues, it does so there."""
    if not live.is_started:
        return ""
    if render := getattr(live, "_live_render", None):  # it has no public name
        render._shape = None  # or it would erase as many lines as it had, whatever the shell has printed meanwhile
    return f"\n{SHOW_CURSOR}"
