"""`agreement`: all nodes have the same decided rounds, and the file matches them (promise 4).

Journals are read read-only, without their lock, and after the file: everything in the file is decided, so
a majority of journals has it by then. Memory: 25 bytes per round and node. Where a journal is compacted, the hashes in its
base stand for the rounds that are gone.
"""

from __future__ import annotations

import hashlib
import os
from array import array
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO

from node_runtime import platform
from node_runtime.disk.checkpoint_files import BASE, CheckpointFile, CheckpointFiles
from node_runtime.disk.frames import SEGMENT_HEADER, Owner, owner_of
from node_runtime.disk.replay import BEGINNING, Scan, segment_name, segment_numbers
from node_runtime.disk.storage import OsStorage
from node_runtime.errors import JournalError
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import DIGEST_SIZE, Round
from node_runtime.protocol.round_codec import rendered
from votesync_cli.project.services import JOURNAL_DIR
from votesync_cli.result import plural
from votesync_cli.verify.findings import Findings, Judged, line_at, names, text_of
from votesync_cli.verify.verdict import Place

_CHUNK = 1024 * 1024
_ATTEMPTS = 3  # to read a journal whose node deletes old files meanwhile


class _ReadOnly(OsStorage):
    """The real disk, read-only."""

    def open(self, path: str, *, create: bool = False, exclusive: bool = False) -> int:
        """Open for reading."""
        assert not create
        assert not exclusive
        return os.open(path, os.O_RDONLY | platform.BINARY)


class NodeJournal:
    """One node's journal: digest and end of each round from `first` on, and whether the file has the same bytes there."""

    def __init__(self, file: int) -> None:
        self._file = file
        self.node = -1
        self.first = 1
        self.base: Checkpoint | None = None
        self.checkpoints: list[CheckpointFile] = []
        self.digests = bytearray()
        self.ends = array("Q")
        self.fits = bytearray()
        self.decided = 0
        self.synced = 0
        self._unlike: dict[int, tuple[int, bytes]] = {}  # the first round that the file differs from
        self._voters: dict[int, frozenset[int]] = {}  # by the round that changed who they are

    def __len__(self) -> int:
        return self.first - 1 + len(self.fits)

    def read(self, directory: str) -> None:
        """Read all of it.

        Raises: JournalError, OSError.
        """
        storage = _ReadOnly()
        owner = _owner(storage, directory)
        self.node = owner.node
        scan = Scan(storage, directory, owner, None, self.take)
        files = CheckpointFiles(storage, directory, owner.tag)
        files.load(scan.can_resume)
        self.checkpoints = list(files.files.values())
        if files.base is not None:
            self._start_at(files.base.checkpoint)
        elif files.listed(BASE):
            raise JournalError(f"{directory} begins with a checkpoint that cannot be read.")
        scan.replay(len(self), files.resume(len(self)) or BEGINNING)
        self.decided, self.synced = min(self.decided, len(self)), min(max(self.synced, scan.synced), len(self))

    def _start_at(self, base: Checkpoint) -> None:
        self.base = base
        self.first = self.decided = self.synced = base.round.index
        self._voters = {change.index: _voters_of(change) for change in base.changes}
        self._add(base.round)

    def take(self, after: int, rounds: Sequence[Round], decided: int) -> None:
        """One frame of the journal: `rounds` replace everything after round `after`."""
        if after < len(self):
            self._cut(after)
        for round_ in rounds:
            self._add(round_)
        self.decided = max(self.decided, decided)

    def _add(self, round_: Round) -> None:
        """The next round. The file may end inside it."""
        data = rendered(round_)
        actual = platform.read_at(self._file, len(data), round_.offset) if data else b""
        fits = data.startswith(actual)
        if not fits and not self._unlike:
            same = next((place for place, (a, b) in enumerate(zip(data, actual, strict=False)) if a != b), len(actual))
            line = data[data.rfind(b"\n", 0, same) + 1 :].split(b"\n", 1)[0]
            self._unlike[round_.index] = (round_.offset + same, line)
        if round_.members:
            self._voters[round_.index] = _voters_of(round_)
        self.digests += round_.digest
        self.ends.append(round_.end)
        self.fits.append(fits)

    def _cut(self, after: int) -> None:
        """Remove the rounds after `after`, which were replaced."""
        count = after + 1 - self.first
        del self.digests[count * DIGEST_SIZE :], self.ends[count:], self.fits[count:]
        self._unlike = {index: where for index, where in self._unlike.items() if index <= after}
        self._voters = {index: voters for index, voters in self._voters.items() if index <= after}

    def digest(self, index: int) -> bytes:
        """Of round `index`, empty where it has none."""
        start = (index - self.first) * DIGEST_SIZE
        return bytes(self.digests[start : start + DIGEST_SIZE]) if start >= 0 else b""

    def end(self, index: int) -> int:
        """Where round `index` ends in the file; 0 for one before the first."""
        return self.ends[index - self.first] if index >= self.first else 0

    def voters(self, index: int) -> frozenset[int]:
        """Who voted on round `index`; empty where that is the first members, whom no round lists."""
        return self._voters.get(max((change for change in self._voters if change <= index), default=0), frozenset())

    def unlike(self, index: int) -> tuple[int, bytes]:
        """(offset, the line as it should be) where the file first differs in round `index`, as far as that is known."""
        return self._unlike.get(index, (self.end(index - 1), b""))


