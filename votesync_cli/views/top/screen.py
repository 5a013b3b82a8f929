"""`votesync top` on a terminal: the state of the cluster, and keys that act on it.

The app draws snapshots and runs commands. It knows nothing of engines and logs. Everything slow runs in threads.
"""

import re
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, ClassVar

from textual import events, work
from textual.app import ComposeResult, SystemCommand
from textual.binding import Binding, BindingType
from textual.notifications import SeverityLevel
from textual.screen import Screen
from textual.widgets import Static
from textual.worker import get_current_worker

from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.votelog.rounds import RoundView
from votesync_cli.output.wrapping import wrap_line
from votesync_cli.result import CommandResult, Table
from votesync_cli.views import page
from votesync_cli.views.page import CELL_STYLES
from votesync_cli.views.rounds import DenseTable
from votesync_cli.views.timeline.text import DiagramRow
from votesync_cli.views.top import text as top
from votesync_cli.views.top.layout import divide_height
from votesync_cli.views.top.listing import Listing
from votesync_cli.views.top.snapshot import ClusterSnapshot
from votesync_cli.views.top.watch import ClusterControls
from votesync_cli.views.tui.application import Application
from votesync_cli.views.tui.reading import DiagramScreen, Keys, Lines, ResultScreen

# Columns of the table of nodes and their widths. On narrow terminals, the last ones are left out.
NODE_COLUMNS = {"node": 5, "role": 14, "no link": 9, "term": 5, "round": 7, "written": 9, "lag": 5, "vote": 12}
STATE_COLUMNS = {"node": 5, "state": 14}  # for nodes that report no details
NUMBER_COLUMNS = frozenset({"term", "round", "written", "lag"})
TIMELINE_ROUNDS = 20
NAVIGATION_KEYS = (
    ("tab", "Switch between nodes, rounds and events"),
    ("↑ ↓ j k", "Move the cursor"),
    ("space", "Select a node, or deselect it. Without a selection, keys act on the node under the cursor"),
    ("enter", "Show the log of a node, or explain a round"),
    ("^p", "Search all actions"),
)


def _style_pattern(style: str) -> str:
    """Return a regular expression, in a group named `style`, for the whole words that have this style."""
    words = "|".join(word for word, word_style in CELL_STYLES.items() if word_style == style)
    return rf"(?P<{style}>(?<!\S)(?:{words})(?!\S))"


STATUS_WORD_PATTERN = re.compile(f"{_style_pattern('good')}|{_style_pattern('bad')}")


def _format_cell(column: str, text: str, column_width: int) -> str:
    """Return a cell of the table of nodes, with numbers aligned right."""
    width = column_width - 1
    shown = text if len(text) <= width else f"{text[: width - 1]}…"
    return f"{shown:>{width}} " if column in NUMBER_COLUMNS else f"{shown:<{width}} "


