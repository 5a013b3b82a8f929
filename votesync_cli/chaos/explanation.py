"""The few lines with which `chaos` ends for the user's nodes: a violation, the fault before it, and what to do next."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from votesync_cli.advice import format_fresh_chaos
from votesync_cli.chaos.conclusion import HEADINGS, find_nearest_fault, has_compared_anything
from votesync_cli.chaos.run import ChaosRun
from votesync_cli.result import FileContent, PagePart, Quote, plural
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.outcome import Outcome
from votesync_cli.verify.verdict import Report
from votesync_cli.verify.wording import capitalize

_QUOTED_LINES = 5


def show_violation(run: ChaosRun, report: Report, evidence: Evidence) -> Iterator[PagePart]:
    """Yield the first violation of a rule, its lines, and the fault before it. Raises: OSError."""
    if not report.causes or run.unexpected_exits:  # what follows from a crash would be a false lead
        yield from [note.sentence for note in report.findings if note.problem and run.unexpected_exits][:1]
        return
    cause = report.causes[0]
    verdict = next((each for each in report.failed if each.rule == cause.cause), report.failed[0])
    places = verdict.counterexample.places if verdict.counterexample else ()
    line = max((place.line for place in places if not place.source), default=0)
    yield f"{capitalize(cause.on_terminal or cause.what)}."
    yield run.growth.quote_round(line) if cause.cause == "order" else Quote(cause.quote[:_QUOTED_LINES])
    moment = run.growth.find_write_time(line) if line else None
    if cause.cause == "one-writer" and evidence.sections and (overlaps := find_overlaps(evidence.sections.sections)):
        moment = overlaps[-verdict.violations :][0].intruder.start / 1e6
    if moment is None:
        return
    headers = [place.text.split()[:2] for place in places if place.line == line]
    writers = [node.id for node in run.project.nodes if ["Container", node.environment.get("ID")] in headers]
    if fault := find_nearest_fault(run.outcomes, moment, writers):
        yield f"Just before, at {fault.begun - run.started_at:.2f} s: {fault.title}, for {fault.ended - fault.begun:.1f} s."
    else:
        yield f"That happened before the first {run.noun}."


def describe_pass(run: ChaosRun, report: Report, tested: int) -> Iterator[PagePart]:
    """Yield what a pass rests on."""
    content = f"{plural(report.blocks, 'message')} are in {plural(report.rounds, 'round')}"
    yield f"{HEADINGS[Outcome.NO_MISTAKE]} after {plural(tested, run.noun)}: {content}."
    yield from (f"{capitalize(each.remark)}." for each in report.unchecked if each.rule == "session-order" and each.remark)
    if run.has_repeated_clients:
        yield "The clients had finished, so chaos started them again."
    if not run.have_clients_ended and run.project.clients:
        yield "The test ends by stopping the clients, so `verify` will call this run unfinished."
    if not has_compared_anything(report):
        yield "But only the histories were compared: no round has two times, and there are no ENTER and LEAVE lines."
    yield f"That is no proof. Each run without --seed tries other {run.noun}s."


def describe_findings(run: ChaosRun, findings: Sequence[tuple[Outcome, str]], options: str) -> Iterator[PagePart]:
    """Yield the first and the last reason why a run is no pass, and the command that repeats it with these `options`."""
    outcome = findings[0][0]
    for kind in dict.fromkeys((outcome, findings[-1][0])):
        first, *others = (clause for each, clause in findings if each is kind)
        more = f" (and {len(others)} more)" if others else ""
        yield f"{HEADINGS[kind]}: {first}{more}."
    if any(run.plan[each.number - 1].kind in ("kill", "stop") for each in run.outcomes if not each.skipped):
        yield "The assignment may not require surviving a node's death. To test only slow nodes, use --kinds pause."
    elif outcome is Outcome.MISTAKE and run.only_pauses:
        yield "Any node may be slow at any time, and a correct program then only takes longer."
    yield f"To repeat the same {run.noun}s:"
    yield FileContent(f"  {format_fresh_chaos(options)}")
