"""Runs the rules: one pass over the file, a short second one if a counterexample needs it, and the report."""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, BinaryIO

from votesync_cli.verify.findings import Earlier, Findings, Judged, place_of
from votesync_cli.verify.history import Histories
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.reader import BlockBatch, FileEnd, Malformed, read_blocks
from votesync_cli.verify.rules_copies import judge_copies
from votesync_cli.verify.rules_file import Framing, RoundOrder, SessionOrder
from votesync_cli.verify.rules_history import HistoryJudge
from votesync_cli.verify.rules_journal import FileFacts, JournalJudge
from votesync_cli.verify.rules_votes import VotesJudge
from votesync_cli.verify.verdict import Counterexample, Place, Report, Status, Verdict
from votesync_cli.verify.vote_evidence import VoteBook

POWER_CUT = "The file has zero bytes. If a power cut left them, `votesync up` restores it from the journals."


@dataclass(frozen=True, slots=True)
class Evidence:
    """What there is to check the file against; `notes` says what is missing.

    `journals` are the nodes' data directories, `copies` the nodes' own copies of the file, if each has one;
    `copy_sizes` says how much of a file is the copy, where that is not all of it. `recorded_size` is the size that a recorded
    run notes for the file. `is_running`: the nodes may have been writing while the evidence was gathered. `is_original`: this
    is the very file that all nodes write, so it has everything that their logs report as written.
    """

    histories: Histories | None = None
    votes: VoteBook | None = None
    journals: Sequence[Path] = ()
    notes: tuple[str, ...] = ()
    copies: Mapping[int, Path] = field(default_factory=dict)
    copy_sizes: Mapping[int, int] = field(default_factory=dict)
    recorded_size: int | None = None
    is_running: bool = False
    is_original: bool = False


def check(
    path: Path,
    evidence: Evidence,
    size: int | None = None,
    progress: Callable[[int], None] | None = None,
    observers: Sequence[Callable[[BlockBatch], None]] = (),
) -> Report:
    """Check one file, or its first `size` bytes. `observers` get its blocks in the same pass.

    Raises: OSError where the file cannot be read.
    """
    with path.open("rb", buffering=0) as file:
        return _Checker(path, file, evidence).run(size, progress, observers)


def check_missing(path: Path, evidence: Evidence) -> Report:
    """Check a file that does not exist, as if it were empty."""
    evidence = replace(evidence, notes=(*evidence.notes, f"{path} does not exist."))
    with tempfile.TemporaryFile(buffering=0) as file:
        return _Checker(path, file, evidence).run(0, None, ())


