"""Describes the events of the vote log in English. Does no I/O.

`describe_event` returns a phrase that follows the name of a node, as in a diagram. `describe_group` returns a whole sentence
about what one or several nodes logged, as in `tail`. `describe_in_past_tense` is for `explain`. The sentences that nodes
print too are in `node_runtime/protocol/sentences.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Any, NamedTuple

import msgspec

from node_runtime.protocol import sentences
from votesync_cli.evidence.votelog import events
from votesync_cli.evidence.votelog.events import ClusterEvent, Event
from votesync_cli.evidence.votelog.faults import merge_cuts
from votesync_cli.evidence.votelog.text import format_duration, format_nodes
from votesync_cli.result import plural

MAX_NAMED_WRITERS = 8  # in the description of a grant
SAME_REPAIR_SECONDS = 1.0  # events of a node about the same bytes of the file that are this close tell of one repair

# These are combined into one sentence if several nodes log similar ones.
_COMBINED_TYPES = (
    events.Start,
    events.Stop,
    events.PeerDown,
    events.PeerUp,
    events.Voted,
    events.PreVoted,
    events.Follow,
    events.Fault,
    events.Heal,
)
# Two events are similar if they agree in those of these fields that they have.
_KEY_FIELDS = (
    "round",
    "turn",
    "pre",
    "forced",
    "peer",
    "leader",
    "candidate",
    "voter",
    "granted",
    "reason",
    "last",
    "recovering",
    "fault",
    "error",
    "to",
    "ok",
    "part",
    "start",
    "end",
)
_NEUTRAL_TYPES = (
    events.Start,
    events.Election,
    events.VoteRefused,
    events.Repair,
    events.Members,
    events.Handover,
    events.Installed,
    events.Level,
)


# Why a follower votes no, by the `reason` in its log.
REJECTION_REASONS = {
    "unsorted": "the messages are not sorted",
    "session": "messages are out of sequence",
    "offset": "the round starts at the wrong byte",
    "parent": "the round does not continue its log",
    "members": "the change of members is not allowed",
}

# The phrases of routine events, which no node prints. `sentences.fill_phrase` explains the fields.
_PHRASES: dict[type[Event], str] = {
    events.PeerUp: "connected to node {e.peer}",
    events.Voted: "vote{s} for node {e.candidate}",
    events.PreVoted: "would vote for node {e.candidate} in term {e.for_term}",
    events.Follow: "follow{s} node {e.leader}",
    events.State: "is now {e.role}; its log ends with round {e.last}",
    events.Checkpoint: "made a checkpoint of round {e.last}",
    events.Compacted: "compacted its journal up to round {e.last}",
}


def describe_event(event: Event, *, several_nodes: bool = False) -> str:
    """Describe what happened, without node, time and round. `several_nodes` selects the plural."""
    if isinstance(event, events.State) and event.role == "candidate":  # the event is the same for votes and pre-votes
        return f"is now campaigning; its log ends with round {event.last}"
    if isinstance(event, events.VoteReceived):
        answer = "gets" if event.granted else "is refused"
        return f"{answer} the {'pre-vote' if event.pre else 'vote'} of node {event.voter} for term {event.for_term}"
    if template := _PHRASES.get(type(event)):
        return sentences.fill_phrase(template, event, several_nodes=several_nodes)
    return sentences.build_phrase(event, several_nodes=several_nodes) or _describe_round_event(event)


def describe_rejection(reason: str) -> str:
    """Explain the `reason` of a vote against a round. A reason that is not known here is returned as it is."""
    explanation = REJECTION_REASONS.get(reason)
    return f"{explanation} ({reason})" if explanation else reason


def _describe_round_event(event: Event) -> str:
    match event:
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
        case events.Timeout():
            return f"turn {event.turn} stalled: no answer from node {event.writer} for {format_duration(event.waited_us)}"
    raise TypeError(f"{event.kind} has no wording")


def _describe_grant(grant: events.Grant) -> str:
    """Return a phrase such as "grants permission to write to node 2, then node 4"."""
    text = "grants permission to write"
    if grant.reason:
        text += f" again ({grant.reason})"
    writers = _name_writers(grant)
    if writers:
        text += f" to {', then '.join(writers[:MAX_NAMED_WRITERS])}"
    if len(writers) > MAX_NAMED_WRITERS or grant.more:
        text += " …"
    if grant.turn:
        text += f", starting with turn {grant.turn}"
    if absent_owners := _absent_owners(grant):
        text += f"; writes in place of {format_nodes(absent_owners)}"
    return text


def _name_writers(grant: events.Grant) -> list[str]:
    """Return the writers of a grant in order, naming a node only once for consecutive turns."""
    return ["itself" if writer == grant.node else f"node {writer}" for writer, _ in groupby(grant.writers)]


def _absent_owners(grant: events.Grant) -> list[int]:
    """Return the other nodes whose turns the leader writes."""
    return sorted({turn.owner for turn in grant.turns if turn.owner in grant.absent and turn.owner != grant.node})


def describe_faults(faults: Sequence[events.Fault]) -> tuple[str, str]:
    """Return the name and the description of simultaneous faults of one kind at a node. Cuts may amount to a partition."""
    rules = merge_cuts([fault.detail for fault in faults])
    return rules[0].kind, "; ".join(dict.fromkeys(map(str, rules)))


def describe_in_past_tense(event: Event) -> str | None:
    """Describe an event in the past tense. Return None for an event that cannot explain a delay."""
    subject = f"node {event.node}"
    match event:
        case events.Leader():
            return f"{subject} was elected leader of term {event.term}"
        case events.Election(pre=False):
            return f"{subject} started an election in term {event.term}"
        case events.VoteRefused() if not event.is_routine:
            return f"{subject} refused {sentences.describe_refused_vote(event)}"
        case events.StepDown():
            return f"{subject} stepped down{sentences.format_reason(event.reason)}"
        case events.PeerDown():
            return f"{subject} lost node {event.peer}"
        case events.Fault():
            return f"a fault was injected at {subject}: {event.detail}"
        case events.Heal():
            return f"{event.fault} healed at {subject}"
        case events.Start():
            return f"{subject} started"
        case events.Stop():
            return f"{subject} stopped"
        case events.NoQuorum():
            return f"{subject} had no majority and rejected {plural(event.waiting, 'waiting message')}"
        case events.Decided():
            return f"{subject} had the votes of {len(event.votes)} nodes: round {event.round} was decided"
        case events.Grant():
            return _describe_past_grant(event)
        case events.Written():
            return f"{subject} learned that round {event.round} was fully written"
    return None


def _describe_past_grant(grant: events.Grant) -> str:
    text = f"node {grant.node} granted turn {grant.turn}"
    if len(grant.turns) > 1:
        text += " and the following ones"
    if grant.attempt or grant.reason:
        text += f" again ({grant.reason or 'nobody wrote'})"
    writers = _name_writers(grant)
    text += f" to {' then '.join(writers[:MAX_NAMED_WRITERS])}"
    if len(writers) > MAX_NAMED_WRITERS:
        text += " …"
    if absent_owners := _absent_owners(grant):
        text += f", in place of {format_nodes(absent_owners)}"
    return text


# --- groups of similar events ---


class EventGroup(NamedTuple):
    """Similar cluster events that several nodes logged, or one node several times. One of them represents the group."""

    event: ClusterEvent
    nodes: tuple[int, ...]
    repetitions: int


def similarity_key(item: ClusterEvent) -> tuple[Any, ...]:
    """Return a key that is equal for events that differ in their node only."""
    rule = replace(item.detail, left_ms=None, number=None) if isinstance(item, events.Fault) else None
    return (item.kind, item.term, rule, *(getattr(item, name, None) for name in _KEY_FIELDS))


def group_similar_events(items: Iterable[ClusterEvent]) -> list[EventGroup]:
    """Group similar events, in the order of their first occurrence."""
    similar_by_key: dict[tuple[Any, ...], list[ClusterEvent]] = {}
    for item in _merge_cut_events(_merge_file_repairs(list(items))):
        node_key = -1 if isinstance(item, _COMBINED_TYPES) else item.node
        similar_by_key.setdefault((*similarity_key(item), node_key), []).append(item)
    groups = []
    for similar in similar_by_key.values():
        nodes = [item.node for item in similar]
        most_per_node = max(nodes.count(node) for node in set(nodes))
        # A `refused` event has a running total, so the last one is shown.
        shown = similar[-1] if isinstance(similar[0], events.Refused) else similar[0]
        groups.append(EventGroup(shown, tuple(sorted(set(nodes))), most_per_node))
    return groups


def _merge_file_repairs(items: Sequence[ClusterEvent]) -> list[ClusterEvent]:
    """Leave out the `damage` and `repair` events that a node logs together with a `repaired` event about the file."""
    repairs = [item for item in items if isinstance(item, events.Repaired) and item.part == "file"]

    def is_part_of_repair(item: ClusterEvent) -> bool:
        if not (isinstance(item, events.Repair) or (isinstance(item, events.Damage) and item.part == "file")):
            return False
        simultaneous = (other for other in repairs if other.node == item.node and abs(other.ts - item.ts) < SAME_REPAIR_SECONDS)
        return any(other.start <= item.end and item.start <= other.end for other in simultaneous)

    return [item for item in items if not is_part_of_repair(item)]


def _merge_cut_events(items: Sequence[ClusterEvent]) -> Iterator[ClusterEvent]:
    """Replace cuts by the partition that they amount to."""
    cuts: dict[int, list[events.Fault]] = {}
    for item in items:
        if isinstance(item, events.Fault) and item.fault == "cut":
            cuts.setdefault(item.node, []).append(item)
    rules = {node: merge_cuts([cut.detail for cut in node_cuts])[0] for node, node_cuts in cuts.items()}
    for item in items:
        if not isinstance(item, events.Fault) or item.fault != "cut" or not rules[item.node].groups:
            yield item
        elif item is cuts[item.node][0]:
            yield msgspec.structs.replace(item, fault="partition", detail=rules[item.node])


def describe_group(group: EventGroup) -> str:
    """Return a sentence about a group of similar events."""
    text = _build_sentence(group.event, group.nodes)
    if group.repetitions > 1 and not isinstance(group.event, events.Heal):
        return f"{text} ({group.repetitions} times)"
    return text


def _build_sentence(event: ClusterEvent, nodes: Sequence[int]) -> str:
    subject = format_nodes(nodes)
    is_plural = len(nodes) > 1
    if isinstance(event, events.PeerUp):
        return f"{subject} {'are' if is_plural else 'is'} {describe_event(event)}"
    return sentences.build_sentence(event, nodes) or f"{subject} {describe_event(event, several_nodes=is_plural)}"


def event_severity(item: ClusterEvent) -> str:
    """Classify an event as "good", "bad" or neutral ("event"). Displays use this as the name of a style."""
    if isinstance(item, events.Leader | events.PeerUp | events.Restored | events.Repaired | events.Heal):
        return "good"
    return "event" if item.is_routine or isinstance(item, _NEUTRAL_TYPES) else "bad"
