"""`agreement`: all nodes have the same decided rounds, and the file matches them.

Journals are read after the file: everything in the file is decided, so a majority of journals has it by then. A journal that
differs from the file proves a violation. One that lacks a round proves nothing, unless the journals of all voters are complete.
"""

import hashlib
import os
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, NamedTuple

from node_runtime.errors import JournalError
from node_runtime.protocol.checkpoint import Checkpoint
from votesync_cli.cluster.project.services import JOURNAL_DIR
from votesync_cli.output.advice import format_command, quote_word
from votesync_cli.result import plural
from votesync_cli.verify.readers.journal_evidence import NodeJournal
from votesync_cli.verify.readers.quoting import count_lines, join_names, locate_offset, printable_text
from votesync_cli.verify.rules.rule_result import RuleResult, Violations
from votesync_cli.verify.verdict import Coverage, Place

_CHUNK = 1024 * 1024
_READ_ATTEMPTS = 3  # a running node may delete old files while its journal is read


@dataclass(frozen=True, slots=True)
class KnownFile:
    """What is known about the file from other evidence than the journals."""

    checked: int  # how many of its bytes are checked
    owners: Sequence[int] = ()  # if it is a copy, its nodes: only they know how much of it is fsynced
    is_final: bool = True  # nothing was being written, so it should have every decided round
    written: int = 0  # a size that it is known to have had
    is_project: bool = False  # suggested commands act on its cluster


class DecidedFile(NamedTuple):
    """The file as the journals have it: the first `size` bytes of `file`."""

    file: BinaryIO
    size: int
    synced_sizes: Mapping[int, int]  # by node
    is_whole: bool  # no voter has, or can have lost, a later message
    is_compacted: bool  # its beginning is not in the journal, and was taken from the checked file


