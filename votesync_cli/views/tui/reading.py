"""Screens with text to scroll through: an explanation, a log, the space-time diagram."""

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
from votesync_cli.views import page
from votesync_cli.views.terminal import STYLES, SYMBOL_PATTERN, verbatim_console
from votesync_cli.views.timeline.diagram import Timeline
from votesync_cli.views.timeline.text import DiagramRow, TextDiagram
from votesync_cli.views.tui.application import Application


def highlight_line(line: str, pattern: re.Pattern[str] = SYMBOL_PATTERN) -> Text:
    """Return a line in which each match of `pattern` has the style that its group is named after."""
    text = Text.from_ansi(line, no_wrap=True) if "\x1b" in line else Text(line, no_wrap=True)
    for match in pattern.finditer(text.plain):
        text.stylize(STYLES[str(match.lastgroup)], *match.span())
    return text


def lay_out_result(result: Any, width: int) -> tuple[Sequence[str], Sequence[DiagramRow]]:
    """Lay out a result on `width` columns: return the fixed header, and the lines that scroll."""
    if isinstance(result, Timeline):
        drawing = TextDiagram(result, width)
        return drawing.header_lines, list(drawing.rows())
    output = verbatim_console(file=io.StringIO(), width=width, force_terminal=True, color_system="standard")
    return [], [DiagramRow(line) for line in page.page_lines(result.page, output)]


class Keys(Static):
    """The keys of a screen, on as many lines as necessary. They can be clicked."""

    def __init__(self, bindings: Iterable[BindingType], namespace: str) -> None:
        parts = []
        for binding in bindings:
            if isinstance(binding, Binding) and binding.show:
                key = binding.key_display or binding.key
                label = Content.assemble((key, "reverse"), binding.description.replace(" ", "-"))
                parts.append(label.stylize(Style.from_meta({"@click": f"{namespace}.{binding.action}"})))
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
        index = self.scroll_offset.y + y
        return self.fit_to_width(highlight_line(self.rows[index].line) if index < len(self.rows) else Text())

    def render_lines(self, crop: Region) -> list[Strip]:
        """Render a part of the screen. The widget's style is looked up only once for all its lines."""
        self._style = self.rich_style
        return super().render_lines(crop)

    def fit_to_width(self, text: Text, style: str = "") -> Strip:
        """Crop or pad a line to the width of the widget, and apply a style to it."""
        line_style = self._style + RichStyle.parse(style)
        strip = Strip(text.render(self.app.console))
        return strip.crop_extend(0, self.scrollable_content_region.width, line_style).apply_style(line_style)


class ResultScreen(Screen[None]):
    """Shows the result of a slow function. `log_title` is the title of a log, which is shown from its end and updated."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("q,escape", "dismiss", "Back", key_display="q")]
    CSS = "Lines { height: 1fr; }"

    def __init__(self, load: Callable[[], Any], log_title: str = "") -> None:
        super().__init__()
        self._load = load
        self._result: Any = None
        self._log = log_title

    def compose(self) -> ComposeResult:
        """Yield the header, the lines and the key bar."""
        yield Static("Reading the logs…", id="head", markup=False)
        yield Lines()
        yield Keys(self.BINDINGS, "screen")

    def on_mount(self) -> None:
        """Start to load."""
        self.load_result()

    @work(thread=True)
    def load_result(self) -> None:
        """Load the result, then show it."""
        try:
            self._result = self._load()
        except VotesyncError as error:
            self.notify(f"{error.message}\n{error.hint}", severity="error", markup=False)
            self.call_later(self.dismiss)
        else:
            self.call_later(self.lay_out)
            if self._log:
                self.call_later(self.set_timer, 1.0, self.load_result)

    def on_resize(self) -> None:
        """Fit the result to the new width."""
        if self._result is not None:
            self.lay_out()

    def lay_out(self) -> None:
        """Lay the result out for the width of the screen."""
        if not self.query(Lines):
            return  # the screen is closing
        lines = self.query_one(Lines)
        header_widget = self.query_one("#head", Static)
        at_end = lines.scroll_offset.y >= lines.max_scroll_y
        header, rows = lay_out_result(self._result, self.size.width - 2)  # for the scrollbar
        header_widget.update("\n".join(header) or self._log)
        header_widget.display = bool(header or self._log)
        lines.show(rows)
        if self._log and at_end:
            lines.scroll_end(animate=False)


class DiagramScreen(ResultScreen):
    """The space-time diagram, with keys to jump between rounds and violations."""

    BINDINGS: ClassVar[list[BindingType]] = [
        *ResultScreen.BINDINGS,
        Binding("n", "jump('next')", "Next"),
        Binding("p", "jump('previous')", "Previous"),
        Binding("v", "jump('violation')", "Violation"),
    ]

    def action_jump(self, destination: str) -> None:
        """Scroll to the next or previous round, or to the next violation."""
        lines = self.query_one(Lines)
        top = lines.scroll_offset.y
        rows = lines.rows
        after = range(top + 1, len(rows))
        before = range(top - 1, -1, -1)
        match destination:
            case "next":
                target = next((index for index in after if rows[index].starts_round), len(rows))
            case "previous":
                target = next((index for index in before if rows[index].starts_round), 0)
            case _:
                target = next((index for index in chain(after, range(top)) if rows[index].is_violation), top)
        lines.scroll_to(y=target, animate=False)


class TimelineApp(Application):
    """The app behind `votesync timeline`."""

    def __init__(self, timeline: Timeline) -> None:
        super().__init__()
        self._timeline = timeline

    def on_mount(self) -> None:
        """Show the diagram, and end when it is closed."""
        super().on_mount()
        self.push_screen(DiagramScreen(lambda: self._timeline), lambda _: self.exit())
