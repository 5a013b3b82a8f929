"""Explains why a block is where it is, step by step from the client to the acknowledgement. Does no I/O.

The leader puts a client's message into a round and proposes that in a ballot. A vote acknowledges the ballot (it is not a vote
in an election), and a majority decides the round. A grant then permits the nodes to write in turns; the message becomes a block
of the file. A "hold" is the time in which one node had that permission.

Every step is based on the vote logs or the client histories; `missing` names what they do not show. Times are on the axis of
the `Recording`.
"""

import itertools
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from node_runtime.protocol.blocks import render_block
from node_runtime.protocol.formatting import join_with_and
from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.votelog.blocks import Block, FileRound
from votesync_cli.evidence.votelog.downtimes import FOREVER
from votesync_cli.evidence.votelog.events import ClusterEvent, Event, Leader, Timeout
from votesync_cli.evidence.votelog.fault_history import FaultHistory, build_fault_history
from votesync_cli.evidence.votelog.incidents import find_majority_losses, list_incidents
from votesync_cli.evidence.votelog.recording import Recording, SentMessage
from votesync_cli.evidence.votelog.rounds import Proposal, RoundTrace
from votesync_cli.evidence.votelog.text import format_duration, format_range
from votesync_cli.evidence.votelog.timing import (
    CastVote,
    TurnHold,
    list_cast_votes,
    list_holds,
    list_replaced_proposals,
    proposed_at,
)
from votesync_cli.evidence.votelog.wording import describe_event, describe_past_grant
from votesync_cli.result import PagePart, Quote, Table, plural
from votesync_cli.support.jsonlines import pick_attributes

# The kinds of steps, as named in the JSON. Their order only breaks ties between steps at the same time.
# "replaced" is a proposal that was not decided, "wrote" is one node writing its turns, "written" is the leader learning that
# the whole round is in the file, and "happening" is an election or a fault in the meantime.
STEP_ORDER = ("replaced", "sent", "proposed", "vote", "decided", "stalled", "granted", "wrote", "written", "acked", "happening")
_STEP_LABELS = {"happening": "meanwhile", "acked": "answered"}  # where the table differs from the kind in the JSON


class ExplainedStep(NamedTuple):
    """One step at time `t`. `is_exact` is False if the time is an estimate."""

    t: int
    kind: str
    node: int | None
    text: str
    is_exact: bool = True


class Wait(NamedTuple):
    """The time from one stage to the next, in microseconds. `text` completes the sentence "it waited …"."""

    stage: str
    us: int
    text: str


