"""Explains why a block is where it is: its way from the client to the acknowledgement, step by step. Pure.

Every step is based on the vote logs or the client histories; `missing` names what they do not show. Times are on the axis of
the `Recording`.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from node_runtime.protocol.blocks import render_block
from votesync_cli.insight.timing import Cast, Held, casts, holds, proposed_at, replaced, turns_text
from votesync_cli.jsonlines import pick
from votesync_cli.result import Part, Quote, Table, plural
from votesync_cli.votes.blocks import Block, FileRound
from votesync_cli.votes.events import AboutRound, Event, Leader, Timeout
from votesync_cli.votes.recording import Recording, Sent
from votesync_cli.votes.rounds import Proposal, RoundTrace
from votesync_cli.votes.text import duration
from votesync_cli.votes.wording import past, phrase

STEPS = ("replaced", "sent", "proposed", "vote", "decided", "stalled", "granted", "wrote", "written", "acked", "happening")
_NAMES = {"happening": "meanwhile", "acked": "answered"}


class ExplainedStep(NamedTuple):
    """One step at time `t`. `sure` is False if the time is an estimate."""

    t: int
    kind: str
    node: int | None
    text: str
    sure: bool = True


class Wait(NamedTuple):
    """`us` microseconds from one stage to the next; `text` completes "it waited …"."""

    stage: str
    us: int
    text: str


@dataclass(frozen=True, slots=True)
class Explanation:
    """The answer. `message` is None if the question was about a round, `place` if there is no file."""

    question: str
    round: int | None
    place: FileRound | None
    message: Sent | None
    trace: RoundTrace | None
    steps: tuple[ExplainedStep, ...]
    waits: tuple[Wait, ...]
    why: tuple[str, ...]
    missing: tuple[str, ...]

    @property
    def exit_code(self) -> int:
        """3 if nothing but the position in the file is known."""
        return 0 if self.steps else 3

    @property
    def longest(self) -> Wait | None:
        """The longest wait."""
        return max(self.waits, key=lambda wait: wait.us, default=None)

    @property
    def zero(self) -> int:
        """The time of the first step."""
        return min((step.t for step in self.steps), default=0)

    @property
    def page(self) -> tuple[Part, ...]:
        """The reasons, the steps with their times, and the waits."""
        parts: list[Part] = [*self.why]
        if self.place is not None and (block := self.place.block) is not None:
            header, body, _ = render_block(block.node, block.body).decode().split("\n")
            lines = (str(block.line), header), (str(block.line + 1), body)
            parts += ["", Quote(lines)]
        if self.steps:
            parts += ["", Table(("after", "", ""), tuple(map(self._cells, self.steps)), frozenset({"after"}))]
        if self.longest is not None and len(self.waits) > 1:
            waits = [wait for wait in self.waits if wait.us]
            bars = tuple(wait.us / max(1, self.longest.us) for wait in waits)
            rows = tuple((duration(wait.us), wait.text) for wait in waits)
            parts += ["", Table(("waited", ""), rows, frozenset({"waited"}), bars)]
        return (*parts, *(text for sentence in self.missing for text in ("", sentence)))

    def _cells(self, step: ExplainedStep) -> tuple[str, str, str]:
        about = "" if step.sure else "~"
        return about + duration(step.t - self.zero), _NAMES.get(step.kind, step.kind), step.text

    def to_json(self) -> Iterator[dict[str, Any]]:
        """One object."""
        zero, place, trace = self.zero, self.place, self.trace
        block = place.block if place else None
        proposals = [*replaced(trace), *([trace.winner] if trace.winner else [])] if trace else []
        yield {
            "question": self.question,
            "round": self.round,
            "block": block and pick(block, "line", "offset", "node", "session", "time", "text", "number"),
            "message": self.message and _message_json(self.message, zero),
            "file": place and _file_json(place),
            "ballots": [_ballot_json(trace, proposal, zero) for proposal in proposals if trace],
            "turns": [_held_json(held, zero) for held in (holds(trace) if trace else [])],
            "steps": [
                {"us": step.t - zero, "step": step.kind, "node": step.node, "text": step.text, "sure": step.sure}
                for step in self.steps
            ],
            "waits": [wait._asdict() for wait in self.waits],
            "longest": self.longest._asdict() if self.longest else None,
            "why": list(self.why),
            "missing": list(self.missing),
        }


def build_explanation(
    question: str, recording: Recording, trace: RoundTrace | None, place: FileRound | None, message: Sent | None
) -> Explanation:
    """Compose the answer."""
    hold = _hold_of(trace, place.block if place else None) if trace else None
    steps = sorted([*_client_steps(message), *(_round_steps(trace, hold) if trace else [])], key=lambda step: step.t)
    every = sorted([*steps, *_between(recording, steps)], key=lambda step: (step.t, STEPS.index(step.kind)))
    spent = tuple(_waits(message, trace, hold, [e for e in recording.events if isinstance(e, Leader | Timeout)]))
    index = trace.round if trace else message.round if message else None
    why = [*_why_there(index, place, message), *(_why_then(trace, hold, place) if trace else ()), *_longest(spent)]
    missing = tuple(_missing(recording, trace, message, place))
    return Explanation(question, index, place, message, trace, tuple(every), spent, tuple(why), missing)


def _hold_of(trace: RoundTrace, block: Block | None) -> Held | None:
    """The hold under which the block was written, or the last one of the round."""
    all_holds = holds(trace)
    if not all_holds or block is None:
        return all_holds[-1] if all_holds else None
    last = max(held.grant.attempt for held in all_holds)
    for grant in reversed(trace.grants):
        for number, turn in enumerate(grant.turns, grant.turn):
            if turn.start <= block.offset < turn.end:
                fitting = [held for held in all_holds if held.turn <= number <= held.upto]
                return max(fitting, key=lambda held: (held.sure, held.grant.attempt == last, held.end), default=None)
    return None


# --- steps ---


def _client_steps(message: Sent | None) -> Iterator[ExplainedStep]:
    if message is None:
        return
    for number, (t, node) in enumerate(message.tries):
        word = "sent it to" if number == 0 else "sent it again, to"
        yield ExplainedStep(t, "sent", node, f"client {message.session} {word} node {node}")
    if message.answered is not None:
        outcomes = {"ok": "received the acknowledgement", "fail": f"received a rejection ({message.code})"}
        text = f"client {message.session} {outcomes.get(message.outcome, 'ended without an answer')}"
        yield ExplainedStep(message.answered, "acked", message.tries[-1][1], text)


def _round_steps(trace: RoundTrace, hold: Held | None) -> Iterator[ExplainedStep]:
    for proposal in replaced(trace):
        if (start := proposed_at(proposal)) is not None:
            what = "it" if trace.winner is None else "another version"
            text = f"node {proposal.leader} proposed {what} in term {proposal.term}, which was not decided"
            yield ExplainedStep(start, "replaced", proposal.leader, text)
    if trace.winner is not None:
        yield from _ballot_steps(trace, trace.winner)
    yield from (ExplainedStep(grant.t, "granted", grant.node, past(grant) or "") for grant in trace.grants)
    yield from (ExplainedStep(stall.t, "stalled", stall.node, phrase(stall)) for stall in trace.timeouts)
    for held in holds(trace):
        wrote = f"node {held.writer} wrote {turns_text(held.turn, held.upto)}"
        if held.stale is not None:
            harmless = "with a stale permission: the same bytes in the same place, no harm done"
            yield ExplainedStep(held.stale.t, "wrote", held.writer, f"{wrote} {harmless}")
        elif held.sure or held == hold:
            yield ExplainedStep(held.end, "wrote", held.writer, wrote, held.sure)
    yield from (ExplainedStep(report.t, "written", report.node, past(report) or "") for report in trace.written[:1])


def _ballot_steps(trace: RoundTrace, proposal: Proposal) -> Iterator[ExplainedStep]:
    if (start := proposed_at(proposal)) is not None:
        of = f" with {plural(proposal.ballot.count, 'message')}" if proposal.ballot is not None else ""
        yield ExplainedStep(start, "proposed", proposal.leader, f"node {proposal.leader} proposed round {trace.round}{of}")
    for cast in casts(trace, proposal):
        if cast.t is not None:
            is_needless = _is_needless(cast, proposal)
            # A leader does not log votes that come after the round was written: only when they were sent is known.
            endings = [*trace.written[:1], proposal.decided] if is_needless else []
            at = max([cast.t, *(event.t for event in endings if event is not None)])
            yield ExplainedStep(at, "vote", cast.node, _voted(cast, proposal), not is_needless)
    if proposal.decided is not None:
        yield ExplainedStep(proposal.decided.t, "decided", proposal.decided.node, past(proposal.decided) or "")


def _is_needless(cast: Cast, proposal: Proposal) -> bool:
    """Whether the round was decided and written without this vote."""
    return cast.ok and cast.came is None and proposal.decided is not None


def _voted(cast: Cast, proposal: Proposal) -> str:
    decided = proposal.decided
    word = "yes" if cast.vote is None or cast.vote.ok else f"no: {cast.vote.reason}"
    disk = f" (its journal took {duration(cast.persist_us)})" if cast.persist_us is not None else ""
    own = ", its leader," if cast.node == proposal.leader else ""
    late = ", after the decision" if decided is not None and cast.came is not None and cast.node not in decided.votes else ""
    needless = ", which was no longer needed" if _is_needless(cast, proposal) else ""
    return f"node {cast.node}{own} voted {word}{disk}{late}{needless}"


def _between(recording: Recording, steps: Sequence[ExplainedStep]) -> Iterator[ExplainedStep]:
    """Elections, lost nodes and faults that may have delayed the round."""
    if not steps:
        return
    start, end = steps[0].t, max((step.t for step in steps if step.kind != "vote"), default=steps[0].t)
    for event in recording.events:
        if start <= event.t <= end and not isinstance(event, AboutRound) and (text := past(event)) is not None:
            yield ExplainedStep(event.t, "happening", event.node, text)
    for since, until, node in recording.paused:
        if since <= end and until >= start:
            yield ExplainedStep(
                max(since, start), "happening", node, f"node {node} was paused manually for {duration(until - since)}"
            )


# --- what it waited for ---


def _waits(message: Sent | None, trace: RoundTrace | None, hold: Held | None, turns: Sequence[Event]) -> Iterator[Wait]:
    """The time between consecutive stages, each with a reason.

    `turns` are the elections and the stalled turns of the run.
    """
    winner = trace.winner if trace else None
    grants = trace.grants if trace else []
    again = [grant.t for grant in grants if hold and grant.attempt == hold.grant.attempt and grant.t > grants[0].t]
    stages: list[tuple[str, int | None]] = [
        ("sent", message.invoked if message else None),
        ("proposed", proposed_at(winner) if winner else None),
        ("decided", winner.decided.t if winner and winner.decided else None),
        ("granted", min((grant.t for grant in grants), default=None)),
        ("anew", min(again, default=None)),
        ("turn", hold.start if hold and hold.turn else None),
        ("wrote", hold.end if hold else None),
        ("acked", message.answered if message and message.outcome == "ok" else None),
        ("written", trace.written[0].t if message is None and trace and trace.written else None),
    ]
    timed = [(name, t) for name, t in stages if t is not None]
    for (before, start), (name, end) in itertools.pairwise(timed):
        if (before, name) == ("sent", "acked"):
            text = "for its acknowledgement"
        else:
            text = _reason(name, trace, hold, [event for event in turns if start < event.t <= end])
        yield Wait(name, max(0, end - start), text)


def _reason(name: str, trace: RoundTrace | None, hold: Held | None, meanwhile: Sequence[Event]) -> str:
    elected = [event.node for event in meanwhile if isinstance(event, Leader)]
    stalled = [event.writer for event in meanwhile if isinstance(event, Timeout)]
    over = f", during the election of node {elected[-1]}" if elected else ""
    match name:
        case "proposed":
            return f"to be put into a round{over}"
        case "decided":
            return f"for the votes of a majority{_slowest(trace)}"
        case "granted":
            stall = f", including a stalled turn of node {stalled[0]}" if stalled else ""
            return f"for the rounds before it to be written{over}{stall}"
        case "anew":
            who = f"node {stalled[-1]}, whose turn stalled" if stalled else "a permission that was superseded"
            return f"for {who}{over}"
        case "turn":
            return f"for the {f'{hold.turn} turns' if hold and hold.turn > 1 else 'turn'} before its own to be written"
        case "wrote":
            return f"for node {hold.writer} to receive the permission and write" if hold else "to be written"
        case "acked":
            return "for the acknowledgement to reach its client"
    return "for the leader to learn that it was written"


def _slowest(trace: RoundTrace | None) -> str:
    """The vote that completed the majority, and how long its journal took."""
    winner = trace.winner if trace else None
    if trace is None or winner is None or winner.decided is None:
        return ""
    counted = [cast for cast in casts(trace, winner) if cast.node in winner.decided.votes]
    if not counted:
        return ""
    last = counted[-1]
    disk = f", whose journal took {duration(last.persist_us)}" if last.persist_us is not None else ""
    return f" (the last came from node {last.node}{disk})"


# --- sentences ---


def _why_then(trace: RoundTrace, hold: Held | None, place: FileRound | None) -> Iterator[str]:
    """Who proposed, decided and wrote the round."""
    winner = trace.winner
    if winner is not None and winner.decided is not None:
        voters = sorted(winner.decided.votes)
        who = f"{', '.join(map(str, voters[:-1]))} and {voters[-1]}" if len(voters) > 1 else "its only node"
        proposed = f"Round {trace.round} was proposed by node {winner.leader} in term {winner.term}"
        yield f"{proposed} and decided by the votes of {who}, {duration(winner.decided.quorum_us)} later."
    if winner is None:
        yield f"Round {trace.round} is not in the file. {_in_vain(trace)}"
    elif others := replaced(trace):
        terms = ", ".join(str(proposal.term) for proposal in others)
        yield f"Another version of it, proposed in term {terms}, was never decided and got replaced."
    if hold is not None:
        yield _who_wrote(trace, hold, place.block if place is not None else None)


def _in_vain(trace: RoundTrace) -> str:
    """Why a round was never decided."""
    (proposal, *_) = replaced(trace)
    held = f" with {plural(proposal.ballot.count, 'message')}" if proposal.ballot is not None else ""
    return (
        f"Node {proposal.leader} proposed it{held} in term {proposal.term}, but lost the lead before a majority had it. "
        f"The next leader began its term in its place, and its messages had to wait for another round."
    )


def _longest(spent: Sequence[Wait]) -> Iterator[str]:
    if spent:
        longest = max(spent, key=lambda wait: wait.us)
        share = f", out of {duration(sum(wait.us for wait in spent))} in total" if len(spent) > 1 else ""
        yield f"It waited longest {longest.text}: {duration(longest.us)}{share}."


def _who_wrote(trace: RoundTrace, hold: Held, block: Block | None) -> str:
    """The writer of a block and where it got the permission from, or all writers of a round."""
    attempt = hold.grant.attempt
    again = f", granted again{f' {attempt} times' if attempt > 1 else ''}" if attempt else ""
    if block is None:
        way = " then ".join(f"node {held.writer}" for held in holds(trace) if held.grant.attempt == attempt)
        return f"It was written by {way}{again}."
    instead = f" in place of node {block.node}" if block.node != hold.writer else ""
    leader = ", the leader," if hold.giver == hold.writer else ""
    gave = f"; node {hold.giver} passed it the permission" if not leader else ""
    return f"Node {hold.writer}{leader} wrote it{instead} (turn {hold.turn}{again}){gave}."


_FATES = {"fail": "received a rejection", "unknown": "ended without an answer"}


def _why_there(index: int | None, place: FileRound | None, message: Sent | None) -> Iterator[str]:
    """Its position in the file and its neighbours."""
    if place is None:
        if message is not None and message.outcome != "ok":
            yield f"Message {message.name} is not in the file: its client {_FATES.get(message.outcome, 'has no answer yet')}."
        return
    named = f"round {index}" if index is not None else f"the file's round {place.ordinal}"
    lines = f"lines {place.first} to {place.last}" if place.last else f"from line {place.first}, not closed yet"
    block, many = place.block, len(place.blocks)
    if block is None:
        has = f"{plural(many, 'block')} ({lines}, from byte {place.start:,})"
        ends = f"Line {place.last} is the end of {named}, which" if place.is_separator else f"{named[0].upper()}{named[1:]}"
        yield f"{ends} has {has}."
        return
    at = place.blocks.index(block)
    yield f"Lines {block.line} and {block.line + 1} are block {at + 1} of {many} in {named} ({lines})."
    parts = [f"after {_named(place.blocks[at - 1], block)}"] if at else []
    parts += [f"before {_named(place.blocks[at + 1], block)}"] if at + 1 < many else []
    if parts:
        yield f"Within a round, blocks are sorted by time, then node: this one comes {', and '.join(parts)}."


def _named(other: Block, block: Block) -> str:
    """Whose block it is, and how much earlier or later its time is."""
    if other.time == block.time:
        when = "the same"
    elif other.time.isdecimal() and block.time.isdecimal():
        apart = int(other.time) - int(block.time)
        when = f"{duration(abs(apart))} {'later' if apart > 0 else 'earlier'}"
    else:
        when = other.time
    return f"that of client {other.session} at node {other.node}, whose time is {when}"


def _missing(recording: Recording, trace: RoundTrace | None, message: Sent | None, place: FileRound | None) -> Iterator[str]:
    if not recording.events:
        yield "There are no vote logs, so ballots and turns are unknown: pass them with --votes or --run."
    elif trace is None:
        yield "The vote logs do not cover this round."
    elif trace.winner is not None and trace.winner.ballot is None:
        yield "This round's ballot is in no log: its leader was killed before logging it, or the logs start later."
    if message is None and place is not None and place.block is not None:
        client = place.block.session
        yield f"No history has a message of client {client} with this time and text: when it was sent is unknown."
    yield from recording.clock_notes


# --- JSON ---


def _file_json(place: FileRound) -> dict[str, Any]:
    blocks = {"blocks": len(place.blocks), "position": place.blocks.index(place.block) + 1 if place.block else None}
    return {"first_line": place.first, "last_line": place.last} | pick(place, "start", "end") | blocks


def _message_json(message: Sent, zero: int) -> dict[str, Any]:
    return {
        **pick(message, "session", "seq", "time", "text"),
        "sent": [{"us": t - zero, "node": node} for t, node in message.tries],
        "outcome": message.outcome or None,
        "answered_us": None if message.answered is None else message.answered - zero,
    }


def _ballot_json(trace: RoundTrace, proposal: Proposal, zero: int) -> dict[str, Any]:
    def at(t: int | None) -> int | None:
        return None if t is None else t - zero

    ballot, decided = proposal.ballot, proposal.decided
    return {
        **pick(proposal, "term", "leader", "digest"),
        "us": at(proposed_at(proposal)),
        "count": ballot.count if ballot else None,
        "decided": proposal is trace.winner and decided is not None,
        "decided_us": at(decided.t) if decided else None,
        "votes": [
            {
                "node": cast.node,
                "ok": cast.ok,
                "reason": cast.vote.reason if cast.vote else "yes",
                "left_us": at(cast.left),
                "counted_us": at(cast.came),
                "persist_us": cast.persist_us,
            }
            for cast in casts(trace, proposal)
        ],
    }


def _held_json(held: Held, zero: int) -> dict[str, Any]:
    return {
        **pick(held, "turn", "upto", "writer"),
        "from": held.giver,
        "attempt": held.grant.attempt,
        "start_us": held.start - zero,
        "end_us": held.end - zero,
        "sure": held.sure,
    }
