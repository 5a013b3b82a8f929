"""`votesync report`: a run as one page, made from recorded evidence."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from votesync_cli.commands.verify import Named, current, recorded
from votesync_cli.common import Common
from votesync_cli.engines.context import compose_file, name_of, read_project
from votesync_cli.errors import Inconclusive
from votesync_cli.flags import HistoryOption, RunOption, VotesOption
from votesync_cli.insight.report.clients import Clients, OrderReader, Overtaking, clients
from votesync_cli.insight.report.markdown import markdown as as_markdown
from votesync_cli.insight.report.model import Material, RunReport
from votesync_cli.insight.report.model import report as reported
from votesync_cli.insight.report.moments import canvas
from votesync_cli.insight.report.page import html as as_html
from votesync_cli.insight.report.plots import plots
from votesync_cli.insight.report.tables import headline
from votesync_cli.insight.timeline.diagram import Violation
from votesync_cli.insight.timeline.verdict import failures, mark, offsets_of
from votesync_cli.progress import say
from votesync_cli.project import project_files
from votesync_cli.project.compose_file import template_file
from votesync_cli.result import Answer
from votesync_cli.runs import store
from votesync_cli.runs.sources import Sources, gather, meant, run_of, sources
from votesync_cli.verify.check import Evidence, check
from votesync_cli.verify.history import Histories, read_histories
from votesync_cli.verify.reader import Run, read
from votesync_cli.verify.verdict import Report
from votesync_cli.votes.recording import Deed, Recording, deeds_of

NAME = "report.html"
MISSING = {  # notes for the sections that lack evidence
    "file": "There is no output.txt: nothing could be verified, and the order of messages is unknown.",
    "histories": "There are no client histories (history/*.jsonl, or --history DIR): how long clients waited is unknown.",
    "votes": "There are no vote logs (votes/*.log, or --votes FILE).",
}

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
    directory = meant(common, run, votes)
    chosen = sources(common, directory, votes, history)
    if chosen.output is not None:  # readers of the report have other directories
        chosen = replace(chosen, output=project_files.from_here(chosen.output))
    model = reported(_material(common, directory, chosen, Named(history, votes)))
    if html is None and markdown is None and not common.json:
        html = (directory if directory is not None and (run is None or not run.is_file()) else Path()) / NAME
    if html is not None:
        _write(html, _page(model))
    if markdown is not None:
        _write(markdown, as_markdown(model))
    return Answer(
        (" ".join(model.story), *headline(model)[1:]), list(model.to_json())
    )  # exit code 0: the report was written; the verdict is for `verify`


# --- the evidence ---


def _material(common: Common, directory: Path | None, chosen: Sources, named: Named) -> Material:
    """Read everything. `directory` is that of a recorded run, None for the cluster.

    Raises: Inconclusive where there is nothing at all, OSError.
    """
    known, output = run_of(common, directory), chosen.output
    title = directory.resolve().name if directory is not None else name_of(common)
    size, evidence = _evidence(common, directory, chosen, named)
    histories, found = evidence.histories, gather(common, replace(chosen, histories=()))
    if not found.events and histories is None and output is None:
        raise Inconclusive(
            "Nothing to report: there is no output.txt, no client history and no vote log.",
            "Start a cluster with `votesync up`, or name a recorded run with --run.",
        )
    people = clients(histories, found.base) if histories is not None else None
    verdict = check(output, evidence, size) if output is not None else None
    order = _order(output, size, histories, people) if output is not None and size else None
    broken, deeds = _broken(found, verdict, output), _deeds(directory or (known.path if known is not None else None))
    by = "" if order is None else "the file" if histories is None else "the histories"
    notes = tuple(_notes(known, found, people, is_recorded=directory is not None))
    lacks = {"file": output is None, "histories": histories is None, "votes": not found.events}
    missing = {name: MISSING[name] for name, is_lacking in lacks.items() if is_lacking}
    return Material(title, str(output or title), found, people, verdict, broken, order, by, missing, notes, tuple(deeds))


def _evidence(common: Common, directory: Path | None, chosen: Sources, named: Named) -> tuple[int, Evidence]:
    """The part of the file to check, and the evidence, as in `verify`. Raises: OSError."""
    if chosen.output is None:
        return 0, Evidence(read_histories(chosen.histories) if chosen.histories else None)
    if directory is not None:
        size, evidence = recorded(directory, named)
    else:
        project = read_project(common) if compose_file(common).exists() else None
        size, evidence = current(common, project, chosen.output, named)
    return size, replace(evidence, notes=())  # the report has notes of its own


def _order(output: Path, size: int, histories: Histories | None, people: Clients | None) -> Overtaking:
    """Overtaken messages. This is a separate pass over the file because the checker does not look for them."""
    reader = OrderReader(histories, people.sends if people is not None else {})
    with output.open("rb", buffering=0) as stream:
        for piece in read(stream, size):
            if isinstance(piece, Run):
                reader.feed(piece)
    return reader.result()


def _broken(found: Recording, verdict: Report | None, output: Path | None) -> tuple[Violation, ...]:
    """The violations with the rounds in which they lie."""
    failed = failures(row.to_json() for row in verdict.failed) if verdict is not None else []
    if not failed or output is None:
        return ()
    with output.open("rb") as stream:
        offsets = offsets_of(stream, failed)
    picture = canvas(found)
    mark(picture, found, failed, offsets)
    return tuple(picture.violations)


def _deeds(run: Path | None) -> list[Deed]:
    """Manual faults and repairs, if they were recorded."""
    path = run / store.DEEDS if run is not None else None
    return deeds_of(path.read_bytes().splitlines()) if path is not None and path.is_file() else []


def _notes(known: store.Run | None, found: Recording, people: Clients | None, *, is_recorded: bool) -> Iterator[str]:
    if known is not None and (earlier := store.before(known)):
        names = " and ".join(run.name for run in earlier)
        yield f"The file was started in run {names}. The rounds, votes and elections below are only those of this run."
    if known is not None and is_recorded:
        yield from (f"Not recorded: {what}." for what in known.missing)
    if found.by_wall:
        yield f"{found.by_wall:,} events are placed by wall-clock time, since another machine logged them."
    if people is not None and people.by_wall:
        yield f"{people.by_wall:,} messages are placed by wall-clock time, since their client ran on another machine."


# --- where it goes ---


def _page(model: RunReport) -> Iterable[str]:
    template, style = (template_file(name).read_text(encoding="utf-8") for name in ("report.html.j2", "report.css"))
    return [as_html(model, template, style, plots(model))]


def _write(path: Path, parts: Iterable[str]) -> None:
    project_files.write_file(path, "".join(parts))
    say(f"Wrote {path} ({path.stat().st_size:,} bytes).")