@dataclass(frozen=True, slots=True)
class Explanation:
    """The result of `explain`. `message` is None if the question was about a round, `file_round` if there is no file.

    `round` is the number of the round, `file_round` its content in the file, and `trace` its events in the vote logs.
    `faults` names the faults that were active at any time between its steps.
    """

    question: str
    round: int | None
    file_round: FileRound | None
    message: SentMessage | None
    trace: RoundTrace | None
    steps: tuple[ExplainedStep, ...]
    waits: tuple[Wait, ...]
    why: tuple[str, ...]
    missing: tuple[str, ...]
    faults: tuple[str, ...] = ()

    @property
    def exit_code(self) -> int:
        """Inconclusive if nothing but the position in the file is known."""
        return 0 if self.steps else Inconclusive.exit_code

    @property
    def longest_wait(self) -> Wait | None:
        """The longest wait."""
        return max(self.waits, key=lambda wait: wait.us, default=None)

    @property
    def start_time(self) -> int:
        """The time of the first step."""
        return min((step.t for step in self.steps), default=0)

    @property
    def page(self) -> tuple[PagePart, ...]:
        """The reasons, the steps with their times, and the waits."""
        parts: list[PagePart] = [*self.why]
        if self.file_round is not None and (block := self.file_round.block) is not None:
            header, body, _ = render_block(block.node, block.body).decode().split("\n")
            lines = (str(block.line), header), (str(block.line + 1), body)
            parts += ["", Quote(lines)]
        if self.steps:
            parts += ["", Table(("after", "", ""), tuple(map(self._format_step, self.steps)), frozenset({"after"}))]
        if self.longest_wait is not None and len(self.waits) > 1:
            waits = [wait for wait in self.waits if wait.us]
            bars = tuple(wait.us / max(1, self.longest_wait.us) for wait in waits)
            rows = tuple((format_duration(wait.us), wait.text) for wait in waits)
            parts += ["", Table(("waited", ""), rows, frozenset({"waited"}), bars)]
        for sentence in self.missing:
            parts += ["", sentence]
        return tuple(parts)

    def for_terminal(self) -> Explanation:
        """Return a copy that speaks of messages, as `verify` does on a terminal. Pipes and JSON keep the word "block"."""
        position = (self.round, self.file_round, self.message)
        reworded = dict(zip(_describe_position(*position), _describe_position(*position, "message"), strict=True))
        return replace(self, why=tuple(reworded.get(sentence, sentence) for sentence in self.why))

    def _format_step(self, step: ExplainedStep) -> tuple[str, str, str]:
        prefix = "" if step.is_exact else "~"
        return prefix + format_duration(step.t - self.start_time), _STEP_LABELS.get(step.kind, step.kind), step.text

    def to_json(self) -> Iterator[dict[str, Any]]:
        """Yield the explanation as one JSON object."""
        origin = self.start_time
        file_round = self.file_round
        block = file_round.block if file_round else None
        ballots = []
        turns = []
        if self.trace:
            proposals = list_replaced_proposals(self.trace)
            if self.trace.winner:
                proposals.append(self.trace.winner)
            ballots = [_ballot_json(self.trace, proposal, origin) for proposal in proposals]
            turns = [_hold_json(hold, origin) for hold in list_holds(self.trace)]
        yield {
            "question": self.question,
            "round": self.round,
            "block": block and pick_attributes(block, "line", "offset", "node", "session", "time", "text", "number"),
            "message": self.message and _message_json(self.message, origin),
            "file": file_round and _file_json(file_round),
            "ballots": ballots,
            "turns": turns,
            "steps": [
                {"us": step.t - origin, "step": step.kind, "node": step.node, "text": step.text, "sure": step.is_exact}
                for step in self.steps
            ],
            "waits": [wait._asdict() for wait in self.waits],
            "longest": self.longest_wait._asdict() if self.longest_wait else None,
            "why": list(self.why),
            "faults": list(self.faults),
            "missing": list(self.missing),
        }


def build_explanation(
    question: str, recording: Recording, trace: RoundTrace | None, file_round: FileRound | None, message: SentMessage | None
) -> Explanation:
    """Build the explanation of a block, a round or a message from the evidence that was found for it."""
    steps = list(_client_steps(message))
    round_number = message.round if message else None
    hold = None
    if trace:
        round_number = trace.round
        hold = _find_hold(trace, file_round.block if file_round else None)
        steps += _round_steps(trace, hold)
    successor = _find_successor(recording, trace)
    history = build_fault_history(recording)
    faults: tuple[str, ...] = ()
    if steps:
        start = min(step.t for step in steps)
        end = max((step.t for step in steps if step.kind != "vote"), default=start)
        if successor is not None:
            end = max(end, successor.t)
        steps += _disruption_steps(recording, history, start, end)
        faults = tuple(dict.fromkeys(period.title for period in history.faults if period.start < end and start < period.end))
    steps.sort(key=lambda step: (step.t, STEP_ORDER.index(step.kind)))

    waits = tuple(_list_waits(message, trace, hold, recording, history))
    why = list(_describe_position(round_number, file_round, message))
    if trace:
        why += _describe_decision(trace, hold, file_round, min((step.t for step in steps), default=0))
    if trace and successor:
        why += _describe_succession(trace, successor)
    why += _describe_longest_wait(waits)
    if faults:
        why.append(f"{'This fault was' if len(faults) == 1 else 'These faults were'} active meanwhile: {'; '.join(faults)}.")
    missing = tuple(_list_missing_evidence(recording, trace, message, file_round))
    return Explanation(question, round_number, file_round, message, trace, tuple(steps), waits, tuple(why), missing, faults)


def _find_successor(recording: Recording, trace: RoundTrace | None) -> Leader | None:
    """Return the election of the next leader, if no log says that the round was written. Such a round waits for it."""
    ballot = trace.winner.ballot if trace and trace.winner and not trace.written else None
    if ballot is None:  # without the leader's log, nothing says that it did not finish the round
        return None
    return next((event for event in recording.events if isinstance(event, Leader) and event.term > ballot.term), None)


