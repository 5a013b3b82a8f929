"""`votesync timeline`: the run as a space-time diagram, on the terminal or in a file."""

import re
from pathlib import Path
from typing import Annotated, Any

import typer

from node_runtime.file_system import read_small_file
from votesync_cli.commands.options import HistoryOption, RunOption, VotesOption, output_option
from votesync_cli.errors import Inconclusive, UsageError
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.evidence import EvidenceOverrides
from votesync_cli.evidence.reading.finders import open_run_evidence
from votesync_cli.evidence.reading.locate import find_evidence_source, find_test_run
from votesync_cli.evidence.runs.store import VERDICT
from votesync_cli.evidence.runs.upgrade import upgrade_record
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.recording import Recording
from votesync_cli.evidence.votelog.rounds import MAX_LOST_ROUNDS
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.saved_pages import exclude_pages
from votesync_cli.output.advice import format_command_line
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.decoding import convert_to_utf8
from votesync_cli.verify.decision import read_conclusion
from votesync_cli.views.explain.lookup import describe_coverage
from votesync_cli.views.timeline.building import (
    build_timeline,
    has_violations,
    read_recording,
    render_run_page,
    render_whole_run,
    save_page,
)
from votesync_cli.views.timeline.diagram import WHOLE_RUN, DiagramScope, Timeline
from votesync_cli.views.timeline.shiviz import render_shiviz as as_shiviz
from votesync_cli.views.timeline.svg import render_svg as as_svg
from votesync_cli.views.timeline.verdict import read_verdict
lazy from votesync_cli.views.tui import application, reading

MAX_SVG_ROUNDS = 300  # with more, a static picture is hard to read

RoundsOption = Annotated[
    str | None, typer.Option("--rounds", metavar="A..B", help="Only these rounds: 12, 10..20, 10.., or ..20.")
]
LastOption = Annotated[int | None, typer.Option("-n", "--last", metavar="N", min=1, help="Only the last N rounds.")]
ClientsOption = Annotated[bool, typer.Option("--clients", help="Add a lane for each client.")]
VerdictOption = Annotated[
    Path | None, typer.Option("--verdict", metavar="FILE", help="Mark the violations in FILE, the output of `verify --json`.")
]
SvgOption = Annotated[Path | None, output_option("--svg", kind="an SVG image", help="Write an SVG file.")]
HtmlOption = Annotated[Path | None, output_option("--html", kind="an HTML page", help="Write an HTML page to zoom and filter.")]
ShivizOption = Annotated[Path | None, output_option("--shiviz", kind="a log for ShiViz", help="Write a log for ShiViz.")]


def timeline(
    global_options: GlobalOptions,
    rounds: RoundsOption = None,
    last: LastOption = None,
    clients: ClientsOption = False,
    svg: SvgOption = None,
    html: HtmlOption = None,
    shiviz: ShivizOption = None,
    verdict: VerdictOption = None,
    run: RunOption = None,
    votes: VotesOption = None,
    history: HistoryOption = None,
) -> Timeline | int:
    """Draw a run: a lane for each node, arrows for ballots, votes and grants, bars where a node may write.

    Examples:
      votesync timeline -n 5                         the last five rounds
      votesync timeline --html .votesync/run.html    a page to zoom and filter
    """
    scope = _parse_scope(rounds, last)._replace(clients=clients)
    exclude_pages(global_options, html, svg, shiviz)
    overrides = EvidenceOverrides(history, votes).validated()
    run = run or (None if history or votes else find_test_run(global_options))
    subject = find_evidence_source(global_options, run, needs_votes=votes is None)
    with open_run_evidence(global_options, subject, overrides) as run_evidence:
        reader = RunReader(run_evidence)
        verdict_rows = _read_verdict_file(verdict) if verdict is not None else reader.evidence.read_result()
        needs_messages = clients or has_violations(verdict_rows)
        shows_only_last = html is None and not needs_messages  # a page and a message also tell of earlier times
        index = reader.index_votes(reader.read_last_rounds(last) if last and shows_only_last else None)
        if html is not None and svg is None and shiviz is None and scope == WHOLE_RUN:
            save_page(html, render_whole_run(reader, index, verdict_rows))
            return 0
        recording = read_recording(reader, index, _select_rounds(index, scope), with_messages=needs_messages)
        scope = _limit_to_last(scope, recording)
        _require_rounds(rounds, scope, index, recording)
        diagram = build_timeline(reader, recording, verdict_rows, scope)
    if svg is None and html is None and shiviz is None:
        return _show_diagram(diagram, global_options)
    if html is not None:
        save_page(html, [render_run_page(reader, recording, verdict_rows, diagram)])
    if shiviz is not None:
        save_page(shiviz, as_shiviz(diagram))
    if svg is not None:
        _write_svg(svg, diagram, run_evidence.title)
    return 0


