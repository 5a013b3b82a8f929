"""A note: something that `verify` has found besides the verdicts."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from votesync_cli.result import Table

FILE_HAS_STOPPED = "the file stopped growing while clients ran, so they are either done or stuck"  # a `Note.problem`


class UnansweredMessage(NamedTuple):
    """A message that was first sent to `node`, and has waited for `seconds`, if that is known."""

    session: bytes
    seq: int
    node: int
    seconds: float | None
    is_given_up: bool = False  # its client has finished, or has got the answer to a later message
    block: tuple[bytes, bytes, bytes] = (b"", b"", b"")  # its session, time and text; only the checker reads them
    sent_at: float = 0.0  # in Unix seconds; 0 if that is not known


class ServiceTable(NamedTuple):
    """A row for each service, and a sentence on how to read them. With `has_last_lines`, they include the note's quote."""

    rows: Table
    legend: str
    has_last_lines: bool

    def __str__(self) -> str:
        return "\n".join(filter(None, [*align_table(self.rows), self.legend]))


@dataclass(frozen=True, slots=True)
class Note:
    """A sentence, and the lines that show it, each with its number in the file or with the service that printed it.

    `problem` is a clause for the last line of `verify`, if the note is a sign of a mistake in a program.
    A note `is_about_run` if it tells how the services and their messages stand, and not what the file has.
    One that `explains_pause` says why nothing is written, and takes the place of general advice.
    One that `repeats_table` adds nothing to the table of the rules, so only JSON has it.
    A note that `is_in_outcome` is left out where the outcome of the run is shown.
    One that `lacks_exclusion_check` says that mutual exclusion was not checked, which is left out beside a finding.
    The note that reports a stall has `stalled_seconds`: for how long the file has not grown.
    """

    sentence: str
    quote: tuple[tuple[str, str], ...] = ()
    problem: str = ""
    is_about_run: bool = False
    explains_pause: bool = False
    table: ServiceTable | None = None
    repeats_table: bool = False
    is_in_outcome: bool = False
    lacks_exclusion_check: bool = False
    stalled_seconds: float = 0.0
    advice: str = ""  # the next step with which the sentence ends, so that it need not be repeated

    def __str__(self) -> str:
        table = f"\n{self.table}" if self.table else ""
        return self.sentence + table + format_quote(self.separate_quote)

    @property
    def separate_quote(self) -> tuple[tuple[str, str], ...]:
        """The quote, unless the table shows it."""
        return () if self.table and self.table.has_last_lines else self.quote


def list_separate_lines(notes: Iterable[Note]) -> tuple[tuple[str, str], ...]:
    """Return the printed lines that the notes about a run quote outside of a table.

    A line is listed once, although it may be both an error and a last line.
    """
    lines: list[tuple[str, str]] = []
    for note in notes:
        if note.is_about_run:
            lines += [line for line in note.separate_quote if line not in lines]
    return tuple(lines)


def align_table(table: Table) -> list[str]:
    """Return the lines of a table, for a message that is only text."""
    from rich.cells import cell_len  # only now, so that commands start quickly

    rows = [tuple(map(str.upper, table.columns)), *table.rows]
    columns = []
    for name, cells in zip(table.columns, zip(*rows, strict=True), strict=True):
        width = max(map(cell_len, cells))
        padded = [(cell, " " * (width - cell_len(cell))) for cell in cells]
        columns.append([padding + cell if name in table.right else cell + padding for cell, padding in padded])
    return ["  ".join(cells).rstrip() for cells in zip(*columns, strict=True)]


def format_quote(quoted: Iterable[tuple[str, str]]) -> str:
    """Return quoted lines as a text that can follow a sentence."""
    return "".join(f"\n  {service} | {line}" for service, line in quoted)
