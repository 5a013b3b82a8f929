"""`votesync report`: a run as one page, made from recorded evidence."""

from collections.abc import Iterator
from dataclasses import replace
from math import inf
from pathlib import Path
from typing import Annotated

from votesync_cli.cluster.engines.context import read_project
from votesync_cli.cluster.project import project_files
from votesync_cli.cluster.project.compose.file import template_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.commands.options import HistoryOption, RunOption, VotesOption, output_option
from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.reading.checking import read_run_histories
from votesync_cli.evidence.reading.custom import read_custom_run
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.evidence import ROUND_END_WAIT_SECONDS, EvidenceOverrides, RunEvidence, name_runs
from votesync_cli.evidence.reading.finders import open_run_evidence
from votesync_cli.evidence.reading.locate import find_evidence_source, find_report_directory, find_test_run
from votesync_cli.evidence.reading.own_lines import read_own_lines
from votesync_cli.evidence.reading.stall import describe_stall
from votesync_cli.evidence.reading.voting import logs_votes
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.votelog.custom_run import CustomRun
from votesync_cli.evidence.votelog.recording import Recording, list_commanded_downtimes
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.next_steps import Request
from votesync_cli.operations.run_outcome import conclude_run
from votesync_cli.operations.saved_pages import exclude_pages
from votesync_cli.operations.stale_copy import HostsFile, check_hosts_file
from votesync_cli.operations.verification import CheckOptions, check_run
from votesync_cli.output.advice import format_command
from votesync_cli.result import CommandResult
from votesync_cli.verify.readers.history import Histories
from votesync_cli.verify.readers.unanswered import find_unanswered
from votesync_cli.verify.verdict import Report
from votesync_cli.views.report.clients import ClientSummary, find_client_clock_zero, read_overtaking, summarize_clients
from votesync_cli.views.report.markdown import render_markdown
from votesync_cli.views.report.model import ReportEvidence, RunReport, build_report
from votesync_cli.views.report.page import render_html
from votesync_cli.views.report.plots import draw_report_plots
from votesync_cli.views.report.scan import scan_rounds
from votesync_cli.views.report.tables import build_headline, list_answer_tables, list_last_steps
from votesync_cli.views.timeline.building import read_windows, save_page
from votesync_cli.views.timeline.page import list_last_lines_by_node
from votesync_cli.views.timeline.verdict import locate_violations

HtmlOption = Annotated[
    Path | None,
    output_option(
        "--html",
        kind="an HTML page",
        help="Write the page to FILE; default: report.html, in the run or in the current directory.",
    ),
]
MarkdownOption = Annotated[
    Path | None, output_option("--markdown", kind="a report in Markdown", help="Write the report as Markdown.")
]


def report(
    global_options: GlobalOptions,
    html: HtmlOption = None,
    markdown: MarkdownOption = None,
    run: RunOption = None,
    votes: VotesOption = None,
    history: HistoryOption = None,
) -> CommandResult:
    """Create a one-page report of a run: verdict, throughput, latency, votes, elections, faults, fairness.

    Examples:
      votesync report
      votesync report --run latest    the last recorded run
    """
    exclude_pages(global_options, html, markdown)
    overrides = EvidenceOverrides(history, votes).validated()
    run = run or (None if history or votes else find_test_run(global_options))
    subject = find_evidence_source(global_options, run, needs_votes=votes is None, gives_verdict=True)
    project = read_project(global_options) if run is None and isinstance(subject, Path) else subject  # as after `down`
    hosts = check_hosts_file(global_options, project) if isinstance(project, ComposeProject) else HostsFile()
    with open_run_evidence(global_options, subject, overrides, wait_seconds=ROUND_END_WAIT_SECONDS) as run_evidence:
        model = compute_report(run_evidence, may_be_stale=hosts.check_copy(run_evidence.size), run=str(run or ""))
    if html is None and markdown is None and not global_options.json:
        is_archive = run is not None and run.is_file()
        has_own_votes = run is None and votes is not None
        directory = Path() if is_archive or has_own_votes else find_report_directory(global_options, subject)
        html = directory / store.REPORT
    if html is not None:
        template = template_file("report.html.j2").read_text(encoding="utf-8")
        style = template_file("report.css").read_text(encoding="utf-8")
        save_page(html, [render_html(model, template, style, draw_report_plots(model))])
    if markdown is not None:
        save_page(markdown, [render_markdown(model)])
    result = model.verdict.conclusion.page if model.verdict else [": ".join(build_headline(model))]
    rows = list(model.to_json()) if global_options.json else []  # they list every round
    # The exit code says that the report was written, whatever the result is.
    return CommandResult((*model.story, *list_last_steps(model), *list_answer_tables(model), *result), rows)


