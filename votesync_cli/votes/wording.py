"""Puts the events of the vote log into English. Pure.

`phrase` goes with the name of a node, as in a diagram. `sentence` stands alone and combines what several nodes logged alike,
as in `tail`. `past` is for explanations.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import groupby
from typing import Any, NamedTuple

import msgspec

from votesync_cli.result import plural
from votesync_cli.votes import events
from votesync_cli.votes.events import Event, Happening
from votesync_cli.votes.faults import merge_cuts
from votesync_cli.votes.text import damaged_part, duration, list_text, nodes_text

MOST_WRITERS = 12  # named in a phrase

# Combined into one sentence if several nodes log them alike.
SHARED = (events.Start, events.Stop, events.PeerDown, events.PeerUp, events.Voted, events.Follow, events.Fault, events.Heal)
# Happenings are alike if these fields are, as far as they have them.
ALIKE = ("round", "turn", "pre", "peer", "leader", "candidate", "reason", "last", "recovering", "fault", "error", "to", "ok")
_NEUTRAL = (events.Start, events.Election, events.Repair, events.Members, events.Handover, events.Installed, events.Level)


# `e` is the event, `s` the ending of a verb in the singular, and `because` the event's reason, if it has one.
_PHRASES: dict[type[Event], str] = {
    events.Start: "starts, rounds up to {e.last} in its journal",
    events.Stop: "stop{s}{because}",
    events.PeerUp: "connected to node {e.peer}",
    events.PeerDown: "lost node {e.peer}{because}",
    events.Voted: "vote{s} for node {e.candidate}",
    events.Follow: "follow{s} node {e.leader}",
    events.StepDown: "steps down{because}",
    events.State: "is now {e.role}, with rounds up to {e.last}",
    events.Restored: "recovered its journal up to round {e.last}",
    events.Refused: "rejected input on its {e.port} port{because}",
    events.Fault: "{e.detail}",
    events.Heal: "{e.fault} healed",
    events.Repair: "checked the file up to byte {e.end:,}, rewrote {e.changed:,} bytes",
    events.FileError: "cannot use the shared file: {e.error}",
    events.FileRecovered: "can use the shared file again",
    events.RolledBack: "finds that node {e.peer} has lost rounds up to {e.confirmed}, and sends them again",
    events.Checkpoint: "made a checkpoint of round {e.last}",
    events.CheckpointDelayed: "cannot write a checkpoint: {e.error}",
    events.Compacted: "compacted its journal up to round {e.last}",
    events.Installed: "caught up to round {e.last} with the checkpoint of node {e.source}",
    events.Level: "raises the log to level {e.level}: journals may be compacted",
}


def phrase(event: Event, *, many: bool = False) -> str:
    """What happened, without node, time and round. `many` selects the plural."""
    s = "" if many else "s"
    if template := _PHRASES.get(type(event)):
        return template.format(e=event, s=s, because=_because(getattr(event, "reason", "")))
    match event:
        case events.Election():
            return f"start{s} {'a pre-vote' if event.pre else 'an election'}"
        case events.Leader():
            return f"leads, with the votes of {_names(event.votes)}"
        case events.Damage():
            return f"found damage in {damaged_part(event.part, event.start, event.end)}"
        case events.Repaired():
            return f"repaired {damaged_part(event.part, event.start, event.end)}"
        case events.NoQuorum():
            return f"no majority: rejected {plural(event.waiting, 'waiting message')}"
        case events.Dropped():
            return f"could not write {plural(event.count, 'event')} to the vote log"
        case events.Thinned():
            return f"{plural(event.count, 'older event')} of it were removed from the vote log, which had become too long"
        case events.Members():
            behind = f"; {nodes_text(event.learners)} will vote after catching up" if event.learners else ""
            return f"proposes a new list of members: {list_text(event.voters)}{behind}"
        case events.Handover(ok=True):
            return f"hands leadership over to node {event.to}"
        case events.Handover():
            return f"goes on leading, since node {event.to} did not take over"
    return _about_round(event)


def _about_round(event: Event) -> str:
    match event:
        case events.Ballot():
            of = ", ".join(f"{gathered.many} of node {node}" for node, gathered in event.messages.items())
            return f"proposes {plural(event.count, 'message')}" + (f" ({of})" if of else "")
        case events.Vote(ok=False):
            return f"votes no: {event.reason}"
        case events.Vote():
            many = f" on rounds {event.first} to {event.round}" if event.first != event.round else ""
            return f"votes yes{many} (journal {duration(event.persist_us)})"
        case events.Decided():
            return f"decided by {_names(event.votes)} after {duration(event.quorum_us)}"
        case events.Grant():
            more = " …" if len(event.turns) > MOST_WRITERS or event.more else ""
            anew = f" again ({event.reason})" if event.reason else ""
            stands = f"; writes for {_names(event.absent)}" if event.absent else ""
            order = " → ".join(str(turn.owner) for turn in event.turns[:MOST_WRITERS])
            return f"grants turn {event.turn}{anew}: {order}{more}{stands}"
        case events.Turn():
            anew = f" (attempt {event.attempt})" if event.attempt else ""
            turns = f"turn{'' if len(event.turns) == 1 else 's'} {_names(event.numbers)}"
            return f"wrote {turns} up to byte {event.position:,}{anew}"
        case events.Written():
            return f"fully written, up to byte {event.position:,}, after {duration(event.took_us)}"
        case events.Timeout():
            return f"turn {event.turn} stalled: nothing from node {event.writer} for {duration(event.waited_us)}"
    raise TypeError(f"{event.kind} has no wording")


def faults_phrase(faults: Sequence[events.Fault]) -> tuple[str, str]:
    """The name and the description of simultaneous faults of one kind at a node. Cuts may amount to a partition."""
    rules = merge_cuts([fault.detail for fault in faults])
    return rules[0].kind, "; ".join(dict.fromkeys(map(str, rules)))


def past(event: Event) -> str | None:
    """What happened, in the past tense; None if it does not explain a delay."""
    who = f"node {event.node}"
    match event:
        case events.Leader():
            return f"{who} was elected leader of term {event.term}"
        case events.Election(pre=False):
            return f"{who} started an election in term {event.term}"
        case events.StepDown():
            return f"{who} stepped down{_because(event.reason)}"
        case events.PeerDown():
            return f"{who} lost node {event.peer}"
        case events.Fault():
            return f"{event.detail}, a fault at {who}"
        case events.Heal():
            return f"{event.fault} healed at {who}"
        case events.Start():
            return f"{who} started"
        case events.Stop():
            return f"{who} stopped"
        case events.NoQuorum():
            return f"{who} had no majority and rejected {plural(event.waiting, 'waiting message')}"
        case events.Decided():
            return f"{who} had the votes of {len(event.votes)} nodes: round {event.round} was decided"
        case events.Grant():
            return _granted(event)
        case events.Written():
            return f"{who} learned that round {event.round} was fully written"
    return None


def _granted(grant: events.Grant) -> str:
    anew = f" again ({grant.reason or 'nobody wrote'})" if grant.attempt or grant.reason else ""
    others = " and the following ones" if len(grant.turns) > 1 else ""
    ways = ["itself" if writer == grant.node else f"node {writer}" for writer, _ in groupby(grant.writers)]
    stands = sorted({turn.owner for turn in grant.turns if turn.owner in grant.absent and turn.owner != grant.node})
    place = f", in place of {list_text(stands)}" if stands else ""
    order = " then ".join(ways[:8]) + (" …" if len(ways) > 8 else "")
    return f"node {grant.node} granted turn {grant.turn}{others}{anew} to {order}{place}"


def _because(reason: str) -> str:
    return f": {reason}" if reason else ""


def _names(nodes: Iterable[int]) -> str:
    return ", ".join(map(str, nodes))


# --- what several nodes logged alike ---


class Folded(NamedTuple):
    """A happening that several nodes, or one node several times, logged alike."""

    happening: Happening
    nodes: tuple[int, ...]
    times: int


def likeness(item: Happening) -> tuple[Any, ...]:
    """A key that is equal for happenings that differ in their node only."""
    rule = replace(item.detail, left_ms=None, number=None) if isinstance(item, events.Fault) else None
    return (item.kind, item.term, rule, *(getattr(item, name, None) for name in ALIKE))


def fold(items: Iterable[Happening]) -> list[Folded]:
    """Combine happenings that are alike."""
    alike: dict[tuple[Any, ...], list[Happening]] = {}
    for item in _with_partitions(list(items)):
        alike.setdefault((*likeness(item), -1 if isinstance(item, SHARED) else item.node), []).append(item)
    out = []
    for same in alike.values():
        nodes = [item.node for item in same]
        times = max(nodes.count(node) for node in set(nodes))
        out.append(Folded(same[-1 if isinstance(same[0], events.Refused) else 0], tuple(sorted(set(nodes))), times))
    return out


def _with_partitions(items: Sequence[Happening]) -> Iterator[Happening]:
    """Replace cuts by the partition that they amount to."""
    cuts: dict[int, list[events.Fault]] = {}
    for item in items:
        if isinstance(item, events.Fault) and item.fault == "cut":
            cuts.setdefault(item.node, []).append(item)
    rules = {node: merge_cuts([cut.detail for cut in of_node])[0] for node, of_node in cuts.items()}
    for item in items:
        if not isinstance(item, events.Fault) or item.fault != "cut" or not rules[item.node].groups:
            yield item
        elif item is cuts[item.node][0]:
            yield msgspec.structs.replace(item, fault="partition", detail=rules[item.node])


def sentence(folded: Folded) -> str:
    """A sentence about what happened."""
    text = _sentence(folded, folded.happening)
    return f"{text} ({folded.times} times)" if folded.times > 1 and not isinstance(folded.happening, events.Heal) else text


def _sentence(folded: Folded, item: Happening) -> str:
    who, many = nodes_text(folded.nodes), len(folded.nodes) > 1
    match item:
        case events.Start(recovering=True):
            return f"{who} started with its journal damaged after round {item.last:,}"
        case events.Start():
            return f"{who} started with {f'rounds up to {item.last:,}' if item.last else 'an empty journal'}"
        case events.PeerUp():
            return f"{who} {'are' if many else 'is'} {phrase(item)}"
        case events.Leader():
            of = f" with the votes of {list_text(item.votes)}" if item.votes else ""
            after = f" after {duration(item.took_us)}" if item.took_us is not None else ""
            return f"{who} leads term {item.term}{of}{after}"
        case events.Timeout():
            waited = duration(item.waited_us)
            return f"turn {item.turn} of round {item.round} stalled: nothing from node {item.writer} for {waited}"
        case events.Repair(changed=0):
            return f"{who} found the file correct up to byte {item.end:,}"
        case events.Repair():
            return f"{who} repaired {item.changed:,} bytes of the file, now correct up to byte {item.end:,}"
        case events.NoQuorum():
            return f"{who} has no majority and rejected {plural(item.waiting, 'waiting message')}"
        case events.Refused():
            return f"{who} {phrase(item)} ({item.count} so far)"
        case events.Fault() | events.Heal():
            return f"{who}: fault {phrase(item)}"
    return f"{who} {phrase(item, many=many)}"


def mood(item: Happening) -> str:
    """Whether it is `good` news, `bad` news or just an `event`."""
    if isinstance(item, events.Leader | events.PeerUp | events.Restored | events.Repaired | events.Heal):
        return "good"
    return "event" if item.is_minor or isinstance(item, _NEUTRAL) else "bad"
