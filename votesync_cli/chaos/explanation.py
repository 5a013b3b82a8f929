"""The few lines with which `chaos` ends for the user's nodes: a violation, the fault before it, and what to do next."""

from collections import deque
from collections.abc import Iterator, Sequence
from pathlib import Path

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.chaos.run import ChaosRun
from votesync_cli.evidence.reading.missing_file import describe_other_files
from votesync_cli.output.advice import format_command, format_command_line, format_fresh_chaos
from votesync_cli.result import PagePart, Quote
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.verify.finding import Code, Step
from votesync_cli.verify.next_step import format_next_step
from votesync_cli.verify.readers.quoting import printable_text
from votesync_cli.verify.result.run_facts import FileFacts
from votesync_cli.verify.result.stored_facts import ChaosFacts
from votesync_cli.verify.rules.check import Evidence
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
    elif facts.delays_writes and not facts.is_cut_short and (report.findings or reason in _HANGS):
        yield from _name_delay(run, is_last=not report.findings)
    if report.is_empty and reason is not Code.EMPTY_FILE and (other_files := describe_other_files(run.project)):
        yield other_files
    yield from show_finding_lines(report.conclusion.findings)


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
    if facts.is_cut_short or report.conclusion.reason is Code.OTHER_FORMAT:  # the answers name two writers
        return
    moment = run.growth.find_write_time(line) if line else None
    if cause.cause == "one-writer" and evidence.sections and (overlaps := find_overlaps(evidence.sections.sections)):
        moment = overlaps[-verdict.violations :][0].intruder.start / 1e6
    if moment is not None:
        yield _name_fault_before(run, moment, [place.text for place in places if place.line == line])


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


def list_test_steps(run: ChaosRun, facts: ChaosFacts, options: str, *, is_fresh: bool, is_down: bool) -> dict[Step, str]:
    """Return the steps that follow a test with these options. The project `is_down` afterwards if the test has started it."""
    again = (Step.FIX, Step.START, Step.WAIT, Step.TEST, Step.SLOW_TEST)
    text = f"To repeat the same {run.noun}s:"
    if run.project.node_kind.is_built_in:
        report = f"To see what each fault did: {format_command_line('report')}"
        new_run = ("down", "up") if run.lost_nodes else ()  # this run remembers the end of a node
        steps = dict.fromkeys(again, format_next_step(text, *map(format_command_line, (*new_run, f"chaos {options}"))))
        return steps | dict.fromkeys((Step.FIX, Step.FIND_HANG, Step.REPAIR, Step.TEST_MORE), report)
    if any(run.plan[each.number - 1].kind in ("kill", "stop") for each in run.injected):
        text = f"The assignment may not require surviving a node's death. To test only slow nodes, use --kinds slow. {text}"
    may_need_content = facts.delays_writes and run.project.declared_file and not run.growth.count_messages()
    keeps_file = bool(facts.crash_remedy if is_fresh else may_need_content)
    repeat = _advise_test(text, options, keeps_file=keeps_file, is_down=is_down)
    steps = dict.fromkeys((*again, Step.REPAIR), repeat)
    look = format_command("tail --no-follow" if is_fresh or is_down or run.stops_clients(facts.ending) else "verify")
    steps[Step.FIND_HANG] = f"{look} shows where the nodes have stopped. {repeat}"
    if facts.ending == "stalled":
        steps[Step.TEST] = steps[Step.FIND_HANG]
    if run.only_pauses and not facts.is_cut_short:
        steps[Step.REPAIR] = f"Any node may be slow at any time, and a correct program then only takes longer. {repeat}"
    steps[Step.TEST_MORE] = f"That is no proof. Each run without --seed tries other {run.noun}s."
    if not facts.delays_writes:  # the same faults would show no more
        slow = f"--kinds slow --messages {run.expected}" if run.expected else "--kinds slow"
        steps[Step.SLOW_TEST] = _advise_test("Test with slow nodes instead:", slow, keeps_file=bool(run.project.declared_file))
    return steps


def _advise_test(text: str, options: str, *, keeps_file: bool, is_down: bool = False) -> str:
    """Return the text with the commands for a test from the start. --fresh would empty a file that the nodes may need."""
    if not keeps_file:
        return format_next_step(text, format_fresh_chaos(options))
    stop = [] if is_down else [format_command_line("down")]
    return format_next_step(text, *stop, format_command_line(f"chaos {options}"))
