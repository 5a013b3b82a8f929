"""`copies`: of any two copies of the file, one is a prefix of the other (rule 71). Copies may grow while they are read."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO

from votesync_cli.verify.findings import Findings, Judged, names, text_of
from votesync_cli.verify.reader import BlockBatch, End, Malformed
from votesync_cli.verify.verdict import Place

_CHUNK = 1024 * 1024


class CopiesJudge:
    """Compares the nodes' copies, wherever the judged file is; `copies` has their paths by node.

    `sizes` says how much of a file is the copy, where that is not all of it.
    """

    def __init__(self, copies: Mapping[int, Path], sizes: Mapping[int, int]) -> None:
        self._copies = copies
        self._sizes = sizes
        self._findings = Findings()

    def feed(self, run: BlockBatch) -> None:
        """The copies are read at the end."""

    def fault(self, fault: Malformed) -> None:
        """The same."""

    def finish(self, end: End) -> Sequence[Judged]:
        """Read all copies side by side.

        Raises: OSError.
        """
        sizes = {
            node: self._sizes.get(node, path.stat().st_size) if path.exists() else 0 for node, path in self._copies.items()
        }
        with ExitStack() as opened:
            files: dict[int, BinaryIO] = {
                node: opened.enter_context(self._copies[node].open("rb")) for node, size in sizes.items() if size
            }
            for start in range(0, max(sizes.values()), _CHUNK):
                self._compare(files, start)
        behind = [f"node {node}" for node, size in sizes.items() if size < max(sizes.values())]
        detail = f"{len(sizes)} copies, " + (f"behind: {names(behind)}" if behind else "equally long")
        return [Judged("copies", detail, self._findings)]

    def _compare(self, files: dict[int, BinaryIO], start: int) -> None:
        """Compare one piece. A copy that differs is reported once and compared no further."""
        pieces = {node: _read(file, start, self._left(node, start)) for node, file in files.items()}
        while (at := _first_difference(list(pieces.values()))) is not None:
            bytes_there = {node: piece[at] for node, piece in pieces.items() if len(piece) > at}
            ((usual, count), *others) = Counter(bytes_there.values()).most_common()
            is_clear = count > others[0][1]  # else nobody can tell which of them is right
            odd = [node for node, byte in bytes_there.items() if byte != usual or not is_clear]
            culprits = ", ".join(f"node {node}" for node in odd)
            verb = "differs from the others" if is_clear else "differ"
            copies = "copy" if len(odd) == 1 else "copies"
            what = f"the {copies} of {culprits} {verb} at byte {start + at:,}"
            self._findings.add(what, *(_place(files[node], start + at, f"node {node}") for node in odd), count=len(odd))
            for node in odd:
                del pieces[node], files[node]

    def _left(self, node: int, start: int) -> int:
        """How much to read from here."""
        return min(_CHUNK, max(0, self._sizes[node] - start)) if node in self._sizes else _CHUNK


def _first_difference(pieces: Sequence[bytes]) -> int | None:
    """The first place where two of the pieces have different bytes; None where each is a prefix of the longest."""
    longest = max(pieces, key=len, default=b"")
    unlike = [piece for piece in pieces if not longest.startswith(piece)]
    return min((next(at for at, byte in enumerate(piece) if byte != longest[at]) for piece in unlike), default=None)


def _read(file: BinaryIO, start: int, size: int) -> bytes:
    file.seek(start)
    return file.read(size)


def _place(file: BinaryIO, offset: int, source: str) -> Place:
    """The line of a copy that has this byte."""
    line, start = 1, 0
    for at in range(0, offset, _CHUNK):
        piece = _read(file, at, min(_CHUNK, offset - at))
        line += piece.count(b"\n")
        start = at + piece.rfind(b"\n") + 1 if b"\n" in piece else start
    return Place(line, text_of(_read(file, start, 2001).partition(b"\n")[0]), source)
