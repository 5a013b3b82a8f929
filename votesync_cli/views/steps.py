"""The display of `up`, `down` and `wait` on a terminal: a row for the image, each node and the clients, updated in place."""

import contextlib
import math
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import get_args

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.spinner import Spinner
from rich.table import Table
from rich.text import Text

from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.progress import Phase, ProgressStep, is_progress_on_terminal, redirect_steps
from votesync_cli.support import system
from votesync_cli.views.terminal import create_console, leave_display, restore_on_signals

MAX_NODE_ROWS = 9  # more nodes share one row, as the clients always do
_RESERVED_LINES = 6  # lines of the terminal for the other rows and the prompt
_SUBJECT_WIDTH = 11
_STATE_WIDTH = 23  # enough for most states, so that the times do not jump
_ROW_ORDER = ("file", "image", "links", "node", "client")


@dataclass(slots=True)
class _Entry:
    """The latest step of a file, an image or a service, and when the work on it began and ended."""

    step: ProgressStep
    began: float | None = None
    ended: float | None = None


class StepTable:
    """Collects steps, and draws the latest one of each file, image and service."""

    def __init__(self, console: Console, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._max_node_rows = min(MAX_NODE_ROWS, console.height - _RESERVED_LINES)
        self._spinner = Spinner("line" if console.options.ascii_only else "dots", style="yes")
        self._entries: dict[tuple[str, str], _Entry] = {}
        self._activity = ""
        self._shared_kinds = {"client"}  # all steps of such a kind share one row

    def add(self, step: ProgressStep) -> None:
        """Record a step. One about the whole cluster is shown below the rows, until the next one replaces it."""
        if step.kind == "cluster":
            self._activity = step.state
            return
        entry = self._entries.setdefault((step.kind, step.name), _Entry(step))
        entry.step = step
        if step.phase == "busy" and entry.began is None:
            entry.began = self._clock()
        if step.phase != "done":
            entry.ended = None
        elif entry.ended is None:
            entry.ended = self._clock()

    def finish(self, *, is_brief: bool = False) -> None:
        """Mark everything as done: the command has succeeded. With `is_brief`, the images share a row, and so do the nodes."""
        if is_brief:
            self._shared_kinds |= {"image", "node"}
        self._activity = ""
        for entry in list(self._entries.values()):
            self.add(entry.step._replace(phase="done"))

    def __rich__(self) -> RenderableType:
        table = Table.grid(padding=(0, 2, 0, 0))
        table.add_column(no_wrap=True, min_width=_SUBJECT_WIDTH)
        table.add_column(overflow="ellipsis")  # the names are shortened first, on a narrow terminal
        table.add_column(no_wrap=True, min_width=_STATE_WIDTH)
        table.add_column(no_wrap=True, justify="right")
        for entries in self._group_into_rows():
            title = Text.assemble(self._draw_mark(entries), " ", _describe_subject(entries))
            names = Text(_describe_names(entries), "dim", no_wrap=True, overflow="ellipsis")
            table.add_row(title, names, _describe_state(entries), self._draw_time(entries))
        if not self._activity:
            return table
        return Group(table, Text(f"  {self._activity} …", "dim", no_wrap=True, overflow="ellipsis"))

    def _group_into_rows(self) -> Iterator[list[_Entry]]:
        # A copy, since the display draws in a thread of its own.
        entries = sorted(self._entries.copy().values(), key=_position)
        for kind in _ROW_ORDER:
            of_kind = [entry for entry in entries if entry.step.kind == kind]
            share_a_row = kind in self._shared_kinds or (kind == "node" and len(of_kind) > self._max_node_rows)
            if of_kind and share_a_row:
                yield of_kind
            else:
                yield from ([entry] for entry in of_kind)

    def _draw_mark(self, entries: Sequence[_Entry]) -> Text:
        phases = {entry.step.phase for entry in entries}
        if phases == {"done"}:
            return Text("✓", "good")
        if phases == {"pending"}:
            return Text("·", "dim")
        frame = self._spinner.render(self._clock())
        assert isinstance(frame, Text)  # a spinner without a text of its own
        return frame

    def _draw_time(self, entries: Sequence[_Entry]) -> Text:
        begun = [entry.began for entry in entries if entry.began is not None]
        if not begun:
            return Text()
        ended = max(entry.ended or self._clock() for entry in entries)
        return Text(f"{ended - min(begun):.1f}s", "dim")


def _position(entry: _Entry) -> tuple[float, int, str]:
    """Return a key that sorts services by id. Those that are being removed have none, and follow by name."""
    step = entry.step
    return (math.inf if step.id is None else step.id, len(step.name), step.name)


def _describe_subject(entries: Sequence[_Entry]) -> str:
    step = entries[0].step
    if len(entries) > 1:
        return f"{len(entries)} {step.kind}s"
    if step.kind in {"node", "client"} and step.id is not None:
        return f"{step.kind} {step.id}"
    return step.kind


def _describe_names(entries: Sequence[_Entry]) -> str:
    if len(entries) == 1:
        return entries[0].step.name
    if entries[0].step.kind == "image":
        return ", ".join(entry.step.name for entry in entries)
    return f"{entries[0].step.name} to {entries[-1].step.name}"


def _describe_state(entries: Sequence[_Entry]) -> Text:
    steps = [entry.step for entry in entries]
    counts = Counter(step.state for step in steps)
    if len(counts) > 1 and all(step.phase == "done" for step in steps):
        return Text(", ".join(f"{count} {state}" for state, count in counts.items()))
    step = max(steps, key=lambda step: get_args(Phase).index(step.phase))  # the one that has come furthest
    if len(counts) > 1:
        return Text(f"{counts[step.state]} of {len(steps)} {step.state}")
    text = Text(step.state, "dim" if step.phase == "pending" else "")
    if step.detail and len(entries) == 1:
        text.append(", ")
        text.append(step.detail, "good" if step.detail == "leader" else "")
    return text


@contextlib.contextmanager
def show_steps(options: GlobalOptions, *, is_brief: bool = False, has_rows: bool = True) -> Iterator[None]:
    """Show the steps of the `with` block in place, and other messages above them. Pipes, `--plain` and `--json` get lines.

    The rows stay as a summary. After an error they are erased, since a rollback may have undone what they say.
    `is_brief` is as for `StepTable.finish`. Without `has_rows`, the block reports only its activity, of which nothing stays.
    """
    is_terminal = is_progress_on_terminal() and sys.stdout.isatty() and system.enable_ansi_escapes(sys.stderr)
    if options.json or not options.can_redraw or not is_terminal:
        yield
        return
    console = create_console(sys.stderr, color=options.color)
    console.soft_wrap = True  # messages come wrapped already, and a line break would damage a command in them
    table = StepTable(console)
    live = Live(table, console=console, refresh_per_second=10, transient=True, redirect_stdout=False)

    def add(step: ProgressStep) -> None:
        table.add(step)
        if (step.kind != "cluster" or not has_rows) and console.is_interactive:  # TTY_INTERACTIVE=0 turns the display off
            live.start()  # not earlier: ssh may ask for a passphrase while the engine is connected

    with restore_on_signals(sys.stderr, lambda: leave_display(live)), redirect_steps(add):
        try:
            yield
        finally:
            live.stop()
    if has_rows:
        table.finish(is_brief=is_brief)
        console.print(table)
