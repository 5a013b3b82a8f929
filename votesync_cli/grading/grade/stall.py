"""What was seen while the nodes made no progress: who was waiting, and what the nodes last sent each other. No I/O.

A node that waits for a message looks like one that sleeps, so a silence is never called a proof of a deadlock.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from node_runtime.protocol.formatting import join_with_and
from votesync_cli.evidence.votelog.activity import ActivityReader, PeerMessage
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.evidence.votelog.text import shorten_text

MAX_MESSAGES = 10  # that are quoted
CONTENT_LENGTH = 80  # characters of each
DEADLOCK_HINT = (
    "This looks like a deadlock: the nodes may be waiting for each other, unless one only sleeps for longer than the timeout. "
    "Check what each node does with the last messages that it got."
)
MORE_TIME_HINT = "If the nodes only need more time, use --timeout."
BUSY_HINT = f"The nodes kept sending messages, but may still be waiting for each other. {MORE_TIME_HINT}"
EARLY_ANSWER_HINT = "If the nodes answer first and write later, they may be waiting for each other, in a deadlock."


class TrialStep(NamedTuple):
    """A line of a counterexample, with the moment at which it happened and its label."""

    moment: int
    kind: str
    text: str


@dataclass(frozen=True, slots=True)
class PeerLog:
    """The messages between the nodes, in the order of time. `is_complete` is False if the links left out the latest ones."""

    messages: tuple[PeerMessage, ...] = ()
    is_complete: bool = True

    @classmethod
    def parse(cls, lines: Iterable[str], clock_offset: int = 0) -> PeerLog:
        """Read the log of the links, and add `clock_offset` microseconds to its Unix times."""
        reader = ActivityReader()
        messages = []
        for item in map(reader.read, lines):
            if isinstance(item, PeerMessage):
                messages.append(item.shifted(clock_offset))
                reader.unrecorded = 0
        return cls(tuple(sorted(messages, key=lambda message: message.t)), is_complete=not reader.unrecorded)


@dataclass(frozen=True, slots=True)
class Stall:
    """Clients waited for `nodes` for `patience` seconds, and gave up at the moment `until`.

    With `has_answers`, these nodes had acknowledged messages, and the wait was for the file. `log` is None if the
    messages between the nodes are unknown.
    """

    nodes: Collection[int]
    origin: int  # the moment from which its lines count their seconds
    until: int
    patience: float
    log: PeerLog | None
    has_answers: bool = False

    @property
    def messages(self) -> list[PeerMessage]:
        """What the nodes had sent each other when the clients gave up."""
        return [] if self.log is None else [message for message in self.log.messages if message.t <= self.until]

    @property
    def is_silent(self) -> bool:
        """Whether the nodes had talked, and then sent nothing for at least half of the wait."""
        if self.log is None or not self.log.is_complete or not self.messages:
            return False
        return self.until - self.messages[-1].t >= self.patience / 2 * 1e6

    @property
    def is_busy(self) -> bool:
        """Whether the nodes kept sending each other messages."""
        return bool(self.messages) and not self.is_silent

    @property
    def hint(self) -> str:
        """What the messages between the nodes suggest, or "" if they suggest nothing."""
        if self.log is None or not self.log.is_complete or not self.messages:
            return ""
        return DEADLOCK_HINT if self.is_silent else BUSY_HINT

    def list_steps(self) -> Iterator[TrialStep]:
        """Yield the last messages between the nodes, the silence after them, and the nodes for which clients waited."""
        shown = list_last_messages(self.messages, is_one_of_each_kind=not self.is_silent)
        yield from shown
        if self.log is not None and not self.log.is_complete:
            yield TrialStep(
                self.until, "messages", "there were more messages than the links record, so the last ones are unknown"
            )
        elif self.is_silent:
            seconds = (self.until - shown[-1].moment) / 1e6
            yield TrialStep(shown[-1].moment, "silence", f"from here on, the nodes sent each other nothing for {seconds:.1f} s")
        elif shown:
            yield TrialStep(
                self.until, "messages", "the nodes did not fall silent; only the last of each kind and link is shown"
            )
        elif self.log is not None:
            yield TrialStep(self.until, "silence", "no message has passed between the nodes")
        if self.nodes:
            yield TrialStep(self.until, "waiting", self._describe_waiting())

    def _describe_waiting(self) -> str:
        listed = join_with_and(sorted(self.nodes))
        subject = f"nodes {listed} each have" if len(self.nodes) > 1 else f"node {listed} has"
        if self.has_answers:
            return f"{subject} acknowledged a message that is not in the file"
        return f"{subject} an unanswered client"


def list_last_messages(messages: list[PeerMessage], *, is_one_of_each_kind: bool = True) -> list[TrialStep]:
    """Return the last messages as steps. If the nodes kept sending, heartbeats must not displace all other kinds."""
    if is_one_of_each_kind:
        last_of_kind = {(message.source, message.target, message.label): message for message in messages}
        messages = sorted(last_of_kind.values(), key=lambda message: message.t)
    return [TrialStep(message.t, "message", _describe_message(message)) for message in messages[-MAX_MESSAGES:]]


def _describe_message(message: PeerMessage) -> str:
    content = escape_for_terminal(shorten_text(message.content, CONTENT_LENGTH)) or message.label
    fate = f" ({message.fate_text})" if message.fate_text else ""
    return f"node {message.source} to node {message.target}{fate}: {content}"
