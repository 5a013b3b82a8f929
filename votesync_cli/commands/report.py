"""`votesync report`: a run as one page, made from recorded evidence."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from votesync_cli.actions.pages import read_windows, save_page
from votesync_cli.common import Common
from votesync_cli.errors import Inconclusive
from votesync_cli.flags import HistoryOption, RunOption, VotesOption
from votesync_cli.insight.report.clients import Clients, OrderReader, clients
from votesync_cli.insight.report.markdown import report_markdown
from votesync_cli.insight.report.model import Material, RunReport, build_report
from votesync_cli.insight.report.page import report_html
from votesync_cli.insight.report.plots import report_plots
from votesync_cli.insight.report.scan import scan_rounds
from votesync_cli.insight.report.tables import headline
from votesync_cli.insight.timeline.verdict import locate_violations
from votesync_cli.project import project_files
from votesync_cli.project.compose_file import template_file
from votesync_cli.result import Answer
from votesync_cli.runs import store
from votesync_cli.runs.case import PATIENCE, Case, Overrides, open_case
from votesync_cli.runs.locate import find_subject
from votesync_cli.votes.recording import Recording

HtmlOption = Annotated[
    Path | None,
    typer.Option(
        "--html", metavar="FILE", help="Write the page to FILE; default: report.html, in the run or in the current directory."
    ),
]
MarkdownOption = Annotated[Path | None, typer.Option("--markdown", metavar="FILE", help="Write the report as Markdown.")]


def report(
    common: Common,
    html: HtmlOption = None,
    markdown: MarkdownOption = None,
    run: RunOption = None,
    votes: VotesOption = None,
    history: HistoryOption = None,
) -> Answer:
    """Create a one-page report of a run: verdict, throughput, latency, votes, elections, faults, fairness.

    Examples:
      votesync report
      votesync report --run latest    the last recorded run
    """
    overrides = Overrides(history, votes).checked()
    subject = find_subject(common, run, needs_votes=votes is None)
    with open_case(common, subject, overrides, patience=PATIENCE) as case:
        model = report_on(case)
    if html is None and markdown is None and not common.json:
        is_archive = run is not None and run.is_file()
        directory = Path() if case.directory is None or is_archive else case.directory
        html = directory / store.REPORT
    if html is not None:
        template = template_file("report.html.j2").read_text(encoding="utf-8")
        style = template_file("report.css").read_text(encoding="utf-8")
        save_page(html, [report_html(model, template, style, report_plots(model))])
    if markdown is not None:
        save_page(markdown, [report_markdown(model)])
    # The exit code says that the report was written, whatever the verdict is.
    return Answer((" ".join(model.story), *headline(model)[1:]), list(model.to_json()))


def report_on(case: Case) -> RunReport:
    """Read the evidence, check the file, and compute the report. Raises: Inconclusive if there is nothing at all, OSError."""
    evidence = replace(case.evidence(keep_logs=True), notes=())  # the report has notes of its own
    histories = evidence.histories
    index = case.index_votes()
    recording = index.read_outline()
    if not (case.file.is_file() or histories or recording.events):
        raise Inconclusive(
            "Nothing to report: there is no output.txt, no client history and no vote log.",
            "Start a cluster with `votesync up`, or name a recorded run with --run.",
        )
    client_stats = clients(histories, recording.base) if histories else None
    order = OrderReader(histories, client_stats.sends if client_stats else {})
    file = project_files.from_here(case.file)  # a relative path, since the report is read on other machines
    verdict = None
    with contextlib.suppress(Inconclusive, FileNotFoundError):  # there is no file, and no proof that there was one
        verdict = replace(case, file=file).check(evidence, observers=[order.feed])
    del evidence  # the checker's copy of the votes is large, and no longer needed
    scan = scan_rounds(recording, read_windows(index))
    verdict_rows = verdict.to_json() if verdict else ()
    violations = locate_violations(scan.spells, scan.rounds_by_offset, verdict_rows, case.lines())
    fairness = order.result() if case.size else None
    material = Material(index, scan, case.deeds(), client_stats, verdict, violations, fairness)
    return build_report(case.title, material, tuple(_report_notes(case, recording, client_stats)))


def _report_notes(case: Case, recording: Recording, client_stats: Clients | None) -> Iterator[str]:
    if names := " and ".join(run.name for run in case.earlier):
        yield f"The file was started in run {names}. The rounds, votes and elections below are only those of this run."
    if case.directory is not None:
        yield from case.notes
    yield from recording.clock_notes
    if client_stats is not None and client_stats.by_wall:
        yield f"{client_stats.by_wall:,} messages are placed by wall-clock time, since their client ran on another machine."