def _write_svg(path: Path, diagram: Timeline, title: str) -> None:
    save_page(path, as_svg(diagram, f"votesync: {title}"))
    if len(diagram.rounds) > MAX_SVG_ROUNDS:
        print_progress(
            f"The SVG has {len(diagram.rounds):,} rounds. Draw fewer with --rounds A..B, or use --html, which can zoom."
        )


def _select_rounds(index: VoteLogIndex, scope: DiagramScope) -> range:
    """Return the rounds that have to be decoded to draw `scope`."""
    if scope.newest is not None:
        # Read more than was asked for: some numbers belong to empty rounds, or to votes whose proposals were not read.
        count = 2 * scope.newest + MAX_LOST_ROUNDS
        while count < len(index.rounds):
            recording = index.read_rounds(index.rounds[-count:])
            if len(_list_proposed(recording)) >= scope.newest:
                break
            count *= 4
        return index.rounds[-count:]
    first = index.rounds.start if scope.first is None else scope.first
    stop = index.rounds.stop if scope.last is None else scope.last + 1
    return range(first, stop)


def _list_proposed(recording: Recording) -> list[int]:
    """Return the rounds whose proposals are in the logs, in order."""
    traces = recording.traces.values()
    return sorted(trace.round for trace in traces if any(proposal.ballot for proposal in trace.proposals.values()))


def _limit_to_last(scope: DiagramScope, recording: Recording) -> DiagramScope:
    """Choose the last proposed rounds. While a cluster runs, logs that were read later may have votes on newer ones."""
    if scope.newest is None:
        return scope
    proposed = _list_proposed(recording)
    if len(proposed) >= scope.newest:
        scope = scope._replace(first=proposed[-scope.newest])
    if proposed and proposed[-1] < max(recording.traces):
        scope = scope._replace(last=proposed[-1])
    return scope


def _parse_scope(rounds: str | None, last: int | None) -> DiagramScope:
    """Parse --rounds and --last.

    Raises: UsageError.
    """
    if rounds is None:
        return DiagramScope(newest=last)
    if last is not None:
        raise UsageError("--rounds and --last cannot be combined.", "Use one of them.")
    match = re.fullmatch(r"(\d{1,15})?(\.\.|-)?(\d{1,15})?", rounds)
    if match is None or (match[1] is None and match[3] is None):
        raise UsageError(f"--rounds cannot be {rounds!r}.", "For example: --rounds 10..20")
    first_text, separator, last_text = match.groups()
    first_round = int(first_text) if first_text else None
    last_round = int(last_text) if last_text else None
    if last_round is None and separator is None:  # a single round
        last_round = first_round
    if first_round is not None and last_round is not None:
        first_round, last_round = sorted((first_round, last_round))
    return DiagramScope(first_round, last_round)


def _round_numbers(recording: Recording) -> list[int]:
    if recording.custom is None:
        return list(recording.traces)
    return list(recording.rounds_by_offset.values())


def _require_rounds(rounds: str | None, scope: DiagramScope, index: VoteLogIndex, recording: Recording) -> None:
    """Raise Inconclusive if --rounds names only rounds that the logs do not have."""
    if rounds is not None and not any(map(scope.includes, _round_numbers(recording))):
        raise Inconclusive(f"The vote logs do not cover rounds {rounds}.", _describe_coverage(index, recording))


def _describe_coverage(index: VoteLogIndex, recording: Recording) -> str:
    if recording.custom is not None and (numbers := _round_numbers(recording)):
        return f"They cover rounds {min(numbers)} to {max(numbers)}."
    return describe_coverage(index)


def _read_verdict_file(path: Path) -> list[dict[str, Any]]:
    """Read the rows that `verify --json` printed, and convert those of an earlier release. Raises: UsageError, OSError."""
    chunks, _ = convert_to_utf8([read_small_file(path, max_mebibytes=64)])  # PowerShell redirects output as UTF-16
    try:
        rows = read_verdict(b"".join(chunks).decode().splitlines())
        totals = next(row for row in reversed(rows) if "verdict" in row)
        if "reason" not in totals:
            totals |= upgrade_record(VERDICT, {"verify": rows, "conclusion": totals}, path.parent)["conclusion"]
        if read_conclusion(totals) is not None:
            return rows
    except ValueError, RecursionError:
        log_suppressed_error()
    raise UsageError(f"{path} is not a verdict.", f"To create one: {format_command_line('verify --json > verdict.jsonl')}")


def _show_diagram(diagram: Timeline, global_options: GlobalOptions) -> Timeline | int:
    """Show the diagram in a scrollable view and return 0. Without a terminal, return the diagram to be printed."""
    if not global_options.interactive:
        return diagram
    application.run_app(lambda: reading.TimelineApp(diagram), global_options)
    return 0
