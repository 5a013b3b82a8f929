"""Finds a line, a round or a message in the file and in the logs, and explains it. Only what it needs is decoded. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from itertools import chain, islice

from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.votelog.blocks import Block, FileRound, RoundQuery, find_round, parse_file_rounds
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.recording import Recording, SentMessage, add_histories, session_sort_key
from votesync_cli.evidence.votelog.rounds import RoundTrace
from votesync_cli.jsonlines import parse_json_lines
from votesync_cli.views.explain.explanation import Explanation, build_explanation

Histories = Callable[[], Iterable[Iterable[bytes]]]  # returns the lines of each history; it may be called several times


def explain_line(
    question: str, line: int, votes: VoteLogIndex, histories: Histories, file: Iterable[bytes]
) -> Explanation | None:
    """Explain the block or the separator on a line; return None if there is neither."""
    file_round = find_round(file, RoundQuery(line=line))
    if file_round is None:
        return None
    recording = votes.read_rounds(votes.find_rounds_near(file_round.start))
    message = None
    if file_round.block is not None:
        message = _find_message(recording, histories, file_round.block)
    return build_explanation(question, recording, _find_trace(recording, file_round), file_round, message)


def find_original_line(line: int, edited: Iterable[bytes], original: Iterable[bytes]) -> int | None:
    """Return which number a line of a file had before it was edited; None if its message is not recognized."""
    found = find_round(edited, RoundQuery(line=line))
    if found is None or not found.blocks:
        return None
    wanted = found.block or found.blocks[-1]
    candidates = []
    for round_ in parse_file_rounds(original):
        for block in round_.blocks:
            if (block.session, block.time or block.body) == (wanted.session, wanted.time or wanted.body):
                number = block.line + line - wanted.line if found.block else round_.last_line or line
                if (block.body, number) == (wanted.body, line):
                    return line
                candidates.append((block.body != wanted.body, abs(number - line), number))
    return min(candidates)[-1] if candidates else None


def explain_round(question: str, number: int, votes: VoteLogIndex, file: Iterable[bytes]) -> Explanation:
    """Explain the round with this number.

    Raises: Inconclusive if the vote logs do not cover it.
    """
    recording = votes.read_rounds(range(number, number + 1))
    trace = recording.traces.get(number)
    if trace is None:
        hint = describe_coverage(votes) if votes.rounds else "Pass them with --votes or --run."
        if number < votes.rounds.stop:
            hint += " The empty round with which each leader begins its term is not logged."
        raise Inconclusive(f"The vote logs do not cover round {number}.", hint)
    ballot = trace.winner.ballot if trace.winner else None
    file_round = None
    if ballot is not None:
        file_round = find_round(file, RoundQuery(offset=ballot.offset))
    return build_explanation(question, recording, trace, file_round, None)


def explain_message(
    question: str, message: tuple[str, int], votes: VoteLogIndex, histories: Histories, file: Iterable[bytes]
) -> Explanation:
    """Explain the message (session, number). Raises: Inconclusive if there is no trace of it."""
    session, seq = message
    file_round = find_round(file, RoundQuery(message=message))
    if file_round is not None:
        recording = votes.read_rounds(votes.find_rounds_near(file_round.start))
        _read_messages(recording, histories, {seq})
        trace = _find_trace(recording, file_round)
        return build_explanation(question, recording, trace, file_round, recording.sent.get(message))
    recording = votes.read_outline()
    _read_messages(recording, histories, {seq})
    sent = recording.sent.get(message)
    if sent is None:
        raise Inconclusive(
            f"Message {seq} of client {session} is neither in the file nor in a history.",
            f"Sessions with a history: {', '.join(_list_sessions(histories)[:8]) or 'none'}.",
        )
    if sent.round is not None:
        recording.traces = votes.read_rounds(range(sent.round, sent.round + 1)).traces
    return build_explanation(question, recording, recording.traces.get(sent.round or -1), None, sent)


def describe_coverage(votes: VoteLogIndex) -> str:
    """Return a sentence on which rounds the vote logs have."""
    if not votes.rounds:
        return "They contain no rounds."
    return f"They cover rounds {votes.rounds[0]} to {votes.rounds[-1]}."


def _find_trace(recording: Recording, file_round: FileRound) -> RoundTrace | None:
    """Return the trace of the round whose decided version has the same file offset as `file_round`."""
    matching = []
    for trace in recording.traces.values():
        ballot = trace.winner.ballot if trace.winner else None
        if ballot and ballot.offset == file_round.start and ballot.count:
            matching.append(trace)
    return max(matching, key=lambda trace: (bool(trace.written), trace.round), default=None)


def _find_message(recording: Recording, histories: Histories, block: Block) -> SentMessage | None:
    """Return the message of a block: the one with its number if time and text agree, or else any of its session that does."""
    time = block.time.encode()
    lines = chain.from_iterable(histories())
    with_same_time = parse_json_lines(line for line in lines if time and time in line)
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
    """Return the sessions that are named in the first lines of the histories."""
    sessions = set()
    for history in histories():
        for event in parse_json_lines(islice(history, 10)):
            if isinstance(event.get("session"), str):
                sessions.add(event["session"])
    return sorted(sessions, key=session_sort_key)
