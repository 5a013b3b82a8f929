"""The few lines with which `chaos` ends for the user's nodes: a violation, the fault before it, and what to do next."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.advice import format_command, format_command_line, format_fresh_chaos
from votesync_cli.chaos.run import ChaosRun
from votesync_cli.evidence.reading.missing_file import describe_other_files
from votesync_cli.result import PagePart, Quote
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.verify.answers import Code
from votesync_cli.verify.check import Evidence
from votesync_cli.verify.conclusion import Conclusion, Result
from votesync_cli.verify.findings import printable_text
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.run_facts import ChaosFacts, FileFacts
from votesync_cli.verify.verdict import Report, show_finding_lines
from votesync_cli.verify.wording import capitalize

_HANGS = (Code.HANG, Code.POSSIBLE_HANG, Code.DONE_OR_HANGS)
_QUOTED_LINES = 5
_RECENT_S = 4.0  # for which another pause may have held a node back after its own


def show_violation(run: ChaosRun, report: Report, evidence: Evidence, file: FileFacts, facts: ChaosFacts) -> Iterator[PagePart]:
    """Yield what has gone wrong, what led to it, and what two writers had printed. Raises: OSError."""
    # What follows from a crash or a hang would be a false lead, and so would the format beside another finding.
    reason = report.conclusion.reason
    if report.causes and reason not in (Code.CRASH, *_HANGS) and (file.broken_rules or reason is Code.OTHER_FORMAT):
        yield from _show_broken_rule(run, report, evidence, file, facts)
    else:
        yield from _show_sign(run, report, facts)
    if report.is_empty and (other_files := describe_other_files(run.project)):
        yield other_files
    yield from show_finding_lines(report.conclusion)


def _show_broken_rule(
    run: ChaosRun, report: Report, evidence: Evidence, file: FileFacts, facts: ChaosFacts
) -> Iterator[PagePart]:
    """Yield the first violation of a rule, its lines, and the fault before it."""
    mistakes = file.broken_rules  # a difference in the format is none, and no fault has caused it
    cause = next((each for each in report.causes if each.cause in mistakes), report.causes[0])
    verdict = next((each for each in report.failed if each.rule == cause.cause), report.failed[0])
    places = verdict.counterexample.places if verdict.counterexample else ()
    line = max((place.line for place in places if not place.source), default=0)
    yield f"{capitalize(cause.what)}."
    yield _quote_round(run.growth.file, line) if cause.cause == "order" else Quote(cause.quote[:_QUOTED_LINES])
    if facts.two_writers or report.conclusion.reason is Code.OTHER_FORMAT:  # the answers name two writers
        return
    moment = run.growth.find_write_time(line) if line else None
    if cause.cause == "one-writer" and evidence.sections and (overlaps := find_overlaps(evidence.sections.sections)):
        moment = overlaps[-verdict.violations :][0].intruder.start / 1e6
    if moment is not None:
        yield _name_fault_before(run, moment, [place.text for place in places if place.line == line])


def _show_sign(run: ChaosRun, report: Report, facts: ChaosFacts) -> Iterator[str]:
    """Yield the first sign of a mistake that no rule proves, and the delay that may have led to it or to a hang."""
    notes = [note for note in report.findings if note.problem and not note.stalled_seconds]
    if notes and report.conclusion.result is not Result.PASS:
        yield notes[0].sentence
    if facts.delays_writes and not facts.two_writers and (notes or report.conclusion.reason in _HANGS):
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


def advise_next_step(run: ChaosRun, facts: ChaosFacts, conclusion: Conclusion, options: str, *, is_fresh: bool) -> str:
    """Return what follows the result. Unless that is a pass, it ends with the command that tests more, or again."""
    if conclusion.result is Result.PASS:
        return f"That is no proof. Each run without --seed tries other {run.noun}s."
    if conclusion.reason is Code.NO_EVIDENCE and not facts.delays_writes:  # the same faults would show no more
        return _advise_test("Test with slow nodes instead:", "--kinds slow", keeps_file=bool(run.project.declared_file))
    sentences = []
    if any(finding.code in _HANGS for finding in conclusion.findings):
        command = format_command("tail --no-follow" if facts.stops_clients or facts.has_started_nodes else "verify")
        sentences.append(f"{command} shows where the nodes have stopped.")
    if any(run.plan[each.number - 1].kind in ("kill", "stop") for each in run.injected):
        sentences.append("The assignment may not require surviving a node's death. To test only slow nodes, use --kinds slow.")
    elif conclusion.reason is Code.BROKEN_RULE and run.only_pauses and not facts.two_writers:
        sentences.append("Any node may be slow at any time, and a correct program then only takes longer.")
    if facts.has_awaited_download:
        sentences.append("With --fresh, the nodes start only after any download.")
    text = " ".join([*sentences, f"To repeat the same {run.noun}s:"])
    may_need_content = facts.delays_writes and run.project.declared_file and not run.growth.count_messages()
    return _advise_test(text, options, keeps_file=bool(may_need_content) and not is_fresh, is_down=facts.has_started_nodes)


def _advise_test(text: str, options: str, *, keeps_file: bool, is_down: bool = False) -> str:
    """Return the text with the commands for a test from the start. --fresh would empty a file that the nodes may need."""
    if not keeps_file:
        return format_next_step(text, format_fresh_chaos(options))
    stop = [] if is_down else [format_command_line("down")]
    return format_next_step(text, *stop, format_command_line(f"chaos {options}"))
