"""Runs the rules: one pass over the file, a short second one if a counterexample needs it, and the report."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from votesync_cli.verify.findings import Earlier, Judged, place_of
from votesync_cli.verify.history import Histories
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.reader import BlockBatch, FileEnd, Malformed, read_blocks
from votesync_cli.verify.rules_copies import judge_copies
from votesync_cli.verify.rules_file import Framing, RoundOrder, SessionOrder
from votesync_cli.verify.rules_history import HistoryJudge
from votesync_cli.verify.rules_journal import JournalJudge
from votesync_cli.verify.rules_votes import VotesJudge
from votesync_cli.verify.verdict import Counterexample, Place, Report, Status, Verdict
from votesync_cli.verify.vote_evidence import VoteBook

POWER_CUT = "The file has zero bytes. If a power cut left them, `votesync up` restores it from the journals."


@dataclass(frozen=True, slots=True)
class Evidence:
    """What there is to check the file against; `notes` says what is missing.

    `journals` are the nodes' data directories, `copies` the nodes' own copies of the file, if each has one;
    `copy_sizes` says how much of a file is the copy, where that is not all of it.
    """

    histories: Histories | None = None
    votes: VoteBook | None = None
    journals: Sequence[Path] = ()
    notes: tuple[str, ...] = ()
    copies: Mapping[int, Path] = field(default_factory=dict)
    copy_sizes: Mapping[int, int] = field(default_factory=dict)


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
    started = time.monotonic()
    framing, order = Framing(), RoundOrder()
    sessions = SessionOrder(evidence.histories.sessions if evidence.histories else {})
    histories = HistoryJudge(evidence.histories) if evidence.histories else None
    votes = VotesJudge(evidence.votes) if evidence.votes else None
    feeds = [*(judge.feed for judge in (framing, order, sessions, histories, votes) if judge), *observers]
    with path.open("rb", buffering=0) as file:
        end = _pass(read_blocks(file, size, progress), feeds, framing)
        results = [framing.finish(), order.finish(), sessions.finish(histories.swaps() if histories else {})]
        results.append(framing.judge_end(end, is_growing=path.stat().st_size > end.size))
        results += histories.finish() if histories else ()
        results += votes.finish(end.size) if votes else ()
        if evidence.journals:
            owners = [node for node, copy in evidence.copies.items() if copy.resolve() == path.resolve()]
            results.append(JournalJudge(file, evidence.journals, owners).judge(end.size))
        if evidence.copies:
            results.append(judge_copies(evidence.copies, evidence.copy_sizes))
        verdicts = {name: Verdict(name, Status.NOT_CHECKED, "", rule.needs) for name, rule in RULES.items() if name != "copies"}
        verdicts |= {judged.rule: _verdict(judged, file, votes) for judged in results}
    return Report(
        file=str(path),
        size=end.size,
        blocks=framing.blocks,
        rounds=framing.rounds,
        sessions=sessions.sessions,
        seconds=time.monotonic() - started,
        verdicts=tuple(verdicts.values()),
        notes=(*evidence.notes, POWER_CUT) if framing.has_zeros and evidence.journals else evidence.notes,
    )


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


def _verdict(judged: Judged, file: BinaryIO, votes: VotesJudge | None) -> Verdict:
    rule, detail, findings, needs = judged
    if not findings.count:
        return Verdict(rule, Status.NOT_CHECKED if needs else Status.PASS, detail, needs)
    places = (*(_look_again(file, findings.earlier) if findings.earlier else ()), *findings.places)
    behind = [vote for place in places if not place.source for vote in votes.votes_for(place.line)] if votes else []
    unique = tuple(vote for number, vote in enumerate(behind) if vote not in behind[:number])
    return Verdict(rule, Status.FAIL, detail, "", findings.count, Counterexample(findings.what, places, unique))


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
