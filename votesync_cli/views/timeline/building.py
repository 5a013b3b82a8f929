"""Builds the timeline and the interactive page of a run, and saves pages."""

import io
import os
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from node_runtime.file_system import file_size
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.compose.file import template_file
from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.reading.custom import read_custom_run
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.own_lines import read_own_lines
from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.evidence.votelog.events import RoundEvent
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.recording import Recording, add_histories
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress, track_progress
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.views.timeline.custom import OVERLAP_RULE, align_with_verdict, draw_custom_run
from votesync_cli.views.timeline.diagram import WHOLE_RUN, DiagramScope, Timeline, draw_timeline
from votesync_cli.views.timeline.page import (
    MAX_WHOLE_BYTES,
    ROW_BYTES,
    ShownMessage,
    assemble_page,
    encode_data,
    list_last_lines_by_node,
)
from votesync_cli.views.timeline.recorded_page import RecordedPage
from votesync_cli.views.timeline.verdict import add_violations

EARLIER_BYTES = 64 * 1024  # of the file before its first round, which a live page shows too

VerdictRows = Sequence[Mapping[str, Any]]  # what `verify --json` prints


def read_recording(reader: RunReader, index: VoteLogIndex, rounds: range, *, with_messages: bool) -> Recording:
    """Decode some rounds of a run, and optionally the clients' histories. Raises: Inconclusive if it has no votes."""
    if (custom := read_custom_run(reader, index)) is not None:
        return custom
    recording = index.read_rounds(rounds)
    if not recording.events:
        hint = f"Name a recorded run (--run latest) or log files (--votes), or start a cluster with {format_command('up')}."
        raise Inconclusive("There are no vote logs.", hint)
    if with_messages:
        add_histories(recording, reader.evidence.history_lines())
    return recording


def has_violations(verdict: VerdictRows) -> bool:
    """Return whether a verdict has violations. Marking them in a diagram may need the clients' histories."""
    return any(row.get("status") == "FAIL" for row in verdict)


def render_whole_run(reader: RunReader, index: VoteLogIndex, verdict: VerdictRows) -> Iterator[str]:
    """Return the chunks of the interactive page for all rounds of a run. Raises: Inconclusive if it has no votes."""
    if len(index.split_rounds()) > 1:
        return _write_long_page(reader, index, verdict)
    recording = read_recording(reader, index, index.rounds, with_messages=has_violations(verdict))
    timeline = build_timeline(reader, recording, verdict)
    return iter([render_run_page(reader, recording, verdict, timeline)])


def _write_long_page(reader: RunReader, index: VoteLogIndex, verdict: VerdictRows) -> Iterator[str]:
    """Yield the page while the rounds are read. The rounds come first in its data; the rest is known only at the end."""
    placeholder = {"data": "follows"}
    head, _, tail = render_page_data(placeholder).partition(encode_data(placeholder))
    outline = index.read_outline()
    events = [event for event in outline.events if not isinstance(event, RoundEvent)]
    is_whole = reader.evidence.size <= MAX_WHOLE_BYTES
    long_page = RecordedPage(draw_timeline(outline), events, index.rounds, reader.evidence.file_lines(), is_whole=is_whole)
    long_page.diagram.notes += reader.describe_other_parts()
    yield head + '{"rounds":['
    separator = ""
    for window in read_windows(index, long_page.shown_rounds):
        if rows := long_page.add_window(window):
            yield separator + encode_data(rows)[1:-1]  # without the list's brackets
            separator = ","
    if has_violations(verdict):
        add_histories(outline, reader.evidence.history_lines())
        add_violations(long_page.diagram, outline, verdict, reader.evidence.file_lines(), long_page.rounds_by_offset)
    summary = long_page.finish(reader.evidence.title, verdict)
    yield "]," + encode_data(summary)[1:] + tail  # without the opening brace, since the object is already open


def read_windows(index: VoteLogIndex, drawn: Container[int] | None = None) -> Iterator[Recording]:
    """Decode all rounds of a run, a window at a time, and show the progress. `drawn` is as in `read_rounds`."""
    return (index.read_rounds(rounds, drawn) for rounds in track_progress(index.split_rounds(), "Reading the rounds"))


def build_timeline(reader: RunReader, recording: Recording, verdict: VerdictRows, scope: DiagramScope = WHOLE_RUN) -> Timeline:
    """Return the timeline of a run, with the verdict's violations marked."""
    if recording.custom is None:
        timeline = draw_timeline(recording, scope)
        add_violations(timeline, recording, verdict, reader.evidence.file_lines())
    else:
        timeline = draw_custom_run(
            recording, recording.custom, scope, has_peers=not reader.evidence.node_kind.has_assumed_roles
        )
        others = [row for row in verdict if row.get("rule") != OVERLAP_RULE]  # overlaps are marked already
        add_violations(timeline, recording, others, reader.evidence.file_lines())
        align_with_verdict(timeline, verdict, scope)
    timeline.notes += reader.describe_other_parts()
    return timeline


def render_run_page(reader: RunReader, recording: Recording, verdict: VerdictRows, timeline: Timeline) -> str:
    """Return the timeline as an interactive page, with the file's messages and the verdict."""
    numbers = [span.round for span in timeline.rounds]
    rounds = range(min(numbers, default=0), max(numbers, default=-1) + 1)
    evidence = reader.evidence
    page = RecordedPage(timeline, recording.events, rounds, evidence.file_lines(), is_whole=evidence.size <= MAX_WHOLE_BYTES)
    rows = page.build_rows(timeline, recording.rounds_by_offset) if timeline.has_votes else page.build_exchange_rows()
    own: dict[str, Any] = {}
    if recording.custom is not None:
        own = {"path": evidence.declared_name, "ownLines": read_own_lines(evidence.file, evidence.size)}
        own["lastLines"] = list_last_lines_by_node(recording.custom)
    return render_page_data({"rounds": rows, **own, **page.finish(reader.evidence.title, verdict)})


def read_earlier_messages(file: Path, rows: Sequence[list[Any]]) -> list[tuple[int, ShownMessage]]:
    """Return the last messages before the rounds of these rows, each with its offset. No log of this run has them."""
    with suppress_and_log(OSError), file.open("rb") as stream:
        end = next((row[ROW_BYTES][0] for row in rows if row[ROW_BYTES]), file_size(file))
        start = stream.seek(max(0, end - EARLIER_BYTES))
        blocks = [block for round_ in parse_file_rounds(io.BytesIO(stream.read(end - start))) for block in round_.blocks]
        return [(start + each.offset, ShownMessage(0, each.node, each.session, each.text, each.time)) for each in blocks]
    return []


def render_page_data(data: Mapping[str, Any]) -> str:
    """Return the interactive page for this data as one self-contained HTML document."""
    return assemble_page(lambda name: template_file(f"page/{name}").read_text(encoding="utf-8"), data)


def save_page(path: Path, parts: Iterable[str]) -> None:
    """Write a file, and report its path and size. It is private, like the logs and the runs that it shows."""
    if os.path.exists(path) and path.is_char_device():  # such as /dev/null
        with project_files.translate_os_errors(path), path.open("w", encoding="utf-8") as device:
            device.writelines(parts)
        return
    project_files.write_chunks(path, parts, is_private=True)
    print_progress(f"Wrote {path} ({path.stat().st_size:,} bytes).")
