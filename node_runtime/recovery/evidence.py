"""Decides what the file contained where its sources disagree, and records each disagreement (invariant 117).

A checksum or a hash counts most, then the majority of the copies, then what the clients recorded as sent. A source that has
other messages than the salvaged log belongs to another history, for example one that began with a restored backup, and has no
say in the next round.
"""

import re
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from node_runtime.disk.guessing import guess_originals
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.recovery.old_file import OldFile, parse_messages
from node_runtime.recovery.sources import CopySource, HashSource, JournalSource, Source, first_round
from node_runtime.recovery.survivors import OldJournal

_MAX_DAMAGED_BYTES = 2  # in a round of plain text; more differences mean other messages
_NOT_TEXT = re.compile(rb"[\x01-\x08\x0b-\x1f]")
_HEADER = re.compile(rb"^Container \d+ $", re.MULTILINE)

FindSent = Callable[[set[bytes]], set[bytes]]  # returns those of some lines of the file that a client's history has


class Basis(StrEnum):
    """Why a version of some bytes was chosen. The values appear in JSON."""

    CHECKSUM = "checksum"
    MAJORITY = "majority"
    HISTORY = "history"
    GUESS = "guess"


class Version(NamedTuple):
    """The bytes of a round, and why they were chosen."""

    data: bytes
    basis: Basis


@dataclass(slots=True)
class Disagreement:
    """Bytes [start, end) of a source differ from the salvaged log. `found` and `chosen` are the first line that differs."""

    path: str
    start: int
    end: int
    found: bytes
    chosen: bytes
    basis: Basis


class FileSources:
    """All sources of the file's bytes. Offsets must not decrease from call to call. Every method may raise OSError."""

    def __init__(self, files: Sequence[OldFile], journals: Sequence[OldJournal], find_sent: FindSent | None = None) -> None:
        self._find_sent = find_sent
        longest_first = sorted(files, key=lambda file: -file.size)
        self._copies = [CopySource(file) for file in longest_first]
        self._proven: list[Source] = [JournalSource(journal.directory, journal.scan_decided_rounds()) for journal in journals]
        checkpoints = [file for journal in journals for file in journal.scan_checkpoints()]
        self._hashes = None
        if checkpoints:
            newest = max(checkpoints, key=lambda file: file.round.end)
            self._hashes = HashSource(newest.path, newest.checkpoint, files)
            self._proven.append(self._hashes)
        self._diverged: set[Source] = set()
        self._open: dict[Source, Disagreement] = {}  # those that the next round may extend
        self.disagreements: list[Disagreement] = []

    @property
    def failed_hash(self) -> range | None:
        """The bytes around the last round that was read, if they have a hash that no combination of the copies matches."""
        return None if self._hashes is None else self._hashes.failed

    def read_round(self, offset: int) -> Version:
        """Return the most credible bytes from `offset` through the next separator. They are empty if no source has any."""
        for source in self._proven:
            if source not in self._diverged and (data := source.read_round(offset)):
                return Version(data, Basis.CHECKSUM)
        copies = [copy for copy in self._copies if copy not in self._diverged]
        versions = [data for copy in copies if (data := copy.read_round(offset))]
        longest = max(versions, key=len, default=b"")
        if all(map(longest.startswith, versions)):
            return Version(longest, Basis.MAJORITY if len(versions) > 1 else Basis.GUESS)

        # A tie goes to the earlier copy, so there is none if the reverse order gives the same result.
        windows = [copy.read(offset, len(longest)) for copy in copies]
        voted = first_round(bytes(next(guess_originals(windows))))
        candidates = [Version(data, Basis.GUESS) for data, _ in Counter(versions).most_common()]
        if voted == first_round(bytes(next(guess_originals(windows[::-1])))):
            candidates.insert(0, Version(voted, Basis.MAJORITY))
        best = max(candidates, key=lambda candidate: _rate_framing(candidate.data))
        if best.basis is not Basis.GUESS:
            return best
        rating = _rate_framing(best.data)
        return self._choose_sent([data for data, _ in candidates if _rate_framing(data) == rating]) or best

    def _choose_sent(self, versions: Sequence[bytes]) -> Version | None:
        """Return the only version whose disputed lines are all messages that clients have sent, if there is one."""
        if self._find_sent is None or len(versions) < 2:
            return None
        lines = {data: set(data.split(b"\n")) for data in versions}
        undisputed = set.intersection(*lines.values())
        sent = self._find_sent(set.union(*lines.values()) - undisputed)
        confirmed = [data for data in versions if lines[data] & sent and lines[data] <= undisputed | sent]
        return Version(confirmed[0], Basis.HISTORY) if len(confirmed) == 1 else None

    def contradicts(self, offset: int, expected: bytes) -> bool:
        """Return whether other messages were written in place of an undecided round, and not a damaged version of it."""
        data, basis = self.read_round(offset)
        differences = _find_differences(data, expected)
        if not differences or _NOT_TEXT.search(data):
            return False
        if basis is not Basis.GUESS or len(differences) > 1:
            return True
        # The same message may have been decided later, through another node.
        return _HEADER.match(data, data.rfind(b"\n", 0, differences[0]) + 1) is not None

    def compare(self, offset: int, chosen: Version) -> None:
        """Compare all sources with the next bytes of the salvaged log."""
        for source in (*self._proven, *self._copies):
            data = source.read(offset, len(chosen.data))
            if not data:
                continue
            self._diverged.discard(source)
            if chosen.data.startswith(data):
                self._open.pop(source, None)
                continue
            is_text = not _NOT_TEXT.search(data)
            if source in self._proven or (is_text and len(_find_differences(data, chosen.data)) > _MAX_DAMAGED_BYTES):
                self._diverged.add(source)
            if source is not self._hashes:  # its bytes are those of a copy
                self._record(source, offset, data, chosen)

    def _record(self, source: Source, offset: int, data: bytes, chosen: Version) -> None:
        first = next(position for position, byte in enumerate(data) if byte != chosen.data[position])
        last = next(position for position in reversed(range(len(data))) if data[position] != chosen.data[position])
        disagreement = self._open.get(source)
        if disagreement is None or disagreement.basis is not chosen.basis:
            line_start = data.rfind(b"\n", 0, first) + 1
            found, right = (text[line_start:].partition(b"\n")[0] for text in (data, chosen.data))
            disagreement = Disagreement(source.path, offset + first, 0, found, right, chosen.basis)
            self.disagreements.append(disagreement)
        disagreement.end = offset + last + 1
        if source in self._diverged:
            self._open[source] = disagreement
        else:
            self._open.pop(source, None)


def _find_differences(data: bytes, expected: bytes) -> list[int]:
    """Return the positions at which both have a byte and differ. Zeros, as left by a power failure, are ignored."""
    if expected.startswith(data):
        return []
    return [position for position, (byte, other) in enumerate(zip(data, expected, strict=False)) if byte and byte != other]


def _rate_framing(data: bytes) -> float:
    """Return the number of bytes in the well-formed blocks that `data` begins with, or infinity for a whole round."""
    size = sum(len(message.block) for message in parse_messages(data, lambda _: 0))
    return float("inf") if size and data[size:] == SEPARATOR else size
