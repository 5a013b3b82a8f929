"""A message without an answer, as the checker and the displays read it from a client's history."""

from typing import NamedTuple


class UnansweredMessage(NamedTuple):
    """A message that was first sent to `node`, and has waited for `seconds`, if that is known."""

    session: bytes
    seq: int
    node: int
    seconds: float | None
    is_given_up: bool = False  # its client has finished, or has got the answer to a later message
    block: tuple[bytes, bytes, bytes] = (b"", b"", b"")  # its session, time and text; only the checker reads them
    sent_at: float = 0.0  # in Unix seconds; 0 if that is not known