class Nodes(Listing):
    """The table of nodes. Commands act on the selected nodes, or on the one under the cursor."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("space", "mark", "Mark")]
    highlight_pattern = STATUS_WORD_PATTERN

    def __init__(self) -> None:
        super().__init__()
        self.selected: set[int] = set()
        self.snapshot: ClusterSnapshot | None = None

    @property
    def targets(self) -> list[int]:
        """The nodes that commands act on."""
        if self.selected:
            return sorted(self.selected)
        if self.snapshot is None:
            return []
        return [self.snapshot.nodes[self.cursor].node]

    def draw(self, snapshot: ClusterSnapshot) -> None:
        """Show the nodes."""
        self.snapshot = snapshot
        self.selected &= {node.node for node in snapshot.nodes}
        widths = dict(NODE_COLUMNS if snapshot.has_details else STATE_COLUMNS)
        widths["node"] = max([widths["node"], *(len(name) + 2 for name in snapshot.names.services.values())])
        while sum(widths.values()) > self.size.width and len(widths) > 3:
            widths.popitem()
        rows = []
        for node in snapshot.nodes:
            mark = "●" if node.node in self.selected else " "
            rows.append(top.node_cells(snapshot, node) | {"node": mark + snapshot.names.label(node.node)})
        if "no link" in widths:  # it may use what the other columns leave free
            missing = max((len(row["no link"]) + 1 for row in rows), default=0) - widths["no link"]
            widths["no link"] += max(0, min(missing, self.size.width - sum(widths.values())))
        heading = {name: name.upper() for name in widths}
        lines = ["".join(_format_cell(name, row[name], width) for name, width in widths.items()) for row in (heading, *rows)]
        self.set_lines(lines[:1], lines[1:])

    def action_mark(self) -> None:
        """Select the node under the cursor, or deselect it."""
        if self.snapshot is not None:
            self.selected ^= {self.snapshot.nodes[self.cursor].node}
            self.draw(self.snapshot)


class Rounds(Listing):
    """The latest rounds, newest last. It does not scroll while the cursor is on an earlier one."""

    def __init__(self) -> None:
        super().__init__()
        self._table = DenseTable(())
        self._lines: dict[int, str] = {}  # by the identity of a view
        self.views: Sequence[RoundView] = ()

    def draw(self, snapshot: ClusterSnapshot) -> None:
        """Show the rounds."""
        width = self.size.width - 2  # for the scrollbar
        nodes = [node.node for node in snapshot.nodes]
        if (self._table.width, self._table.nodes) != (width, nodes):
            self._table = DenseTable(nodes, width)
            self._lines.clear()
        elif self.cursor < len(self.views) - 1:
            return
        self._lines = {id(view): self._lines.get(id(view)) or self._table.row(view)[0][0] for view in snapshot.rounds}
        self.views = snapshot.rounds
        self.set_lines([line[:width] for line in self._table.header()], list(self._lines.values()))
        self.action_scroll_end()


class TopApp(Application):
    """The main screen, from which others open."""

    CSS = (
        Application.CSS
        + """
    #headline { height: auto; }
    #troubles { height: auto; }
    Nodes, Rounds, #events { height: 1; }
    """
    )
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("ctrl+k", "act('kill')", "Kill", key_display="^k", tooltip="Kill the selected nodes, as a crash would"),
        Binding("s", "act('stop')", "Stop", tooltip="Stop the selected nodes gracefully"),
        Binding("S", "act('start')", "Start", key_display="S", tooltip="Start the selected nodes"),
        Binding("r", "act('restart')", "Restart", tooltip="Restart the selected nodes"),
        Binding("p", "act('pause')", "Pause", tooltip="Suspend the selected nodes"),
        Binding("u", "act('unpause')", "Unpause", tooltip="Resume the selected nodes"),
        Binding("c", "act('cut')", "Cut", tooltip="Cut the link between two selected nodes, or all links of one"),
        Binding("P", "act('partition')", "Partition", key_display="P", tooltip="Isolate the selected nodes from all others"),
        Binding("h", "act('heal')", "Heal", tooltip="Heal all faults"),
        Binding("m", "act('more')", "More", tooltip="Let the clients send their messages once more"),
        Binding("t", "timeline", "Timeline", tooltip="Draw the latest rounds"),
        Binding("question_mark", "help", "Help", key_display="?", tooltip="List all keys"),
        Binding("q", "quit", "Quit", tooltip="Quit; the cluster keeps running"),
        Binding("ctrl+c", "interrupt", show=False, priority=True),
        Binding("ctrl+z", "suspend_process", show=False),
    ]

    def __init__(self, cluster: ClusterControls) -> None:
        super().__init__()
        self._cluster = cluster
        self.snapshot: ClusterSnapshot | None = None

    def compose(self) -> ComposeResult:
        """Yield the summary, the nodes, the problems, the rounds, the events and the key bar."""
        yield Static("Asking the nodes…", id="headline", markup=False)
        yield Nodes()
        yield Static(id="troubles", markup=False)
        yield Rounds()
        yield Lines(id="events")
        yield Keys(self.BINDINGS, "app")

    def on_mount(self) -> None:
        """Start to follow the cluster, and to show what commands print."""
        super().on_mount()
        self.begin_capture_print(self)
        self._follow()

    # --- the cluster ---

    @work(thread=True)
    def _follow(self) -> None:
        worker = get_current_worker()
        for snapshot in self._cluster.snapshots(lambda: worker.is_cancelled):
            self.call_later(self.show, snapshot)

    def show(self, snapshot: ClusterSnapshot) -> None:
        """Update the screen."""
        if len(self.query("#headline, Nodes, #troubles, Rounds, #events, Keys")) < 6:
            return  # the app is closing, and some of its parts are gone already
        self.snapshot = snapshot
        width, height = self.size
        headline = [part for line in top.headline_lines(snapshot) for part in wrap_line(line, width)]
        free_lines = height - len(headline) - self.query_one(Keys).outer_size.height
        problems = top.fit_problem_lines(snapshot, width, height)
        heights = divide_height(free_lines, len(snapshot.nodes) + 1, len(problems), has_rounds=snapshot.has_details)
        for selector, line_count in ("Nodes", heights.nodes), ("Rounds", heights.rounds), ("#events", heights.events):
            styles = self.query_one(selector).styles
            styles.height = line_count
            styles.margin = (heights.margin, 0, 0, 0)
        self._set_text("#headline", headline)
        self._set_text("#troubles", top.fit_problem_lines(snapshot, width, heights.problems))
        self.query_one(Nodes).draw(snapshot)
        self.query_one(Rounds).display = snapshot.has_details
        self.query_one(Rounds).draw(snapshot)
        self.query_one("#events", Lines).show([DiagramRow(line) for line in top.event_lines(snapshot, None)])

    def _set_text(self, selector: str, lines: Sequence[str]) -> None:
        """Replace a text. The whole screen is laid out again only if its number of lines may have changed."""
        widget = self.query_one(selector, Static)
        text = "\n".join(lines)
        if widget.content != text:
            has_same_height = len(lines) == widget.size.height and max(map(len, lines)) <= widget.size.width
            widget.update(text, layout=not has_same_height)
        widget.display = bool(text)

    def on_resize(self) -> None:
        """Fit the tables to the new width."""
        if self.snapshot is not None:
            self.call_after_refresh(self.show, self.snapshot)

    # --- keys ---

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool:
        """Allow the keys that act on nodes only while the table of nodes is visible."""
        return len(self.screen_stack) == 1 or action not in {"act", "timeline", "help"}

    def action_act(self, command: str) -> None:
        """Run a command on the selected nodes."""
        self._act(command, self.query_one(Nodes).targets)

    @work(thread=True)
    def _act(self, command: str, nodes: Sequence[int]) -> None:
        try:
            for result in self._cluster.act(command, nodes):
                self.show_notification("\n".join(page.page_in_words(result.page)))
        except VotesyncError as error:
            self.show_notification(f"{error.message}\n{error.hint}".strip(), severity="error")

    def show_notification(self, text: str, severity: SeverityLevel = "information") -> None:
        """Show a notification."""
        self.notify(text, severity=severity, markup=False)

    def on_print(self, event: events.Print) -> None:
        """Show what a command prints to stderr."""
        if event.text.strip():
            self.show_notification(event.text.strip(), severity="warning")

    def on_listing_chosen(self, event: Listing.Chosen) -> None:
        """Show the log of a node, or explain a round."""
        if isinstance(event.listing, Rounds):
            view = event.listing.views[event.listing.cursor]
            self.push_screen(ResultScreen(lambda: self._cluster.explain(view)))
        elif self.snapshot is not None:
            node = self.snapshot.nodes[event.listing.cursor].node
            self.push_screen(ResultScreen(lambda: self._cluster.log(node), f"Log of {self.snapshot.names.name(node)}"))

    def action_timeline(self) -> None:
        """Draw the latest rounds."""
        if views := self.query_one(Rounds).views[-TIMELINE_ROUNDS:]:
            self.push_screen(DiagramScreen(lambda: self._cluster.timeline(views[0])))

    def action_help(self) -> None:
        """List all keys."""
        shown = [binding for binding in self.BINDINGS if isinstance(binding, Binding) and binding.show]
        keys = [(binding.key_display or binding.key, binding.tooltip) for binding in shown]
        self.push_screen(ResultScreen(lambda: CommandResult([Table(("key", ""), (*NAVIGATION_KEYS, *keys))], ())))

    def get_system_commands(self, screen: Screen[Any]) -> Iterable[SystemCommand]:
        """Return the actions in the command palette."""
        for binding in self.BINDINGS:
            if isinstance(binding, Binding) and binding.show:
                yield SystemCommand(binding.description, binding.tooltip, partial(self.run_action, binding.action))
