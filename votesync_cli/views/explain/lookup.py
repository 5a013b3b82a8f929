"""Finds a line, a round or a message in the file and in the logs, and explains it. Only what it needs is decoded. No I/O."""

import re
from collections.abc import Callable, Iterable, Iterator
from io import BytesIO
from itertools import chain, islice

from votesync_cli.errors import Inconclusive
from votesync_cli.evidence.votelog.blocks import Block, FileRound, RoundQuery, find_round, parse_file_rounds
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.log_part import LogPart
from votesync_cli.evidence.votelog.recording import Recording, SentMessage, add_histories, session_sort_key
from votesync_cli.evidence.votelog.rounds import RoundTrace
from votesync_cli.support.jsonlines import parse_json_lines
from votesync_cli.views.explain.explanation import Explanation, build_explanation

Histories = Callable[[], Iterable[Iterable[bytes]]]  # returns each history in texts of whole lines, as often as it is called
_FIRST_NUMBER = re.compile(rb'from"')  # a field of `begin` and of `resend`


def is_covered(explanation: Explanation, part: LogPart) -> bool:
    """Return whether a part of the vote logs covers all that an explanation tells of."""
    return explanation.trace is not None and part.covers(explanation.trace.round, [step.t for step in explanation.steps])


def explain_place(question: str, file_round: FileRound, votes: VoteLogIndex, histories: Histories) -> Explanation:
    """Explain a round of the file, or the block that was found in it."""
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


def explain_message(question: str, message: tuple[str, int], votes: VoteLogIndex, histories: Histories) -> Explanation:
    """Explain the message (session, number), which is not in the file. Raises: Inconclusive if there is no trace of it."""
    session, seq = message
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
    if sent := _find_among(recording, histories, block, {block.number}):
        return sent
    texts = chain.from_iterable(histories() if block.time else ())
    events = parse_json_lines(_find_lines(texts, re.compile(re.escape(block.time).encode())))
    candidates = (event for event in events if (event.get("session"), event.get("text")) == (block.session, block.text))
    return _find_among(recording, histories, block, {event["seq"] for event in candidates if isinstance(event.get("seq"), int)})


def _find_among(recording: Recording, histories: Histories, block: Block, numbers: set[int]) -> SentMessage | None:
    _read_messages(recording, histories, numbers)
    wanted = (block.session, block.time, block.text)
    return next((sent for sent in recording.sent.values() if (sent.session, str(sent.time), sent.text) == wanted), None)


def _read_messages(recording: Recording, histories: Histories, numbers: set[int]) -> None:
    """Replace the messages of a recording by those with these numbers, without decoding the lines about other ones."""
    recording.sent = {}
    if numbers:
        with_number = re.compile(rf'q"\s*:\s*(?:{"|".join(map(str, sorted(numbers)))})\b'.encode())
        add_histories(recording, (_find_lines(history, _FIRST_NUMBER, with_number) for history in histories()))


def _find_lines(texts: Iterable[bytes], *patterns: re.Pattern[bytes]) -> Iterator[bytes]:
    """Yield the lines that have one of the patterns. A pattern is found quickly if it begins with a rare letter."""
    for text in texts:
        starts = {text.rfind(b"\n", 0, match.start()) + 1 for pattern in patterns for match in pattern.finditer(text)}
        yield from (text[start : text.find(b"\n", start) + 1 or None] for start in sorted(starts))


def _list_sessions(histories: Histories) -> list[str]:
    """Return the sessions that are named in the first lines of the histories."""
    sessions = set()
    for history in histories():
        for event in parse_json_lines(islice(chain.from_iterable(map(BytesIO, history)), 10)):
            if isinstance(event.get("session"), str):
                sessions.add(event["session"])
    return sorted(sessions, key=session_sort_key)
