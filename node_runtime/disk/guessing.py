"""Combines versions of the same bytes that are damaged in different places. Does no I/O.

The results are guesses: the caller checks them against a hash, or tells the user that there was none.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice, product

MAX_GUESSES = 32
_STEP = 64  # bytes that are compared at a time; differences in neighbouring steps form one dispute
_LARGE_STEP = 64 * _STEP
_MAX_VOTED_BYTES = 64 * 1024  # voting on each byte is slow, so in a larger dispute only whole versions compete

Bytes = bytes | bytearray


def guess_originals(versions: Sequence[Bytes]) -> Iterator[bytearray]:
    """Yield what the versions may have been before the damage, beginning with what most of them have at each byte.

    A version may lack its end. The same buffer is yielded each time.
    """
    guess = bytearray(max(versions, key=len))
    disputes = _find_disputes(guess, versions)
    choices = []
    for start, end in disputes:
        pieces = [bytes(version[start:end]) for version in versions]
        whole_pieces = [piece for piece, _ in Counter(pieces).most_common() if len(piece) == end - start]
        voted = [vote_on_bytes(pieces)] if end - start <= _MAX_VOTED_BYTES else []
        choices.append(list(dict.fromkeys([*voted, *whole_pieces])))
    for choice in islice(product(*choices), MAX_GUESSES):
        for (start, end), piece in zip(disputes, choice, strict=True):
            guess[start:end] = piece
        yield guess


def vote_on_bytes(versions: Sequence[bytes]) -> bytes:
    """Return the most common byte at each position; in a tie, that of the earlier version. Zeros do not count."""
    result = bytearray(max(map(len, versions)))
    for position in range(len(result)):
        votes = [version[position] for version in versions if position < len(version) and version[position]]
        result[position] = max(votes, key=votes.count, default=0)
    return bytes(result)


def _find_disputes(longest: Bytes, versions: Sequence[Bytes]) -> list[tuple[int, int]]:
    """Return the ranges [start, end) in which any version differs from the longest one."""

    def is_disputed(start: int, size: int) -> bool:
        return not all(longest.startswith(version[start : start + size], start) for version in versions)

    disputes: list[tuple[int, int]] = []
    for large_start in range(0, len(longest), _LARGE_STEP):
        if not is_disputed(large_start, _LARGE_STEP):
            continue
        for start in range(large_start, min(large_start + _LARGE_STEP, len(longest)), _STEP):
            if is_disputed(start, _STEP):
                first = disputes.pop()[0] if disputes and disputes[-1][1] == start else start
                disputes.append((first, min(start + _STEP, len(longest))))
    return disputes
