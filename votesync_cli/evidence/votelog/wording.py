"""Describes the events of a round, and merges the reports of other events into lines. Does no I/O.

The wording of those other events is part of their declaration, in `node_runtime/protocol/events.py`.
"""

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise

from node_runtime.protocol.fault_tracker import FaultNews
from node_runtime.protocol.sentences import REJECTION_REASONS
from votesync_cli.evidence.votelog import events
from votesync_cli.evidence.votelog.events import ClusterEvent, Event
from votesync_cli.evidence.votelog.text import format_duration, format_nodes
from votesync_cli.result import plural

MAX_NAMED_WRITERS = 8  # in the description of a grant
SAME_OCCURRENCE_SECONDS = 1.0  # reports that are further apart are never merged


def describe_rejection(reason: str) -> str:
    """Explain the `reason` of a vote against a round. A reason that is not known here is returned as it is."""
    explanation = REJECTION_REASONS.get(reason)
    return f"{explanation} ({reason})" if explanation else reason


def describe_event(event: Event) -> str:
    """Describe what happened, without node, time and round."""
    match event:
        case ClusterEvent():
            return event.fill(event.phrase)
        case events.Ballot():
            text = f"proposes {plural(event.count, 'message')}"
            shares = ", ".join(f"{share.message_count} from node {node}" for node, share in event.messages.items())
            return f"{text} ({shares})" if shares else text
        case events.Vote(ok=False):
            return f"votes no: {describe_rejection(event.reason)}"
        case events.Vote():
            text = "votes yes"
            if event.first != event.round:
                text += f" on rounds {event.first} to {event.round}"
            if event.persist_us is not None:
                text += f" (journal write took {format_duration(event.persist_us)})"
            return text
        case events.Decided():
            return f"decided by {format_nodes(sorted(event.votes))} after {format_duration(event.quorum_us)}"
        case events.Grant():
            return _describe_grant(event)
        case events.Turn():
            attempt = f" (attempt {event.attempt})" if event.attempt else ""
            noun = "turn" if len(event.turns) == 1 else "turns"
            numbers = ", ".join(map(str, event.numbers))
            return f"wrote {noun} {numbers} up to byte {event.position:,}{attempt}"
        case events.Written():
            return f"fully written, up to byte {event.position:,}, after {format_duration(event.took_us)}"
    raise TypeError(f"{event.kind} has no wording")


def _describe_grant(grant: events.Grant) -> str:
    """Return a phrase such as "grants permission to write to node 2, then node 4"."""
    text = "grants permission to write"
    if grant.reason:
        text += f" again ({grant.reason})"
    text += _name_writers(grant, ", then ")
    if grant.turn:
        text += f", starting with turn {grant.turn}"
    if absent_owners := _absent_owners(grant):
        text += f"; writes in place of {format_nodes(absent_owners)}"
    return text


def _name_writers(grant: events.Grant, separator: str) -> str:
    """Return " to " and the writers of a grant in order, naming a node only once for consecutive turns."""
    names = ["itself" if writer == grant.node else f"node {writer}" for writer, _ in groupby(grant.writers)]
    more = " …" if len(names) > MAX_NAMED_WRITERS or grant.more else ""
    return f" to {separator.join(names[:MAX_NAMED_WRITERS])}{more}" if names else more


def _absent_owners(grant: events.Grant) -> list[int]:
    """Return the other nodes whose turns the leader writes."""
    return sorted({turn.owner for turn in grant.turns if turn.owner in grant.absent and turn.owner != grant.node})


def describe_past_grant(grant: events.Grant) -> str:
    """Return the sentence of `explain` about a grant."""
    text = f"node {grant.node} granted turn {grant.turn}"
    if len(grant.turns) > 1:
        text += " and the following ones"
    if grant.attempt or grant.reason:
        text += f" again ({grant.reason or 'nobody wrote'})"
    text += _name_writers(grant, " then ")
    if absent_owners := _absent_owners(grant):
        text += f", in place of {format_nodes(absent_owners)}"
    return text


# --- lines about the events between rounds ---


@dataclass(slots=True)
class EventLine:
    """What some nodes report of one occurrence, or of `count` identical ones in a row. `event` is the first report."""

    event: ClusterEvent
    nodes: list[int]
    count: int = 1

    @property
    def text(self) -> str:
        """The sentence."""
        sentence = self.event.fill(self.event.sentence, sorted(self.nodes))
        return f"{sentence} ({self.count} times)" if self.count > 1 else sentence


def merge_reports(items: Iterable[ClusterEvent]) -> list[EventLine]:
    """Return a line for each occurrence, in order. When a node reports something again, that is a new occurrence."""
    occurrences: list[EventLine] = []
    newest: dict[Hashable, EventLine] = {}
    fault_news = FaultNews()
    for item in _merge_file_repairs([item for item in items if not fault_news.is_repeated(item)]):
        line = newest.get(item.occurrence)
        if line is None or item.node in line.nodes or not _is_simultaneous(item, line.event):
            line = newest[item.occurrence] = EventLine(item, [])
            occurrences.append(line)
        line.nodes.append(item.node)
    lines = occurrences[:1]
    for previous, line in pairwise(occurrences):
        is_identical = previous.event.occurrence == line.event.occurrence and set(previous.nodes) == set(line.nodes)
        if is_identical and _is_simultaneous(previous.event, line.event):
            lines[-1].count += 1
        else:
            lines.append(line)
    return lines


def _is_simultaneous(event: Event, other: Event) -> bool:
    return abs(event.ts - other.ts) < SAME_OCCURRENCE_SECONDS


def _merge_file_repairs(items: Sequence[ClusterEvent]) -> list[ClusterEvent]:
    """Leave out the `damage` and `repair` events that a node logs together with a `repaired` event about the file."""
    repairs = [item for item in items if isinstance(item, events.Repaired) and item.part == "file"]

    def is_part_of_repair(item: ClusterEvent) -> bool:
        if not (isinstance(item, events.Repair) or (isinstance(item, events.Damage) and item.part == "file")):
            return False
        simultaneous = (other for other in repairs if other.node == item.node and _is_simultaneous(other, item))
        return any(other.start <= item.end and item.start <= other.end for other in simultaneous)

    return [item for item in items if not is_part_of_repair(item)]
