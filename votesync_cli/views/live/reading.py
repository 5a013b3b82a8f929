"""Screens with text to scroll through: an explanation, a log, the space-time diagram."""

from __future__ import annotations

import io
import re
from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from typing import Any, ClassVar

from rich.style import Style as RichStyle
from rich.text import Text
from textual import work
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.content import Content
from textual.geometry import Region, Size
from textual.screen import Screen
from textual.scroll_view import ScrollView
from textual.strip import Strip
from textual.style import Style
from textual.widgets import Static

from votesync_cli.errors import VotesyncError
from votesync_cli.insight.timeline.diagram import Timeline
from votesync_cli.views import page
from votesync_cli.views.live.application import Application
from votesync_cli.views.terminal import MARKS, STYLES, verbatim_console
from votesync_cli.views.timeline import DiagramRow, TextDiagram


def coloured(line: str, marks: re.Pattern[str] = MARKS) -> Text:
    """A line with its marks in the style that their group names."""
    text = Text.from_ansi(line, no_wrap=True) if "\x1b" in line else Text(line, no_wrap=True)
    for mark in marks.finditer(text.plain):
        text.stylize(STYLES[str(mark.lastgroup)], *mark.span())
    return text


def drawn(result: Any, width: int) -> tuple[Sequence[str], Sequence[DiagramRow]]:
    """Lay out a result on `width` columns: a fixed head, and the lines that scroll."""
    if isinstance(result, Timeline):
        drawing = TextDiagram(result, width)
        return drawing.head, list(drawing.rows())
    paper = verbatim_console(file=io.StringIO(), width=width, force_terminal=True, color_system="standard")
    return [], [DiagramRow(line) for line in page.page_lines(result.page, paper)]


class Keys(Static):
    """The keys of a screen, on as many lines as necessary. They can be clicked."""

    def __init__(self, bindings: Iterable[BindingType], where: str) -> None:
        shown = [binding for binding in bindings if isinstance(binding, Binding) and binding.show]
        parts = (
            Content.assemble((key.key_display or key.key, "reverse"), key.description.replace(" ", "-")).stylize(
                Style.from_meta({"@click": f"{where}.{key.action}"})
            )
            for key in shown
        )
        super().__init__(Content(" ").join(parts))


class Lines(ScrollView, can_focus=True):
    """Scrolls through lines, and renders only the visible ones."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("k", "scroll_up", show=False),
        Binding("j,enter", "scroll_down", show=False),
        Binding("b", "page_up", show=False),
        Binding("space", "page_down", show=False),
        Binding("g", "scroll_home", show=False),
        Binding("G", "scroll_end", show=False),
    ]

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.rows: Sequence[DiagramRow] = ()
        self._style = RichStyle.null()

    def show(self, rows: Sequence[DiagramRow]) -> None:
        """Replace the lines, and keep the relative position."""
        if rows == self.rows:
            return
        share = self.scroll_offset.y / max(1, len(self.rows))
        self.rows = rows
        self.virtual_size = Size(0, len(rows))
        self.scroll_to(y=round(share * len(rows)), animate=False)
        self.refresh()

    def render_line(self, y: int) -> Strip:
        """Render one line of the screen."""
        place = self.scroll_offset.y + y
        return self.fitted(coloured(self.rows[place].line) if place < len(self.rows) else Text())

    def render_lines(self, crop: Region) -> list[Strip]:
        """Render a part of the screen. What its lines have in common is looked up once."""
        self._style = self.rich_style
        return super().render_lines(crop)

    def fitted(self, text: Text, style: str = "") -> Strip:
        """A line of the screen, in this style."""
        whole = self._style + RichStyle.parse(style)
        return (
            Strip(text.render(self.app.console)).crop_extend(0, self.scrollable_content_region.width, whole).apply_style(whole)
        )


class Reading(Screen[None]):
    """Shows the result of a slow function. `log` is the title of a log, which is shown from its end and updated."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("q,escape", "dismiss", "Back", key_display="q")]
    CSS = "Lines { height: 1fr; }"

    def __init__(self, load: Callable[[], Any], log: str = "") -> None:
        super().__init__()
        self._load = load
        self._result: Any = None
        self._log = log

    def compose(self) -> ComposeResult:
        """Head, lines, keys."""
        yield Static("Reading the logs…", id="head", markup=False)
        yield Lines()
        yield Keys(self.BINDINGS, "screen")

    def on_mount(self) -> None:
        """Start to load."""
        self.look()

    @work(thread=True)
    def look(self) -> None:
        """Load the result, then show it."""
        try:
            self._result = self._load()
        except VotesyncError as error:
            self.notify(f"{error.message}\n{error.hint}", severity="error", markup=False)
            self.call_later(self.dismiss)
        else:
            self.call_later(self.lay_out)
            if self._log:
                self.call_later(self.set_timer, 1.0, self.look)

    def on_resize(self) -> None:
        """Fit the result to the new width."""
        if self._result is not None:
            self.lay_out()

    def lay_out(self) -> None:
        """Lay the result out for the width of the screen."""
        if not self.query(Lines):
            return  # the screen is closing
        lines, fixed = self.query_one(Lines), self.query_one("#head", Static)
        at_end = lines.scroll_offset.y >= lines.max_scroll_y
        head, rows = drawn(self._result, self.size.width - 2)  # for the scrollbar
        fixed.update("\n".join(head) or self._log)
        fixed.display = bool(head or self._log)
        lines.show(rows)
        if self._log and at_end:
            lines.scroll_end(animate=False)


class Diagram(Reading):
    """The space-time diagram, with keys to jump between rounds and violations."""

    BINDINGS: ClassVar[list[BindingType]] = [
        *Reading.BINDINGS,
        Binding("n", "jump('next')", "Next"),
        Binding("p", "jump('previous')", "Previous"),
        Binding("v", "jump('violation')", "Violation"),
    ]

    def action_jump(self, where: str) -> None:
        """Scroll to the next or previous round, or to the next violation."""
        lines = self.query_one(Lines)
        top, rows = lines.scroll_offset.y, lines.rows
        after, before = range(top + 1, len(rows)), range(top - 1, -1, -1)
        match where:
            case "next":
                place = next((place for place in after if rows[place].begins), len(rows))
            case "previous":
                place = next((place for place in before if rows[place].begins), 0)
            case _:
                place = next((place for place in chain(after, range(top)) if rows[place].violated), top)
        lines.scroll_to(y=place, animate=False)


class TimelineApp(Application):
    """The app behind `votesync timeline`."""

    def __init__(self, picture: Timeline) -> None:
        super().__init__()
        self._picture = picture

    def on_mount(self) -> None:
        """Show the diagram, and end when it is closed."""
        super().on_mount()
        self.push_screen(Diagram(lambda: self._picture), lambda _: self.exit())
