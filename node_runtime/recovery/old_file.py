"""Reads a surviving copy of the file, and turns blocks that no surviving journal has back into messages."""

import re
from collections import Counter
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass

from node_runtime.disk.storage import Storage, open_file
from node_runtime.protocol.blocks import CONTROL, SESSION
from node_runtime.protocol.messages import MAX_NODES, MAX_TIME, RoundMessage

TEXT_SESSION = "recovered-text"  # for lines of the text protocol, whose sessions are not in the file

_BLOCK = re.compile(rb"Container (\d{1,2}) \nMensagem: ([^\n]*)\n")
_DETAILS = re.compile(rf"client ({SESSION}) time: ([0-9]{{1,16}}) - message: ")


@dataclass(frozen=True, slots=True)
class OldFile:
    """The shared file, or a node's copy of it."""

    storage: Storage
    path: str
    size: int

    def read(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes.

        Raises: OSError.
        """
        with open_file(self.storage, self.path) as handle:
            return self.storage.pread(handle, size, offset)


def parse_messages(data: bytes, last_seq: Callable[[str], int], text_blocks: Container[int] = ()) -> list[RoundMessage]:
    """Return the messages of the well-formed blocks at the start of `data`.

    A session has no gaps (invariant 36), so each block gets its session's next sequence number. The blocks at the positions
    `text_blocks` of `data` are known to be from the text protocol, whatever session they name.
    """
    messages = []
    counts: Counter[str] = Counter()
    offset = 0
    while (block := _BLOCK.match(data, offset)) is not None:
        body = block[2].decode(errors="surrogateescape")
        node = int(block[1])
        if node >= MAX_NODES or CONTROL.search(body):
            break
        session, time = _parse_session_and_time(body)
        if offset in text_blocks:
            session = TEXT_SESSION
        counts[session] += 1
        seq = last_seq(session) + counts[session]
        messages.append(RoundMessage(time, node, session, seq, block[0]))
        offset = block.end()
    return _with_ascending_keys(messages)


def _parse_session_and_time(body: str) -> tuple[str, int]:
    details = _DETAILS.match(body)
    if details is None:
        return TEXT_SESSION, 0
    return details[1], min(int(details[2]), MAX_TIME)


def _with_ascending_keys(messages: Sequence[RoundMessage]) -> list[RoundMessage]:
    """Give the messages ascending sort keys, or a node that joins later would reject their round (invariant 50).

    The file does not have the times of messages in the text protocol. Their positions are used instead; the blocks do not
    change.
    """
    if list(messages) == sorted(messages):
        return list(messages)
    return [message._replace(time=position) for position, message in enumerate(messages)]
