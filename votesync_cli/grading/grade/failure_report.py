"""Describes a counterexample: what was sent, answered and expected, what the file contains, and what the nodes printed."""

import json
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from node_runtime.protocol.block_parser import BODY_PREFIX, BODY_START, find_blocks
from node_runtime.protocol.blocks import parse_body
from votesync_cli.evidence.votelog.node_output import (
    NodeOutput,
    QuotedLine,
    describe_failure,
    escape_for_terminal,
    list_own_lines,
    quote_output,
)
from votesync_cli.evidence.votelog.text import shorten_text
from votesync_cli.grading.grade.promises import EXPECTED, PREFIX
from votesync_cli.grading.grade.stall import Stall, TrialStep, list_last_messages
from votesync_cli.grading.grade.trial import ReaderViolation, SeenWrite, Trial, TrialFault, TrialMessage
from votesync_cli.result import plural
from votesync_cli.sections.reader import CriticalSection, Overlap
from votesync_cli.support.jsonlines import parse_json_object
from votesync_cli.verify.verdict import Place

TEXT_LENGTH = 40  # characters of a message that are shown
LINE_LENGTH = 160  # and of a line of the file
MAX_SENT = 4
MAX_REPLIES = 2
LINES_BEFORE = 4  # that a node printed before a violation
LINES_AFTER = 1
SLOW_FAULT = 250_000  # microseconds to inject a fault, above which both the request and its completion are shown
PRINT_DELAY = 500_000  # microseconds after a violation in which an error may still be about it


@dataclass(frozen=True, slots=True)
class FailureReport:
    """A counterexample: `what` is wrong, the labeled `lines` that show it, and a `hint` at the solution.

    `moment` is when it went wrong, and `subject` the line or message to ask `votesync explain` about.
    `suggests_deadlock`: clients waited while the nodes were silent, and no fault or error explains that.
    `is_unsettled`: they waited while the nodes kept talking, which may be an election that a busy machine has delayed.
    """

    what: str
    lines: tuple[QuotedLine, ...] = ()
    hint: str = ""
    moment: int | None = None
    subject: str = ""
    suggests_deadlock: bool = False
    is_unsettled: bool = False

    def to_json(self) -> dict[str, Any]:
        """Return it as an object for `--json`."""
        hint = {"hint": self.hint} if self.hint else {}
        return {"what": self.what, "lines": [{"kind": kind, "text": text} for kind, text in self.lines], **hint}


def describe_violation(
    trial: Trial,
    what: str,
    messages: Sequence[TrialMessage],
    places: Iterable[Place] = (),
    *,
    expected: str,
    stall: Stall | None = None,
    moment: int | None = None,
    quoted: Iterable[QuotedLine] = (),
) -> FailureReport:
    """Describe what happened to these messages in order of time, and quote their blocks and `places` from the file.

    `stall` is what was seen while the clients waited in vain. `moment` is when it went wrong, if the messages do not show that.
    The `quoted` lines come before those of the final file.
    """
    steps = [step for message in messages for step in _steps_of(message)]
    start = min((step.moment for step in steps), default=moment or 0)
    end = max((step.moment for step in steps), default=moment or 2**63)
    if stall is not None:
        end = stall.until
        steps += stall.list_steps()
    shown, missing = _find_in_file(trial, messages, places)
    if moment is None and stall is None and missing:  # a later fault may have removed it from the file
        changes = (violation.moment or 0 for violation in trial.reader_violations if violation.promise == PREFIX)
        end = min((change for change in changes if change > end), default=end)
    end = max(end, moment or 0)
    nodes = [node for message in messages for _, node in message.attempts]
    moment = moment or _find_last_exchange(messages)
    failure, output = _describe_output(trial, nodes or list(trial.outputs), moment, is_waiting=stall is not None)
    lines = (
        *format_steps([*steps, *_fault_steps(trial, start, end)], trial.origin),
        *quoted,
        *_numbered_lines(shown),
        *(("file", f"no block for message {message.seq} of client {message.session}") for message in missing),
        ("expected", expected),
        *output,
    )
    return FailureReport(what + failure, lines, "", moment, _choose_subject(trial, messages, shown))


