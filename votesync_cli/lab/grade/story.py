"""A counterexample in words: what was sent, what was answered, what the file holds, and which fault was active."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from node_runtime.protocol.blocks import parse_body
from votesync_cli.lab.grade.trial import Trial, TrialMessage
from votesync_cli.verify.verdict import Place

SHORT, LONG = 40, 160  # characters of a text and of a line that are shown
MOST_SENT, MOST_REPLIES = 4, 2


@dataclass(frozen=True, slots=True)
class FailureStory:
    """`what` is wrong, and the lines that show it, each with what kind of line it is."""

    what: str
    lines: tuple[tuple[str, str], ...] = ()

    def to_json(self) -> dict[str, Any]:
        """For `--json`."""
        return {"what": self.what, "lines": [{"kind": kind, "text": text} for kind, text in self.lines]}


def story(
    trial: Trial, what: str, messages: Sequence[TrialMessage], places: Iterable[Place] = (), until: int | None = None
) -> FailureStory:
    """Tell what happened to these messages, in order of time, and what the file has of them and at these places."""
    start = min((*(message.began for message in trial.messages), *(fault.began for fault in trial.faults)), default=0)
    events = sorted((*_faults(trial, messages, until), *(line for message in messages for line in _fate(message))))
    lines = [(kind, f"{(moment - start) / 1e6:.2f} s  {text}") for moment, kind, text in events]
    held = [place for place in trial.blocks if any(_is_about(place, message) for message in messages)]
    missing = [message for message in messages if not any(_is_about(place, message) for place in held)]
    shown = sorted({*held, *(place for place in places if not place.source)}, key=lambda place: place.line)
    none = [("file", f"nothing of message {message.seq} of client {message.session}") for message in missing]
    return FailureStory(what, (*lines, *_numbered(shown), *none))


def _numbered(places: Iterable[Place]) -> tuple[tuple[str, str], ...]:
    """Lines of the file with their numbers."""
    return tuple(
        (f"line {number}" if number else "file", line if len(line) <= LONG else f"{line[:LONG]}…")
        for place in places
        for number, line in enumerate(place.text.split("\n"), place.line)
    )


def session_of(place: Place) -> str:
    """The session of a block; "" if it has another form."""
    body = parse_body(place.text.partition("\nMensagem: ")[2])
    return body.session if body is not None else ""


def concerned(trial: Trial, places: Iterable[Place]) -> list[TrialMessage]:
    """The messages that places of the file or of a history are about."""
    involved = list(places)
    return [message for message in trial.messages if any(_is_about(place, message) for place in involved)]


def _is_about(place: Place, message: TrialMessage) -> bool:
    if place.source:
        line = json.loads(place.text)
        return (line.get("session"), line.get("seq")) == (message.session, message.seq)
    return place.text.endswith(message.line)


def _fate(message: TrialMessage) -> Iterator[tuple[int, str, str]]:
    """Each time that it was sent, and each answer."""
    text = message.text if len(message.text) <= SHORT else f"{message.text[:SHORT]}…"
    for number, (moment, node) in enumerate(message.sent):
        again = " again" if number else f': "{text}", time {message.time}'
        more = f" (and {len(message.sent) - MOST_SENT} more times)" if number == MOST_SENT - 1 < len(message.sent) - 1 else ""
        if number < MOST_SENT:
            yield moment, "sent", f"client {message.session} to node {node}, message {message.seq}{again}{more}"
    for moment, node, came in message.replies[:MOST_REPLIES]:
        yield moment, "answered", f"node {node}: {came}"
    if message.answered is not None:
        yield (
            message.answered,
            "answered",
            f"node {message.answerer} says that message {message.seq} is in the file",
        )


def _faults(trial: Trial, messages: Sequence[TrialMessage], until: int | None) -> Iterator[tuple[int, str, str]]:
    """The faults that were active while these messages were on their way; without messages, all."""
    start = min((message.began for message in messages), default=0)
    end = until or max((message.answered or message.sent[-1][0] for message in messages), default=2**63)
    for fault in trial.faults:
        if fault.is_active(start, end):
            yield fault.began, "fault", fault.what
            if fault.ended is not None and fault.ended <= end:
                yield fault.ended, "fault", f"{fault.what}: over"
