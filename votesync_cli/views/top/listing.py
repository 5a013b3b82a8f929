"""A list of lines with a cursor. It redraws only the lines that change: Textual's own table takes three times as long."""

import re
from collections.abc import Sequence
from typing import ClassVar

from rich.text import Text
from textual import events
from textual.binding import Binding, BindingType
from textual.geometry import Region, Size
from textual.message import Message
from textual.strip import Strip

from votesync_cli.views.terminal import SYMBOL_PATTERN
from votesync_cli.views.timeline.text import DiagramRow
from votesync_cli.views.tui.reading import Lines, highlight_line


class Listing(Lines):
    """Lines below a fixed header. The keys that scroll move the cursor."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("enter", "choose", show=False)]
    highlight_pattern: ClassVar[re.Pattern[str]] = SYMBOL_PATTERN  # coloured in the lines

    class Chosen(Message):
        """Enter was pressed, or the line under the cursor was clicked."""

        def __init__(self, listing: Listing) -> None:
            super().__init__()
            self.listing = listing

    def __init__(self) -> None:
        super().__init__()
        self.header: Sequence[str] = ()
        self.cursor = 0

    def set_lines(self, header: Sequence[str], lines: Sequence[str]) -> None:
        """Replace the header and the lines, and keep the cursor on its line number."""
        before = self._visible_lines()
        self.header = header
        self.rows = [DiagramRow(line) for line in lines]
        self.virtual_size = Size(0, len(header) + len(lines))
        self.move_cursor(self.cursor)
        for y, (old, new) in enumerate(zip(before, self._visible_lines(), strict=True)):
            if old != new:
                self.refresh(Region(0, y, self.size.width, 1))

    def move_cursor(self, row: int) -> None:
        """Move the cursor to this line, or to the nearest one, and scroll there."""
        before = self.cursor
        self.cursor = max(0, min(row, len(self.rows) - 1))
        if self.cursor != before:
            self._redraw(before)
            self._redraw(self.cursor)
        top = max(min(self.scroll_offset.y, self.cursor), self.cursor - self._page_height + 1)
        if top != self.scroll_offset.y and self._page_height > 0:
            self.scroll_to(y=top, animate=False, force=True)  # also before the scrollbar appears

    def render_line(self, y: int) -> Strip:
        """Render one line of the screen."""
        if y < len(self.header):
            return self.fit_to_width(Text(self.header[y], no_wrap=True), "bold")
        index = self.scroll_offset.y + y - len(self.header)
        if index >= len(self.rows):
            return self.fit_to_width(Text())
        cursor_style = "reverse" if self.has_focus else "bold"
        return self.fit_to_width(
            highlight_line(self.rows[index].line, self.highlight_pattern), cursor_style if index == self.cursor else ""
        )

    @property
    def _page_height(self) -> int:
        """How many lines are visible below the header."""
        return self.scrollable_content_region.height - len(self.header)

    def _visible_lines(self) -> list[str]:
        """Return the lines of the screen."""
        top = self.scroll_offset.y
        height = self.size.height
        shown = [*self.header, *(row.line for row in self.rows[top : top + height])][:height]
        return shown + [""] * (height - len(shown))

    def _redraw(self, row: int) -> None:
        """Draw a line again."""
        self.refresh(Region(0, row + len(self.header) - self.scroll_offset.y, self.size.width, 1))

    # --- keys and the mouse ---

    def action_scroll_up(self) -> None:
        """Move up."""
        self.move_cursor(self.cursor - 1)

    def action_scroll_down(self) -> None:
        """Move down."""
        self.move_cursor(self.cursor + 1)

    def action_page_up(self) -> None:
        """Move up by one page."""
        self.move_cursor(self.cursor - self._page_height)

    def action_page_down(self) -> None:
        """Move down by one page."""
        self.move_cursor(self.cursor + self._page_height)

    def action_scroll_home(self) -> None:
        """Move to the first line."""
        self.move_cursor(0)

    def action_scroll_end(self) -> None:
        """Move to the last line."""
        self.move_cursor(len(self.rows) - 1)

    def action_choose(self) -> None:
        """Post a `Chosen` message for the line under the cursor."""
        if self.rows:
            self.post_message(self.Chosen(self))

    def on_click(self, event: events.Click) -> None:
        """Move the cursor to the clicked line. If it is already there, choose the line."""
        row = self.scroll_offset.y + event.y - len(self.header)
        if event.y < len(self.header) or row >= len(self.rows):
            return
        if row == self.cursor:
            self.action_choose()
        self.move_cursor(row)

    def on_resize(self) -> None:
        """Keep the cursor in view."""
        self.move_cursor(self.cursor)

    def on_focus(self) -> None:
        """Show the cursor."""
        self._redraw(self.cursor)

    def on_blur(self) -> None:
        """Redraw the cursor as inactive."""
        self._redraw(self.cursor)
