"""Prints what `tail` shows: the table with the messages, one dense line for each round, or sentences."""

import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from datetime import tzinfo
from itertools import groupby

from rich.console import Console

from node_runtime.protocol.sentences import ROUND_EXPLANATION, describe_empty_rounds
from votesync_cli.evidence.votelog.events import ClusterEvent
from votesync_cli.evidence.votelog.rounds import RoundView, StreamItem
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.evidence.votelog.voters import VoterHistory
from votesync_cli.output.wrapping import wrap_line
from votesync_cli.views.rounds import DenseTable, SentenceRenderer, StyledLine
from votesync_cli.views.tail.round_table import MIN_WIDTH, MessageTable
from votesync_cli.views.terminal import colorize, measure_table_width, print_lines

MAX_TABLE_NODES = 9  # above this, a round's votes and messages fill the screen
MAX_TABLE_ROUNDS = 200  # of logs that are read to their end
RATE_WINDOW = 5.0  # seconds over which the rounds of a followed log are counted
DENSE_ABOVE = 20  # rounds per second above which the table scrolls too fast to read
TABLE_BELOW = 5  # rounds per second below which it comes back


def find_empty_rounds(previous: RoundView | None, view: RoundView) -> range:
    """Return the rounds between two that are shown, if their offsets in the file prove that these have no messages."""
    if view.state != "written" or view.start is None:
        return range(0)
    if view.start == 0:
        return range(1, view.round)
    if previous is not None and previous.state == "written" and previous.end == view.start:
        return range(previous.round + 1, view.round)
    return range(0)


class TailPrinter:
    """Prints rounds and events. Routine events are printed only if `requested_kinds` names them.

    With a `table`, rounds are its rows while `is_dense` is false. Dense lines are not laid out by `rich.table`, which takes
    more than a millisecond for each: a recorded run has thousands, and a live view must not take processor time from the nodes.
    """

    def __init__(
        self,
        console: Console,
        nodes: Sequence[int],
        requested_kinds: frozenset[str],
        zone: tzinfo | None = None,
        *,
        plain: bool = False,
        table: MessageTable | None = None,
        voters: VoterHistory | None = None,
        describe_messages: Callable[[RoundView], Iterable[str]] = lambda _: (),
    ) -> None:
        self.is_dense = table is None
        self._console = console
        self._nodes = nodes
        self._requested_kinds = requested_kinds
        self._zone = zone
        self._table = table
        self._describe_messages = describe_messages
        self._voters = voters or VoterHistory()
        self._renderer: DenseTable | SentenceRenderer = (
            SentenceRenderer(zone) if plain else DenseTable(list(nodes), self._width, zone)
        )
        self._previous_round: RoundView | None = None
        self._has_legend = False
        self._lines_since_header: int | None = None  # None: the next dense line needs a header

    def print_items(self, items: Iterable[StreamItem]) -> None:
        """Print rounds and the events between them."""
        self._fit_columns(self._nodes)
        lines = []
        for _, group in groupby(filter(self._is_wanted, items), key=lambda item: isinstance(item, ClusterEvent)):
            members = list(group)
            if cluster_events := [item for item in members if isinstance(item, ClusterEvent)]:
                lines += self._render_between_rounds(self._renderer.event_lines(cluster_events))
            for view in (item for item in members if isinstance(item, RoundView)):
                lines += [*self._render_explanations(view), *self._render_round(view)]
        print_lines(self._console, lines)

    def print_sampling_note(self, sampler: Sampler) -> None:
        """Print that not every round is shown, and how many there are."""
        self.print_note(self._renderer.sampling_note(sampler.rate, sampler.interval))

    def print_note(self, text: str) -> None:
        """Print a line about the output itself."""
        print_lines(self._console, self._render_between_rounds([(text, "late")]))

    def finish(self) -> None:
        """Close the table, so that other output can follow."""
        print_lines(self._console, self._close_table())

    @property
    def _width(self) -> int:
        return measure_table_width(self._console)

    def _fit_columns(self, nodes: Sequence[int]) -> None:
        """Begin a new dense table if the terminal's width or the nodes have changed."""
        self._nodes = list(nodes)
        old = self._renderer
        if isinstance(old, DenseTable) and (old.width, old.nodes) != (self._width, self._nodes):
            self._renderer = DenseTable(self._nodes, self._width, self._zone)
            self._lines_since_header = None

    def _is_wanted(self, item: StreamItem) -> bool:
        return not isinstance(item, ClusterEvent) or not item.is_routine or item.kind in self._requested_kinds

    def _close_table(self) -> list[str]:
        return [] if self._table is None else self._table.close()

    def _render_between_rounds(self, lines: Sequence[StyledLine]) -> list[str]:
        return [*self._close_table(), *self._paint(lines)]

    def _render_explanations(self, view: RoundView) -> list[str]:
        """Return how rounds work before the first one, and why a round's number does not follow from the one before."""
        previous = self._previous_round
        if view.state != "replaced" or previous is None:
            self._previous_round = view
        notes = [*ROUND_EXPLANATION] if previous is None else []
        notes += describe_empty_rounds(find_empty_rounds(previous, view))
        return self._render_between_rounds([(note, "") for note in notes]) if notes else []

    def _render_round(self, view: RoundView) -> list[str]:
        if self._table is None or self.is_dense or self._width < MIN_WIDTH:
            voters = self._voters.voters_of(view.round) or self._nodes
            if set(voters) != set(self._nodes):
                self._fit_columns(voters)
            messages = self._paint([(line, "") for line in self._describe_messages(view)])
            return [*self._close_table(), *self._render_dense_header(), *self._paint(self._renderer.row(view)), *messages]
        self._lines_since_header = None
        return self._table.add_round(view, self._width)

    def _render_dense_header(self) -> list[str]:
        """Return the legend before the first dense line, and the header once per screen."""
        if isinstance(self._renderer, SentenceRenderer):
            return []
        lines = []
        if not self._has_legend:
            lines.append(self._renderer.legend())
            self._has_legend = True
        screen = max(10, self._console.height - 4)
        if self._lines_since_header is None or (self._console.is_terminal and self._lines_since_header >= screen):
            lines += [colorize(self._console, line, "bold") for line in self._renderer.header()]
            self._lines_since_header = 0
        return lines

    def _paint(self, lines: Sequence[StyledLine]) -> list[str]:
        if self._lines_since_header is not None:
            self._lines_since_header += len(lines)
        return [colorize(self._console, part, style) for line, style in lines for part in wrap_line(line, self._console.width)]


