"""The result of a command: a page for people and rows for programs. `views` draws the page; `--json` prints the rows."""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Protocol

lazy from rich.cells import cell_len

from node_runtime.protocol.formatting import plural as plural
from votesync_cli.output.escapes import escape_text as escape_text
from votesync_cli.support.debug_log import suppress_and_log


def format_size(size: int) -> str:
    """Format a size in powers of 1000: `812 B`, `1.2 MB`."""
    amount = float(size)
    for unit in ("B", "kB", "MB", "GB"):
        if amount < 999.5 or unit == "GB":
            break
        amount /= 1000
    decimals = 0 if unit == "B" or amount >= 99.95 else 1
    return f"{amount:.{decimals}f} {unit}"


def shorten_path(path: os.PathLike[str]) -> str:
    """Return a path relative to the current directory, or as it is if it lies on another drive of Windows."""
    with suppress_and_log(ValueError):
        return os.path.relpath(path)
    return os.fspath(path)


@dataclass(frozen=True, slots=True)
class Table:
    """Columns and rows of plain text.

    Attributes:
        columns: The names of the columns. With `--plain`, the cells of an unnamed column are printed without a label.
        rows: The cells of each row.
        right: The names of the right-aligned columns.
        bars: For each row, the length (0 to 1) of a bar that is drawn after it.
    """

    columns: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    right: frozenset[str] = frozenset()
    bars: tuple[float, ...] = ()


@dataclass(frozen=True, slots=True)
class Quote:
    """Lines quoted from a file. Each item of `lines` is a location, such as a line number, and the text at that location."""

    lines: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class FileContent:
    """Content that the user will save to a file. It is never wrapped or colored."""

    text: str


PagePart = str | Table | Quote | FileContent


def align_table(table: Table) -> list[str]:
    """Return the lines of a table, for a message that is only text."""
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


def list_sentences(parts: Iterable[PagePart]) -> list[str]:
    """Return the parts that are text, except a sentence that explains the table before it."""
    return [part for before, part in pairwise(["", *parts]) if isinstance(part, str) and not isinstance(before, Table)]


def join_parts(parts: Iterable[PagePart]) -> list[str]:
    """Return each sentence as a text, with the tables and the quotes that follow it."""
    texts: list[str] = []
    for part in parts:
        if isinstance(part, Table):
            texts[-1] = "\n".join([texts[-1], *align_table(part)])
        elif isinstance(part, Quote):
            texts[-1] += format_quote(part.lines)
        else:
            texts.append(str(part))
    return texts


class Result(Protocol):
    """What a command returns, and `typer_adapter.py` prints."""

    @property
    def exit_code(self) -> int:
        """The exit code of the process."""
        ...

    @property
    def page(self) -> Sequence[PagePart]:
        """Sentences and tables from top to bottom."""
        ...

    def to_json(self) -> Iterable[Mapping[str, Any]]:
        """Return one object for each line of `--json`."""
        ...


@dataclass(frozen=True, slots=True)
class CommandResult:
    """A result that consists only of its page and its rows. `errors` are lines for stderr."""

    page: Sequence[PagePart]
    rows: Sequence[Mapping[str, Any]]
    exit_code: int = 0
    errors: Sequence[str] = ()

    def to_json(self) -> Sequence[Mapping[str, Any]]:
        """Return the rows."""
        return self.rows


@dataclass(frozen=True, slots=True)
class Said:
    """The result of a single action.

    Attributes:
        verb: The name of the command.
        text: What the command prints for people.
        facts: The fields that the command prints with `--json`.
        exit_code: The exit code of the command.
    """

    verb: str
    text: str
    facts: Mapping[str, Any]
    exit_code: int = 0

    @property
    def page(self) -> tuple[str]:
        """The sentence."""
        return (self.text,)

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield the facts, with the name of the command."""
        yield {"verb": self.verb, **self.facts}
