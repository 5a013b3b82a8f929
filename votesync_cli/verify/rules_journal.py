"""`agreement`: all nodes have the same decided rounds, and the file matches them (promise 4).

Journals are read after the file: everything in the file is decided, so a majority of journals has it by then. A journal that
differs from the file proves a violation. One that lacks a round proves nothing, unless the journals of all voters are whole.
"""

from __future__ import annotations

import hashlib
import os
from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from node_runtime.errors import JournalError
from node_runtime.protocol.checkpoint import Checkpoint
from votesync_cli.project.services import JOURNAL_DIR
from votesync_cli.result import plural
from votesync_cli.verify.findings import Findings, Judged, line_at, names, text_of
from votesync_cli.verify.journal_evidence import NodeJournal
from votesync_cli.verify.verdict import Coverage, Place

RESTORE = "`votesync up` restores the file from the journals."
_CHUNK = 1024 * 1024
_ATTEMPTS = 3  # to read a journal whose node deletes old files meanwhile


@dataclass(frozen=True, slots=True)
class FileFacts:
    """What else is known about the file.

    `checked`: how many of its bytes are judged. `owners`: the nodes whose copy it is; only they know how much of it is
    fsynced. `is_final`: nothing was being written, so it should have every decided round. `written`: it once had so many bytes.
    """

    checked: int
    owners: Sequence[int] = ()
    is_final: bool = True
    written: int = 0


