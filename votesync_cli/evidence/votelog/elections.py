"""Finds the elections of a run in its vote logs, for the diagram, the page and the report. Does no I/O."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from votesync_cli.evidence.votelog.events import Election, Event, Leader


@dataclass(slots=True)
class TermElection:
    """The election for one term. There are no `wins` after a split vote, and several only if the cluster is faulty."""

    candidacies: list[Election] = field(default_factory=list)
    wins: list[Leader] = field(default_factory=list)

    @property
    def start(self) -> int:
        """The time of its first logged event."""
        return min(event.t for event in (*self.candidacies, *self.wins))

    def find_candidacy(self, node: int) -> Election | None:
        """Return the event with which a node became a candidate, or None if it did not."""
        return next((event for event in reversed(self.candidacies) if event.node == node), None)


def find_elections(events: Iterable[Event]) -> dict[int, TermElection]:
    """Return the election of each term that had a candidate or a leader. Pre-votes do not count."""
    elections: dict[int, TermElection] = {}
    for event in events:
        if isinstance(event, Election) and not event.pre:
            elections.setdefault(event.term, TermElection()).candidacies.append(event)
        elif isinstance(event, Leader):
            elections.setdefault(event.term, TermElection()).wins.append(event)
    return elections
