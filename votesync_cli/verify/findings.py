"""What a rule collects while the file is read: the number of violations, and the details of the first."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from votesync_cli.verify.reader import BlockBatch, End, Malformed
from votesync_cli.verify.verdict import Place, Status


@dataclass(frozen=True, slots=True)
class Earlier:
    """A request for the last block of `session` above `line` (with this time and text, if given), found in a second pass."""

    session: bytes
    line: int
    time: bytes | None = None
    text: bytes | None = None

    def fits(self, time: bytes, text: bytes) -> bool:
        """Whether a block of the session matches."""
        return self.time in (None, time) and self.text in (None, text)


@dataclass(slots=True)
class FirstViolation:
    """The first violation; `earlier` is looked up only when the report is made."""

    what: str
    places: tuple[Place, ...]
    earlier: Earlier | None = None


class Findings:
    """Counts violations and keeps the first."""

    def __init__(self) -> None:
        self.count = 0
        self.first: FirstViolation | None = None

    def add(self, what: str, *places: Place, earlier: Earlier | None = None, count: int = 1) -> None:
        """Add a violation (or `count` of one kind)."""
        if self.first is None:
            self.first = FirstViolation(what, places, earlier)
        self.count += count


class Judged(NamedTuple):
    """A rule's result: FAIL if there are findings; else NOT CHECKED if evidence is missing; else PASS."""

    rule: str
    detail: str
    findings: Findings
    needs: str = ""

    @property
    def status(self) -> Status:
        """The verdict."""
        if self.findings.count:
            return Status.FAIL
        return Status.NOT_CHECKED if self.needs else Status.PASS


class Judge(Protocol):
    """Checks one rule, or a few that share their work: gets the file in order, then returns the results."""

    def feed(self, run: BlockBatch) -> None:
        """Check the next blocks."""
        ...

    def fault(self, fault: Malformed) -> None:
        """Handle bytes that belong to no block."""
        ...

    def finish(self, end: End) -> Sequence[Judged]:
        """Return the results for the whole file."""
        ...


def place_of(run: BlockBatch, place: int) -> Place:
    """The position of block `place` in the file."""
    return block_place(run.line_of(place), run.nodes[place], run.body_of(place))


def block_place(line: int, node: bytes, body: bytes) -> Place:
    """The position of a block in the file."""
    return Place(line, f"Container {text_of(node)} \nMensagem: {text_of(body)}")


def text_of(data: bytes) -> str:
    """Bytes of the file in readable form: anything not UTF-8 or not printable is escaped, and long texts are shortened."""
    text = data[:2000].decode(errors="backslashreplace")
    shown = text if text.isprintable() else "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
    return shown if len(data) <= 2000 else f"{shown}…"


def names(items: Sequence[str], most: int = 3) -> str:
    """`a, b, c and 4 more`."""
    rest = len(items) - most
    return ", ".join(items[:most]) + (f" and {rest} more" if rest > 0 else "")
