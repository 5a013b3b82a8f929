"""Decides what a part of the vote logs shows exactly as the whole logs would. Does no I/O.

A part is chosen by a guess at its time, and is used only for the rounds and the times that it covers. Three things outside of
it could matter:

- A fault that began earlier. Each ballot and vote says how many faults its node has, and the first one has to say 0.
- A node that is down or cut off. Every node has to log a ballot or a vote before and after the covered rounds.
- Another proposal with the same number. That is at most `MAX_LOST_ROUNDS` rounds away, so those at both ends do not count.
"""

import math
import sys
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from votesync_cli.evidence.votelog.clocks import measure_zero
from votesync_cli.evidence.votelog.events import Ballot, Event, Start, Vote
from votesync_cli.evidence.votelog.recording import clock_offset, find_clock_base, read_events
from votesync_cli.evidence.votelog.rounds import MAX_LOST_ROUNDS

MARGIN_ROUNDS = MAX_LOST_ROUNDS + 64  # to read on either side of the wanted rounds, since some nodes lag


@dataclass(frozen=True, slots=True)
class LogPart:
    """The `start` of each log and the lines of a period, which cover `rounds`, and the times from `start` to `end`.

    `proposed_count` is the number of those rounds that have a ballot.
    """

    lines: Sequence[str]
    rounds: range
    start: float
    end: float
    proposed_count: int

    def covers(self, round_number: int, times: Sequence[int]) -> bool:
        """Return whether the part has all about a round, and about these times on the axis of its recording."""
        return round_number in self.rounds and all(self.start <= t <= self.end for t in times)


def check_part(first_lines: Sequence[str], lines: Sequence[str], *, has_start: bool, has_end: bool) -> LogPart | None:
    """Return what `lines` cover, or None if that is not known.

    `first_lines` has the first event of each node's log. `has_start` and `has_end` tell whether nothing precedes or follows.
    """
    first_events = read_events(first_lines)
    starts = [line for line in first_lines if '"event":"start"' in line and line not in lines]  # a rotated log has none
    events = read_events(lines)
    steps = _list_steps(events)
    firsts = {step.node: step for step in reversed(steps)}.values()
    lasts = {step.node: step for step in steps}.values()
    if not steps or not _has_same_nodes(first_events, events, firsts):
        return None
    base = find_clock_base(first_events)
    if any(clock_offset(measure_zero(step.ts, step.mono), base) for step in (*firsts, *lasts)):
        return None  # only the starts in between relate the clocks of several boots or machines
    if not has_start and any(step.faults != 0 for step in firsts):
        return None
    rounds = range(
        0 if has_start else max(step.round for step in firsts) + MAX_LOST_ROUNDS,
        sys.maxsize if has_end else min(step.round for step in lasts) - MAX_LOST_ROUNDS,
    )
    return LogPart(
        lines=[*starts, *lines],
        rounds=rounds,
        start=-math.inf if has_start else max(step.t for step in firsts),
        end=math.inf if has_end else min(step.t for step in lasts),
        proposed_count=len({step.round for step in steps if isinstance(step, Ballot) and step.round in rounds}),
    )


def _list_steps(events: Sequence[Event]) -> list[Ballot | Vote]:
    """Return the events with which a node has added rounds to its journal."""
    return [event for event in events if isinstance(event, Ballot) or (isinstance(event, Vote) and event.ok)]


def _has_same_nodes(first_events: Sequence[Event], events: Sequence[Event], steps: Collection[Event]) -> bool:
    """Return whether the nodes with which the logs began are those of the `steps`, and the `events` have no restart."""
    if sorted(step.node for step in steps) != sorted(event.node for event in first_events):
        return False
    if any(isinstance(event, Start) and (event.joins or event.nodes != len(steps)) for event in first_events):
        return False
    # Which recorded command belongs to a restart depends on the other restarts.
    return not any(isinstance(event, Start) and event not in first_events for event in events)
