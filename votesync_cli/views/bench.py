"""The live table of `bench` on stderr, which is removed at the end."""

from __future__ import annotations

import contextlib
import sys
import time

from rich.console import Group
from rich.live import Live
from rich.text import Text

from votesync_cli.insight.bench import FileMeter
from votesync_cli.project.services import ComposeProject
from votesync_cli.views.page import grid
from votesync_cli.views.terminal import console
from votesync_cli.votes.text import sparkline

PIECE = 4 * 1024 * 1024  # bytes read at once


def live_table(project: ComposeProject, seconds: float, *, color: bool) -> Live:
    """A display that reads what was appended to the shared file twice a second, in a thread of its own."""
    paper, file, meter = console(sys.stderr, color=color), project.output, FileMeter([node.id for node in project.nodes])
    start, began = file.stat().st_size if file.exists() else 0, time.monotonic()

    def draw() -> Group:
        with contextlib.suppress(OSError), file.open("rb") as stream:
            stream.seek(start + meter.size)
            while piece := stream.read(PIECE):
                meter.feed(piece)
        table, sentence = meter.look(time.monotonic() - began)
        return Group(
            grid(table, paper.width), Text(sparkline(meter.rates), "yes"), Text(f"{sentence}  of {seconds:g} s", "dim")
        )

    return Live(
        console=paper, get_renderable=draw, refresh_per_second=2, transient=True, redirect_stdout=False, redirect_stderr=False
    )
