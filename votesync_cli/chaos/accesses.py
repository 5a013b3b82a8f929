"""The reads and writes of the shared file that the slow test has seen, and what their order shows. Does no I/O."""

from __future__ import annotations

import math
import re
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, Protocol

# `open` is all that a lease shows of a write. `empty` includes a removal, and `replace` is a rename onto the file.
Operation = Literal["read", "write", "append", "resize", "empty", "replace", "open"]
QUOTED_BYTES = 80  # of what a call has read or written
_KEPT_ACCESSES = 5  # of each node


class Arrived(NamedTuple):
    """A node is stopped just before a call, until that is released. `at` is the Unix time of the engine's machine."""

    call: int
    node: str
    operation: Operation
    at: float


class Done(NamedTuple):
    """A call has returned. Its `operation` is None if it has failed, or was no write after all.

    It has used `size` bytes from `start` on, or None for the whole rest of the file. `text` is their beginning.
    `received` has the numbers in the messages that the node has got since it last read the file.
    """

    call: int
    node: str
    operation: Operation | None
    at: float
    start: int = 0
    size: int | None = None
    text: bytes = b""
    received: frozenset[str] = frozenset()

    def list_numbers(self) -> set[str]:
        """Return the numbers in its text."""
        return set(re.findall("[0-9]+", self.text.decode("latin-1")))

    def overwrites(self, other: Done) -> bool:
        """Return whether this change replaces bytes of an earlier one."""
        end, other_end = (math.inf if each.size is None else each.start + each.size for each in (self, other))
        return self.operation != "append" and self.start < other_end and other.start < end


class Observer(Protocol):
    """Stops the nodes' calls on the file."""

    @property
    def problem(self) -> str:
        """A sentence on why it stops nobody any more, or an empty text."""

    def read_events(self, seconds: float) -> list[Arrived | Done]:
        """Return what has happened since the last call. If nothing has, wait up to so long."""

    def release_call(self, call: int) -> None:
        """Let a call go on. It is `Done` later."""

    def close(self) -> None:
        """Let all calls go on."""


class LostUpdate(NamedTuple):
    """A node has made a `read`, has `missed` the write of another node, and has then made its own `write`."""

    read: Done
    missed: Done
    write: Done


@dataclass(slots=True)
class _Reading:
    read: Done
    is_between_turns: bool  # another node has come to write since the reader's own last write
    missed: list[Done] = field(default_factory=list)
    has_emptied: bool = False  # since the read, so its next write replaces everything


class AccessHistory:
    """What each node has done with the file."""

    def __init__(self) -> None:
        self.recent: defaultdict[str, deque[Done]] = defaultdict(lambda: deque(maxlen=_KEPT_ACCESSES))
        self.last_held: dict[str, Arrived] = {}  # by node
        self.last_change: Done | None = None
        self.writers: set[str] = set()
        self.has_read_before_write = False
        self.blind_writes = Counter[str]()  # by node: how often it has replaced another's write that it had not read
        self._informed: set[str] = set()  # the nodes that have read or made the last write
        self._latest_writer = ""  # it may still be waiting
        self._last_texts: dict[str, bytes] = {}  # that each node has written
        self._readings: dict[str, _Reading] = {}
        self._initializers: set[str] = set()
        self._first_content: Done | None = None
        self._setup_calls: set[int] = set()

    def note_arrival(self, event: Arrived) -> bool:
        """Note a call that is about to be made, and return whether it is a write.

        Until the first write, a node may empty the file. It may also give it a first content, if it has read none.
        """
        if event.operation == "read":
            return False
        reading = self._readings.get(event.node)
        is_blind = event.operation not in ("append", "open") and (reading is None or reading.read.size == 0)
        if not self.writers and (event.operation == "empty" or (is_blind and event.node not in self._initializers)):
            self._setup_calls.add(event.call)
            if event.operation != "empty":
                self._initializers.add(event.node)
            return False
        self._latest_writer = event.node
        return True

    def may_be_within_turn(self, node: str) -> bool:
        """Return whether a read by a node would follow its own write, with no other in between."""
        return node == self._latest_writer

    def note_result(self, event: Done) -> LostUpdate | None:
        """Note what a call has done, and return the update that it has lost, if any."""
        if event.operation is None:
            return None
        self.recent[event.node].append(event)
        if event.operation == "read":
            self.has_read_before_write |= not (self.writers or self._initializers)
            self._readings[event.node] = _Reading(event, event.node in self.writers and event.node != self._latest_writer)
            self._informed.add(event.node)
            return None
        previous = self.last_change
        self.last_change = event
        if event.call in self._setup_calls:
            return self._compare_first_contents(event)
        if self.writers and event.node not in self._informed and previous and previous.text and event.overwrites(previous):
            self.blind_writes[event.node] += 1
        self._informed = {event.node}
        lost = self._find_lost_update(event)
        if event.operation == "empty" and event.node in self._readings:
            self._readings[event.node].has_emptied = True
        elif event.operation != "empty":
            self._readings.pop(event.node, None)
            self.writers.add(event.node)
            self._last_texts[event.node] = event.text
        for node, reading in self._readings.items():
            if node != event.node:
                reading.missed = [*reading.missed[-_KEPT_ACCESSES:], event]
        return lost

    def _compare_first_contents(self, write: Done) -> LostUpdate | None:
        """Return the lost update if a node has found the file empty, and replaces another node's content by a different one."""
        if not write.text:
            return None
        first = self._first_content = self._first_content or write
        reading = self._readings.get(write.node)
        return LostUpdate(reading.read, first, write) if reading and first.text != write.text else None

    def _find_lost_update(self, write: Done) -> LostUpdate | None:
        """Return the update that a write destroys, although its node has read the file in order to make it.

        A read may have another purpose. One that follows the node's own write within its turn may only check that. One before
        its first turn may only show the file, so that counts only if the node writes just what the other one has written.
        And a node that writes the same text as last time, such as its name, has not used what it read. Nor need one that
        has got the new value in a message, as with a token.
        """
        reading = self._readings.get(write.node)
        missed = [each for each in reading.missed if reading.has_emptied or write.overwrites(each)] if reading else []
        is_whole = 0 < len(write.text) < QUOTED_BYTES
        if not (reading and missed) or write.operation == "empty":  # the write that follows shows the text
            return None
        if is_whole and write.text == self._last_texts.get(write.node):
            return None
        if (news := missed[-1].list_numbers() - reading.read.list_numbers()) and news <= write.received:
            return None
        is_repeated = is_whole and missed[-1].text == write.text != reading.read.text
        if reading.is_between_turns or (write.node not in self.writers and is_repeated):
            return LostUpdate(reading.read, missed[-1], write)
        return None