def _find_hold(trace: RoundTrace, block: Block | None) -> TurnHold | None:
    """Return the hold during which the block was written. Without a block, return the last hold of the round."""
    all_holds = list_holds(trace)
    if not all_holds:
        return None
    if block is None:
        return all_holds[-1]
    last_attempt = max(hold.grant.attempt for hold in all_holds)
    for grant in reversed(trace.grants):
        for number, turn in enumerate(grant.turns, start=grant.turn):  # `grant.turn` is the number of its first turn
            if turn.start <= block.offset < turn.end:
                matching = [hold for hold in all_holds if hold.turn <= number <= hold.last_turn]
                # A turn may have been granted several times. Prefer a logged write, then the last attempt, then the latest.
                return max(
                    matching, key=lambda hold: (hold.is_exact, hold.grant.attempt == last_attempt, hold.end), default=None
                )
    return None


# --- steps ---


def _client_steps(message: SentMessage | None) -> Iterator[ExplainedStep]:
    if message is None:
        return
    for number, (t, node) in enumerate(message.send_attempts):
        word = "sent it to" if number == 0 else "sent it again, to"
        yield ExplainedStep(t, "sent", node, f"client {message.session} {word} node {node}")
    if message.answered_at is not None:
        outcomes = {"ok": "received the acknowledgement", "fail": f"received a rejection ({message.code})"}
        text = f"client {message.session} {outcomes.get(message.outcome, 'ended without an answer')}"
        yield ExplainedStep(message.answered_at, "acked", message.send_attempts[-1][1], text)


def _round_steps(trace: RoundTrace, block_hold: TurnHold | None) -> Iterator[ExplainedStep]:
    for proposal in list_replaced_proposals(trace):
        if (start := proposed_at(proposal)) is not None:
            what = "it" if trace.winner is None else "another version"
            text = f"node {proposal.leader} proposed {what} in term {proposal.term}, which was not decided"
            yield ExplainedStep(start, "replaced", proposal.leader, text)
    if trace.winner is not None:
        yield from _ballot_steps(trace, trace.winner)
    for grant in trace.grants:
        yield ExplainedStep(grant.t, "granted", grant.node, describe_past_grant(grant))
    for stall in trace.timeouts:
        yield ExplainedStep(stall.t, "stalled", stall.node, describe_event(stall))
    for hold in list_holds(trace):
        wrote = f"node {hold.writer} wrote {format_range('turn', hold.turn, hold.last_turn)}"
        if hold.stale_write is not None:
            harmless = "with a stale permission: the same bytes in the same place, no harm done"
            yield ExplainedStep(hold.stale_write.t, "wrote", hold.writer, f"{wrote} {harmless}")
        elif hold.is_exact or hold == block_hold:
            yield ExplainedStep(hold.end, "wrote", hold.writer, wrote, hold.is_exact)
    if report := trace.finished_by:
        text = f"node {report.node} learned that round {trace.round} was fully written"
        yield ExplainedStep(report.t, "written", report.node, text)


def _ballot_steps(trace: RoundTrace, proposal: Proposal) -> Iterator[ExplainedStep]:
    if (start := proposed_at(proposal)) is not None:
        text = f"node {proposal.leader} proposed round {trace.round}{_describe_contents(proposal)}"
        yield ExplainedStep(start, "proposed", proposal.leader, text)
    for cast in list_cast_votes(trace, proposal):
        if cast.t is not None:
            yield ExplainedStep(cast.t, "vote", cast.node, _describe_vote(cast, proposal))
    if decided := proposal.decided:
        text = f"node {decided.node} had the votes of {len(decided.votes)} nodes: round {decided.round} was decided"
        yield ExplainedStep(decided.t, "decided", decided.node, text)


def _describe_contents(proposal: Proposal) -> str:
    """Return ` with 3 messages`, or an empty string if the ballot is in no log."""
    if proposal.ballot is None:
        return ""
    return f" with {plural(proposal.ballot.count, 'message')}"


def _describe_vote(cast: CastVote, proposal: Proposal) -> str:
    decided = proposal.decided
    answer = "yes" if cast.vote is None or cast.vote.ok else f"no: {cast.vote.reason}"
    role = ", its leader," if cast.node == proposal.leader else ""
    text = f"node {cast.node}{role} voted {answer}"
    if cast.persist_us is not None:
        text += f" (its journal took {format_duration(cast.persist_us)})"
    if decided is not None and cast.ok and cast.node not in decided.votes:
        text += ", which was not needed" if cast.counted_at is None else ", counted after the decision"
    return text