def compute_report(run_evidence: RunEvidence, *, may_be_stale: bool = False, run: str = "") -> RunReport:
    """Read the evidence, check the file, and compute the report. Raises: Inconclusive if there is nothing at all, OSError."""
    run_evidence, verdict, histories = _check_for_report(run_evidence, run, may_be_stale=may_be_stale)
    reader = RunReader(run_evidence)
    run_evidence = reader.evidence
    index = reader.index_votes()
    recording = index.read_outline()
    has_run = any((run_evidence.services, run_evidence.run, run_evidence.last_run, run_evidence.rollback_log))
    if not (has_run or run_evidence.file.is_file() or histories or recording.events):
        hint = f"Start a cluster with {format_command('up')}, or name a recorded run with --run."
        raise Inconclusive(f"Nothing to report: there is no {run_evidence.file.name}, no client history and no vote log.", hint)
    has_votes = logs_votes(run_evidence.node_kind, index.list_outline_lines())
    if not has_votes and (recorded := run_evidence.run):
        recording.members = list(recorded.node_names or range(recorded.nodes))
    recording.base = recording.base or find_client_clock_zero(histories, recording.clocks)
    client_stats = summarize_clients(histories, recording.base, recording.clocks) if histories else None
    actions = reader.read_actions(recording.clocks, recording.base)
    recording.observed = list_commanded_downtimes(actions, recording.base)
    scan = scan_rounds(recording, read_windows(index))
    verdict_rows = verdict.to_json() if verdict else ()
    violations = locate_violations(scan.round_spans, scan.rounds_by_offset, verdict_rows, run_evidence.file_lines())
    sends = client_stats.sends if client_stats else {}
    fairness = read_overtaking(run_evidence.file, histories, sends, run_evidence.size) if run_evidence.size else None
    printed = read_custom_run(reader, index)  # as the timeline reads it, so that both count from the same time
    start = (printed.base or 0) + printed.custom.start - (recording.base or 0) if printed and printed.custom else None
    material = ReportEvidence(
        index, recording, scan, actions, client_stats, verdict, violations, fairness, has_votes, run_evidence.node_names, start
    )
    other_parts = reader.describe_other_parts()
    material = material._replace(has_other_runs=bool(other_parts))
    model = build_report(run_evidence.title, material, tuple(_report_notes(reader, recording, client_stats)))
    stall = verdict.stall if verdict else describe_stall(run_evidence, find_unanswered(histories, run_evidence.observed_at))
    caveat = [verdict.caveat] if verdict and verdict.caveat and not verdict.may_be_custom else []  # else the result has it
    model = replace(model, story=(*other_parts, *model.story, *stall, *caveat, *_describe_later_writes(run_evidence)))
    return _add_custom_nodes(model, run_evidence, printed.custom) if printed and printed.custom else model


def _describe_later_writes(found: RunEvidence) -> Iterator[str]:
    if found.run and found.run.is_of_test and found.read_verdict().totals.get("size", inf) < found.size:
        yield "The nodes wrote on after the test had its result. So the file has more lines than the answers count."


def _add_custom_nodes(model: RunReport, run_evidence: RunEvidence, run: CustomRun) -> RunReport:
    """Return the report with what only nodes without vote logs have."""
    containers = sum(len(each.replica_states) or 1 for each in run_evidence.services if each.role == "node")
    own_lines = read_own_lines(run_evidence.file, run_evidence.size)
    file_lines = own_lines or read_own_lines(run_evidence.file, run_evidence.size, with_messages=True)
    model = replace(model, own_lines=own_lines, file_lines=file_lines)
    return replace(model, last_lines=list_last_lines_by_node(run), containers=containers)


def _check_for_report(
    found: RunEvidence, run: str, *, may_be_stale: bool
) -> tuple[RunEvidence, Report | None, Histories | None]:
    """Return what the report needs of the check. The checker's copy of the votes is large, and is not among that."""
    found = replace(found, file=project_files.relative_to_cwd(found.file))  # the report is read on other machines
    options = CheckOptions(request=Request(run=run, is_for_page=True), keeps_logs=True)
    if not (found.project or found.directory or found.file.exists()):  # only vote logs or histories were named
        return found, None, read_run_histories(found)
    checked = check_run(found, options)
    return checked.run_evidence, conclude_run(checked, options.request, may_be_stale=may_be_stale), checked.evidence.histories


def _report_notes(reader: RunReader, recording: Recording, client_stats: ClientSummary | None) -> Iterator[str]:
    run_evidence = reader.evidence
    if names := name_runs(reader.earlier_runs[: len(reader.earlier_runs) - len(reader.continued_parts)]):
        yield f"The file was started in {names}. The rounds, votes, elections and faults below are only those of this run."
    run = run_evidence.run
    has_older_logs = run is not None and any(event.ts < run.started.timestamp() for event in recording.events[:1])
    if run is not None and run.continues and has_older_logs and not reader.continued_parts:
        yield (
            f"The nodes began in run {run.continues}, whose evidence is not here. So the logs of the nodes that were removed "
            "before this run are missing, and so are the kills and pauses of that time."
        )
    yield from recording.clock_notes
    if client_stats is not None and client_stats.wall_clock_messages:
        yield (
            f"{client_stats.wall_clock_messages:,} messages are placed by wall-clock time, "
            "since their client ran on another machine."
        )