def _find_last_exchange(messages: Sequence[TrialMessage]) -> int | None:
    """Return when one of the messages was last sent or answered, or None if none was sent."""
    return max((max(message.answered or 0, message.sent[-1][0]) for message in messages if message.sent), default=None)


def _choose_subject(trial: Trial, messages: Sequence[TrialMessage], shown: Sequence[Place]) -> str:
    """Return what `explain` can be asked about: the first message that was sent, or else the first block that is shown."""
    subjects = [f"{message.session}:{message.seq}" for message in messages if message.sent]
    subjects += [str(place.line) for place in shown if place in trial.blocks]
    return next(iter(subjects), "")


def describe_change(before: bytes, after: bytes, moment: int) -> ReaderViolation:
    """Return the first block of the file `before` that the file `after` does not have in its place, and what stands there."""
    offset = next((index for index, byte in enumerate(after) if byte != before[index]), len(after))
    changed = before.count(b"\n", 0, offset)
    is_body = before.split(b"\n")[changed].startswith(BODY_PREFIX)
    first = max(0, changed - is_body)
    old, new = (b"\n".join(file.split(b"\n")[first : first + 2]).removesuffix(b"\n") for file in (before, after))
    what = f"line {changed + 1} of the file, which readers had seen, was "
    if offset == len(after):
        what += f"cut off: {_name_author(old)} is gone"
    else:
        what += f"overwritten: {_name_author(old)} was replaced by {_name_author(new)}"
    texts = {"before": old.decode(errors="backslashreplace"), "after": new.decode(errors="backslashreplace")}
    return ReaderViolation(PREFIX, what, None, moment, {kind: Place(first + 1, text) for kind, text in texts.items() if text})


def _name_author(lines: bytes) -> str:
    return next((f"a block of node {node}" for _, node, _ in find_blocks(lines + b"\n")), "other text")


def describe_reader_violation(trial: Trial, violation: ReaderViolation) -> FailureReport:
    """Describe what a reader saw. For a change of the file, show both versions, and who got and acknowledged each message."""
    messages = [message for message in trial.messages if (message.session, message.seq) == violation.message]
    messages += messages_at(trial, list(violation.versions.values()))
    quoted = [
        (kind, f"{number}: {escape_for_terminal(text)}")
        for kind, place in violation.versions.items()
        for number, text in _numbered_lines([place])
    ]
    expected = EXPECTED[violation.promise]
    return describe_violation(trial, violation.what, messages, expected=expected, moment=violation.moment, quoted=quoted)


def _find_in_file(
    trial: Trial, messages: Sequence[TrialMessage], places: Iterable[Place]
) -> tuple[list[Place], list[TrialMessage]]:
    """Return the blocks of these messages and the `places` of the file in its order, and the messages that have no block."""
    blocks = [place for place in trial.blocks if any(_is_about(place, message) for message in messages)]
    missing = [message for message in messages if not any(_is_about(place, message) for place in blocks)]
    in_file = {*blocks, *(place for place in places if not place.source)}
    return sorted(in_file, key=lambda place: place.line), missing


def describe_overlap(trial: Trial, overlap: Overlap, count: int) -> FailureReport:
    """Describe how two nodes were in the critical section at once. It happened `count` times in all."""
    moment = overlap.intruder.start
    nodes = [section.node for section in overlap]
    steps = list(_section_steps(overlap))
    if trial.peer_log is not None and trial.peer_log.is_complete:
        earlier = [message for message in trial.peer_log.messages if message.t <= moment]
        for ends in 2, 1:  # what the two nodes sent each other must not be displaced by their messages with other nodes
            steps += list_last_messages([sent for sent in earlier if (sent.source in nodes) + (sent.target in nodes) == ends])
    failure, output = _describe_output(trial, nodes, moment)
    lines = (
        *format_steps([*steps, *_fault_steps(trial, overlap.holder.start, moment)], trial.origin, digits=6),
        ("expected", f"node {overlap.holder.node} leaves before node {overlap.intruder.node} enters"),
        *output,
    )
    what = overlap.describe()
    if count != 1:
        what += f" (the first of {count:,} overlaps)"
    waiting = (message for message in trial.messages if _is_waiting_at(message, overlap.intruder.node, moment))
    subject = next((f"{message.session}:{message.seq}" for message in waiting), "")
    return FailureReport(what + failure, lines, "", moment, subject)