def _disruption_steps(recording: Recording, history: FaultHistory, start: int, end: int) -> Iterator[ExplainedStep]:
    """Yield the elections, the nodes out of service and the changes of faults that may have delayed the round."""
    for event in recording.events:
        if start <= event.t <= end and isinstance(event, ClusterEvent) and event.is_news and event.past:
            yield ExplainedStep(event.t, "happening", event.node, event.fill(event.past))
    for downtime in history.downtimes:
        is_known = downtime.command or (downtime.is_dated and downtime.start < start)  # otherwise an event above tells of it
        if not is_known or downtime.command == "remove" or downtime.start > end or downtime.end < start:
            continue
        yield ExplainedStep(max(downtime.start, start), "happening", downtime.node, downtime.describe_at(start))


# --- what it waited for ---


def _list_stages(message: SentMessage | None, trace: RoundTrace | None, hold: TurnHold | None) -> list[tuple[str, int]]:
    """Return the name and the time of each stage that is logged."""
    winner = trace.winner if trace else None
    grants = trace.grants if trace else []
    regrant_times = [grant.t for grant in grants if hold and grant.attempt == hold.grant.attempt and grant.t > grants[0].t]
    stages: list[tuple[str, int | None]] = [
        ("sent", message.first_sent_at if message else None),
        ("proposed", proposed_at(winner) if winner else None),
        ("decided", winner.decided.t if winner and winner.decided else None),
        ("granted", min((grant.t for grant in grants), default=None)),
        ("anew", min(regrant_times, default=None)),  # granted again; the names of the stages appear in the JSON
        ("turn", hold.start if hold and hold.turn > 0 else None),  # turn 0 has no turns to wait for
        ("wrote", hold.end if hold else None),
        ("acked", message.answered_at if message and message.outcome == "ok" else None),
        ("written", trace.finished_by.t if message is None and trace and trace.finished_by else None),
    ]
    return [(name, t) for name, t in stages if t is not None]


def _list_waits(
    message: SentMessage | None, trace: RoundTrace | None, hold: TurnHold | None, run: Recording, history: FaultHistory
) -> Iterator[Wait]:
    """Yield the time between consecutive stages, each with a reason."""
    logged = _list_stages(message, trace, hold)
    # A stage may be logged after a later one. It counts as no later than that, so that the waits add up to the whole time.
    timed = [(name, min(t for _, t in logged[index:])) for index, (name, _) in enumerate(logged)]
    incidents = list_incidents(history.faults, history.downtimes)
    losses = list(find_majority_losses(incidents, history.member_lists, FOREVER))
    for (before, start), (name, end) in itertools.pairwise(timed):
        lacks_majority = 2 * sum(max(0, min(end, loss.end) - max(start, loss.start)) for loss in losses) > end - start
        kinds = Timeout if lacks_majority else (Leader, Timeout)  # an election then only ended the wait
        meanwhile = [event for event in run.events if isinstance(event, kinds) and start < event.t <= end]
        if (before, name) == ("sent", "acked"):
            text = "for its acknowledgement"
        elif name in ("acked", "written") and before != "wrote":  # no log has the stages in between
            text = f"to be {'decided and ' if before == 'proposed' else ''}written{_describe_election(meanwhile)}"
        else:
            text = _describe_wait(name, trace, hold, meanwhile)
        yield Wait(name, end - start, f"{text}, while no node had a majority" if lacks_majority else text)


def _describe_election(meanwhile: Sequence[Event]) -> str:
    elected = [event.node for event in meanwhile if isinstance(event, Leader)]
    return f", during the election of node {elected[-1]}" if elected else ""


def _describe_wait(stage: str, trace: RoundTrace | None, hold: TurnHold | None, meanwhile: Sequence[Event]) -> str:
    stalled = [event.writer for event in meanwhile if isinstance(event, Timeout)]
    during_election = _describe_election(meanwhile)
    match stage:
        case "proposed":
            return f"to be put into a round{during_election}"
        case "decided":
            return f"for the votes of a majority{_describe_deciding_vote(trace)}"
        case "granted":
            stall = f", including a stalled turn of node {stalled[0]}" if stalled else ""
            return f"for the rounds before it to be written{during_election}{stall}"
        case "anew":  # the turn was granted again
            if stalled:
                return f"for node {stalled[-1]}, whose turn stalled{during_election}"
            return f"for a permission that was superseded{during_election}"
        case "turn":
            turns = f"{hold.turn} turns" if hold and hold.turn > 1 else "turn"
            return f"for the {turns} before its own to be written"
        case "wrote":
            if hold is None:
                return "to be written"
            return f"for node {hold.writer} to receive the permission and write"
        case "acked":
            return "for the acknowledgement to reach its client"
    return f"for the leader to learn that it was written{during_election}"


