"""Renders the messages between a group's nodes as readable lines, such as `0>1 grant r2 turn 0`."""

from collections.abc import Callable

from node_runtime.protocol.messages import (
    Ballot,
    Forward,
    Grant,
    PeerMessage,
    TurnRefused,
    Vote,
    VoteReply,
    VoteRequest,
    VoteResult,
    Written,
)
from tests.scenarios.harness import Group


def format_message(sender: int, receiver: int, message: PeerMessage) -> str:
    """Return a message as one line."""
    return f"{sender}>{receiver} {_FORMATTERS[type(message)](message)}"


def transcript(group: Group, *kinds: type) -> str:
    """Return the messages of these kinds that were sent since the last transcript, in order."""
    lines = [
        format_message(sender, receiver, message) for sender, receiver, message in group.sent if isinstance(message, kinds)
    ]
    group.sent.clear()
    return "\n".join(lines)


def turn_transcript(group: Group) -> str:
    """Return the transcript of the messages that pass on the permission to write."""
    return transcript(group, Grant, Written, TurnRefused)


def dedent_transcript(text: str) -> str:
    """Remove indentation and blank lines from an expected transcript."""
    rows = [row.strip() for row in text.splitlines()]
    return "\n".join(row for row in rows if row)


def _vote_request(message: VoteRequest) -> str:
    return f"{'would you vote' if message.pre else 'vote'} t{message.term}? last r{message.last_index} of t{message.last_term}"


def _vote_reply(message: VoteReply) -> str:
    return f"{'yes' if message.granted else 'no'} t{message.term}"


def _ballot(message: Ballot) -> str:
    rounds = ",".join(f"r{round_.index}" for round_ in message.rounds)
    return f"ballot t{message.term} after r{message.prev_index}: {rounds or 'heartbeat'}; decided r{message.decided}"


def _vote(message: Vote) -> str:
    if message.reason is VoteResult.YES:
        return f"yes to r{message.index}"
    return f"no, {message.reason.name.lower()}: r{message.index}"


def _forward(message: Forward) -> str:
    return "forward " + " ".join(f"{forwarded.session}{forwarded.seq}" for forwarded in message.messages)


def _grant(message: Grant) -> str:
    absent = f" absent {sorted(message.absent)}" if message.absent else ""
    attempt = f" attempt {message.attempt}" if message.attempt else ""
    return f"grant r{message.round} turn {message.turn}{attempt}{absent}"


def _written(message: Written) -> str:
    return f"written r{message.round} turn {message.turn}{' last' if message.is_last else ''}"


def _refused(message: TurnRefused) -> str:
    return f"refused r{message.round} turn {message.turn}{' short' if message.short else ''}"


_FORMATTERS: dict[type, Callable[..., str]] = {
    VoteRequest: _vote_request,
    VoteReply: _vote_reply,
    Ballot: _ballot,
    Vote: _vote,
    Forward: _forward,
    Grant: _grant,
    Written: _written,
    TurnRefused: _refused,
}
