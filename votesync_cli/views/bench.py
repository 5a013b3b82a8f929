"""The live table of `bench` on stderr, which is removed at the end."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator

from rich.console import Group
from rich.live import Live
from rich.text import Text

from votesync_cli.insight.bench import BenchProgress
from votesync_cli.views.page import grid
from votesync_cli.views.terminal import console
from votesync_cli.votes.text import sparkline


@contextlib.contextmanager
def live_table(seconds: float, *, color: bool) -> Iterator[Callable[[BenchProgress], None]]:
    """Returns a function that redraws the table."""
    paper = console(sys.stderr, color=color)
    with Live(console=paper, auto_refresh=False, transient=True, redirect_stdout=False, redirect_stderr=False) as live:

        def show(moment: BenchProgress) -> None:
            caption = Text(f"{moment.sentence()}  of {seconds:g} s", "dim")
            live.update(Group(grid(moment.table(), paper.width), Text(sparkline(moment.rates), "yes"), caption), refresh=True)

        yield show
