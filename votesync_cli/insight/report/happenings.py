"""What happened between the rounds, and when something was broken. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from votesync_cli.insight.timeline.diagram import STATES, Band
from votesync_cli.insight.timing import bursts
from votesync_cli.votes.events import Event, Fault, Happening, Heal, Vote
from votesync_cli.votes.recording import Deed
from votesync_cli.votes.text import nodes_text
from votesync_cli.votes.wording import faults_phrase, fold, mood, sentence

BREAKING = frozenset({"kill", "stop", "pause", "restart"})
TOGETHER = 500_000  # microseconds between logs of the same event


class EventRow(NamedTuple):
    """A row in the table of events."""

    t: int
    kind: str
    mood: str
    text: str


class FaultSpan(NamedTuple):
    """The time in which a fault was active or nodes were down."""

    start: int
    end: int
    kind: str
    nodes: tuple[int, ...]

    def text(self, nodes: int) -> str:
        """`node 3 down`, `cut at nodes 0 and 2`, `cut at all nodes`."""
        who = "all nodes" if len(self.nodes) == nodes > 2 else nodes_text(self.nodes)
        return f"{who} {self.kind}" if self.kind in STATES else f"{self.kind} at {who}"


def by_hand(deeds: Iterable[Deed], base: int | None) -> Iterator[EventRow]:
    """What people did to the nodes."""
    for deed in deeds:
        what = deed.what if deed.node is None else f"node {deed.node}"
        yield EventRow(deed.at(base), deed.verb, "bad" if deed.verb in BREAKING else "good", f"{what}, manually")


def event_rows(logged: Iterable[Event]) -> list[EventRow]:
    """All events worth telling. What several nodes log at about the same time is combined."""
    out: list[EventRow] = []
    for group in bursts(filter(_is_news, logged), TOGETHER):
        out += _faults([event for event in group if isinstance(event, Fault | Heal)])
        out += [
            EventRow(vote.t, "refusal", "bad", f"node {vote.node} voted no on round {vote.round}: {vote.reason}")
            for vote in group
            if isinstance(vote, Vote)
        ]
        for folded in fold(event for event in group if isinstance(event, Happening) and not isinstance(event, Fault | Heal)):
            one = folded.happening
            out.append(EventRow(one.t, one.kind, mood(one), sentence(folded)))
    return sorted(out, key=lambda news: news.t)


def _is_news(event: Event) -> bool:
    return not event.ok if isinstance(event, Vote) else isinstance(event, Happening) and not event.is_minor


def _faults(changes: Sequence[Fault | Heal]) -> Iterator[EventRow]:
    """Combine the same fault at several nodes."""
    same: dict[tuple[str, str], list[Fault | Heal]] = {}
    for event in changes:
        same.setdefault((event.kind, event.fault), []).append(event)
    for (kind, fault), alike in same.items():
        first, nodes = alike[0], sorted({event.node for event in alike})
        puts = [event for event in alike if isinstance(event, Fault) and event.node == first.node]
        what = faults_phrase(puts)[1] if puts else f"{fault} healed"
        yield EventRow(first.t, kind, mood(first), f"{nodes_text(nodes)}: {what}")


def stretches(bands: Iterable[Band], nodes: Sequence[int]) -> list[FaultSpan]:
    """Combine bands of one kind that begin and end at about the same time."""
    out: list[FaultSpan] = []
    for band in sorted(bands, key=lambda band: (band.kind, band.start)):
        one = FaultSpan(band.start, band.end, band.kind, (nodes[band.lane],))
        last = out[-1] if out else None
        if last is not None and last.kind == one.kind and _are_one(last, one):
            together = tuple(sorted({*last.nodes, *one.nodes}))
            out[-1] = FaultSpan(last.start, max(last.end, one.end), last.kind, together)
        else:
            out.append(one)
    return sorted(out)


def _are_one(one: FaultSpan, other: FaultSpan) -> bool:
    return abs(one.start - other.start) <= TOGETHER and abs(one.end - other.end) <= TOGETHER
