"""Majorities. They are always majorities of the configured voters, never of those that are connected (invariant 18)."""

from collections.abc import Iterable


def majority(nodes: int) -> int:
    """Return the size of a majority of `nodes` voters, as it elects a leader. `reached_by_majority` decides rounds."""
    return nodes // 2 + 1


def reached_by_majority(positions: Iterable[int]) -> int:
    """Return the highest position that a majority has reached, given one position for each voter.

    Given the match indexes, this is the highest round that is stored on a majority.
    """
    ordered = sorted(positions)
    return ordered[(len(ordered) - 1) // 2]


class VoteTally:
    """The votes of one election. They are a set of voters, so duplicates and unknown nodes do not count (invariant 4)."""

    def __init__(self, voters: Iterable[int]) -> None:
        self._voters = frozenset(voters)
        self.granted: set[int] = set()

    def add(self, voter: int) -> None:
        """Count a granted vote."""
        if voter in self._voters:
            self.granted.add(voter)

    @property
    def won(self) -> bool:
        """True if a majority has granted its vote."""
        return len(self.granted) >= majority(len(self._voters))
