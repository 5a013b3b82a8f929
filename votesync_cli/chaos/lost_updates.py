"""Decides whether nodes that overwrite an unread write have lost an update. Does no I/O.

The calls alone cannot show that: a node that only displays the file before it writes a status makes the same ones as a node
that reads a balance before it takes the lock. So the numbers in the file have to show that a write was computed from the read.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Sequence

from votesync_cli.chaos.accesses import Done, Update

_NUMBER = re.compile(rb"-?[0-9]+(?:\.[0-9]+)?")
_DECIMALS = 6  # that are compared, since a sum of floats is not exact


def find_lost_update(updates: Sequence[Update]) -> Update | None:
    """Return the last update that was computed from an outdated read, if the numbers show that.

    A number that a node writes may come from what it has read, from what the file really had (as when a token carries the
    value), or from its own previous write (as its count of turns does). Only the first of these must explain it.
    """
    for place in range(max((len(_list_numbers(update.write)) for update in updates), default=0)):
        if (
            _follows_from(lambda update: update.read, updates, place)
            and not _follows_from(lambda update: update.latest, updates, place)
            and not _follows_from(lambda update: update.own_previous, updates, place)
        ):
            dependent = {update.write.node for update in updates if _continues_another_node(update, place)}
            outdated = [update for update in updates if _subtract(update.latest, update.read, place)]
            if lost := [update for update in outdated if update.write.node in dependent]:
                return lost[-1]
    return None


def _continues_another_node(update: Update, place: int) -> bool:
    """Return whether a node has read and written other numbers than its last one. Reading back a fixed value shows nothing."""
    return all(_subtract(access, update.own_previous, place) for access in (update.read, update.write))


def _follows_from(get_source: Callable[[Update], Done | None], updates: Sequence[Update], place: int) -> bool:
    """Return whether each node has always written the number of the source, changed by the same amount."""
    amounts: defaultdict[str, set[float]] = defaultdict(set)
    for update in updates:
        amount = _subtract(update.write, get_source(update), place)
        if amount is not None and _subtract(update.write, update.read, place) is not None:
            amounts[update.write.node].add(amount)
    return all(len(each) == 1 for each in amounts.values())


def _subtract(first: Done | None, second: Done | None, place: int) -> float | None:
    """Return the difference between the numbers that two calls have at a place, or None if one of them has none."""
    first_numbers = _list_numbers(first)
    second_numbers = _list_numbers(second)
    if place >= min(len(first_numbers), len(second_numbers)):
        return None
    return round(first_numbers[place] - second_numbers[place], _DECIMALS)


def _list_numbers(access: Done | None) -> list[float]:
    """Return the file's size after a call, which is all that changes in a growing list, and the numbers at its beginning."""
    if access is None or not access.file_size:
        return []
    return [access.file_size, *map(float, _NUMBER.findall(access.file_text))]
