"""Reads the surviving copies of the file, and turns blocks that no surviving journal has back into messages."""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from node_runtime.disk.storage import Storage, opened
from node_runtime.protocol.blocks import CONTROL, SEPARATOR, SESSION
from node_runtime.protocol.checkpoint import Stretch
from node_runtime.protocol.codec import MAX_FRAME
from node_runtime.protocol.messages import MAX_NODES, MAX_TIME, Message, Round
from node_runtime.protocol.round_codec import rendered

TEXT_SESSION = "recovered-text"  # for lines of the text protocol, whose sessions are not in the file

_BLOCK = re.compile(rb"Container (\d{1,2}) \nMensagem: ([^\n]*)\n")
_DETAILS = re.compile(rf"client ({SESSION}) time: ([0-9]{{1,16}}) - message: ")
_FIRST_READ = 4096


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
        with opened(self.storage, self.path) as handle:
            return self.storage.pread(handle, size, offset)

    def read_round(self, offset: int) -> bytes:
        """Return the blocks from `offset` up to the next separator, or up to the end of the file.

        Raises: OSError.
        """
        size = _FIRST_READ
        while True:
            data = self.read(offset, size)
            end = data.find(b"\n" + SEPARATOR)
            if end >= 0:
                return data[: end + 1]
            if len(data) < size or size >= MAX_FRAME // 2:
                return data
            size *= 4

    def contradicts(self, round_: Round) -> bool:
        """Whether the file has other text where this round belongs. Zeros are left by a power cut, and say nothing.

        Raises: OSError.
        """
        written = self.read(round_.offset, round_.size).partition(b"\0")[0]
        return not rendered(round_).startswith(written)


def longest_continuation(files: Iterable[OldFile], last_decided: Round) -> OldFile | None:
    """Return the longest file that has this round, and so belongs to the same log.

    Raises: OSError.
    """
    expected = rendered(last_decided)
    fitting = [file for file in files if file.read(last_decided.offset, last_decided.size) == expected]
    return max(fitting, key=lambda file: file.size, default=None)


def read_hashed(files: Iterable[OldFile], part: Stretch) -> tuple[bytes, bool]:
    """Return a part of the file from a copy that matches its hash, or else the longest version; and whether it matches.

    Raises: OSError.
    """
    longest = b""
    for file in files:
        data = file.read(part.start, part.end - part.start)
        if hashlib.sha256(data).digest() == part.sha256:
            return data, True
        longest = max(longest, data, key=len)
    return longest, False


def parse_messages(data: bytes, last_seq: Callable[[str], int]) -> list[Message]:
    """Return the messages of the well-formed blocks at the start of `data`.

    A session has no gaps (rule 36), so each block has the number after the one before.
    """
    messages = []
    counts: Counter[str] = Counter()
    offset = 0
    while (block := _BLOCK.match(data, offset)) is not None:
        body = block[2].decode(errors="surrogateescape")
        if int(block[1]) >= MAX_NODES or CONTROL.search(body):
            break
        session, time = _session_and_time(body)
        counts[session] += 1
        messages.append(Message(time, int(block[1]), session, last_seq(session) + counts[session], block[0]))
        offset = block.end()
    return _in_order(messages)


def _session_and_time(body: str) -> tuple[str, int]:
    details = _DETAILS.match(body)
    if details is None:
        return TEXT_SESSION, 0
    return details[1], min(int(details[2]), MAX_TIME)


def _in_order(messages: Sequence[Message]) -> list[Message]:
    """Make sure that the messages are sorted, or a node that joins later would refuse their round (rule 50).

    The sort keys of the text protocol are not all in the file. Positions serve as well, and the blocks stay as they are.
    """
    if list(messages) == sorted(messages):
        return list(messages)
    return [message._replace(time=position) for position, message in enumerate(messages)]
