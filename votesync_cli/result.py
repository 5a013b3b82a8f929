"""The result of a command: a page for people and rows for programs. `views` draws the page; `--json` prints the rows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol


def plural(count: int, noun: str) -> str:
    """Return a count with its noun: `1 block`, `12,000 blocks`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


@dataclass(frozen=True, slots=True)
class Table:
    """Columns and rows of plain text.

    `right` names the right-aligned columns. `bars` has, for each row, the length (0 to 1) of a bar drawn after it.
    With `--plain`, the cells of an unnamed column are printed without a label.
    """

    columns: tuple[str, ...]
    rows: tuple[tuple[str, ...], ...]
    right: frozenset[str] = frozenset()  # the names of the right-aligned columns
    bars: tuple[float, ...] = ()


@dataclass(frozen=True, slots=True)
class Quote:
    """Lines quoted from a file, each with its location."""

    lines: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class FileContent:
    """Content that the user will save to a file. It is never wrapped or colored."""

    text: str


PagePart = str | Table | Quote | FileContent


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
    """The result of a single action: a sentence, and the facts for `--json`. `verb` is the name of the command."""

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