def describe_outside_write(trial: Trial, write: SeenWrite) -> FailureReport:
    """Describe a write between two sections."""
    sections = sorted(trial.sections)
    position = bisect_right([section.start for section in sections], write.before)
    steps = [
        *_section_steps(sections[position - 1 : position + 1]),
        TrialStep(write.after, "file", "no node has it open for writing"),
        TrialStep(write.before, "write", f"by now, a node has opened it and written line {write.line + 1}"),
    ]
    lines = (
        *format_steps(steps, trial.origin, digits=6),
        *_numbered_lines(place for place in trial.blocks if place.line == write.line),
        ("expected", "a node writes each message between its ENTER and its LEAVE"),
    )
    what = f"line {write.line + 1} of the file was written while no node was in the critical section"
    hint = "Keep this order: acquire the lock, print ENTER, write and flush, print LEAVE, release the lock."
    return FailureReport(what, lines, hint, write.before, str(write.line))


def _section_steps(sections: Iterable[CriticalSection]) -> Iterator[TrialStep]:
    for section in sections:
        yield TrialStep(section.start, "enter", f"node {section.node}")
        if section.has_left:
            yield TrialStep(section.end, "leave", f"node {section.node}")


def _is_waiting_at(message: TrialMessage, node: int, moment: int) -> bool:
    was_sent = any(when <= moment and asked == node for when, asked in message.sent)
    return was_sent and (message.answered is None or message.answered >= moment)


def _describe_output(
    trial: Trial, nodes: Sequence[int], moment: int | None, *, is_waiting: bool = False
) -> tuple[str, list[QuotedLine]]:
    """Return a clause about a node that has failed by then, if any, and what `nodes` printed around that moment.

    Any error of the run can explain why a client `is_waiting`. Other violations can only be due to one while the clients sent.
    """
    outputs = trial.outputs
    if moment is not None and trial.printed and not is_waiting:
        outputs = {node: _select_output(trial, node, moment + PRINT_DELAY) for node in outputs}
    failure = describe_failure(outputs, nodes)
    failed = [node for node in dict.fromkeys([*nodes, *outputs]) if node in outputs and outputs[node].describe_failure(node)]
    quoted: list[QuotedLine] = []
    for node in dict.fromkeys(nodes):
        if node not in failed:
            quoted += _quote_around(trial, node, moment)
    return failure and f"; {failure}", [*quoted, *quote_output(outputs, failed)]


def _select_output(trial: Trial, node: int, until: int) -> NodeOutput:
    """Return what a node printed from the start of the scenario until a moment, and its exit code if that was all."""
    start = trial.origin
    lines = [line for line in trial.printed if line.node == node and line.t >= start]
    selected = tuple(line.text for line in lines if line.t <= until)
    return NodeOutput(selected, trial.outputs[node].exit_code if len(selected) == len(lines) else None)


def _quote_around(trial: Trial, node: int, moment: int | None) -> list[QuotedLine]:
    """Quote the lines that a node printed around a moment, with their times. If those are unknown, quote its last lines."""
    printed = [line for line in trial.printed if line.node == node]
    if moment is None or not printed:
        last_lines = trial.outputs.get(node, NodeOutput()).last_lines()
        return [(f"node {node}", f"at the end  {escape_for_terminal(line)}") for line in last_lines]
    own = [printed[index] for index in list_own_lines([line.text for line in printed])]
    position = bisect_right([line.t for line in own], moment)
    shown = own[max(0, position - LINES_BEFORE) : position + LINES_AFTER]
    start = trial.origin
    return [(f"node {node}", f"{_format_moment(line.t - start)}  {escape_for_terminal(line.text)}") for line in shown]


def _format_moment(microseconds: int, digits: int = 2) -> str:
    return f"{microseconds / 1e6:z.{digits}f} s"


def expected_answer(trial: Trial, message: TrialMessage) -> str:
    """Return the answer that acknowledges a message."""
    if trial.protocol == "text":
        return "committed"
    return json.dumps({"ok": True, "session": message.session, "seq": message.seq}, separators=(",", ":"))


