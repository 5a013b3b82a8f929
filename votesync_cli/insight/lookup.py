"""Finds a line, a round or a message in the file and in the recording, and has it explained. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from votesync_cli.errors import Inconclusive
from votesync_cli.insight.explain import Explanation, explain
from votesync_cli.votes.blocks import FileRound, Wanted, find
from votesync_cli.votes.recording import Recording, Sent
from votesync_cli.votes.rounds import RoundTrace


def explain_line(what: str, line: int, found: Recording, file: Iterable[bytes]) -> Explanation | None:
    """Explain the block or the separator on a line; None if there is neither."""
    place = find(file, Wanted(line=line))
    return explain(what, found, _trace_at(found, place), place, _sent(found, place)) if place else None


def explain_round(what: str, index: int, found: Recording, file: Iterable[bytes]) -> Explanation:
    """Explain round `index`.

    Raises: Inconclusive where the logs say nothing of it.
    """
    trace, told = found.traces.get(index), found.traces
    if trace is None:
        spoken = f"They cover rounds {min(told)} to {max(told)}." if told else "Pass them with --votes or --run."
        if told and index < max(told):
            spoken += " The empty round with which each leader begins its term is not logged."
        raise Inconclusive(f"The vote logs do not cover round {index}.", spoken)
    ballot = trace.chosen.ballot if trace.chosen else None
    place = find(file, Wanted(offset=ballot.offset)) if ballot is not None else None
    return explain(what, found, trace, place, None)


def explain_message(what: str, message: tuple[str, int], found: Recording, file: Iterable[bytes]) -> Explanation:
    """Explain the message (session, number). Raises: Inconclusive if there is no trace of it."""
    sent = found.sent.get(message)
    place = find(file, Wanted(message=message))
    if place is None and sent is None:
        raise Inconclusive(
            f"Message {message[1]} of client {message[0]} is neither in the file nor in a history.",
            f"Sessions with a history: {', '.join(found.sessions[:8]) or 'none'}.",
        )
    trace = _trace_at(found, place) if place is not None else found.traces.get(sent.round or -1) if sent is not None else None
    return explain(what, found, trace, place, sent)


def _trace_at(found: Recording, place: FileRound) -> RoundTrace | None:
    """The round whose decided version begins where this one does in the file."""
    fitting = [
        trace for trace in found.traces.values()
        if trace.chosen and (ballot := trace.chosen.ballot) and ballot.offset == place.start and ballot.count
    ]  # fmt: skip
    return max(fitting, key=lambda trace: (bool(trace.written), trace.round), default=None)


def _sent(found: Recording, place: FileRound) -> Sent | None:
    """The message of a block: the one with its number, where time and text agree, else any of its session that does."""
    block = place.block
    if block is None:
        return None

    def fits(sent: Sent) -> bool:
        return sent.session == block.session and str(sent.time) == block.time and sent.text == block.text

    first = found.sent.get((block.session, block.number))
    if first is not None and fits(first):
        return first
    return next((sent for sent in found.sent.values() if fits(sent)), None)