class JournalChecker:
    """Compares the journals of all nodes (their data directories) with one another and with the file."""

    def __init__(self, file: BinaryIO, directories: Sequence[Path], facts: KnownFile) -> None:
        self._file = file
        self._facts = facts
        self._findings = Violations()
        self._all_journals: list[NodeJournal] = []
        for directory in directories:
            fullest = max(self._all_journals, key=lambda journal: len(journal.ends), default=None)
            self._all_journals.append(self._read(directory, known=fullest))
        self.journals = [journal for journal in self._all_journals if journal.node >= 0]  # those that can be read

    def _read(self, directory: Path, target: BinaryIO | None = None, known: NodeJournal | None = None) -> NodeJournal:
        for _ in range(_READ_ATTEMPTS):
            journal = NodeJournal(self._file.fileno(), directory, target, known)
            try:
                journal.read()
            except (JournalError, OSError) as error:
                journal = NodeJournal(self._file.fileno(), directory)
                journal.gap = str(error)
            else:
                break
        return journal

    @property
    def synced_sizes(self) -> dict[int, int]:
        """How many bytes of the file, or of its copy, each node has fsynced."""
        return {journal.node: journal.end(journal.synced) for journal in self.journals}

    @property
    def log_end(self) -> int:
        """Where the last round of the longest journal ends in the file."""
        return max((journal.end(len(journal)) for journal in self.journals), default=0)

    def write_decided_file(self, target: BinaryIO, max_size: int) -> DecidedFile | None:
        """Write the decided rounds to `target`. Return None if no journal can be read, or if they exceed `max_size` bytes.

        Raises: OSError.
        """
        if not self.journals:
            return None
        source = max(self.journals, key=lambda journal: (journal.decided, len(journal)))
        last = source.decided
        while last < len(source):
            holders = {journal.node for journal in self.journals if journal.digest(last + 1) == source.digest(last + 1)}
            voters = self._find_voters(source, last + 1)
            if len(holders & voters) <= len(voters) // 2:
                break
            last += 1
        size = source.end(last)
        if size > max_size:
            return None
        self._file.seek(0)
        base_end = source.base.round.end if source.base else 0
        for offset in range(0, base_end, _CHUNK):
            target.write(self._file.read(min(_CHUNK, base_end - offset)))
        again = self._read(source.data_dir, target)
        if again.digest(last) != source.digest(last) or again.first != source.first:
            return None  # a running node has compacted its journal in the meantime
        target.truncate(size)
        complete = {journal.node for journal in self.journals if journal.is_complete and journal.end(len(journal)) <= size}
        is_whole = bool(source.voters(last) or source.first_members) and self._find_voters(source, last) <= complete
        return DecidedFile(target, size, self.synced_sizes, is_whole, is_compacted=bool(base_end))

    def check(self) -> RuleResult:
        """Return the result of `agreement`."""
        if self.journals:
            detail, coverage, needs = self._compare()
        else:
            detail = ""
            coverage = Coverage(0, len(self._all_journals), "journal")
            needs = ""
        incomplete = [journal for journal in self._all_journals if journal.gap or journal.damage]
        if incomplete:
            first = incomplete[0]
            needs = f"the complete journal of {first.owner} ({first.damage or first.gap}). {self._advise_repair(incomplete)}"
            coverage = Coverage(len(self._all_journals) - len(incomplete), len(self._all_journals), "journal")
        damaged = [journal for journal in self._all_journals if journal.damage]
        damaged_evidence = ""
        if damaged:
            owners = join_names([journal.owner for journal in damaged], 9)
            detail = f"damaged: {owners}; {detail}".removesuffix("; ")
            if not self._findings.count:  # the file itself is correct
                noun = "journal" if len(damaged) == 1 else "journals"
                damaged_evidence = f"the {noun} of {owners}"
        for journal in damaged:
            self._findings.add(
                f"the journal of {journal.owner} is damaged: {journal.damage}", hint=self._advise_repair(damaged)
            )
        return RuleResult("agreement", detail, self._findings, coverage, needs, damaged_evidence)

    def _compare(self) -> tuple[str, Coverage, str]:
        """Compare the readable journals. Return what was checked, how much that covers, and what is missing."""
        journals = self.journals
        checked = self._facts.checked
        most_decided = max(journals, key=lambda journal: journal.decided)
        self._compare_nodes(journals, most_decided)
        self._compare_checkpoints(journals)
        if most_decided.base is not None:
            self._compare_hashes(most_decided.node, most_decided.base, checked)
        self._compare_decided(most_decided)
        last, decided_end = self._follow_majority(most_decided)
        size = os.fstat(self._file.fileno()).st_size
        self._compare_size(size, decided_end)
        detail = f"{plural(len(journals), 'journal')}, decided up to round {last:,} (byte {decided_end:,})"
        if most_decided.base is not None:
            detail += f"; rounds up to {most_decided.first:,} checked against checkpoint hashes"
        if checked > decided_end:
            lines = Coverage(locate_offset(self._file, decided_end).line - 1, count_lines(self._file, checked), "line")
            return detail, lines, "the complete journals of all nodes"
        if self._facts.is_final and size == checked < decided_end:
            needs = "the last decided rounds, which are not in the file yet"
            if self._facts.is_project:
                needs += f" (run {format_command('up')} to write them)"
            last_written = most_decided.first + bisect_right(most_decided.ends, checked) - 1
            is_known = most_decided.base is None or last_written >= most_decided.first  # a checkpoint lacks their ends
            rounds = Coverage(min(last_written, last - 1), last, "round")
            return detail, rounds if is_known else Coverage(checked, decided_end, "byte"), needs
        voters = self._find_voters(max(journals, key=len), last)
        absent = [f"node {node}" for node in sorted(voters - {journal.node for journal in journals})]
        return detail, Coverage(len(journals), len(journals) + len(absent), "journal"), f"the journal of {join_names(absent)}"

    def _compare_nodes(self, journals: Sequence[NodeJournal], most_decided: NodeJournal) -> None:
        """Check that each journal has the same decided rounds as the one that has decided most."""
        for journal in journals:
            common = range(max(journal.first, most_decided.first), journal.decided + 1)
            if common and journal.digest(common[-1]) != most_decided.digest(common[-1]):  # a digest covers all rounds before it
                index = next(i for i in common if journal.digest(i) != most_decided.digest(i))
                self._findings.add(f"nodes {most_decided.node} and {journal.node} decided different contents for round {index}")

    def _compare_checkpoints(self, journals: Sequence[NodeJournal]) -> None:
        """Check that checkpoints of the same round are identical, unless the nodes use different checkpoint intervals."""
        first_seen: dict[tuple[int, ...], tuple[int, bytes]] = {}
        for journal in journals:
            for file in journal.checkpoints:
                rounds = tuple(span.last for span in file.checkpoint.hashed_ranges())
                node, seal = first_seen.setdefault(rounds, (journal.node, file.seal))
                if seal != file.seal:
                    self._findings.add(
                        f"nodes {node} and {journal.node} have different checkpoints of round {file.round.index}"
                    )

    def _compare_hashes(self, node: int, base: Checkpoint, size: int) -> None:
        """Compare the first `size` bytes of the file with the hashes in the checkpoint of a compacted journal."""
        self._file.seek(0)
        for span in base.hashed_ranges():
            content = hashlib.sha256()
            for offset in range(span.start, span.end, _CHUNK):
                content.update(self._file.read(min(_CHUNK, span.end - offset)))
            if span.end <= size and content.digest() != span.sha256:
                what = f"do not match their hash in the checkpoint of node {node}; compare them with another copy"
                place = locate_offset(self._file, span.start)
                lines = f"lines {place.line} to {count_lines(self._file, span.end)}"
                self._findings.add(f"{lines} {what}", place)
                return

    def _compare_decided(self, most_decided: NodeJournal) -> None:
        """Compare the file with the rounds that a journal marks as decided."""
        less_compacted = [journal for journal in self.journals if journal.first < most_decided.first]
        for journal in [*less_compacted, most_decided]:
            position = journal.matches_file.find(0, 0, journal.decided + 1 - journal.first)
            if position >= 0:
                self._report_difference(journal, journal.first + position)
                return

    def _follow_majority(self, most_decided: NodeJournal) -> tuple[int, int]:
        """Compare the file with the later rounds, which are decided if a majority has them.

        The decided index in a journal is only a hint, and may lag behind (invariant 23).

        Return the last round that is known to be decided, and where it ends.
        """
        last = most_decided.decided
        end = most_decided.end(last)
        while holders := self._find_holders(last + 1):
            holder = holders[0]
            if len(holders) <= len(self._find_voters(holder, last + 1)) // 2:
                break
            last += 1
            end = holder.end(last)
        if end < self._facts.checked and not self._findings.count:
            self._check_undecided(last + 1, end)
        return last, end

    def _find_holders(self, index: int) -> list[NodeJournal]:
        """Return the largest group of voters that have the same round `index` as one another and as the file."""
        groups: dict[bytes, dict[int, NodeJournal]] = {}
        for journal in self.journals:
            has_round = journal.first <= index <= len(journal) and journal.matches_file[index - journal.first]
            if has_round and journal.node in self._find_voters(journal, index):
                groups.setdefault(journal.digest(index), {})[journal.node] = journal
        return list(max(groups.values(), key=len, default={}).values())

    def _find_voters(self, journal: NodeJournal, index: int) -> frozenset[int]:
        """Return the voters of a round, from a list of members, else from the state files, else the nodes with journals."""
        listed = journal.voters(index)
        if listed:
            return listed
        first_members = frozenset[int]().union(*(other.first_members for other in self.journals))
        return first_members or frozenset(other.node for other in self.journals if len(other))

    def _check_undecided(self, index: int, offset: int) -> None:
        """Check the bytes from `offset` on, whose round no majority has. That is a violation if no voter can have lost it."""
        longest = max(self.journals, key=len)
        voters = self._find_voters(longest, len(longest))
        whole = {journal.node for journal in self.journals if journal.is_complete}
        are_voters_known = longest.voters(len(longest)) or longest.first_members
        if not are_voters_known:
            return
        if not voters <= whole:
            self._check_against_majority(index, voters)
            return
        matching = {journal.node for journal in self.journals if _has_bytes_after(journal, offset)}
        may_lack_votes = {journal.node for journal in self.journals if not journal.has_all_votes}
        if matching and len((matching | may_lack_votes) & voters) > len(voters) // 2:
            return
        later = bisect_right(longest.ends, offset)
        if later == len(longest.ends):
            place = locate_offset(self._file, offset)
            self._findings.add(f"the file goes on at line {place.line}, after the last round in any journal", place)
        elif matching:
            place = locate_offset(self._file, offset)
            holders = f"{len(matching & voters)} of {plural(len(voters), 'journal')}"
            self._findings.add(f"line {place.line} was never decided: only {holders} have round {index}", place)
        else:
            self._report_difference(longest, longest.first + later)

    def _check_against_majority(self, index: int, voters: frozenset[int]) -> None:
        """Report a round if a majority of complete journals agree on it and differ from the file."""
        versions: dict[bytes, dict[int, NodeJournal]] = {}
        for journal in self.journals:
            is_reliable = journal.is_complete and journal.has_all_votes and journal.node in voters
            if is_reliable and journal.first <= index <= len(journal) and not journal.matches_file[index - journal.first]:
                versions.setdefault(journal.digest(index), {})[journal.node] = journal
        holders = list(max(versions.values(), key=len, default={}).values())
        if len(holders) > len(voters) // 2:
            self._report_difference(holders[0], index)

    def _compare_size(self, size: int, decided_end: int) -> None:
        """Check that the file still has what is known to have been in it."""
        owners = self._facts.owners
        own = [journal for journal in self.journals if not owners or journal.node in owners]
        synced = max(own, key=lambda journal: journal.end(journal.synced), default=None)
        written = min(self._facts.written, decided_end)
        if synced is not None and size < synced.end(synced.synced):
            lines = plural(count_lines(self._file, size), "line")
            self._findings.add(f"the file has {lines}, and is shorter than what node {synced.node} has fsynced")
        elif size < written:
            hint = f"{format_command('up')} restores the file from the journals." if self._facts.is_project else ""
            lines = plural(count_lines(self._file, size), "line")
            self._findings.add(f"the file has {lines}, and is shorter than what was written", hint=hint)

    def _advise_repair(self, journals: Sequence[NodeJournal]) -> str:
        """Return a hint on how to repair these journals."""
        hint = "A running node repairs its journal from the others"
        if not self._facts.is_project:
            return f"{hint}."
        nodes = [str(journal.node) if journal.node >= 0 else quote_word(journal.data_dir.name) for journal in journals]
        commands = ", then ".join(format_command(f"replace {node}") for node in nodes)
        return f"{hint} ({format_command('up')}). If the damage remains, run {commands}."

    def _report_difference(self, journal: NodeJournal, index: int) -> None:
        offset, expected = journal.first_difference(index)
        place = locate_offset(self._file, offset)
        what = f"line {place.line} is not what was decided: round {index} in the journal of node {journal.node} differs"
        self._findings.add(what, place, Place(place.line, printable_text(expected), f"journal of node {journal.node}"))


def _has_bytes_after(journal: NodeJournal, offset: int) -> bool:
    """Return True if the journal's first round that ends after `offset` matches the file."""
    position = bisect_right(journal.ends, offset)
    return position < len(journal.ends) and bool(journal.matches_file[position])


def find_journal_dirs(directory: Path) -> list[Path]:
    """Return `directory` if it has a journal, and otherwise its subdirectories that have one.

    Raises: OSError.
    """
    if (directory / JOURNAL_DIR).is_dir():
        return [directory]
    return sorted(child for child in directory.iterdir() if (child / JOURNAL_DIR).is_dir())
