"""Runs the rules: one pass over the file, a short second one if a counterexample needs it, and the report."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from votesync_cli.verify.findings import Earlier, Judge, Judged, block_place
from votesync_cli.verify.history import Histories
from votesync_cli.verify.promises import RULES
from votesync_cli.verify.reader import BlockBatch, End, Malformed, Progress, read
from votesync_cli.verify.rules_copies import CopiesJudge
from votesync_cli.verify.rules_file import Complete, Framing, RoundOrder, SessionOrder
from votesync_cli.verify.rules_history import HistoryJudge
from votesync_cli.verify.rules_journal import JournalJudge
from votesync_cli.verify.rules_votes import VotesJudge
from votesync_cli.verify.verdict import Counterexample, Place, Report, Status, Verdict
from votesync_cli.verify.vote_evidence import VoteBook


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
    progress: Progress | None = None,
    observers: Sequence[Callable[[BlockBatch], None]] = (),
) -> Report:
    """Check one file, or its first `size` bytes. `observers` get its blocks in the same pass.

    Raises: OSError where the file cannot be read.
    """
    started = time.monotonic()
    with_history = evidence.histories.sessions if evidence.histories is not None and evidence.histories.sessions else None
    framing, sessions, complete = Framing(), SessionOrder(with_history), Complete()
    judges: list[Judge] = [framing, RoundOrder(), sessions, complete]
    if evidence.histories is not None:
        judges.append(HistoryJudge(evidence.histories))
    votes = VotesJudge(evidence.votes) if evidence.votes is not None else None
    if votes is not None:
        judges.append(votes)
    if evidence.journals:
        owners = [node for node, copy in evidence.copies.items() if copy.resolve() == path.resolve()]
        judges.append(JournalJudge(path, evidence.journals, owners))
    if evidence.copies:
        judges.append(CopiesJudge(evidence.copies, evidence.copy_sizes))
    end = _pass(path, judges, observers, size, progress)
    complete.is_growing = path.stat().st_size > end.size
    results = {judged.rule: judged for judge in judges for judged in judge.finish(end)}
    return Report(
        file=str(path),
        size=end.size,
        blocks=framing.blocks,
        rounds=framing.rounds,
        sessions=sessions.sessions,
        seconds=time.monotonic() - started,
        verdicts=tuple(_verdict(path, rule, results.get(rule), votes) for rule in RULES if rule != "copies" or evidence.copies),
        notes=evidence.notes,
    )


def _pass(
    path: Path,
    judges: Sequence[Judge],
    observers: Sequence[Callable[[BlockBatch], None]],
    size: int | None,
    progress: Progress | None,
) -> End:
    feeds = [*(judge.feed for judge in judges), *observers]
    end = End(0, 0, 0)
    with path.open("rb", buffering=0) as stream:
        for piece in read(stream, size, progress):
            if isinstance(piece, BlockBatch):
                for feed in feeds:
                    feed(piece)
            elif isinstance(piece, Malformed):
                for judge in judges:
                    judge.fault(piece)
            else:
                end = piece
    return end


def _verdict(path: Path, rule: str, judged: Judged | None, votes: VotesJudge | None) -> Verdict:
    if judged is None:
        return Verdict(rule, Status.NOT_CHECKED, "", RULES[rule].needs)
    first = judged.findings.first
    shown = None
    if first is not None:
        places = first.places
        if first.earlier is not None:
            earlier = _look_again(path, first.earlier)
            places = (earlier, *places) if earlier is not None else places
        lines = [place.line for place in places if not place.source]
        behind = [vote for line in lines for vote in votes.votes_for(line)] if votes is not None else []
        unique = tuple(vote for number, vote in enumerate(behind) if vote not in behind[:number])
        shown = Counterexample(first.what, places, unique)
    needs = judged.needs if judged.status is Status.NOT_CHECKED else ""
    return Verdict(rule, judged.status, judged.detail, needs, judged.findings.count, shown)


def _look_again(path: Path, wanted: Earlier) -> Place | None:
    """Find the last matching block above `wanted.line`."""
    last_match: tuple[int, bytes, bytes] | None = None
    with path.open("rb", buffering=0) as stream:
        for run in read(stream):
            if not isinstance(run, BlockBatch):
                continue
            if len(run) and run.line_of(0) >= wanted.line:
                break
            places = [place for place, session in enumerate(run.sessions) if session == wanted.session]
            for place in places:
                if run.line_of(place) < wanted.line and wanted.fits(run.times[place], run.texts[place]):
                    last_match = (run.line_of(place), run.nodes[place], run.body_of(place))
    return block_place(*last_match) if last_match is not None else None