def _describe_deciding_vote(trace: RoundTrace | None) -> str:
    """Describe the vote that completed the majority, and how long its journal took."""
    winner = trace.winner if trace else None
    if trace is None or winner is None or winner.decided is None:
        return ""
    counted = [cast for cast in list_cast_votes(trace, winner) if cast.node in winner.decided.votes]
    if not counted:
        return ""
    last = counted[-1]
    disk = ""
    if last.persist_us is not None:
        disk = f", whose journal took {format_duration(last.persist_us)}"
    return f" (the last came from node {last.node}{disk})"


# --- sentences ---


def _describe_decision(trace: RoundTrace, hold: TurnHold | None, file_round: FileRound | None, origin: int) -> Iterator[str]:
    """Yield sentences on who proposed, decided and wrote the round. The table of steps counts from `origin`."""
    winner = trace.winner
    if winner is not None and winner.decided is not None:
        voters = sorted(winner.decided.votes)
        who = join_with_and(voters) if len(voters) > 1 else "its only node"
        proposed = f"Round {trace.round} was proposed by node {winner.leader} in term {winner.term}"
        start = proposed_at(winner) or origin
        when = "" if start == origin else f" at {format_duration(winner.decided.t - origin)}"
        took = format_duration(winner.decided.t - start)
        yield f"{proposed} and decided by the votes of {who}{when}, {took} after the proposal."
    if winner is None:
        yield f"Round {trace.round} is not in the file. {_describe_undecided(trace)}"
    elif others := list_replaced_proposals(trace):
        terms = ", ".join(str(proposal.term) for proposal in others)
        yield f"Another version of it, proposed in term {terms}, was never decided and got replaced."
    if hold is not None:
        yield _describe_writers(trace, hold, file_round.block if file_round is not None else None)


def _describe_succession(trace: RoundTrace, successor: Leader) -> Iterator[str]:
    proposal = trace.winner
    if proposal is not None and (start := proposed_at(proposal)) is not None:
        yield (
            f"No log says that node {proposal.leader} finished it in term {proposal.term}. The next leader, "
            f"node {successor.node}, was elected {format_duration(successor.t - start)} after the proposal."
        )


def _describe_undecided(trace: RoundTrace) -> str:
    """Explain why a round was never decided."""
    proposal = list_replaced_proposals(trace)[0]
    return (
        f"Node {proposal.leader} proposed it{_describe_contents(proposal)} in term {proposal.term}, but lost leadership before "
        "a majority had it. The next leader replaced it with an empty round, and its messages had to wait for a later one."
    )


def _describe_longest_wait(waits: Sequence[Wait]) -> Iterator[str]:
    if waits:
        longest = max(waits, key=lambda wait: wait.us)
        share = ""
        if len(waits) > 1:
            total = sum(wait.us for wait in waits)
            share = f", out of {format_duration(total)} in total"
        yield f"It waited longest {longest.text}: {format_duration(longest.us)}{share}."


def _describe_writers(trace: RoundTrace, hold: TurnHold, block: Block | None) -> str:
    """Name the writer of a block and the node that gave it the permission. Without a block, name all writers."""
    attempt = hold.grant.attempt
    again = ""
    if attempt == 1:
        again = ", granted again"
    elif attempt > 1:
        again = f", granted again {attempt} times"
    if block is None:
        writers = " then ".join(f"node {other.writer}" for other in list_holds(trace) if other.grant.attempt == attempt)
        return f"It was written by {writers}{again}."
    instead = f" in place of node {block.node}" if block.node != hold.writer else ""
    wrote = f"wrote it{instead} (turn {hold.turn}{again})"
    if hold.grantor == hold.writer:
        return f"Node {hold.writer}, the leader, {wrote}."
    return f"Node {hold.writer} {wrote}; node {hold.grantor} passed it the permission."


_OUTCOME_TEXTS = {"fail": "received a rejection", "unknown": "ended without an answer"}