class JournalJudge:
    """Compares the journals of all nodes (their data directories) with one another and with the file."""

    def __init__(self, file: BinaryIO, directories: Sequence[Path], facts: FileFacts) -> None:
        self._file = file
        self._facts = facts
        self._findings = Findings()
        self._all = [self._read(directory) for directory in directories]
        self._journals = [journal for journal in self._all if journal.node >= 0]

    def _read(self, directory: Path) -> NodeJournal:
        for _ in range(_ATTEMPTS):
            journal = NodeJournal(self._file.fileno(), directory)
            try:
                journal.read()
            except (JournalError, OSError) as error:
                journal = NodeJournal(self._file.fileno(), directory)
                journal.gap = str(error)
            else:
                break
        return journal

    def judge(self) -> Judged:
        """Return the result of `agreement`."""
        detail, coverage, needs = self._compare() if self._journals else ("", Coverage(0, len(self._all), "journal"), "")
        incomplete = [journal for journal in self._all if journal.gap or journal.damage]
        if incomplete:
            first = incomplete[0]
            needs = f"the whole journal of {first.owner} ({first.damage or first.gap}). {_advise(incomplete)}"
            coverage = Coverage(len(self._all) - len(incomplete), len(self._all), "journal")
        damaged = [journal for journal in self._all if journal.damage]
        culprit = ""
        if damaged and not self._findings.count:
            culprit = f"the journal{'s' if len(damaged) > 1 else ''} of {names([journal.owner for journal in damaged], 9)}"
        for journal in damaged:
            self._findings.add(f"the journal of {journal.owner} is damaged: {journal.damage}", hint=_advise(damaged))
        if damaged:
            detail = f"damaged: {names([journal.owner for journal in damaged], 9)}; {detail}".removesuffix("; ")
        return Judged("agreement", detail, self._findings, coverage, needs, culprit)

    def _compare(self) -> tuple[str, Coverage, str]:
        """Compare the readable journals. Return what was looked at, how much that covers, and what is missing."""
        journals = self._journals
        checked = self._facts.checked
        top = max(journals, key=lambda journal: journal.decided)
        self._compare_nodes(journals, top)
        self._compare_checkpoints(journals)
        if top.base is not None:
            self._compare_hashes(top.node, top.base, checked)
        self._compare_decided(top)
        last, decided_end = self._follow_majority(top)
        size = os.fstat(self._file.fileno()).st_size
        self._compare_size(size, decided_end)
        detail = f"{plural(len(journals), 'journal')}, decided up to round {last:,} (byte {decided_end:,})"
        if top.base is not None:
            detail += f"; up to round {top.first:,} by the hashes of a checkpoint"
        if checked > decided_end:
            return detail, Coverage(decided_end, checked, "byte"), "the whole journals of all nodes"
        if self._facts.is_final and size == checked < decided_end:
            needs = "the decided rounds at the end of the file, which the nodes write when they run (`votesync up`)"
            return detail, Coverage(checked, decided_end, "byte"), needs
        voters = self._voters(max(journals, key=len), last)
        absent = [f"node {node}" for node in sorted(voters - {journal.node for journal in journals})]
        return detail, Coverage(len(journals), len(journals) + len(absent), "journal"), f"the journal of {names(absent)}"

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

    def _compare_decided(self, top: NodeJournal) -> None:
        """Compare the file with the rounds that a journal marks as decided."""
        for journal in [*[journal for journal in self._journals if journal.first < top.first], top]:
            wrong = journal.fits.find(0, 0, journal.decided + 1 - journal.first)
            if wrong >= 0:
                self._differs(journal, journal.first + wrong)
                return

    def _follow_majority(self, top: NodeJournal) -> tuple[int, int]:
        """Compare the file with the later rounds, which are decided if a majority has them (rule 23).

        Return the last round that is known to be decided, and where it ends.
        """
        last = top.decided
        end = top.end(last)
        while holders := self._find_holders(last + 1):
            holder = holders[0]
            if len(holders) <= len(self._voters(holder, last + 1)) // 2:
                break
            last += 1
            end = holder.end(last)
        if end < self._facts.checked and not self._findings.count:
            self._check_undecided(last + 1, end)
        return last, end

    def _find_holders(self, index: int) -> list[NodeJournal]:
        """Return the largest group of voters that have the same round `index` as one another and as the file."""
        groups: dict[bytes, dict[int, NodeJournal]] = {}
        for journal in self._journals:
            has_round = journal.first <= index <= len(journal) and journal.fits[index - journal.first]
            if has_round and journal.node in self._voters(journal, index):
                groups.setdefault(journal.digest(index), {})[journal.node] = journal
        return list(max(groups.values(), key=len, default={}).values())

    def _voters(self, journal: NodeJournal, index: int) -> frozenset[int]:
        """Return who voted on a round. Without a list or a state file, take the nodes whose journals are here."""
        first_members = frozenset[int]().union(*(other.first_members for other in self._journals))
        return journal.voters(index) or first_members or frozenset(other.node for other in self._journals if len(other))

    def _check_undecided(self, index: int, offset: int) -> None:
        """The file goes on at `offset`, but no majority has its round. That is a violation if no voter can have lost it."""
        longest = max(self._journals, key=len)
        voters = self._voters(longest, len(longest))
        whole = {journal.node for journal in self._journals if journal.is_whole}
        is_known = longest.voters(len(longest)) or longest.first_members
        if not is_known:
            return
        if not voters <= whole:
            self._check_against_majority(index, voters)
            return
        matching = {journal.node for journal in self._journals if _has_bytes_after(journal, offset)}
        forgetful = {journal.node for journal in self._journals if not journal.has_all_votes}
        if matching and len((matching | forgetful) & voters) > len(voters) // 2:
            return
        later = bisect_right(longest.ends, offset)
        if later == len(longest.ends):
            what = f"the file has {self._facts.checked:,} bytes, but the last round in any journal ends at byte {offset:,}"
            self._findings.add(what, line_at(self._file, offset))
        elif matching:
            place = line_at(self._file, offset)
            holders = f"{len(matching & voters)} of {plural(len(voters), 'journal')}"
            self._findings.add(f"line {place.line} was never decided: only {holders} have round {index}", place)
        else:
            self._differs(longest, longest.first + later)

    def _check_against_majority(self, index: int, voters: frozenset[int]) -> None:
        """Report a round that a majority of whole journals have in another version than the file, whatever the others have."""
        versions: dict[bytes, dict[int, NodeJournal]] = {}
        for journal in self._journals:
            is_reliable = journal.is_whole and journal.has_all_votes and journal.node in voters
            if is_reliable and journal.first <= index <= len(journal) and not journal.fits[index - journal.first]:
                versions.setdefault(journal.digest(index), {})[journal.node] = journal
        holders = list(max(versions.values(), key=len, default={}).values())
        if len(holders) > len(voters) // 2:
            self._differs(holders[0], index)

    def _compare_size(self, size: int, decided_end: int) -> None:
        """Check that the file still has what is known to have been in it."""
        owners = self._facts.owners
        own = [journal for journal in self._journals if not owners or journal.node in owners]
        synced = max(own, key=lambda journal: journal.end(journal.synced), default=None)
        written = min(self._facts.written, decided_end)
        if synced is not None and size < synced.end(synced.synced):
            self._findings.add(f"the file has {size:,} bytes, but node {synced.node} has fsynced {synced.end(synced.synced):,}")
        elif size < written:
            self._findings.add(f"the file has {size:,} bytes, but {written:,} were decided and written", hint=RESTORE)

    def _differs(self, journal: NodeJournal, index: int) -> None:
        offset, expected = journal.unlike(index)
        place = line_at(self._file, offset)
        what = f"line {place.line} is not what was decided: round {index} in the journal of node {journal.node} differs"
        self._findings.add(what, place, Place(place.line, text_of(expected), f"journal of node {journal.node}"))


def _has_bytes_after(journal: NodeJournal, offset: int) -> bool:
    """Whether the first round of a journal that ends after `offset` is what the file has there."""
    position = bisect_right(journal.ends, offset)
    return position < len(journal.ends) and bool(journal.fits[position])


def _advise(journals: Sequence[NodeJournal]) -> str:
    """Say how to get whole journals again."""
    ids = [str(journal.node) if journal.node >= 0 else "NODE" for journal in journals]
    commands = ", then ".join(f"`votesync replace {node}`" for node in ids)
    return f"A running node repairs its journal from the others (`votesync up`). If the damage stays, run {commands}."


def journal_dirs(place: Path) -> list[Path]:
    """The data directories under `place` (or `place` itself) that hold a journal.

    Raises: OSError.
    """
    if (place / JOURNAL_DIR).is_dir():
        return [place]
    return sorted(child for child in place.iterdir() if (child / JOURNAL_DIR).is_dir())
