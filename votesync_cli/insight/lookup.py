"""Finds a line, a round or a message in the file and in the logs, and explains it. Only what it needs is decoded. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from itertools import islice

from votesync_cli.errors import Inconclusive
from votesync_cli.insight.explain import Explanation, build_explanation
from votesync_cli.jsonlines import json_objects
from votesync_cli.votes.blocks import Block, FileRound, Wanted, find_round
from votesync_cli.votes.log_index import VoteLogIndex
from votesync_cli.votes.recording import Recording, Sent, add_histories, session_key
from votesync_cli.votes.rounds import RoundTrace

Histories = Callable[[], Iterable[Iterable[bytes]]]  # returns the lines of each history; it may be called several times


def explain_line(what: str, line: int, votes: VoteLogIndex, histories: Histories, file: Iterable[bytes]) -> Explanation | None:
    """Explain the block or the separator on a line; return None if there is neither."""
    place = find_round(file, Wanted(line=line))
    if place is None:
        return None
    recording = votes.read_rounds(votes.find_rounds_near(place.start))
    message = None if place.block is None else _find_message(recording, histories, place.block)
    return build_explanation(what, recording, _find_trace(recording, place), place, message)


def explain_round(what: str, number: int, votes: VoteLogIndex, file: Iterable[bytes]) -> Explanation:
    """Explain the round with this number.

    Raises: Inconclusive where the logs say nothing of it.
    """
    recording = votes.read_rounds(range(number, number + 1))
    trace = recording.traces.get(number)
    if trace is None:
        hint = describe_coverage(votes) if votes.rounds else "Pass them with --votes or --run."
        if number < votes.rounds.stop:
            hint += " The empty round with which each leader begins its term is not logged."
        raise Inconclusive(f"The vote logs do not cover round {number}.", hint)
    ballot = trace.winner.ballot if trace.winner else None
    place = find_round(file, Wanted(offset=ballot.offset)) if ballot is not None else None
    return build_explanation(what, recording, trace, place, None)


def explain_message(
    what: str, message: tuple[str, int], votes: VoteLogIndex, histories: Histories, file: Iterable[bytes]
) -> Explanation:
    """Explain the message (session, number). Raises: Inconclusive if there is no trace of it."""
    session, seq = message
    place = find_round(file, Wanted(message=message))
    recording = votes.read_outline() if place is None else votes.read_rounds(votes.find_rounds_near(place.start))
    _read_messages(recording, histories, {seq})
    sent = recording.sent.get(message)
    if place is not None:
        return build_explanation(what, recording, _find_trace(recording, place), place, sent)
    if sent is None:
        raise Inconclusive(
            f"Message {seq} of client {session} is neither in the file nor in a history.",
            f"Sessions with a history: {', '.join(_list_sessions(histories)[:8]) or 'none'}.",
        )
    if sent.round is not None:
        recording.traces = votes.read_rounds(range(sent.round, sent.round + 1)).traces
    return build_explanation(what, recording, recording.traces.get(sent.round or -1), None, sent)


def describe_coverage(votes: VoteLogIndex) -> str:
    """Return a sentence on which rounds the vote logs have."""
    return f"They cover rounds {votes.rounds[0]} to {votes.rounds[-1]}." if votes.rounds else "They contain no rounds."


def _find_trace(recording: Recording, place: FileRound) -> RoundTrace | None:
    """Return the round whose decided version begins where `place` does in the file."""
    fitting = [
        trace
        for trace in recording.traces.values()
        if trace.winner and (ballot := trace.winner.ballot) and ballot.offset == place.start and ballot.count
    ]
    return max(fitting, key=lambda trace: (bool(trace.written), trace.round), default=None)


def _find_message(recording: Recording, histories: Histories, block: Block) -> Sent | None:
    """Return the message of a block: the one with its number if time and text agree, or else any of its session that does."""
    time = block.time.encode()
    with_same_time = json_objects(line for history in histories() for line in history if time and time in line)
    candidates = (
        event for event in with_same_time if event.get("session") == block.session and event.get("text") == block.text
    )
    numbers = {event["seq"] for event in candidates if isinstance(event.get("seq"), int)}
    _read_messages(recording, histories, {block.number} if block.number in numbers else numbers)
    for sent in recording.sent.values():
        if (sent.session, str(sent.time), sent.text) == (block.session, block.time, block.text):
            return sent
    return None


def _read_messages(recording: Recording, histories: Histories, numbers: set[int]) -> None:
    """Add the messages with these numbers to a recording, without decoding the lines about other ones."""
    if not numbers:
        return
    alternatives = "|".join(map(str, sorted(numbers)))
    is_needed = re.compile(rf'"(?:begin"|resend"|seq"\s*:\s*(?:{alternatives})\b)'.encode()).search
    add_histories(recording, (filter(is_needed, history) for history in histories()))


def _list_sessions(histories: Histories) -> list[str]:
    def first_sessions() -> Iterator[object]:
        for history in histories():
            yield from (event.get("session") for event in json_objects(islice(history, 10)))

    return sorted({name for name in first_sessions() if isinstance(name, str)}, key=session_key)
