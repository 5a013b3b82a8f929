"""With LOGS=text, a node appends its vote log to a file in its data directory, and prints sentences instead.

They are those of `votesync tail --plain`, but shorter for a round. Only the leader knows enough to tell of the rounds.
"""

import json
import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from node_runtime import platform
from node_runtime.errors import NodeError
from node_runtime.log_writer import LogWriter
from node_runtime.protocol import sentences, votelog
from node_runtime.protocol.events import EVENT_TYPES, ClusterEvent
from node_runtime.protocol.fault_tracker import FaultTracker
from node_runtime.protocol.faults import FaultRule
from node_runtime.protocol.formatting import plural

MAX_ROUND_SENTENCE = 130  # two lines of 80 columns, less Compose's prefix, such as "votesync-cluster_sync_1-1  | "
_MAX_NAMED_TURNS = 12  # more never fit
_UNSPOKEN = (b'"ok":true,"reason":"yes"', b'"event":"turn"')  # the most frequent lines, which need no decoding


class VoteLogUnavailableError(NodeError):
    """The file for the vote log cannot be opened."""

    exit_code = 4


@dataclass(slots=True)
class _OpenRound:
    """What a leader has logged about a round that is not written yet."""

    ballot: Any
    decided: Any = None
    turns: list[tuple[int, int | None]] = field(default_factory=list)  # the owner of each, and who writes in its place
    unlisted: int = 0


class Narrator:
    """Turns the events of one node into sentences. Does no I/O."""

    def __init__(self) -> None:
        self._rounds: dict[int, _OpenRound] = {}
        self._faults = FaultTracker()
        self._has_explained_votes = False
        self._last_rejection = ""

    def narrate(self, row: dict[str, Any]) -> list[str]:
        """Return the sentences for the next event. Most events have none."""
        try:
            return list(self._describe_event(row))
        except AttributeError, KeyError, TypeError, ValueError:
            # An edited node has logged an event that does not match its declaration. That must not stop the node.
            return list(self._describe_event(votelog.convert_to_note(row)))

    def _describe_event(self, row: dict[str, Any]) -> Iterator[str]:
        event: Any = EVENT_TYPES[row["event"]](**row)
        if event.kind in ("fault", "heal"):
            event.detail = FaultRule.parse(row["detail"])
            self._faults.apply(event)
        match event.kind:
            case "ballot":
                self._rounds[event.round] = _OpenRound(event)
            case "vote" if not event.ok:
                rejection = sentences.describe_vote_against(event.node, event.round, event.reason)
                if rejection != self._last_rejection:
                    self._last_rejection = rejection
                    yield rejection
            case "decided" if event.round in self._rounds:
                self._rounds[event.round].decided = event
            case "grant" if event.round in self._rounds:
                self._add_grant(self._rounds[event.round], event)
            case "written" if event.round in self._rounds:
                yield from self._describe_round(self._rounds.pop(event.round))
            case "state" if event.role != "leader":
                self._rounds.clear()
            case _ if isinstance(event, ClusterEvent) and event.is_news:
                yield event.fill(event.sentence)

    def _add_grant(self, round_: _OpenRound, grant: Any) -> None:
        """Note who writes the turns. A later grant replaces those from its first turn on."""
        replaced = set(grant.absent) - {grant.node}
        granted = [(owner, grant.node if owner in replaced else None) for owner, *_ in grant.turns]
        if len(round_.turns) >= grant.turn:
            round_.turns[grant.turn :] = granted
            round_.unlisted = grant.more

    def _describe_round(self, round_: _OpenRound) -> Iterator[str]:
        ballot = round_.ballot
        if not self._has_explained_votes:
            self._has_explained_votes = True
            yield from sentences.ROUND_EXPLANATION
        if ballot.offset == 0:
            yield from sentences.describe_empty_rounds(range(1, ballot.round))
        phrases = [sentences.describe_proposal(ballot.node, ballot.count, {})]
        if round_.decided is not None:
            phrases.append(f"majority with {plural(len(round_.decided.votes), 'vote')}")
        sentence = sentences.build_round_sentence(ballot.round, ballot.term, phrases)
        yield sentence + _describe_permission(round_, MAX_ROUND_SENTENCE - len(sentence))


def _describe_permission(round_: _OpenRound, room: int) -> str:
    """Return the end of a round's sentence: as many of the nodes that held the permission as fit into `room` characters."""
    names = [str(owner) if other is None else f"{other} (for {owner})" for owner, other in round_.turns[:_MAX_NAMED_TURNS]]
    for count in range(len(names), 0, -1):
        hidden = len(round_.turns) + round_.unlisted - count
        text = f"; permission: node {' -> '.join(names[:count])}" + (f" and {hidden} more" if hidden else "")
        if len(text) <= room:
            return text
    return ""


class TextLog:
    """Appends the lines of the vote log to a file, and prints sentences about them. Neither blocks the node."""

    def __init__(self, path: str, write_output: Callable[[bytes], bool]) -> None:
        """Raises: VoteLogUnavailableError."""
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o644)
            size = os.fstat(descriptor).st_size
            is_torn = size > 0 and platform.read_at(descriptor, 1, size - 1) != b"\n"
        except OSError as error:
            raise VoteLogUnavailableError(f"cannot open {path}: {error.strerror}. Fix that, or remove LOGS=text.") from error
        self._file = LogWriter(descriptor)
        self._write_output = write_output
        self._narrator = Narrator()
        if is_torn:
            self._file.write(b"\n")

    def write(self, data: bytes) -> bool:
        """Write complete lines. Return False if the file cannot take them; sentences that nobody reads are dropped."""
        events = (json.loads(line) for line in data.splitlines() if not any(kind in line for kind in _UNSPOKEN))
        if text := "".join(f"{sentence}\n" for event in events for sentence in self._narrator.narrate(event)):
            self._write_output(text.encode(errors="replace"))
        return self._file.write(data)

    def write_silently(self, data: bytes) -> bool:
        """Write complete lines that are not events. Return False if the file cannot take them."""
        return self._file.write(data)

    def close(self) -> None:
        """Wait until the file has all lines."""
        self._file.close()
