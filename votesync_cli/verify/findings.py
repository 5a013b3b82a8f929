"""What a rule collects while the file is read: the number of violations, and the details of the first."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import BinaryIO, NamedTuple

from votesync_cli.verify.reader import CHUNK, BlockBatch
from votesync_cli.verify.verdict import Coverage, Place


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


class Findings:
    """Counts violations and keeps the details of the first; `earlier` is looked up only when the report is made."""

    count = 0
    what = ""
    places: tuple[Place, ...] = ()
    earlier: Earlier | None = None
    hint = ""

    def add(self, what: str, *places: Place, earlier: Earlier | None = None, count: int = 1, hint: str = "") -> None:
        """Add a violation (or `count` of one kind)."""
        if not self.count:
            self.what = what
            self.places = places
            self.earlier = earlier
            self.hint = hint
        self.count += count


class Judged(NamedTuple):
    """What a rule has proven: violations, and how much of the run holds. Rules never choose their status; `check` does.

    `needs` names the evidence for what is not covered. `damaged` names evidence that is at fault instead of the file.
    """

    rule: str
    detail: str
    findings: Findings
    coverage: Coverage
    needs: str = ""
    damaged: str = ""


def place_of(batch: BlockBatch, place: int) -> Place:
    """The position of block `place` in the file."""
    return Place(batch.line_of(place), f"Container {text_of(batch.nodes[place])} \nMensagem: {text_of(batch.body_of(place))}")


def line_at(file: BinaryIO, offset: int, source: str = "") -> Place:
    """The line of a file that has this byte, found by counting."""
    line, start = 1, file.seek(0)
    for at in range(0, offset, CHUNK):
        piece = file.read(min(CHUNK, offset - at))
        line += piece.count(b"\n")
        start = at + piece.rfind(b"\n") + 1 if b"\n" in piece else start
    file.seek(start)
    return Place(line, text_of(file.read(2001).partition(b"\n")[0]), source)


def text_of(data: bytes) -> str:
    """Bytes of the file in readable form: anything not UTF-8 or not printable is escaped, and long texts are shortened."""
    data = re.sub(rb"\0{8,}", b"<zero bytes>", data)
    text = data[:2000].decode(errors="backslashreplace")
    shown = text if text.isprintable() else "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
    return shown if len(data) <= 2000 else f"{shown}…"


def number_in(text: bytes) -> int | None:
    """The whole number that a text is, if it is one."""
    try:
        return int(text) if text.isdigit() else None
    except ValueError:  # more digits than `int` takes
        return None


def names(items: Sequence[str], most: int = 3) -> str:
    """`a, b, c and 4 more`."""
    rest = len(items) - most
    return ", ".join(items[:most]) + (f" and {rest} more" if rest > 0 else "")


def describe_missing_histories(sessions: Collection[bytes]) -> str:
    """Name the histories that would cover the blocks of these sessions, and why they may be missing."""
    if not sessions:
        return "a block"
    shown = names([text_of(name) or "(no name)" for name in sorted(sessions)])
    which = f"the complete history of session {shown}" if len(sessions) == 1 else f"the complete histories of sessions {shown}"
    if all(name.startswith(b"bench-") for name in sessions):
        return f"{which} (`bench` writes them at its end, up to 64 MB in all, and none with --no-history)"
    return f"{which} (`send --session` and the text protocol leave none)"
