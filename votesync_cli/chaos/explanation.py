"""The few lines with which `chaos` ends for the user's nodes: a violation, the fault before it, and what to do next."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.advice import format_command, format_command_line, format_fresh_chaos
from votesync_cli.chaos.run import ChaosRun
from votesync_cli.evidence.reading.missing_file import describe_other_files
from votesync_cli.result import FileContent, PagePart, Quote
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.conclusion import PASSES, Outcome
from votesync_cli.verify.findings import printable_text
from votesync_cli.verify.run_facts import ChaosFacts, FileFacts
from votesync_cli.verify.verdict import Report
from votesync_cli.verify.wording import capitalize

_QUOTED_LINES = 5
_RECENT_S = 4.0  # for which another pause may have held a node back after its own


def show_violation(run: ChaosRun, report: Report, evidence: Evidence, file: FileFacts, facts: ChaosFacts) -> Iterator[PagePart]:
    """Yield what has gone wrong, what led to it, and what two writers had printed. Raises: OSError."""
    # What follows from a crash or a hang would be a false lead, and so would the format beside another finding.
    is_beside_finding = file.format_differences and not file.broken_rules and report.outcome not in PASSES
    if not report.causes or run.unexpected_exits or report.outcome == Outcome.NOT_FINISHED or is_beside_finding:
        yield from _show_sign(run, report, facts)
    else:
        yield from _show_broken_rule(run, report, evidence, file, facts)
    if report.is_empty and (other_files := describe_other_files(run.project)):
        yield other_files
    if run.writers_lines:
        yield "The last steps of the two nodes were:"
        yield Quote(tuple(run.writers_lines))


def _show_broken_rule(
    run: ChaosRun, report: Report, evidence: Evidence, file: FileFacts, facts: ChaosFacts
) -> Iterator[PagePart]:
    """Yield the first violation of a rule, its lines, and the fault before it."""
    mistakes = file.broken_rules  # a difference in the format is none, and no fault has caused it
    cause = next((each for each in report.causes if each.cause in mistakes), report.causes[0])
    verdict = next((each for each in report.failed if each.rule == cause.cause), report.failed[0])
    places = verdict.counterexample.places if verdict.counterexample else ()
    line = max((place.line for place in places if not place.source), default=0)
    yield f"{capitalize(cause.on_terminal or cause.what)}."
    yield _quote_round(run.growth.file, line) if cause.cause == "order" else Quote(cause.quote[:_QUOTED_LINES])
    if facts.two_writers or report.outcome in PASSES:  # the answers name two writers
        return
    moment = run.growth.find_write_time(line) if line else None
    if cause.cause == "one-writer" and evidence.sections and (overlaps := find_overlaps(evidence.sections.sections)):
        moment = overlaps[-verdict.violations :][0].intruder.start / 1e6
    if moment is not None:
        yield _name_fault_before(run, moment, [place.text for place in places if place.line == line])


def _show_sign(run: ChaosRun, report: Report, facts: ChaosFacts) -> Iterator[str]:
    """Yield the first sign of a mistake that no rule proves, and the delay that may have led to it or to a hang."""
    notes = [note for note in report.findings if note.problem and not note.stalled_seconds]
    if notes and report.outcome != Outcome.NO_MISTAKE:
        yield notes[0].sentence
    if facts.delays_writes and not facts.two_writers and (notes or report.outcome == Outcome.NOT_FINISHED):
        yield from _name_delay(run, is_last=not notes)


def _name_fault_before(run: ChaosRun, moment: float, blocks: Sequence[str]) -> str:
    """Return a sentence on the fault that most likely led to these blocks of the file, which were written at this time."""
    earlier = [each for each in run.injected if each.begun < moment]
    if not earlier:
        return f"That happened before the first {run.noun}."
    headers = [block.split()[:2] for block in blocks]
    writers = {node.id for node in run.project.nodes if ["Container", node.environment.get("ID")] in headers}
    # A slow node catches up right after its pause. Faults overlap, so a recent one that hit a writer comes first.
    own = [each for each in earlier if writers & set(each.nodes) and each.ended > moment - _RECENT_S]
    fault = min(own or earlier, key=lambda each: abs(each.ended - moment))
    return f"Just before, at {fault.begun - run.started_at:.2f} s: {fault.title}, for {fault.ended - fault.begun:.1f} s."


def _name_delay(run: ChaosRun, *, is_last: bool) -> Iterator[str]:
    """Yield the last two delays, since a hang may begin before the last, or else the longest, which may exceed a timeout."""
    chosen = run.injected[-2:] if is_last else sorted(run.injected, key=lambda each: round(each.begun - each.ended))[:1]
    if text := "; then ".join(f"{each.title}, for {each.ended - each.begun:.1f} s" for each in chosen):
        yield f"{'At the end' if is_last else 'The longest delay'}: {text}."


def _quote_round(file: Path, line: int) -> Quote:
    """Return the round of the message that begins at a line, with one row a message. Of a long round, only a part."""
    rows = deque[tuple[str, str]](maxlen=_QUOTED_LINES)
    with file.open("rb") as stream:
        for number, text in enumerate(stream, 1):
            is_separator = text.rstrip() == SEPARATOR.rstrip()
            if number > line + 1 and (is_separator or len(rows) == rows.maxlen):
                break
            if is_separator:
                rows.clear()
            elif text.startswith(b"Mensagem: "):
                rows.append((str(number - 1), printable_text(text.removeprefix(b"Mensagem: ").rstrip())))
    return Quote(tuple(rows))


def advise_next_step(run: ChaosRun, facts: ChaosFacts, outcome: Outcome, options: str, *, is_fresh: bool) -> Iterator[PagePart]:
    """Yield what follows the outcome. Unless that is a pass, it ends with the command that has these `options`."""
    if outcome is Outcome.NO_MISTAKE:
        if facts.has_repeated_clients:
            yield "The clients had finished, so chaos started them again."
        yield f"That is no proof. Each run without --seed tries other {run.noun}s."
        return
    if outcome is not Outcome.MISTAKE and (facts.ending == "stalled" or facts.lagging_clients):
        yield f"{format_command('tail --no-follow' if facts.stops_clients else 'verify')} shows where the nodes have stopped."
    if any(run.plan[each.number - 1].kind in ("kill", "stop") for each in run.injected):
        yield "The assignment may not require surviving a node's death. To test only slow nodes, use --kinds slow."
    elif outcome is Outcome.MISTAKE and run.only_pauses and not facts.two_writers:
        yield "Any node may be slow at any time, and a correct program then only takes longer."
    if facts.has_awaited_download:
        yield "With --fresh, the nodes start only after any download."
    yield f"To repeat the same {run.noun}s:"
    may_need_content = facts.delays_writes and run.project.declared_file and not run.growth.count_messages()
    if is_fresh or not may_need_content:
        yield FileContent(f"  {format_fresh_chaos(options)}")
        return
    if not facts.has_started_nodes:  # --fresh would empty a file that the nodes may need
        yield FileContent(f"  {format_command_line('down')}")
    yield FileContent(f"  {format_command_line(f'chaos {options}')}")
