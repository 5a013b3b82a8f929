"""Explains a message of nodes that log no votes: what its client did, and what the nodes did meanwhile. Does no I/O."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.votelog.blocks import FileRound, RoundQuery, find_round
from votesync_cli.evidence.votelog.custom_run import CustomRun
from votesync_cli.evidence.votelog.recording import Recording, SentMessage
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.views.explain.explanation import ExplainedStep, Explanation, build_explanation
from votesync_cli.views.timeline.custom import NO_SECTIONS_NOTE, block_content, messages_by_content

MAX_SECTIONS = 10  # of a message that waited long, only the last ones are listed


def explain_custom(question: re.Match[str], line: int, recording: Recording, file: Iterable[bytes]) -> Explanation:
    """Explain the `line`, or for 0 the `round` of the file or the message `seq` of a `session` that `question` names.

    Raises: Inconclusive if there is no such thing.
    """
    run = recording.custom
    assert run is not None
    if question["session"]:  # found by its content and not by counting, since a faulty node loses and repeats messages
        sent = recording.sent.get((question["session"], int(question["seq"])))
        if sent is None:
            sessions = ", ".join(recording.sessions[:8]) or "none"
            raise Inconclusive(f"No history has the message {question[0]}.", f"Sessions with a history: {sessions}.")
        return _explain(question[0], recording, run, next(iter(_find_copies(sent, run)), None), sent)
    if line:
        file_round = find_round(file, RoundQuery(line=line))
    else:
        file_round = next((round_ for round_ in run.rounds if round_.ordinal == int(question["round"])), None)
    if file_round is None:
        raise Inconclusive(f"The file has no message or round {question[0]}.", f"It has {len(run.rounds):,} rounds.")
    block = file_round.block or next(iter(file_round.blocks), None)
    sent = None
    if block is not None:
        sent = messages_by_content(recording).get(block_content(block))
    return _explain(question[0], recording, run, file_round, sent)


def _find_copies(sent: SentMessage, run: CustomRun) -> list[FileRound]:
    """Return the round of each block that has this message, with that block selected."""
    content = (sent.session, str(sent.time), sent.text)
    copies = []
    for round_ in run.rounds:
        copies += [replace(round_, block=block) for block in round_.blocks if block_content(block) == content]
    return copies


def _explain(
    question: str, recording: Recording, run: CustomRun, file_round: FileRound | None, sent: SentMessage | None
) -> Explanation:
    basis = build_explanation(question, recording, None, file_round, sent)
    missing = list(run.error_notes)
    if run.lacks_sections:
        missing.append(NO_SECTIONS_NOTE)
    if sent is None:
        return replace(basis, missing=(*missing, "No history has this message, so when it was sent is unknown."))
    start = sent.first_sent_at
    end = max(sent.send_attempts[-1][0], sent.answered_at or run.end)
    if len({node for _, node in sent.send_attempts}) > 1:
        # A node that got the message late may handle it after another node has acknowledged it.
        for t, node in sent.send_attempts:
            entries = (section.start for section in run.sections if section.node == node and section.start >= t)
            end = max(end, next(entries, end))
    steps = sorted([*basis.steps, *_node_steps(run, start, end)], key=lambda step: step.t)
    why = [*_describe_problems(run, sent, start, end), *basis.why]
    return replace(basis, steps=tuple(steps), why=tuple(why), missing=tuple(missing))


def _describe_problems(run: CustomRun, sent: SentMessage, start: int, end: int) -> Iterator[str]:
    lines = [str(copy.block.line) for copy in _find_copies(sent, run) if copy.block is not None]
    if len(lines) > 1:
        yield f"Message {sent.name} is in the file {len(lines)} times, in lines {', '.join(lines)}."
    if not lines and sent.outcome == "ok":
        yield f"Message {sent.name} was acknowledged, but it is not in the file."
    overlap = next((overlap for overlap in find_overlaps(run.sections) if start <= overlap.intruder.start <= end), None)
    if overlap is not None:
        yield f"While it was pending, {overlap.describe(run.names)}."


def _node_steps(run: CustomRun, start: int, end: int) -> Iterator[ExplainedStep]:
    overlapping = [section for section in run.sections if section.end >= start and section.start <= end]
    for section in overlapping[-MAX_SECTIONS:]:
        name = run.names.name(section.node)
        never_left = "" if section.has_left else ", and printed no LEAVE"
        yield ExplainedStep(section.start, "entered", section.node, f"{name} entered the critical section{never_left}")
        if section.has_left:
            yield ExplainedStep(section.end, "left", section.node, f"{name} left the critical section")
