"""`votesync verify`: gather the file and the evidence, and check one against the other."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path
from typing import Annotated

import typer

from node_runtime import platform
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.common import Common
from votesync_cli.engines.context import bring_files, compose_file, open_engine, read_project, whole_log
from votesync_cli.engines.polling import POLL
from votesync_cli.errors import Inconclusive, UsageError, VotesyncError
from votesync_cli.flags import HistoryOption, RunOption, VotesOption
from votesync_cli.project.compose_file import ComposeProject
from votesync_cli.project.project_files import HISTORY, MARKS, from_here
from votesync_cli.project.services import OUTPUT
from votesync_cli.runs import recorder, store
from votesync_cli.runs.sources import layout, resolved
from votesync_cli.verify import self_test as selftest
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.history import Histories, read_histories
from votesync_cli.verify.mending import mended
from votesync_cli.verify.rules_journal import JOURNAL_DIR, journal_dirs
from votesync_cli.verify.self_test import SelfTest
from votesync_cli.verify.verdict import Report
from votesync_cli.verify.vote_evidence import VoteBook, load_votes

LARGE = 32 * 1024 * 1024  # bytes; checking a smaller file shows no progress
PATIENCE = 2.0  # seconds for a round to be written to its end, and for the leader to log it: longer than an election

FileArgument = Annotated[
    Path | None,
    typer.Argument(
        metavar="[FILE]",
        help="File to check, or - for standard input; default: the project's output.txt, or its furthest copy.",
        readable=False,
    ),
]
SelfTestOption = Annotated[
    bool, typer.Option("--self-test", help="Damage copies of the file and show that each damage is detected.")
]


@dataclass(frozen=True, slots=True)
class Named:
    """Evidence that was named; None: what can be found."""

    history: HistoryOption = None
    votes: VotesOption = None
    journals: Annotated[
        Path | None,
        typer.Option("--journals", metavar="DIR", help="The nodes' data directories; default: the cluster's.", readable=False),
    ] = None


def verify(
    common: Common, named: Named, target: FileArgument = None, self_test: SelfTestOption = False, run: RunOption = None
) -> Report | SelfTest:
    """Check that a file follows the rules. The exit code is 1 for a violation, 3 if there is nothing to check.

    Examples:
      votesync verify                 the project's output.txt, with all evidence
      votesync verify other.txt       any file, by its text alone
      votesync verify --run latest    the last recorded run
    """
    if run is not None and target is not None:
        raise UsageError("FILE and --run cannot be combined.", "A run brings its own output.txt: omit FILE.")
    kept = resolved(common, run)
    project = _project_of(common, target) if kept is None else None
    if project is not None:
        bring_files(common, project)
    file = layout(kept).output if kept is not None else _file(common, project, target)
    if kept is not None and not file.exists():
        raise Inconclusive(f"Run {kept.name} has no {file.name}.", "See what it has: votesync runs show")
    if project is not None and not file.exists():
        raise Inconclusive(f"There is no {file} yet.", "It appears with the first message: votesync send hello")
    is_named = target is not None
    size, evidence = recorded(kept, named) if kept is not None else current(common, project, file, named, is_named=is_named)
    if self_test and not file.is_file():
        raise UsageError("--self-test has to read the file more than once, which a pipe does not allow.", "Name a file.")
    if self_test:
        return selftest.self_test(file, evidence, size)
    is_copy = is_named and project is None and not (file.parent / MARKS).is_dir()
    report = _checked_copy(common, file, evidence) if is_copy else _checked(common, file, evidence, size)
    if named == Named():  # the verdict belongs to the run
        if kept is not None:
            recorder.note_verdict_of(kept, "verify", list(report.to_json()))
        elif project is not None:
            recorder.note_verdict(project, "verify", list(report.to_json()))
    return report


def _checked_copy(common: Common, file: Path, evidence: Evidence) -> Report:
    """Check a copy by what it says, whatever Windows, an editor or mail has done to it."""
    with mended(file) as (text, found):
        note = f"This copy has {' and '.join(found)}, and is judged by what it says." if found else ""
        evidence = replace(evidence, notes=(*evidence.notes, note) if note else evidence.notes)
        return replace(_checked(common, text, evidence, text.stat().st_size), file=str(file))


def _checked(common: Common, file: Path, evidence: Evidence, size: int) -> Report:
    """Check the file; a large one with a progress bar, if somebody is looking."""
    if size < LARGE or not common.redraw or not sys.stderr.isatty():
        return check(file, evidence, size if file.is_file() else None)
    with typer.progressbar(length=size, label="Checking", file=sys.stderr) as bar:
        return check(file, evidence, size, lambda done: bar.update(done - bar.pos))


def _project_of(common: Common, target: Path | None) -> ComposeProject | None:
    """The project whose file is meant, or a copy of it; None where there is none, or the target is another file."""
    if not compose_file(common).exists():
        return None
    try:
        project = read_project(common)
    except VotesyncError:
        if target is None:
            raise
        return None
    own = {path.resolve() for path in project.outputs.values()}
    return project if target is None or target.resolve() in own else None


def _file(common: Common, project: ComposeProject | None, target: Path | None) -> Path:
    if target is not None:
        return Path(platform.input_as_file()) if target == Path("-") else target
    return from_here(compose_file(common).parent / "shared_data" / OUTPUT if project is None else project.output)


# --- how much of the file is checked, and against what ---


def current(
    common: Common, project: ComposeProject | None, file: Path, named: Named, *, is_named: bool = False
) -> tuple[int, Evidence]:
    """A file as it is now; if it is the shared file of a project, with all that the project has.

    The order makes the evidence complete while the cluster writes. What was acknowledged before the file is measured has to
    stand in it. What it holds then was sent, voted on and granted before, and so is told in what is read afterwards.
    A copy that is behind need not have anything of it yet. If nobody named the file (`is_named`), it was the furthest copy a
    moment ago and will soon have what another one has by now.

    Raises: OSError.
    """
    place = file.parent / HISTORY if project is None else project.shared_dir / HISTORY
    measured = {path: path.stat().st_size for path in _history_files(place, named)}
    furthest = project.output.stat().st_size if project is not None else 0
    size = _whole_rounds(file, 0 if is_named else furthest) if project is not None else file.stat().st_size
    if size < furthest:
        measured = dict.fromkeys(measured, 0)
    notes = bring_files(common, project) if project is not None else []
    votes: VoteBook | None = None
    try:
        if named.votes is not None:
            votes = load_votes(_lines([named.votes]))
        elif project is not None:
            votes = _logged(common, project, size, notes)
    except VotesyncError as error:
        notes.append(f"No vote logs: {error.message}")
    journals = [node.data_dir for node in project.nodes if node.data_dir is not None] if project is not None else []
    if named.journals is not None:
        journals = journal_dirs(named.journals)
    elif not any((path / JOURNAL_DIR).exists() for path in journals):
        journals = []
    histories = _histories(place, named, measured)
    copies = project.outputs if project is not None and project.has_copies else {}
    return size, Evidence(histories, votes if votes and votes.events else None, journals, tuple(notes), copies)


def _whole_rounds(file: Path, least: int) -> int:
    """How much of a shared file is judged: all of it, `least` bytes if they come, up to the end of the round being written."""
    size, end = file.stat().st_size, b"\n" + SEPARATOR
    deadline = time.monotonic() + PATIENCE
    with file.open("rb") as stream:
        start = stream.seek(max(0, size - len(end), least - len(end)))
        tail = stream.read()
        while (found := tail.find(end)) < 0:
            if not (size or least) or time.monotonic() > deadline:
                return size
            time.sleep(POLL / 10)
            tail += stream.read()
    return start + found + len(end)


def recorded(run: Path, named: Named) -> tuple[int, Evidence]:
    """The file of a recorded run as it was when it was recorded, with the evidence next to it.

    Raises: OSError.
    """
    places, found = layout(run), store.read(run)
    size = places.output.stat().st_size
    earlier, missing = list[Path](), tuple[str, ...]()
    measured: dict[Path, int] | None = None
    sizes: Mapping[int, int] = {}
    if found is not None:
        earlier, missing = [other.path / store.VOTES for other in store.before(found)], found.missing
        if found.histories and named.history is None:
            measured = {places.history / name: length for name, length in found.histories.items()}
        size = size if found.size is None else min(size, found.size)
        sizes = found.copies
    votes = load_votes(_lines([named.votes] if named.votes is not None else [*earlier, places.votes]))
    journals = named.journals or places.journals
    return size, Evidence(
        histories=_histories(places.history, named, measured),
        votes=votes if votes.events else None,
        journals=journal_dirs(journals) if named.journals is not None or journals.is_dir() else [],
        notes=tuple(f"Not recorded: {what}." for what in missing),
        copies={node: own if (own := store.copy_path(run, node)).exists() else places.output for node in sizes},
        copy_sizes=sizes,
    )


def _history_files(usual: Path, named: Named) -> list[Path]:
    """The histories of a directory (or one file); none where nobody named one and there is none at the usual place."""
    place = named.history or usual
    return sorted(place.glob("*.jsonl")) if place.is_dir() else [place] if named.history is not None else []


def _histories(usual: Path, named: Named, measured: Mapping[Path, int] | None) -> Histories | None:
    paths = _history_files(usual, named)
    return read_histories(paths, measured) if paths else None


def _lines(places: Iterable[Path]) -> Iterator[bytes]:
    """The vote logs in these files and directories, one after the other."""
    for given in places:
        for path in sorted([*given.glob("*.log"), *given.glob("*.jsonl")]) if given.is_dir() else [given]:
            with path.open("rb") as stream:
                yield from stream


def _logged(common: Common, project: ComposeProject, size: int, notes: list[str]) -> VoteBook:
    """The vote logs that earlier runs recorded, then those of the project's nodes, once they tell of `size` bytes of the file.

    Raises: VotesyncError, OSError.
    """
    with open_engine(common, project) as engine:
        found = [service for service in engine.observe(project) if service.role == "node"]
        nodes, running = [node.service for node in found], any(node.state == "running" for node in found)
        kept = recorder.evidence_before(project, running=bool(nodes))
        if kept:
            names = ", ".join(run.name for run in kept)
            notes.append(f"Vote logs of earlier rounds: run {names}." if nodes else f"Vote logs: recorded run {names}.")
        elif not nodes and (last := store.latest(store.place(project.state_dir))) is not None:
            place = os.path.relpath(last.path / store.VOTES)
            notes.append(f"The vote logs of run {last.name} do not cover this file. To use them anyway: --votes {place}")
        deadline = time.monotonic() + PATIENCE
        while True:
            logs = (line for node in nodes for line in whole_log(engine, project, node))
            book = load_votes(chain(_lines(run.path / store.VOTES for run in kept), logs))
            if not book.events and project.links is not None:
                notes.append("These nodes print no vote-log events (docs/VOTELOG.md), so their votes cannot be checked.")
                return book
            if book.position >= size or not running or time.monotonic() > deadline:
                return book
            time.sleep(POLL)
