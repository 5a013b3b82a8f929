"""Decides which message of a session's history a block is, or that the history does not cover the block.

Sequence numbers have no gaps, so at least n - 1 blocks of its session precede message n. There may be more, because a client
of the text protocol can write under any name. So the acknowledged messages must be in the file in their order, but an unknown
block between them proves nothing, unless the history says that no other client uses the name.
"""

import re
from enum import Enum, auto
from typing import NamedTuple

from votesync_cli.verify.readers.history import MessageContent, Proof, SessionHistory

_HAS_PROOF = re.compile(rb"[^\0]")
_YEAR_2001 = 10**15  # Unix microseconds

# The values of `SessionMatcher.seen`, which has one byte per recorded message.
UNSEEN = 0
SEEN = 1
TEXT_SEEN = 2  # seen with another time, which an unrecorded attempt may have had


class MatchKind(Enum):
    """How a block relates to the history of its session."""

    RECORDED = auto()
    UNCOVERED = auto()  # somebody may have sent it without a record
    TOO_EARLY = auto()  # equal to the next acknowledged message, but too few blocks precede it
    UNKNOWN = auto()  # no recorded message, at a position where an acknowledged one could be
    REPEATED = auto()
    SWAPPED = auto()  # after a later message of its session


class Match(NamedTuple):
    """The kind of a block, and the index of its message or of the one that was expected there; -1 if there is none."""

    kind: MatchKind
    position: int = -1


class SessionMatcher:
    """Follows the blocks of one session through the file."""

    __slots__ = ("_due", "_guessed", "blocks", "expected", "history", "is_broken", "recorded", "seen")

    def __init__(self, history: SessionHistory) -> None:
        self.history = history
        self.seen = bytearray(len(history))
        self.blocks = 0  # the blocks so far, which is the last one's sequence number if the nodes are correct
        self.recorded = 0  # how many of the blocks are recorded messages
        self.expected = 0  # the index after the highest one that was seen
        self.is_broken = False  # a violation is certain, so counting blocks no longer gives their sequence numbers
        self._due = -1
        self._guessed = -1  # the highest index that was matched by its text alone, possibly with another client's block

    @property
    def next_required(self) -> int:
        """The index of the next message that must be in the file, or the length of the history if there is none."""
        if self._due < self.expected:
            found = _HAS_PROOF.search(self.history.proofs, self.expected)
            self._due = found.start() if found else len(self.history)
        return self._due

    @property
    def has_complete_history(self) -> bool:
        """Whether the history has every message that was sent under this name, up to its last one."""
        return self.history.is_exclusive and self.history.first == 1 and not self.history.holes

    def count_required_blocks(self) -> int:
        """Return how many blocks the highest acknowledged number proves. Call it after the last block.

        A complete history may show that its client gave up a message and went on, as it has to in the text protocol.
        """
        history = self.history
        if not self.has_complete_history:
            return history.highest_acked
        earlier = enumerate(self.seen[: history.highest_acked])
        given_up = sum(seen == UNSEEN and not history.was_acked(index) for index, seen in earlier)
        return history.highest_acked - given_up

    def can_accept_in_bulk(self, count: int) -> bool:
        """Return True if the next `count` blocks must be the next messages, all acknowledged and sent to one node."""
        history = self.history
        start = self.expected
        end = start + count
        if end > len(history) or self.blocks + 1 < history.first + start:
            return False
        if history.proofs.find(Proof.NOTHING, start, end) >= 0:
            return False
        if history.versions and not history.versions.keys().isdisjoint(range(start, end)):
            return False
        return len(set(history.nodes[start:end])) == 1

    def accept_in_bulk(self, count: int) -> None:
        """Accept the next `count` blocks as the next messages."""
        self.seen[self.expected : self.expected + count] = bytes([SEEN]) * count
        self.expected += count
        self.blocks += count
        self.recorded += count

    def match(self, sent: MessageContent) -> Match:
        """Identify the next block of the session."""
        history = self.history
        self.blocks += 1
        counted_index = self.blocks - history.first  # the block's index, unless another client has used the name
        due = self.next_required
        can_count = not (self.has_complete_history or self.is_broken)
        if can_count and self.expected <= counted_index <= due and self._is_message(counted_index, sent):
            return self._accept(counted_index)
        if can_count and counted_index < due:
            if self._is_message(due, sent):
                return Match(MatchKind.TOO_EARLY, due)
            return Match(MatchKind.UNCOVERED)
        if self._is_message(self.expected, sent):
            return self._accept(self.expected)
        candidates = history.find(sent.time, sent.text)
        for index in candidates:
            if self.expected <= index <= due or (index <= self._guessed and self.seen[index] != SEEN):
                return self._accept(index)
        if not candidates:
            return self._match_unknown(sent)
        if can_count and self._may_be_unrecorded(sent):
            return Match(MatchKind.UNCOVERED)
        return self._reject(candidates)

    def _is_message(self, index: int, sent: MessageContent) -> bool:
        return index < len(self.history) and index not in self.history.holes and self.history.is_sent(index, sent)

    def _accept(self, index: int, kind: MatchKind = MatchKind.RECORDED) -> Match:
        self.seen[index] = SEEN
        self.recorded += 1
        self.expected = max(self.expected, index + 1)
        return Match(kind, index)

    def _may_be_unrecorded(self, sent: MessageContent) -> bool:
        """Return True if a block with the time and text of a recorded message may be another, unrecorded message.

        A client can give several messages the same time. But two clients do not read the same microsecond from their clocks.
        """
        is_past_end = self.next_required == len(self.history)
        if is_past_end and self.history.may_continue:
            return True
        is_precise_clock_time = sent.time > _YEAR_2001 and sent.time % 1000 != 0
        if is_precise_clock_time:
            return False
        return is_past_end or self.recorded < self.history.first + self.next_required - 1

    def _reject(self, candidates: list[int]) -> Match:
        """Classify a recorded message at a wrong position."""
        index = next((index for index in candidates if not self.seen[index]), None)
        if index is None and self.history.may_continue and self.next_required == len(self.history) and not self.is_broken:
            return Match(MatchKind.UNCOVERED)  # the lost end of the history may have the same message again
        self.is_broken = True
        if index is None:
            return Match(MatchKind.REPEATED, candidates[0])
        return self._accept(index, MatchKind.SWAPPED if index < self.expected else MatchKind.RECORDED)

    def _match_unknown(self, sent: MessageContent) -> Match:
        """Classify a block whose time and text are not in the history."""
        history = self.history
        due = self.next_required
        if due == len(history):
            if self.has_complete_history and not history.may_continue:
                return Match(MatchKind.UNKNOWN)
            return Match(MatchKind.UNCOVERED)
        if history.proofs[due] == Proof.TEXT and not self.has_complete_history and history.acknowledged(due).text == sent.text:
            self.seen[due] = TEXT_SEEN  # a resent message has the same text, but may have a new time (invariant 58)
            self._guessed = due
            self.expected = due + 1
            return Match(MatchKind.UNCOVERED)
        return Match(MatchKind.UNKNOWN, due)
