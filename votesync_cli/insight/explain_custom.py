"""Explains a message of nodes that log no votes: what its client did, and what the nodes did meanwhile. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from votesync_cli.errors import Inconclusive
from votesync_cli.insight.explain import ExplainedStep, Explanation, build_explanation
from votesync_cli.insight.timeline.custom import NO_SECTIONS, content_of, messages_by_content
from votesync_cli.votes.blocks import FileRound, Wanted, find_round
from votesync_cli.votes.custom_run import CustomRun
from votesync_cli.votes.events import Fault
from votesync_cli.votes.recording import Recording, Sent
from votesync_cli.votes.sections import find_overlaps
from votesync_cli.votes.wording import past

MAX_SECTIONS = 10  # of a message that waited long, only the last ones are listed


def explain_custom(asked: re.Match[str], recording: Recording, file: Iterable[bytes]) -> Explanation:
    """Explain what was `asked`: a `line`, a `round` of the file, or the message `seq` of a `session`.

    Raises: Inconclusive if there is no such thing.
    """
    run = recording.custom
    assert run is not None
    if asked["session"]:  # found by its content and not by counting, since a faulty node loses and repeats messages
        sent = recording.sent.get((asked["session"], int(asked["seq"])))
        if sent is None:
            sessions = ", ".join(recording.sessions[:8]) or "none"
            raise Inconclusive(f"No history has the message {asked[0]}.", f"Sessions with a history: {sessions}.")
        return _explain(asked[0], recording, run, next(iter(_copies_of(sent, run)), None), sent)
    if asked["line"]:
        place = find_round(file, Wanted(line=int(asked["line"])))
    else:
        place = next((round_ for round_ in run.rounds if round_.ordinal == int(asked["round"])), None)
    if place is None:
        raise Inconclusive(f"The file has no block or round {asked[0]}.", f"It has {len(run.rounds):,} rounds.")
    block = place.block or next(iter(place.blocks), None)
    sent = messages_by_content(recording).get(content_of(block)) if block is not None else None
    return _explain(asked[0], recording, run, place, sent)


def _copies_of(sent: Sent, run: CustomRun) -> list[FileRound]:
    content = (sent.session, str(sent.time), sent.text)
    return [replace(round_, block=block) for round_ in run.rounds for block in round_.blocks if content_of(block) == content]


def _explain(question: str, recording: Recording, run: CustomRun, place: FileRound | None, sent: Sent | None) -> Explanation:
    basis = build_explanation(question, recording, None, place, sent)
    missing = [*run.error_notes, *([] if run.sections else [NO_SECTIONS])]
    if sent is None:
        return replace(basis, missing=(*missing, "No history has this message, so when it was sent is unknown."))
    start = sent.invoked
    end = max(sent.tries[-1][0], sent.answered or run.end)
    asked = {node for _, node in sent.tries}
    # A node that got the message late may handle it after the acknowledgement of another one.
    entries = (next((s.start for s in run.sections if s.node == node and s.start >= t), end) for t, node in sent.tries)
    end = max([end, *entries]) if len(asked) > 1 else end
    steps = sorted([*basis.steps, *_earlier_faults(recording, start), *_node_steps(run, start, end)], key=lambda step: step.t)
    why = [*_problems(run, sent, start, end), *basis.why]
    return replace(basis, steps=tuple(steps), why=tuple(why), missing=tuple(missing))


def _problems(run: CustomRun, sent: Sent, start: int, end: int) -> Iterator[str]:
    lines = [str(copy.block.line) for copy in _copies_of(sent, run) if copy.block is not None]
    if len(lines) > 1:
        yield f"Message {sent.name} is in the file {len(lines)} times, in lines {', '.join(lines)}."
    if not lines and sent.outcome == "ok":
        yield f"Message {sent.name} was acknowledged, but it is not in the file."
    overlap = next((overlap for overlap in find_overlaps(run.sections) if start <= overlap.intruder.start <= end), None)
    if overlap is not None:
        yield f"While it was under way, {overlap.text}."


def _earlier_faults(recording: Recording, start: int) -> Iterator[ExplainedStep]:
    """Yield the faults that were already active when the message was sent, one of each kind."""
    latest = {getattr(event, "fault", ""): event for event in recording.events if event.t < start}
    for event in latest.values():
        if isinstance(event, Fault):
            yield ExplainedStep(start, "happening", event.node, f"since earlier: {past(event)}")


def _node_steps(run: CustomRun, start: int, end: int) -> Iterator[ExplainedStep]:
    for since, until, node in run.down:
        if since <= end and until >= start:
            yield ExplainedStep(max(since, start), "happening", node, f"node {node} was down")
    for section in [section for section in run.sections if section.end >= start and section.start <= end][-MAX_SECTIONS:]:
        never_left = "" if section.has_left else ", and printed no LEAVE"
        yield ExplainedStep(
            section.start, "entered", section.node, f"node {section.node} entered the critical section{never_left}"
        )
        if section.has_left:
            yield ExplainedStep(section.end, "left", section.node, f"node {section.node} left the critical section")
