"""The rows of the report's table of events. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from votesync_cli.evidence.votelog.events import ClusterEvent, Event, Vote
from votesync_cli.evidence.votelog.recording import ManualAction
from votesync_cli.evidence.votelog.wording import (
    merge_reports,
)

DISRUPTIVE_COMMANDS = frozenset({"kill", "stop", "pause", "restart"})


class EventRow(NamedTuple):
    """A row in the table of events."""

    t: int
    kind: str
    severity: str
    text: str


def manual_action_rows(actions: Iterable[ManualAction], base: int | None) -> Iterator[EventRow]:
    """Yield a row for each manual action, such as `votesync kill`."""
    for action in actions:
        what = action.target if action.node is None else f"node {action.node}"
        yield EventRow(
            action.time_on_axis(base),
            action.command,
            "bad" if action.command in DISRUPTIVE_COMMANDS else "good",
            f"{what}, {'by chaos' if action.is_by_chaos else 'manually'}",
        )


def event_rows(logged: Sequence[Event]) -> Iterator[EventRow]:
    """Yield a row for each vote against a round, and for each line that `tail` prints between the rounds."""
    for vote in logged:
        if isinstance(vote, Vote) and not vote.ok:
            yield EventRow(vote.t, "refusal", "bad", f"node {vote.node} voted no on round {vote.round}: {vote.reason}")
    for line in merge_reports(event for event in logged if isinstance(event, ClusterEvent) and not event.is_routine):
        yield EventRow(line.event.t, line.event.kind, line.event.severity, line.text)
