"""What `send` reports about its lines: why a batch has failed, and the objects that it prints as JSON."""

from dataclasses import dataclass
from typing import TypedDict

from node_runtime.client.session import Message
from node_runtime.load.bad_lines import LineProblem


class Reply(TypedDict, total=False):
    """One line of `send --json`: an acknowledgement, the refusal of an invalid line, or a `SendFailure`."""

    ok: bool
    session: str
    # An acknowledgement has these keys.
    seq: int
    round: int | None
    offset: int | None
    node: int | None
    # A refusal and a failure have these keys. The hint is optional.
    code: str
    error: str
    retry: bool
    hint: str
    # Only a refusal has these keys. The byte is optional.
    line: int
    byte: int
    # Only a failure has this key.
    pending: int


@dataclass(frozen=True, slots=True)
class SendFailure:
    """Why some messages of a batch were not acknowledged."""

    session: str
    code: str  # the error code of the last node that has rejected the session, or "unknown"
    error: str
    pending: int  # how many messages are neither acknowledged nor refused
    hint: str = ""

    def to_reply(self) -> Reply:
        """Return the object for `--json`."""
        reply = Reply(ok=False, session=self.session, code=self.code, error=self.error, retry=True, pending=self.pending)
        if self.hint:
            reply["hint"] = self.hint
        return reply


def describe_ack(message: Message) -> Reply:
    """Return the reply for a message that is written."""
    return Reply(
        ok=True, session=message.session, seq=message.seq, round=message.round, offset=message.offset, node=message.node
    )


def describe_refusal(session: str, line: int, problem: LineProblem) -> Reply:
    """Return the reply for the invalid line with the number `line`."""
    reply = Reply(ok=False, session=session, line=line, code="bad_text", retry=False, error=problem.error)
    if problem.hint:
        reply["hint"] = problem.hint
    if problem.byte is not None:
        reply["byte"] = problem.byte
    return reply
