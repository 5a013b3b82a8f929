"""What happened between the rounds, as a few moments that no viewer should miss: elections, faults, lost nodes. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec import structs

from votesync_cli.insight.timeline.diagram import Arrow, Band, Timeline, noticed_bands
from votesync_cli.insight.timing import bursts
from votesync_cli.votes import events
from votesync_cli.votes.events import Event, Happening
from votesync_cli.votes.faults import FaultRule
from votesync_cli.votes.text import nodes_text
from votesync_cli.votes.wording import Folded, fold, sentence

TOGETHER = 200_000  # microseconds within which several nodes log one and the same thing

_OF_ELECTIONS = events.Election | events.Voted | events.Leader | events.Follow
_ROUTINE = events.PeerUp | events.PeerDown | events.Refused | events.Dropped | events.Thinned | events.Timeout


class Moment(NamedTuple):
    """Something that happened. `kind` is election, down, up, paused, resumed, fault, heal or note; `nodes` are lanes."""

    t: int
    end: int
    kind: str
    nodes: tuple[int, ...]
    term: int
    text: str
    arrows: tuple[Arrow, ...] = ()


def find_moments(picture: Timeline) -> list[Moment]:
    """The moments of a picture, by time."""
    happened = [mark.event for mark in picture.marks if isinstance(mark.event, Happening) and mark.round is None]
    unsorted = [*_elections(picture), *_states(noticed_bands(picture)), *_others(happened, picture)]
    return sorted(unsorted, key=lambda moment: moment.t)


def _elections(picture: Timeline) -> Iterator[Moment]:
    """One moment a term: who stood, who voted for whom, who won."""
    terms: dict[int, list[Event]] = {}
    for mark in picture.marks:
        if isinstance(mark.event, _OF_ELECTIONS) and not (isinstance(mark.event, events.Election) and mark.event.pre):
            terms.setdefault(mark.event.term, []).append(mark.event)
    for term, of_term in terms.items():
        stood = [event for event in of_term if isinstance(event, events.Election)]
        won = next((event for event in of_term if isinstance(event, events.Leader)), None)
        if won is None and not stood:
            continue  # a follower that came back later
        first = min([*stood, *([won] if won else [])], key=lambda event: event.t)
        lanes = picture.lanes_of(event.node for event in ([won] if won is not None else stood))
        last = (won or stood[-1]).t - picture.zero + TOGETHER  # a node that is started later follows this leader, too
        arrows = tuple(arrow for arrow in picture.arrows if arrow.arrives <= last and _term_of(arrow, picture) == term)
        losers = nodes_text(sorted(event.node for event in stood))
        text = sentence(*fold([won])) if won else f"{losers} stood for term {term}, but nobody got a majority"
        ends = [arrow.arrives for arrow in arrows] or [first.t - picture.zero]
        yield Moment(first.t - picture.zero, max(ends), "election", lanes, term, text, arrows)


def _term_of(arrow: Arrow, picture: Timeline) -> int | None:
    """The term of the election that an arrow belongs to; None for all other arrows."""
    return picture.marks[arrow.effect].term if arrow.kind in ("asks", "elects", "leads") else None


def _states(bands: Iterable[Band]) -> Iterator[Moment]:
    """Nodes that went down or were paused, and came back."""
    for band in bands:
        name, lanes = f"node {band.lane}", (band.lane,)
        if band.kind == "down":
            yield Moment(band.start, band.start, "down", lanes, 0, f"{name} is down")
        elif band.kind == "paused":
            yield Moment(band.start, band.start, "paused", lanes, 0, f"{name} is frozen: it runs, but does nothing")
            if not band.is_open:
                yield Moment(band.end, band.end, "resumed", lanes, 0, f"{name} resumes, unaware of the pause")


def _others(happened: Sequence[Happening], picture: Timeline) -> Iterator[Moment]:
    """All else; what several nodes logged at about the same time is one moment."""
    notable = [
        event for event in happened if not isinstance(event, _OF_ELECTIONS | _ROUTINE | events.Stop) and not event.is_minor
    ]
    for together in bursts(notable, TOGETHER):
        for folded in fold(structs.replace(event, term=together[0].term) for event in together):  # terms differ in a split
            event = folded.happening
            kind = {"start": "up", "fault": "fault", "heal": "heal"}.get(event.kind, "note")
            t, end = event.t - picture.zero, together[-1].t - picture.zero
            yield Moment(t, end, kind, picture.lanes_of(folded.nodes), event.term, _caption(folded))


def _caption(folded: Folded) -> str:
    """The faults that the page offers, in words for a class; everything else as `tail` has it."""
    match folded.happening:
        case events.Fault(detail=FaultRule(kind="partition", groups=groups)):
            return f"the network is split: {' | '.join(map(nodes_text, groups))}"
        case events.Fault(detail=FaultRule(kind="cut" | "delay") as rule) if rule.sources and rule.targets:
            between = f"from {nodes_text(rule.sources)} to {nodes_text(rule.targets)}"
            between = f"between {nodes_text(rule.sources)}" if rule.sources == rule.targets else between
            return f"messages {between} {'are lost' if rule.kind == 'cut' else f'take {rule.amount_text} longer'}"
        case events.Fault(detail=FaultRule(kind="skew") as rule):
            return f"the clock of {nodes_text(folded.nodes)} is off by {rule.amount_text}"
        case events.Heal(fault=fault):
            return f"the {fault} at {nodes_text(folded.nodes)} is healed"
    return sentence(folded)
