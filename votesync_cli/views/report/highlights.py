"""Finds and draws the highlights of a run: violations, elections, stalled turns, rejected ballots, slow rounds. Does no I/O.

A highlight is a few consecutive rounds; overlapping ones are merged. Only the most interesting ones are drawn.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import NamedTuple

from votesync_cli.evidence.votelog.elections import find_elections
from votesync_cli.evidence.votelog.events import ClusterEvent, Event, Follow, Refused, Voted
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.rounds import RoundTrace
from votesync_cli.evidence.votelog.text import format_duration, format_range
from votesync_cli.evidence.votelog.timing import list_replaced_proposals, proposed_at
from votesync_cli.evidence.votelog.vote_stats import RoundStats
from votesync_cli.evidence.votelog.wording import describe_event
from votesync_cli.views.timeline.diagram import DiagramScope, Timeline, Violation, draw_timeline
from votesync_cli.views.timeline.svg import render_svg

MAX_DRAWN = 10
SLOWEST_ROUNDS = 3  # the number of slowest rounds that are highlights
MAX_MERGED_ROUNDS = 4  # rounds in one diagram after merging
MAX_DIAGRAM_EVENTS = 1200  # a diagram with more is not legible
DIAGRAM_WIDTH = 910  # pixels; that of the page, so that no part of a diagram is scrolled out of sight
MAX_DIAGRAM_BYTES = 1_000_000  # of all diagrams together
REASON_KINDS = ("violation", "election", "replaced", "stall", "refusal", "slow")  # by priority


class Reason(NamedTuple):
    """Why some rounds are a highlight. `kind` is one of `REASON_KINDS`, and `t` is when it happened."""

    kind: str
    text: str
    t: int
    is_slowest: bool = False


@dataclass(frozen=True, slots=True)
class Highlight:
    """The rounds `first` to `last` (None: the end of the run), and why they are interesting.

    `undrawn` says why there is no `svg`. `elections` has the times at which its elections began and were won.
    """

    first: int
    last: int | None
    reasons: tuple[Reason, ...]
    start: int
    svg: str = ""
    undrawn: str = ""
    elections: tuple[int, ...] = ()

    def shift(self, us: int) -> Highlight:
        """Return a copy whose times are later by this much."""
        reasons = tuple(reason._replace(t=reason.t + us) for reason in self.reasons)
        return replace(self, reasons=reasons, start=self.start + us, elections=tuple(t + us for t in self.elections))

    @property
    def headlines(self) -> list[Reason]:
        """The reasons that its heading names: the most important one, and every election."""
        return [self.reasons[0], *(reason for reason in self.reasons[1:] if reason.kind == "election")]

    @property
    def rank(self) -> int:
        """Its priority; 0 is the highest."""
        return min(REASON_KINDS.index(reason.kind) for reason in self.reasons)

    @property
    def name(self) -> str:
        """A name such as `round 4`, `rounds 4 to 6` or `round 9 to the end`."""
        if self.last is None:
            return f"round {self.first} to the end"
        return format_range("round", self.first, self.last)


@dataclass(slots=True)
class _RoundRange:
    """A highlight that is being built. `first` and `last` are indices into the rounds, which are sorted by start."""

    first: int
    last: int
    reasons: list[Reason]
    elections: tuple[int, ...] = ()

    def can_absorb(self, other: _RoundRange) -> bool:
        """Return whether a later range overlaps this one, and would not make it too wide."""
        if other.first > self.last:
            return False
        return other.last <= self.last or other.last - self.first < MAX_MERGED_ROUNDS


def find_highlights(
    rounds: Sequence[RoundStats],
    events: Iterable[Event],
    failures: Iterable[tuple[int, Reason]],
    violations: Iterable[Violation],
) -> list[Highlight]:
    """Return the highlights in the order of time. `failures` has what `find_failures` found, with the round numbers."""
    ordered = sorted(rounds, key=attrgetter("start"))
    indices = {round_.round: index for index, round_ in enumerate(ordered)}
    ranges = list(_find_election_ranges(ordered, events))
    for number, reason in _list_reasons(ordered, failures, violations):
        if number in indices:
            ranges.append(_RoundRange(indices[number], indices[number], [reason]))
    merged: list[_RoundRange] = []
    for current in sorted(ranges, key=lambda item: (item.first, item.last)):
        if merged and merged[-1].can_absorb(current):
            merged[-1].last = max(merged[-1].last, current.last)
            merged[-1].reasons += current.reasons
            merged[-1].elections += current.elections
        else:
            merged.append(current)
    return [_make_highlight(ordered, round_range) for round_range in merged]


def _make_highlight(rounds: Sequence[RoundStats], round_range: _RoundRange) -> Highlight:
    reasons = sorted(dict.fromkeys(round_range.reasons), key=lambda reason: (REASON_KINDS.index(reason.kind), reason.t))
    numbers = [round_.round for round_ in rounds[round_range.first : round_range.last + 1]]
    last = max(numbers) if round_range.last < len(rounds) else None
    return Highlight(min(numbers), last, tuple(reasons), rounds[round_range.first].start, elections=round_range.elections)


def _list_reasons(
    rounds: Sequence[RoundStats], failures: Iterable[tuple[int, Reason]], violations: Iterable[Violation]
) -> Iterator[tuple[int, Reason]]:
    """Yield each reason that concerns a single round, with the number of that round."""
    starts = {round_.round: round_.start for round_ in rounds}
    for violation in violations:
        if violation.round in starts:
            text = f"verify: violation of {violation.rule}: {violation.text}"
            yield violation.round, Reason("violation", text, starts[violation.round])
    yield from failures
    finished = [round_ for round_ in rounds if round_.has_known_end]
    finished.sort(key=lambda round_: -round_.duration_us)
    for rank, round_ in enumerate(finished[:SLOWEST_ROUNDS]):
        which = ("the slowest round", "the second slowest round", "the third slowest round")[rank]
        text = f"{which}: {format_duration(round_.duration_us)} from proposal to end"
        yield round_.round, Reason("slow", text, round_.start, is_slowest=rank == 0)


def find_failures(trace: RoundTrace) -> Iterator[Reason]:
    """Yield what went wrong in a round: stalled turns, votes against it, and proposals that were replaced."""
    for stall in trace.timeouts:
        yield Reason("stall", describe_event(stall), stall.t)
    regrant = next((grant for grant in trace.grants if grant.attempt), None)
    if regrant is not None and not trace.timeouts:
        text = f"node {regrant.node} granted the permission again: {regrant.reason or 'no reason given'}"
        yield Reason("stall", text, regrant.t)
    for vote in trace.votes:
        if not vote.ok:
            yield Reason("refusal", f"node {vote.node} voted no: {vote.reason}", vote.t)
    for proposal in list_replaced_proposals(trace):
        proposer = "the leader" if proposal.leader is None else f"node {proposal.leader}"
        text = f"what {proposer} proposed in term {proposal.term} was not decided"
        yield Reason("replaced", text, proposed_at(proposal) or proposal.first_event.t)


def _find_election_ranges(rounds: Sequence[RoundStats], events: Iterable[Event]) -> Iterator[_RoundRange]:
    """Yield the rounds before and after each election that was won, except the first."""
    if not rounds:
        return
    starts = [round_.start for round_ in rounds]
    elections = find_elections(events)
    wins = sorted((win for election in elections.values() for win in election.wins), key=attrgetter("t"))
    for win in wins[1:]:
        before = max(0, bisect_right(starts, elections[win.term].start) - 1)
        after = max(before, bisect_left(starts, win.t))
        while after < len(rounds) and rounds[after].duration_us == 0:  # its end is not logged: include the next one
            after += 1
        reason = Reason("election", f"node {win.node} was elected for term {win.term}", win.t)
        yield _RoundRange(before, after, [reason], (elections[win.term].start, win.t))


# --- diagrams ---


def draw_highlights(highlights: Sequence[Highlight], votes: VoteLogIndex, violations: Iterable[Violation]) -> list[Highlight]:
    """Return the highlights, the most interesting ones with a diagram and the others with the reason why they have none."""
    results = {highlight: highlight for highlight in highlights}
    bytes_left = MAX_DIAGRAM_BYTES
    for position, highlight in enumerate(sorted(highlights, key=_rank_for_drawing)):
        if position >= MAX_DRAWN:
            results[highlight] = replace(highlight, undrawn=f"only the {MAX_DRAWN} most interesting moments are drawn")
            continue
        diagram = _draw_highlight(highlight, votes, violations)
        text = ""
        if len(diagram.points) <= MAX_DIAGRAM_EVENTS:
            text = "".join(
                render_svg(diagram, f"Space-time diagram of {highlight.name}", styled=False, max_width=DIAGRAM_WIDTH)
            )
        if text and len(text) <= bytes_left:
            bytes_left -= len(text)
            results[highlight] = replace(highlight, svg=text)
        else:
            results[highlight] = replace(highlight, undrawn=f"{len(diagram.points):,} events are too many for a diagram here")
    return list(results.values())


def _rank_for_drawing(highlight: Highlight) -> tuple[bool, int, int]:
    """Return a key that puts the slowest round right after the violations. Many elections would leave it no diagram."""
    is_essential = any(reason.kind == "violation" or reason.is_slowest for reason in highlight.reasons)
    return not is_essential, highlight.rank, highlight.start


def _is_detail(event: Event | None) -> bool:
    """Return whether a diagram leaves an event out: refused input, and what is routine and needed by no arrow.

    A long outage has hundreds of both, such as one for each pre-vote.
    """
    if isinstance(event, Refused):
        return True
    return isinstance(event, ClusterEvent) and event.is_routine and not isinstance(event, Voted | Follow)


def _draw_highlight(highlight: Highlight, votes: VoteLogIndex, violations: Iterable[Violation]) -> Timeline:
    stop = votes.rounds.stop if highlight.last is None else highlight.last + 1
    recording = votes.read_rounds(range(highlight.first, stop))
    diagram = draw_timeline(recording, DiagramScope(highlight.first, highlight.last, moments=highlight.elections))
    diagram.points = [point for point in diagram.points if not _is_detail(point.event)]
    spans = {span.round: span for span in diagram.rounds}
    for violation in violations:
        if violation.round in spans:
            span = spans[violation.round]
            diagram.violations.append(violation._replace(start=span.start, end=span.end))
    return diagram