def format_steps(steps: Iterable[TrialStep], origin: int, digits: int = 2) -> list[QuotedLine]:
    """Return the steps in the order of time, each with its seconds since `origin`."""
    return [(step.kind, f"{_format_moment(step.moment - origin, digits)}  {step.text}") for step in sorted(steps)]


def _numbered_lines(places: Iterable[Place]) -> Iterator[QuotedLine]:
    """Yield the lines of these places with their numbers."""
    for place in places:
        for number, line in enumerate(place.text.split("\n"), place.line):
            yield (f"line {number}" if number else "file"), shorten_text(line, LINE_LENGTH)


def session_of(place: Place) -> str:
    """Return the session of a block, or "" if the block is malformed."""
    body = parse_body(place.text.partition(BODY_START.decode())[2])
    return body.session if body is not None else ""


def messages_at(trial: Trial, places: Sequence[Place]) -> list[TrialMessage]:
    """Return the messages that these lines of the file or of a history refer to."""
    return [message for message in trial.messages if any(_is_about(place, message) for place in places)]


def _is_about(place: Place, message: TrialMessage) -> bool:
    if place.source:
        line = parse_json_object(place.text)
        return (line.get("session"), line.get("seq")) == (message.session, message.seq)
    return place.text.endswith(message.line)


def _steps_of(message: TrialMessage) -> Iterator[TrialStep]:
    """Yield the first times that a message was sent, and the answers."""
    for number, (moment, node) in enumerate(message.sent[:MAX_SENT]):
        detail = " again" if number else f': "{shorten_text(message.text, TEXT_LENGTH)}", time {message.time}'
        if number == MAX_SENT - 1 and len(message.sent) > MAX_SENT:
            detail += f" (and {plural(len(message.sent) - MAX_SENT, 'more time')})"
        yield TrialStep(moment, "sent", f"client {message.session} to node {node}, message {message.seq}{detail}")
    for reply in message.replies[:MAX_REPLIES]:
        yield TrialStep(reply.moment, "answered", f"node {reply.node}: {reply.text}")
    for silence in message.silences[:MAX_SENT]:
        yield TrialStep(silence.moment, "no answer", f"node {silence.node} {silence.text}")
    if message.answered is not None:
        yield TrialStep(message.answered, "answered", f"node {message.answerer} says that message {message.seq} is in the file")


def omit_shown_faults(lines: Sequence[QuotedLine], shown: Sequence[QuotedLine]) -> tuple[QuotedLine, ...]:
    """Return a counterexample's lines with one reference in place of the faults that were already `shown` for its run."""
    repeated = [line for line in lines if line[0] == "fault" and line in shown]
    if len(repeated) < 2:
        return tuple(lines)
    return (("faults", "see above, in the same run"), *(line for line in lines if line not in repeated))


def _select_faults(trial: Trial, start: int, end: int) -> list[TrialFault]:
    """Return the faults that may have caused what went wrong between two moments.

    A cause can be over long before its symptom. So these are all faults since the promises were last seen to hold, which is at
    the end of a phase with all its answers and an undamaged file. If there was none since, they are those of the phase before.
    """
    first_sign = min([start, *(violation.moment for violation in trial.reader_violations if violation.moment is not None)])
    held = [phase.until for phase in trial.phase_outcomes if not phase.late and phase.until <= first_sign]
    for since in (*reversed(held), 0):
        if faults := [fault for fault in trial.faults if fault.is_active(since, end)]:
            return faults
    return []


def _fault_steps(trial: Trial, start: int, end: int) -> Iterator[TrialStep]:
    """Yield the beginning and the end of each fault that may have caused what went wrong between two moments."""
    for fault in _select_faults(trial, start, end):
        if fault.applied - fault.began > SLOW_FAULT:
            yield TrialStep(fault.began, "fault", f"{fault.what}: requested")
            yield TrialStep(fault.applied, "fault", f"{fault.what}: in effect by now")
        else:
            yield TrialStep(fault.began, "fault", fault.what)
        if fault.ended is not None and fault.ended <= end:
            yield TrialStep(fault.ended, "fault", f"{fault.what}: {'restarted' if fault.command == 'kill' else 'ended'}")
