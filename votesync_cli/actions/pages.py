"""Turns a case into its diagram and its page, and saves pages."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from votesync_cli.errors import Inconclusive
from votesync_cli.insight.timeline.custom import OVERLAP_RULE, draw_custom_run
from votesync_cli.insight.timeline.diagram import EVERYTHING, DiagramScope, Timeline, draw_timeline
from votesync_cli.insight.timeline.page import PARTS, assembled, entries, run_data
from votesync_cli.insight.timeline.verdict import mark
from votesync_cli.progress import say, track
from votesync_cli.project import project_files
from votesync_cli.project.compose_file import template_file
from votesync_cli.runs.case import Case
from votesync_cli.runs.custom import read_custom_run
from votesync_cli.votes.blocks import rounds_in
from votesync_cli.votes.log_index import VoteLogIndex
from votesync_cli.votes.recording import Recording, add_histories

VerdictRows = Sequence[Mapping[str, Any]]  # what `verify --json` prints


def votes_to_draw(case: Case) -> Recording:
    """The recording of a case. Raises: Inconclusive if it has no votes."""
    index = case.index_votes()
    if (custom := read_custom_run(case, index)) is not None:
        return custom
    recording = index.read_rounds(index.rounds)
    add_histories(recording, case.history_lines())
    if not recording.events:
        hint = "Name a recorded run (--run latest) or log files (--votes), or start a cluster with `votesync up`."
        raise Inconclusive("There are no vote logs.", hint)
    return recording


def read_windows(index: VoteLogIndex) -> Iterator[Recording]:
    """Decode all rounds of a run, a window at a time, and show the progress."""
    return map(index.read_rounds, track(index.split_rounds(), "Reading the rounds"))


def diagram_of(case: Case, recording: Recording, verdict: VerdictRows, choice: DiagramScope = EVERYTHING) -> Timeline:
    """The run as a diagram, with the violations of the verdict marked."""
    if recording.custom is None:
        picture = draw_timeline(recording, choice)
    else:
        picture = draw_custom_run(recording, recording.custom, choice)
        verdict = [row for row in verdict if row.get("rule") != OVERLAP_RULE]  # it has marked all overlaps itself
    mark(picture, recording, verdict, case.lines())
    return picture


def run_page(case: Case, recording: Recording, verdict: VerdictRows, picture: Timeline) -> str:
    """The diagram as an interactive page, with the messages in the file and the verdict."""
    numbers = recording.rounds_by_offset
    lines = {numbers[round_.start]: entries(round_) for round_ in rounds_in(case.lines()) if round_.start in numbers}
    return page_with(run_data(picture, case.title, verdict, lines, recording.events))


def page_with(data: Mapping[str, Any]) -> str:
    """The interactive page as one file."""
    return assembled({name: template_file(f"page/{name}").read_text(encoding="utf-8") for name in PARTS}, data)[0]


def save_page(path: Path, parts: Iterable[str]) -> None:
    """Write a file, and say so."""
    project_files.write_file(path, "".join(parts))
    say(f"Wrote {path} ({path.stat().st_size:,} bytes).")