class _Checker:
    """One check of an open file."""

    def __init__(self, path: Path, file: BinaryIO, evidence: Evidence) -> None:
        self._path = path
        self._file = file
        self._evidence = evidence
        self._framing = Framing()
        self._order = RoundOrder()
        self._sessions = SessionOrder()
        self._histories = HistoryJudge(evidence.histories) if evidence.histories else None
        self._votes = VotesJudge(evidence.votes) if evidence.votes else None

    def run(
        self, size: int | None, progress: Callable[[int], None] | None, observers: Sequence[Callable[[BlockBatch], None]]
    ) -> Report:
        """Read the file and return the report."""
        started = time.monotonic()
        evidence = self._evidence
        judges = (self._framing, self._order, self._sessions, self._histories, self._votes)
        feeds = [*(judge.feed for judge in judges if judge), *observers]
        end = _pass(read_blocks(self._file, size, progress), feeds, self._framing)
        extra = max(0, os.fstat(self._file.fileno()).st_size - end.size)
        if extra and evidence.recorded_size is not None:
            self._check_framing_after(end)
        verdicts = {name: Verdict(name, Status.NOT_CHECKED, "", rule.needs) for name, rule in RULES.items() if name != "copies"}
        verdicts |= {judged.rule: self._decide(judged) for judged in self._collect(end, is_growing=extra > 0)}
        return Report(
            file=str(self._path),
            size=end.size,
            blocks=self._framing.blocks,
            rounds=self._framing.rounds,
            sessions=self._sessions.sessions,
            seconds=time.monotonic() - started,
            verdicts=tuple(verdicts.values()),
            notes=(*evidence.notes, POWER_CUT) if self._framing.has_zeros and evidence.journals else evidence.notes,
            unchecked_bytes=0 if evidence.recorded_size is None else extra,
        )

    def _check_framing_after(self, end: FileEnd) -> None:
        """Look for malformed lines in the part of a recorded file that is newer than the evidence."""
        is_within_round = end.torn is not None or end.open_line  # then only a pass from the start can parse the rest
        lines_before = 0 if is_within_round else end.torn_line - 1
        self._file.seek(0 if is_within_round else end.size)
        for piece in read_blocks(self._file):
            if isinstance(piece, Malformed) and piece.line + lines_before >= end.torn_line:
                self._framing.fault(replace(piece, line=piece.line + lines_before))

    def _collect(self, end: FileEnd, *, is_growing: bool) -> list[Judged]:
        """Return the results of all rules for which there is evidence."""
        evidence = self._evidence
        results = [self._framing.finish(), self._order.finish()]
        results.append(self._framing.judge_end(end, is_growing=is_growing, recorded_size=evidence.recorded_size or 0))
        if self._histories:
            results.append(self._sessions.finish(self._histories.swaps, self._histories.recorded_sessions()))
            results += self._histories.finish()
        else:
            results.append(self._sessions.finish(Findings(), ()))
        if self._votes:
            results += self._votes.finish()
        if evidence.journals:
            owners = [node for node, copy in evidence.copies.items() if copy.resolve() == self._path.resolve()]
            written = evidence.votes.position if evidence.votes and evidence.is_original else 0
            facts = FileFacts(end.size, owners, not evidence.is_running, written)
            results.append(JournalJudge(self._file, evidence.journals, facts).judge())
        if evidence.copies:
            results.append(judge_copies(evidence.copies, evidence.copy_sizes))
        return results

    def _decide(self, judged: Judged) -> Verdict:
        """The same for every rule: FAIL for a proven violation, PASS if the evidence covers everything, else NOT CHECKED."""
        findings = judged.findings
        if findings.count:
            shown = self._show(findings)
            return Verdict(judged.rule, Status.FAIL, judged.detail, "", findings.count, shown, damaged=judged.damaged)
        if judged.coverage.is_complete:
            return Verdict(judged.rule, Status.PASS, judged.detail, coverage=judged.coverage)
        return Verdict(judged.rule, Status.NOT_CHECKED, judged.detail, judged.needs, coverage=judged.coverage)

    def _show(self, findings: Findings) -> Counterexample:
        places = (*(_look_again(self._file, findings.earlier) if findings.earlier else ()), *findings.places)
        behind: list[Mapping[str, Any]] = []
        for place in places:
            if self._votes and not place.source:
                behind += [vote for vote in self._votes.votes_for(place.line) if vote not in behind]
        return Counterexample(findings.what, places, tuple(behind), findings.hint)


def _pass(
    pieces: Iterable[BlockBatch | Malformed | FileEnd], feeds: Sequence[Callable[[BlockBatch], None]], framing: Framing
) -> FileEnd:
    for piece in pieces:
        if isinstance(piece, BlockBatch):
            for feed in feeds:
                feed(piece)
        elif isinstance(piece, Malformed):
            framing.fault(piece)
        else:
            end = piece
    return end


def _look_again(file: BinaryIO, wanted: Earlier) -> list[Place]:
    """The last matching block above `wanted.line`, if there is one."""
    last_match = None
    file.seek(0)
    for batch in (piece for piece in read_blocks(file) if isinstance(piece, BlockBatch)):
        if len(batch) and batch.line_of(0) >= wanted.line:
            break
        for place, session in enumerate(batch.sessions):
            if (
                session == wanted.session
                and batch.line_of(place) < wanted.line
                and wanted.fits(batch.times[place], batch.texts[place])
            ):
                last_match = batch, place
    return [place_of(*last_match)] if last_match else []
