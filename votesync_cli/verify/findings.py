"""The violations and the result of a rule, and helpers that quote the file in messages."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import BinaryIO, NamedTuple

from votesync_cli.result import escape_text
from votesync_cli.verify.reader import CHUNK_SIZE, BlockBatch
from votesync_cli.verify.verdict import Counterexample, Coverage, Place
from votesync_cli.verify.wording import NEEDS_BLOCK, NEEDS_INTACT_FILE

ZERO_BYTES = re.compile(rb"\0{8,}")
_MAX_QUOTED_BYTES = 2000


@dataclass(frozen=True, slots=True)
class EarlierBlockQuery:
    """A query for the last block of `session` before `line`, with this time and text if given. It needs a second pass."""

    session: bytes
    line: int
    time: bytes | None = None
    text: bytes | None = None

    def matches(self, time: bytes, text: bytes) -> bool:
        """Return True if a block of the session with this time and text matches."""
        return self.time in (None, time) and self.text in (None, text)


class Violations:
    """Counts violations and keeps the details of the first; `earlier` is looked up only when the report is made."""

    count = 0
    first = Counterexample("")
    earlier: EarlierBlockQuery | None = None

    def add(
        self, description: str, *places: Place, earlier: EarlierBlockQuery | None = None, count: int = 1, hint: str = ""
    ) -> None:
        """Add a violation (or `count` of one kind)."""
        if not self.count:
            self.first = Counterexample(description, places, hint=hint)
            self.earlier = earlier
        self.count += count


class RuleResult(NamedTuple):
    """The violations that a rule found, and how much its evidence covers. `check` derives the status from these.

    `needs` names the evidence that is missing for the rest. `damaged` names evidence that is at fault instead of the file.
    """

    rule: str
    detail: str
    findings: Violations
    coverage: Coverage
    needs: str = ""
    damaged: str = ""
    remark: str = ""
    has_compared_nothing: bool = False  # as in `Verdict`


def locate_block(batch: BlockBatch, index: int) -> Place:
    """Return the line number and the text of a block."""
    node = printable_text(batch.nodes[index])
    body = printable_text(batch.body_of(index))
    return Place(batch.line_of(index), f"Container {node} \nMensagem: {body}")


def locate_offset(file: BinaryIO, offset: int, source: str = "") -> Place:
    """Return the line of a file that contains the byte at `offset`."""
    file.seek(0)
    line = 1
    line_start = 0
    for chunk_start in range(0, offset, CHUNK_SIZE):
        chunk = file.read(min(CHUNK_SIZE, offset - chunk_start))
        line += chunk.count(b"\n")
        if b"\n" in chunk:
            line_start = chunk_start + chunk.rfind(b"\n") + 1
    file.seek(line_start)
    text = file.read(_MAX_QUOTED_BYTES + 1).partition(b"\n")[0]
    return Place(line, printable_text(text), source)


def count_lines(file: BinaryIO, size: int) -> int:
    """Return how many lines begin in the first `size` bytes of a file."""
    return locate_offset(file, size - 1).line if size > 0 else 0


def printable_text(data: bytes) -> str:
    """Return bytes of the file as readable text: escape what is not UTF-8 or could mislead, and shorten a long text."""
    data = ZERO_BYTES.sub(b"<zero bytes>", data)
    text = escape_text(data[:_MAX_QUOTED_BYTES].decode(errors="backslashreplace"))
    if len(data) > _MAX_QUOTED_BYTES:
        text += "…"
    return text


def parse_number(text: bytes) -> int | None:
    """Return a text of digits as an integer, and None for any other text."""
    try:
        return int(text) if text.isdigit() else None
    except ValueError:  # more digits than `int` accepts
        return None


def join_names(items: Sequence[str], limit: int = 3) -> str:
    """Join up to `limit` items and count the rest: `a, b, c and 4 more`."""
    text = ", ".join(items[:limit])
    if len(items) > limit:
        text += f" and {len(items) - limit} more"
    return text


def describe_missing_histories(uncovered: Collection[bytes], disputed: Collection[bytes], noun: str) -> str:
    """Name the histories that would cover the blocks of the `uncovered` sessions, and why they are missing, if that is known.

    The `disputed` sessions lack no history: the file contradicts theirs. `noun` is the user's word for a session.
    """
    sessions = {*uncovered} - {*disputed}
    if not sessions:
        return NEEDS_INTACT_FILE if uncovered else NEEDS_BLOCK
    session_names = join_names([printable_text(name) or "(no name)" for name in sorted(sessions)])
    if len(sessions) == 1:
        missing = f"the complete history of {noun} {session_names}"
    else:
        missing = f"the complete histories of {noun}s {session_names}"
    if all(name.startswith(b"bench-") for name in sessions):
        return f"{missing} (`bench` saves up to 64 MB of history when it ends, and none with --no-history)"
    return missing