def _describe_position(
    round_number: int | None, file_round: FileRound | None, message: SentMessage | None, noun: str = "block"
) -> Iterator[str]:
    """Yield sentences on the position of the block or round in the file, and on the block's neighbors."""
    if file_round is None:
        if message is not None and message.outcome != "ok":
            outcome = _OUTCOME_TEXTS.get(message.outcome, "has no answer yet")
            yield f"Message {message.name} is not in the file: its client {outcome}."
        return
    name = f"round {round_number}"
    if round_number is None:
        name = f"the file's round {file_round.ordinal}"
    if file_round.last_line:
        lines = f"lines {file_round.first_line} to {file_round.last_line}"
    else:
        lines = f"from line {file_round.first_line}, not closed yet"
    block = file_round.block
    blocks = file_round.blocks
    if block is None:
        if file_round.is_separator:
            subject = f"Line {file_round.last_line} is the end of {name}, which"
        else:
            subject = name[0].upper() + name[1:]
        yield f"{subject} has {plural(len(blocks), noun)} ({lines}, from byte {file_round.start:,})."
        return
    position = blocks.index(block)
    yield f"Lines {block.line} and {block.line + 1} are {noun} {position + 1} of {len(blocks)} in {name} ({lines})."
    neighbors = []
    if position > 0:
        neighbors.append(f"after {_describe_neighbor(blocks[position - 1], block)}")
    if position + 1 < len(blocks):
        neighbors.append(f"before {_describe_neighbor(blocks[position + 1], block)}")
    if neighbors:
        yield f"Within a round, {noun}s are sorted by time, then node: this one comes {', and '.join(neighbors)}."


def _describe_neighbor(other: Block, block: Block) -> str:
    """Name the sender of `other`, and say how much earlier or later its time is than that of `block`."""
    if other.time == block.time:
        when = "the same"
    elif other.time.isdecimal() and block.time.isdecimal():
        difference = int(other.time) - int(block.time)
        when = f"{format_duration(abs(difference))} {'later' if difference > 0 else 'earlier'}"
    else:
        when = other.time
    return f"that of client {other.session} at node {other.node}, whose time is {when}"


def _list_missing_evidence(
    recording: Recording, trace: RoundTrace | None, message: SentMessage | None, file_round: FileRound | None
) -> Iterator[str]:
    if not recording.events:
        yield "There are no vote logs, so ballots and turns are unknown: pass them with --votes or --run."
    elif trace is None:
        yield "The vote logs do not cover this round."
    elif trace.winner is not None and trace.winner.ballot is None:
        yield "This round's ballot is in no log: its leader was killed before logging it, or the logs start later."
    if message is None and file_round is not None and file_round.block is not None:
        client = file_round.block.session
        yield f"No history has a message of client {client} with this time and text: when it was sent is unknown."
    yield from recording.clock_notes


# --- JSON ---


def _file_json(file_round: FileRound) -> dict[str, Any]:
    position = file_round.blocks.index(file_round.block) + 1 if file_round.block else None
    return {
        **pick_attributes(file_round, "first_line", "last_line", "start", "end"),
        "blocks": len(file_round.blocks),
        "position": position,
    }


def _message_json(message: SentMessage, origin: int) -> dict[str, Any]:
    return {
        **pick_attributes(message, "session", "seq", "time", "text"),
        "sent": [{"us": t - origin, "node": node} for t, node in message.send_attempts],
        "outcome": message.outcome or None,
        "answered_us": None if message.answered_at is None else message.answered_at - origin,
    }


def _ballot_json(trace: RoundTrace, proposal: Proposal, origin: int) -> dict[str, Any]:
    def relative(t: int | None) -> int | None:
        return None if t is None else t - origin

    ballot = proposal.ballot
    decided = proposal.decided
    return {
        **pick_attributes(proposal, "term", "leader", "digest"),
        "us": relative(proposed_at(proposal)),
        "count": ballot.count if ballot else None,
        "decided": proposal is trace.winner and decided is not None,
        "decided_us": relative(decided.t) if decided else None,
        "votes": [
            {
                "node": cast.node,
                "ok": cast.ok,
                "reason": cast.vote.reason if cast.vote else "yes",
                "left_us": relative(cast.sent_at),
                "counted_us": relative(cast.counted_at),
                "persist_us": cast.persist_us,
            }
            for cast in list_cast_votes(trace, proposal)
        ],
    }


def _hold_json(hold: TurnHold, origin: int) -> dict[str, Any]:
    return {
        "turn": hold.turn,
        "upto": hold.last_turn,
        "writer": hold.writer,
        "from": hold.grantor,
        "attempt": hold.grant.attempt,
        "start_us": hold.start - origin,
        "end_us": hold.end - origin,
        "sure": hold.is_exact,
    }
