"""Finds and draws interesting moments: broken rules, elections, stalled turns, rejected ballots, slow rounds. Pure.

A moment is a few consecutive rounds; overlapping ones are merged. Only the most interesting ones are drawn.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import NamedTuple

from votesync_cli.insight.report.nodes import RoundStats
from votesync_cli.insight.timeline.diagram import DiagramScope, Timeline, Violation, draw_timeline
from votesync_cli.insight.timeline.svg import svg
from votesync_cli.insight.timing import replaced
from votesync_cli.votes.events import Election, Event, Leader
from votesync_cli.votes.log_index import VoteLogIndex
from votesync_cli.votes.rounds import RoundTrace
from votesync_cli.votes.text import duration
from votesync_cli.votes.wording import phrase

DRAWN = 10  # pictures at most
SLOWEST = 3  # rounds
WIDEST = 4  # rounds in one picture after merging
MOST_EVENTS = 1200  # in one legible picture
PICTURES = 1_000_000  # bytes of all pictures
KINDS = ("violation", "election", "replaced", "stall", "refusal", "slow")  # by priority


class Reason(NamedTuple):
    """Why a moment is interesting; `kind` is one of KINDS."""

    kind: str
    text: str


@dataclass(frozen=True, slots=True)
class Highlight:
    """The rounds `first` to `last` (None: the end of the run), and why they are interesting.

    `undrawn` says why there is no `svg`.
    """

    first: int
    last: int | None
    reasons: tuple[Reason, ...]
    start: int
    svg: str = ""
    undrawn: str = ""

    @property
    def rank(self) -> int:
        """Its priority; 0 is the highest."""
        return min(KINDS.index(reason.kind) for reason in self.reasons)

    @property
    def name(self) -> str:
        """`round 4`, `rounds 4 to 6`, `round 9 to the end`."""
        if self.last is None:
            return f"round {self.first} to the end"
        return f"round {self.first}" if self.first == self.last else f"rounds {self.first} to {self.last}"


def find_highlights(
    rounds: Sequence[RoundStats], events: Iterable[Event], failures: Iterable[tuple[int, Reason]], broken: Iterable[Violation]
) -> list[Highlight]:
    """Find the moments, in the order of time. `failures` has what `find_failures` found, with the numbers of the rounds."""
    ordered = sorted(rounds, key=attrgetter("start"))
    place = {round_.round: number for number, round_ in enumerate(ordered)}
    wanted = [*_elections(ordered, events)]
    wanted += [(place[of], place[of], reason) for of, reason in _reasons(ordered, failures, broken) if of in place]
    joined: list[tuple[int, int, list[Reason]]] = []
    for a, b, reason in sorted(wanted, key=lambda item: (item[0], item[1])):
        if joined and a <= joined[-1][1] and (b <= joined[-1][1] or b - joined[-1][0] < WIDEST):
            start, end, reasons = joined[-1]
            joined[-1] = (start, max(b, end), [*reasons, reason])
        else:
            joined.append((a, b, [reason]))
    return [_moment(ordered, a, b, reasons) for a, b, reasons in joined]


def _moment(rounds: Sequence[RoundStats], a: int, b: int, reasons: Iterable[Reason]) -> Highlight:
    unique = sorted(dict.fromkeys(reasons), key=lambda reason: KINDS.index(reason.kind))
    numbers = [round_.round for round_ in rounds[a : b + 1]]
    return Highlight(min(numbers), max(numbers) if b < len(rounds) else None, tuple(unique), rounds[a].start)


def _reasons(
    rounds: Sequence[RoundStats], failures: Iterable[tuple[int, Reason]], broken: Iterable[Violation]
) -> Iterator[tuple[int, Reason]]:
    for violation in broken:
        if violation.round is not None:
            yield violation.round, Reason("violation", f"verify: violation of {violation.rule}: {violation.text}")
    yield from failures
    slow = sorted((round_ for round_ in rounds if round_.state in ("written", "decided")), key=lambda round_: -round_.took)
    for rank, round_ in enumerate(slow[:SLOWEST] if len(slow) > 1 else slow):
        which = ("the slowest round", "the second slowest round", "the third slowest round")[rank]
        yield round_.round, Reason("slow", f"{which}: {duration(round_.took)} from proposal to end")


def find_failures(trace: RoundTrace) -> Iterator[Reason]:
    """Return what went wrong in a round: stalled turns, votes against it, and proposals that were replaced."""
    yield from (Reason("stall", phrase(stall)) for stall in trace.timeouts)
    anew = [grant for grant in trace.grants if grant.attempt]
    if anew and not trace.timeouts:
        text = f"node {anew[0].node} granted the permission again: {anew[0].reason or 'no reason given'}"
        yield Reason("stall", text)
    yield from (Reason("refusal", f"node {vote.node} voted no: {vote.reason}") for vote in trace.votes if not vote.ok)
    for proposal in replaced(trace):
        yield Reason("replaced", f"what node {proposal.leader} proposed in term {proposal.term} was not decided")


def _elections(rounds: Sequence[RoundStats], logged: Iterable[Event]) -> Iterator[tuple[int, int, Reason]]:
    """Each election except the first, with the indices of the rounds before and after it."""
    starts = [one.start for one in rounds]
    stood: dict[int, int] = {}  # term -> when somebody first stood for it
    first = True
    for event in logged:
        if isinstance(event, Election) and not event.pre:
            stood.setdefault(event.term, event.t)
        if not isinstance(event, Leader) or not rounds:
            continue
        if not first:
            before = max(0, bisect_right(starts, stood.get(event.term, event.t)) - 1)
            after = max(before, bisect_left(starts, event.t))
            while after < len(rounds) and rounds[after].took == 0:  # its end is not logged: include the next one
                after += 1
            yield before, after, Reason("election", f"node {event.node} was elected for term {event.term}")
        first = False


# --- pictures ---


def draw_highlights(highlights: Sequence[Highlight], votes: VoteLogIndex, broken: Iterable[Violation]) -> list[Highlight]:
    """Draw the most interesting ones."""
    out, room = dict(zip(highlights, highlights, strict=True)), PICTURES
    for place, moment in enumerate(sorted(highlights, key=lambda moment: (moment.rank, moment.start))):
        if place >= DRAWN:
            out[moment] = replace(moment, undrawn=f"only the {DRAWN} most interesting moments are drawn")
            continue
        picture = _window(moment, votes, broken)
        parts = svg(picture, f"Space-time diagram of {moment.name}", styled=False) if len(picture.marks) <= MOST_EVENTS else ()
        text = "".join(parts)
        if text and len(text) <= room:
            room -= len(text)
            out[moment] = replace(moment, svg=text)
        else:
            out[moment] = replace(moment, undrawn=f"{len(picture.marks):,} events are too many for a diagram here")
    return list(out.values())


def _window(moment: Highlight, votes: VoteLogIndex, broken: Iterable[Violation]) -> Timeline:
    """The diagram of a moment."""
    stop = votes.rounds.stop if moment.last is None else moment.last + 1
    picture = draw_timeline(votes.read_rounds(range(moment.first, stop)), DiagramScope(moment.first, moment.last))
    spells = {spell.round: spell for spell in picture.rounds}
    for violation in broken:
        if violation.round in spells:
            spell = spells[violation.round]
            picture.violations.append(violation._replace(start=spell.start, end=spell.end))
    return picture
