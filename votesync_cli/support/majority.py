"""The command line's arithmetic of majorities. Half of the voters is no majority, and a learner does not count.

The checker has its own arithmetic, so that a mistake here changes no verdict. So has the node, whose source students edit.
"""

from collections.abc import Collection, Iterable


def count_majority(voter_count: int) -> int:
    """Return the size of the smallest majority."""
    return voter_count // 2 + 1


def count_minority(voter_count: int) -> int:
    """Return how many voters may fail, so that the others are still a majority."""
    return voter_count - count_majority(voter_count)


def is_majority(count: int, voter_count: int) -> bool:
    """Return whether `count` of the voters are a majority."""
    return count >= count_majority(voter_count)


def includes_majority(nodes: Iterable[int], voters: Collection[int]) -> bool:
    """Return whether a majority of the voters is among these nodes."""
    return is_majority(len(set(nodes).intersection(voters)), len(voters))
