"""The live table of `bench` on stderr, which is removed at the end."""

import contextlib
import sys
import time
from collections.abc import Iterator

from rich.console import Group
from rich.live import Live
from rich.text import Text

from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.votelog.text import sparkline
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.views.bench.figures import FileMeter
from votesync_cli.views.page import build_rich_table
from votesync_cli.views.terminal import create_console, leave_display, restore_on_signals

CHUNK_BYTES = 4 * 1024 * 1024


@contextlib.contextmanager
def live_table(project: ComposeProject, seconds: float, *, color: bool) -> Iterator[None]:
    """Show a table inside the block. It reads the new part of the shared file twice a second, in a thread of its own."""
    stderr = create_console(sys.stderr, color=color)
    file = project.output
    meter = FileMeter([node.id for node in project.nodes])
    start_offset = file.stat().st_size if file.exists() else 0
    start_time = time.monotonic()

    def draw() -> Group:
        with suppress_and_log(OSError), file.open("rb") as stream:
            stream.seek(start_offset + meter.size)
            while chunk := stream.read(CHUNK_BYTES):
                meter.feed(chunk)
        table, summary = meter.sample(time.monotonic() - start_time)
        rates = Text(sparkline(meter.rates), "yes")
        return Group(build_rich_table(table, stderr.width), rates, Text(f"{summary}  of {seconds:g} s", "dim"))

    live = Live(
        console=stderr, get_renderable=draw, refresh_per_second=2, transient=True, redirect_stdout=False, redirect_stderr=False
    )
    with restore_on_signals(sys.stderr, lambda: leave_display(live)), live:
        yield
