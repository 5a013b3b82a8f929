"""The output of `tail`: a growing table that repeats its header once per screen, or sentences."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import tzinfo
from typing import Any

from rich.console import Console

from votesync_cli.views.page import folded
from votesync_cli.views.rounds import RoundTable, Sentences, Styled
from votesync_cli.views.terminal import PIPED, WHOLE, painted, print_lines
from votesync_cli.votes.events import Happening
from votesync_cli.votes.rounds import Item
from votesync_cli.votes.sampling import Sampler
from votesync_cli.votes.wording import likeness


class TailTable:
    """Prints rounds and happenings as they come; happenings that are hardly news only where `asked` names them.

    The rows are laid out here and not by `rich.table`, which takes more than a millisecond for each: a kept run has thousands,
    and a live table may not take the processor's time from the nodes.
    """

    def __init__(
        self, paper: Console, nodes: Sequence[int], asked: frozenset[str], zone: tzinfo | None = None, *, plain: bool = False
    ) -> None:
        self._paper = paper
        self._nodes = nodes
        self._asked = asked
        self._zone = zone
        self._rows: RoundTable | Sentences | None = Sentences(zone) if plain else None
        self._announced: set[tuple[Any, ...]] = set()
        self._printed = 0

    def items(self, items: Iterable[Item]) -> None:
        """Print rounds and the events between them.

        Raises: BrokenPipeError.
        """
        rows, lines, between = self._fitting(), list[Styled](), list[Happening]()
        for item in filter(self._is_news, items):
            if isinstance(item, Happening):
                between.append(item)
            else:
                lines += [*rows.happenings(between), *rows.row(item)]
                between = []
        self._print([*lines, *rows.happenings(between)])

    def sampled(self, sampler: Sampler) -> None:
        """Print that not every round is shown, and how many there are."""
        self._print([(self._fitting().sampled(sampler.rate, sampler.every), "late")])

    def _is_news(self, item: Item) -> bool:
        """Whether to print it: repetitions before the next round are left out."""
        if not isinstance(item, Happening):
            self._announced.clear()
            return True
        if item.kind not in self._asked and item.is_minor:
            return False
        key = (*likeness(item), item.node)
        again = key in self._announced
        self._announced.add(key)
        return not again

    def _fitting(self) -> RoundTable | Sentences:
        """The renderer for the terminal's current width. A table begins with its legend; a new width needs a new header."""
        width = PIPED if self._paper.width == WHOLE else self._paper.width
        if isinstance(self._rows, Sentences) or (self._rows is not None and self._rows.width == width):
            return self._rows
        table = RoundTable(self._nodes, width, self._zone)
        print_lines(self._paper, [*([table.legend()] if self._rows is None else []), *self._header(table)])
        self._rows, self._printed = table, 0
        return table

    def _header(self, rows: RoundTable | Sentences) -> list[str]:
        return [painted(self._paper, line, "bold") for line in rows.header()]

    def _print(self, lines: Sequence[Styled]) -> None:
        """Print lines, repeating the header once per screen."""
        rows, out = self._fitting(), []
        for line, style in lines:
            if self._paper.is_terminal and self._printed >= max(10, self._paper.height - 4):
                out += self._header(rows)
                self._printed = 0
            out += [painted(self._paper, part, style) for part in folded(line, self._paper.width)]
            self._printed += 1
        print_lines(self._paper, out)
