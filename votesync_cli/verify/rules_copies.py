"""`copies`: of any two copies of the file, one is a prefix of the other (rule 71). Copies may grow while they are read."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import BinaryIO

from votesync_cli.verify.findings import Findings, Judged, line_at, names
from votesync_cli.verify.verdict import Coverage

_CHUNK = 1024 * 1024


def judge_copies(copies: Mapping[int, Path], limits: Mapping[int, int]) -> Judged:
    """Read the nodes' copies side by side. `limits` says how much of a file is the copy, where that is not all of it.

    Raises: OSError.
    """
    findings = Findings()
    sizes = {node: limits.get(node, path.stat().st_size) if path.exists() else 0 for node, path in copies.items()}
    with ExitStack() as opened:
        files: dict[int, BinaryIO] = {node: opened.enter_context(copies[node].open("rb")) for node in sizes if sizes[node]}
        for start in range(0, max(sizes.values()), _CHUNK):
            pieces = {node: file.read(min(_CHUNK, max(0, sizes[node] - start))) for node, file in files.items()}
            _compare(pieces, start, files, findings)
    behind = [f"node {node}" for node, size in sizes.items() if size < max(sizes.values())]
    detail = f"{len(sizes)} copies, " + (f"behind: {names(behind)}" if behind else "equally long")
    missing = [f"node {node}" for node, path in copies.items() if not path.exists()]
    coverage = Coverage(len(copies) - len(missing), len(copies), "node")
    return Judged("copies", detail, findings, coverage, f"the copy of {names(missing)}")


def _compare(pieces: dict[int, bytes], start: int, files: dict[int, BinaryIO], findings: Findings) -> None:
    """Compare what the copies have from byte `start` on. One that differs is reported once and removed from `files`."""
    while (at := _first_difference(list(pieces.values()))) is not None:
        bytes_there = {node: piece[at] for node, piece in pieces.items() if len(piece) > at}
        ((usual, count), *others) = Counter(bytes_there.values()).most_common()
        is_clear = count > others[0][1]  # else nobody can tell which of them is right
        odd = [node for node, byte in bytes_there.items() if byte != usual or not is_clear]
        culprits = ", ".join(f"node {node}" for node in odd)
        verb = "differs from the others" if is_clear else "differ"
        what = f"the {'copy' if len(odd) == 1 else 'copies'} of {culprits} {verb} at byte {start + at:,}"
        findings.add(what, *(line_at(files[node], start + at, f"node {node}") for node in odd), count=len(odd))
        for node in odd:
            del pieces[node], files[node]


def _first_difference(pieces: Sequence[bytes]) -> int | None:
    """The first place where two of the pieces have different bytes; None where each is a prefix of the longest."""
    longest = max(pieces, key=len, default=b"")
    unlike = [piece for piece in pieces if not longest.startswith(piece)]
    return min((next(at for at, byte in enumerate(piece) if byte != longest[at]) for piece in unlike), default=None)
