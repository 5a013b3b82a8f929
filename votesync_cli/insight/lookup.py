"""Finds a line, a round or a message in the file and in the recording, and has it explained. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from votesync_cli.errors import Inconclusive
from votesync_cli.insight.explain import Explanation, build_explanation
from votesync_cli.votes.blocks import FileRound, Wanted, find_round
from votesync_cli.votes.recording import Recording, Sent
from votesync_cli.votes.rounds import RoundTrace


def explain_line(what: str, line: int, recording: Recording, file: Iterable[bytes]) -> Explanation | None:
    """Explain the block or the separator on a line; None if there is neither."""
    place = find_round(file, Wanted(line=line))
    return build_explanation(what, recording, _trace_at(recording, place), place, _sent(recording, place)) if place else None


def explain_round(what: str, index: int, recording: Recording, file: Iterable[bytes]) -> Explanation:
    """Explain round `index`.

    Raises: Inconclusive where the logs say nothing of it.
    """
    trace, numbers = recording.traces.get(index), recording.traces
    if trace is None:
        spoken = f"They cover rounds {min(numbers)} to {max(numbers)}." if numbers else "Pass them with --votes or --run."
        if numbers and index < max(numbers):
            spoken += " The empty round with which each leader begins its term is not logged."
        raise Inconclusive(f"The vote logs do not cover round {index}.", spoken)
    ballot = trace.winner.ballot if trace.winner else None
    place = find_round(file, Wanted(offset=ballot.offset)) if ballot is not None else None
    return build_explanation(what, recording, trace, place, None)


def explain_message(what: str, message: tuple[str, int], recording: Recording, file: Iterable[bytes]) -> Explanation:
    """Explain the message (session, number). Raises: Inconclusive if there is no trace of it."""
    sent = recording.sent.get(message)
    place = find_round(file, Wanted(message=message))
    if place is None and sent is None:
        raise Inconclusive(
            f"Message {message[1]} of client {message[0]} is neither in the file nor in a history.",
            f"Sessions with a history: {', '.join(recording.sessions[:8]) or 'none'}.",
        )
    trace = _trace_at(recording, place) if place else recording.traces.get((sent and sent.round) or -1)
    return build_explanation(what, recording, trace, place, sent)


def _trace_at(recording: Recording, place: FileRound) -> RoundTrace | None:
    """The round whose decided version begins where this one does in the file."""
    fitting = [
        trace
        for trace in recording.traces.values()
        if trace.winner and (ballot := trace.winner.ballot) and ballot.offset == place.start and ballot.count
    ]
    return max(fitting, key=lambda trace: (bool(trace.written), trace.round), default=None)


def _sent(recording: Recording, place: FileRound) -> Sent | None:
    """The message of a block: the one with its number, where time and text agree, else any of its session that does."""
    block = place.block
    if block is None:
        return None

    def fits(sent: Sent) -> bool:
        return sent.session == block.session and str(sent.time) == block.time and sent.text == block.text

    first = recording.sent.get((block.session, block.number))
    if first is not None and fits(first):
        return first
    return next((sent for sent in recording.sent.values() if fits(sent)), None)