class DenseWhenFast:
    """Switches a followed log to dense lines while rounds come too fast to read, and back afterwards."""

    def __init__(self, output: TailPrinter, clock: Callable[[], float] = time.monotonic) -> None:
        self._output = output
        self._clock = clock
        self._printed_at: deque[float] = deque(maxlen=int(DENSE_ABOVE * RATE_WINDOW) + 1)
        self.print_sampling_note = output.print_sampling_note
        self.finish = output.finish

    def print_items(self, items: Sequence[StreamItem]) -> None:
        """Print items in the form that suits the rate of the last seconds."""
        now = self._clock()
        self._printed_at.extend(now for item in items if isinstance(item, RoundView))
        rate = sum(1 for printed_at in self._printed_at if now - printed_at < RATE_WINDOW) / RATE_WINDOW
        if rate > DENSE_ABOVE and not self._output.is_dense:
            self._output.print_note(f"── More than {DENSE_ABOVE} rounds a second: one line each (--no-dense keeps the table)")
            self._output.is_dense = True
        elif rate < TABLE_BELOW:
            self._output.is_dense = False
        self._output.print_items(items)


class DenseWhenLong:
    """Holds back the first rounds of a log that is read to its end, and prints dense lines if there are many."""

    def __init__(self, output: TailPrinter) -> None:
        self._output = output
        self._held: list[StreamItem] = []
        self._round_count = 0
        self.print_sampling_note = output.print_sampling_note

    def print_items(self, items: Sequence[StreamItem]) -> None:
        """Print items, or hold them back until it is clear which form they get."""
        self._held += items
        self._round_count += sum(1 for item in items if isinstance(item, RoundView))
        if self._round_count <= MAX_TABLE_ROUNDS:
            return
        if not self._output.is_dense:
            self._output.print_note(f"── More than {MAX_TABLE_ROUNDS} rounds: one line each (-n 20 shows the last as a table)")
            self._output.is_dense = True
        self._print_held()

    def finish(self) -> None:
        """Print what was held back, and close the table."""
        self._print_held()
        self._output.finish()

    def _print_held(self) -> None:
        held = self._held
        self._held = []
        self._output.print_items(held)
