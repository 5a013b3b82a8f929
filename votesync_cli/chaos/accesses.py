"""The reads and writes of the shared file that the slow test has seen, and what their order shows. Does no I/O."""

from __future__ import annotations

import math
from collections import Counter, defaultdict, deque
from typing import Literal, NamedTuple, Protocol

# `open` is all that a lease shows of a write. `empty` includes a removal, and `replace` is a rename onto the file.
Operation = Literal["read", "write", "append", "resize", "empty", "replace", "open"]
QUOTED_BYTES = 80  # of what a call has read or written
TURN_GAP_S = 0.02  # a write that follows the node's previous one so soon belongs to the same turn
_KEPT_ACCESSES = 5  # of each node


class Arrived(NamedTuple):
    """A node is stopped just before a call, until that is released. `at` is the Unix time of the engine's machine.

    A node that opens the file only to read it is stopped at the `open`, and the read itself is then only reported as `Done`.
    """

    call: int
    node: str
    operation: Operation
    at: float


class Done(NamedTuple):
    """A call has returned. Its `operation` is None if it has failed, or has turned out neither to read nor to write.

    It has used `size` bytes from `start` on, or None for the whole rest of the file. `text` is their beginning.
    `file_size` and `file_text` are the size and the beginning of the whole file after the call.
    """

    call: int
    node: str
    operation: Operation | None
    at: float
    start: int = 0
    size: int | None = None
    text: bytes = b""
    file_size: int = 0
    file_text: bytes = b""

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


class Update(NamedTuple):
    """A node has made a `read`, and then a `write`. `own_previous` is its write before that.

    `latest` is the last write that another node has made in between, or else the read, so it shows what the file really had.
    `held` has the last held write of each node at that time.
    """

    read: Done
    latest: Done
    own_previous: Done | None
    write: Done
    held: tuple[Arrived, ...]


class AccessHistory:
    """What each node has done with the file."""

    def __init__(self) -> None:
        self.recent: defaultdict[str, deque[Done]] = defaultdict(lambda: deque(maxlen=_KEPT_ACCESSES))
        self.last_held: dict[str, Arrived] = {}  # by node
        self.last_change: Done | None = None
        self.writers: set[str] = set()
        self.has_read_before_write = False
        self.blind_writes = Counter[str]()  # by node: how often it has replaced another's write that it had not read
        self.updates: list[Update] = []
        self._informed: set[str] = set()  # the nodes that have read or made the last write
        self._latest_writer = ""  # it may still be waiting
        self._reads: dict[str, Done] = {}  # the last one of each node, until it writes
        self._own_writes: dict[str, Done] = {}  # the last one with a text, by node
        self._last_write: Done | None = None  # with a text
        self._initializers: set[str] = set()
        self._setup_calls: set[int] = set()

    def note_arrival(self, event: Arrived) -> bool:
        """Note a call that is about to be made, and return whether it is a write.

        Until the first write, a node may empty the file. It may also give it a first content, if it has read none.
        """
        if event.operation == "read":
            return False
        read = self._reads.get(event.node)
        is_blind = event.operation not in ("append", "open") and (read is None or read.size == 0)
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

    def note_result(self, event: Done) -> None:
        """Note what a call has done."""
        if event.operation is None:
            return
        self.recent[event.node].append(event)
        if event.operation == "read":
            self.has_read_before_write |= not (self.writers or self._initializers)
            self._reads[event.node] = event
            self._informed.add(event.node)
            return
        previous = self.last_change
        self.last_change = event
        if event.text:
            self._note_update(event)
        if event.call in self._setup_calls:
            return
        if self.writers and event.node not in self._informed and previous and previous.text and event.overwrites(previous):
            self.blind_writes[event.node] += 1
        self._informed = {event.node}
        if event.operation != "empty":
            self.writers.add(event.node)

    def _note_update(self, write: Done) -> None:
        read = self._reads.pop(write.node, None)
        if read:
            latest = self._last_write if self._last_write and self._last_write.at > read.at else read
            self.updates.append(Update(read, latest, self._own_writes.get(write.node), write, tuple(self.last_held.values())))
        self._last_write = self._own_writes[write.node] = write