def _voters_of(round_: Round) -> frozenset[int]:
    return frozenset(member.seat for member in round_.members if member.voter)


def _owner(storage: OsStorage, directory: str) -> Owner:
    for number in segment_numbers(storage, directory):
        path = f"{directory}/{segment_name(number)}"
        handle = storage.open(path)
        try:
            owner = owner_of(storage.pread(handle, SEGMENT_HEADER, 0), path)
        finally:
            storage.close(handle)
        if owner is not None:
            return owner
    raise JournalError(f"{directory} has no readable segment.")


class JournalJudge:
    """Compares the journals of all nodes (their data directories) with one another and with the file.

    If the file is a copy, `owners` are its nodes: only they know how much of it is fsynced.
    """

    def __init__(self, file: BinaryIO, directories: Sequence[Path], owners: Sequence[int] = ()) -> None:
        self._file = file
        self._directories = directories
        self._owners = owners
        self._findings = Findings()

    def judge(self, checked: int) -> Judged:
        """Read the journals, and compare them with the first `checked` bytes of the file."""
        unread: list[str] = []
        journals = self._read(self._file.fileno(), unread)
        size = os.fstat(self._file.fileno()).st_size
        if not journals:
            return Judged("agreement", "", self._findings, f"readable journals ({names(unread, 1)})")
        top = max(journals, key=lambda journal: journal.decided)
        self._compare_nodes(journals, top)
        self._compare_checkpoints(journals)
        if top.base is not None:
            self._compare_hashes(top.node, top.base, checked)
        self._compare_file(journals, top, checked, complete=not unread)
        own = [journal for journal in journals if not self._owners or journal.node in self._owners]
        synced = max(own, key=lambda journal: journal.end(journal.synced), default=None)
        if synced is not None and size < synced.end(synced.synced):
            what = f"the file has {size:,} bytes, but node {synced.node} has fsynced {synced.end(synced.synced):,}"
            self._findings.add(what)
        detail = f"{plural(len(journals), 'journal')}, decided up to round {top.decided:,} (byte {top.end(top.decided):,})"
        if top.base is not None:
            detail += f"; up to round {top.first:,} by the hashes of a checkpoint"
        if size == checked < top.end(top.decided):
            detail += f"; the file has the first {checked:,} bytes"
        needs = f"the journals of all nodes ({names(unread, 1)})" if unread else ""
        return Judged("agreement", detail, self._findings, needs)

    def _read(self, file: int, unread: list[str]) -> list[NodeJournal]:
        journals: list[NodeJournal] = []
        for directory in self._directories:
            for attempts_left in reversed(range(_ATTEMPTS)):
                journal = NodeJournal(file)
                try:
                    journal.read(str(directory / JOURNAL_DIR))
                except (JournalError, OSError) as error:
                    if not attempts_left:
                        unread.append(str(error))
                    continue
                journals.append(journal)
                break
        return journals

    def _compare_nodes(self, journals: Sequence[NodeJournal], top: NodeJournal) -> None:
        for journal in journals:
            common = range(max(journal.first, top.first), journal.decided + 1)
            if common and journal.digest(common[-1]) != top.digest(common[-1]):  # a digest covers all rounds before it
                index = next(i for i in common if journal.digest(i) != top.digest(i))
                self._findings.add(f"nodes {top.node} and {journal.node} decided different contents for round {index}")

    def _compare_checkpoints(self, journals: Sequence[NodeJournal]) -> None:
        """Those of one round are the same bytes, unless the nodes were told to make them at different distances."""
        makers: dict[tuple[int, ...], tuple[int, bytes]] = {}
        for journal in journals:
            for file in journal.checkpoints:
                rounds = tuple(stretch.last for stretch in file.checkpoint.stretches())
                node, seal = makers.setdefault(rounds, (journal.node, file.seal))
                if seal != file.seal:
                    self._findings.add(
                        f"nodes {node} and {journal.node} have different checkpoints of round {file.round.index}"
                    )

    def _compare_hashes(self, node: int, base: Checkpoint, size: int) -> None:
        self._file.seek(0)
        for stretch in base.stretches():
            content = hashlib.sha256()
            for offset in range(stretch.start, stretch.end, _CHUNK):
                content.update(self._file.read(min(_CHUNK, stretch.end - offset)))
            if stretch.end <= size and content.digest() != stretch.sha256:
                what = f"bytes {stretch.start:,} to {stretch.end:,} do not match their hash in the checkpoint of node {node}"
                self._findings.add(f"{what}; compare them with another copy", line_at(self._file, stretch.start))
                return

    def _compare_file(self, journals: Sequence[NodeJournal], top: NodeJournal, size: int, *, complete: bool) -> None:
        for journal in [*[journal for journal in journals if journal.first < top.first], top]:
            wrong = journal.fits.find(0, 0, journal.decided + 1 - journal.first)
            if wrong >= 0:
                self._differs(journal, journal.first + wrong)
                return
        index, longest = top.decided, max(journals, key=len)
        while index < len(longest) and longest.end(index) < size:  # after the hint: decided if a majority has it (rule 23)
            index += 1
            if not self._has_majority(journals, longest.voters(index), index):
                if complete:
                    self._differs(longest, index)
                return
        if size > longest.end(index):
            offset = longest.end(index)
            what = f"the file has {size:,} bytes, but the last round in any journal ends at byte {offset:,}"
            self._findings.add(what, line_at(self._file, offset))

    def _has_majority(self, journals: Sequence[NodeJournal], voters: frozenset[int], index: int) -> bool:
        """Whether a majority of the members holds the round; a node whose journal is empty may not be a first member."""
        if voters:
            return _holders([journal for journal in journals if journal.node in voters], index) > len(voters) // 2
        return _holders(journals, index) > (len(self._directories) - sum(not len(journal) for journal in journals)) // 2

    def _differs(self, journal: NodeJournal, index: int) -> None:
        offset, expected = journal.unlike(index)
        place = line_at(self._file, offset)
        what = f"line {place.line} is not what was decided: round {index} in the journal of node {journal.node} differs"
        self._findings.add(what, place, Place(place.line, text_of(expected), f"journal of node {journal.node}"))


def _holders(journals: Sequence[NodeJournal], index: int) -> int:
    """How many nodes hold the same round `index` as one another and as the file."""
    counts = Counter(each.digest(index) for each in journals if len(each) >= index and each.fits[index - each.first])
    return max(counts.values(), default=0)


def journal_dirs(place: Path) -> list[Path]:
    """The data directories under `place` (or `place` itself) that hold a journal.

    Raises: OSError.
    """
    if (place / JOURNAL_DIR).is_dir():
        return [place]
    return sorted(child for child in place.iterdir() if (child / JOURNAL_DIR).is_dir())
