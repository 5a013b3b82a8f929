"""Tracks which nodes may vote on which round, so that a count such as "4 of 5" stays true when the members change. No I/O."""

from collections.abc import Iterable

from votesync_cli.evidence.votelog.events import Leader, Members, Start
from votesync_cli.evidence.votelog.rounds import RoundView, StreamItem


class VoterHistory:
    """The lists of voters, each under the first round that it applies to. A list is None if it is not known."""

    def __init__(self) -> None:
        self._stated: dict[int, tuple[int, ...]] = {}  # reported by a running node
        self._logged: dict[int, tuple[int, ...] | None] = {}
        self._undecided: Members | None = None

    def add(self, first_round: int, voters: Iterable[int]) -> None:
        """Record what a running node says: `voters` vote from `first_round` on."""
        self._stated[first_round] = tuple(sorted(voters))

    def observe(self, item: StreamItem) -> None:
        """Learn from the next item of the vote stream."""
        change = self._undecided
        if isinstance(item, Start) and item.last == 0 and not item.joins and not item.recovering:
            self._logged.setdefault(0, tuple(item.members))
        elif isinstance(item, Members):
            self._logged[item.round] = tuple(sorted(item.voters))
            self._undecided = item
        elif change is None:
            return
        elif isinstance(item, RoundView) and item.round >= change.round and item.quorum_us is not None:
            self._undecided = None
        elif isinstance(item, Leader) and item.term > change.term:  # the new leader may not have the change in its log
            self._logged[change.round] = None
            self._undecided = None

    def voters_of(self, round_number: int) -> tuple[int, ...] | None:
        """Return the nodes that may vote on a round, or None if the logs that were read do not say."""
        lists = {**self._logged, **self._stated}
        earlier = [first_round for first_round in lists if first_round <= round_number]
        return lists[max(earlier)] if earlier else None
