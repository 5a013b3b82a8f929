"""The moments of the page that come from single events: elections, and notes on rare events. Does no I/O.

Moments about faults and processes come from changes of the cluster's state: see `state_moments`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from msgspec import structs

from votesync_cli.analysis.elections import TermElection, find_elections
from votesync_cli.analysis.timeline.diagram import Arrow, Timeline
from votesync_cli.analysis.timing import group_bursts
from votesync_cli.votelog import events
from votesync_cli.votelog.events import ClusterEvent
from votesync_cli.votelog.text import format_nodes
from votesync_cli.votelog.wording import describe_group, group_similar_events

SAME_EVENT_US = 200_000  # the time within which several nodes log the same event

_ELECTION_EVENTS = events.Election | events.Voted | events.Leader | events.Follow
_ROUTINE_EVENTS = events.PeerUp | events.PeerDown | events.Refused | events.Dropped | events.Thinned | events.Timeout
_STATE_EVENTS = events.Start | events.Fault | events.Heal


class Moment(NamedTuple):
    """Something that the page shows between the rounds. `lanes` are those of the nodes that it is about."""

    t: int
    end: int
    kind: str
    lanes: tuple[int, ...]
    term: int
    text: str
    arrows: tuple[Arrow, ...] = ()


def find_moments(diagram: Timeline) -> list[Moment]:
    """Return the moments of the kinds `election` and `note`, in the order of time."""
    logged = [point.event for point in diagram.points if isinstance(point.event, ClusterEvent) and point.round is None]
    moments = [_describe_election(election, diagram) for election in find_elections(logged).values()]
    moments += _find_notes(logged, diagram)
    return sorted(moments, key=lambda moment: moment.t)


def _describe_election(election: TermElection, diagram: Timeline) -> Moment:
    """Return the moment of an election, with its requests, its votes and the first messages of its winner."""
    if election.wins:
        win = election.wins[0]
        nodes = [win.node]
        last_event_at = win.t
        text = describe_group(*group_similar_events([win]))
    else:
        nodes = [event.node for event in election.candidacies]
        last_event_at = election.candidacies[-1].t
        text = f"{format_nodes(sorted(nodes))} stood for term {election.term}, but nobody got a majority"
    # A node that is started much later follows this leader too, but that is not part of the election.
    deadline = last_event_at - diagram.origin + SAME_EVENT_US
    arrows = tuple(
        arrow for arrow in diagram.arrows if arrow.arrives <= deadline and _election_term(arrow, diagram) == election.term
    )
    start = election.start - diagram.origin
    end = max((arrow.arrives for arrow in arrows), default=start)
    return Moment(start, end, "election", diagram.lanes_of(nodes), election.term, text, arrows)


def _election_term(arrow: Arrow, diagram: Timeline) -> int | None:
    """Return the term of the election that an arrow belongs to, or None for all other arrows."""
    if arrow.kind in ("asks", "elects", "leads"):
        return diagram.points[arrow.effect].term
    return None


def _find_notes(logged: list[ClusterEvent], diagram: Timeline) -> Iterator[Moment]:
    """Yield a note for each other notable event. What several nodes logged at about the same time is one note."""
    ignored = _ELECTION_EVENTS | _ROUTINE_EVENTS | events.Stop
    notable = [event for event in logged if not isinstance(event, ignored) and not event.is_routine]
    for burst in group_bursts(notable, SAME_EVENT_US):
        term = burst[0].term  # only events of one term are folded, but terms differ across a partition
        end = burst[-1].t - diagram.origin
        for folded in group_similar_events(structs.replace(event, term=term) for event in burst):
            event = folded.event
            if not isinstance(event, _STATE_EVENTS):
                yield Moment(
                    event.t - diagram.origin, end, "note", diagram.lanes_of(folded.nodes), term, describe_group(folded)
                )
