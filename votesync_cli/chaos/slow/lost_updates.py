"""The rule for a file that the nodes rewrite. Does no I/O.

A node that uses the file's content must not overwrite a write of another node that it has not read. The calls alone do not
prove a mistake there: the node may only have displayed the file, or have got the value with a token. So the content decides.

- If each node always writes the number that it has *read*, changed by a fixed amount, an update is lost.
- If each node always writes the numbers that it *replaces*, changed by a fixed amount, no update is lost.
- Otherwise, a doubt remains.
"""

import functools
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from votesync_cli.chaos.slow.accesses import Done, Program, Update

SQLITE_HEADER = b"SQLite format 3\0"
_NUMBER = re.compile(rb"-?[0-9]+(?:\.[0-9]+)?")
_WORD = re.compile(rb"[A-Za-z\x80-\xff]+")
_DECIMALS = 6  # that are compared, since a sum of floats is not exact
_CONFIRMATIONS = 3  # of a fixed amount, by further values
_PROVING_NUMBERS = 16  # at the file's beginning; among many more, some would show a fixed amount by chance

Place = tuple[str, int]  # what `_read_values` tells apart
Source = Callable[[Update], Done | None]
_SIZE: Place = ("size", 0)
_ITEMS: Place = ("items", 0)


class Loss(NamedTuple):
    """An update that has overwritten an unread write. `total` is how many did so. It is a doubt unless it `is_proven`."""

    update: Update
    total: int
    is_proven: bool


def judge_updates(updates: Sequence[Update], readers: Collection[Program]) -> Loss | None:
    """Return the last update that has lost another one, or may have. The `readers` have read the file at any time.

    A program that never reads the file, and replaces one whole content with another, loses no update of it.
    """
    suspects = [each for each in updates if each.unread and (each.write.program in readers or not each.is_whole)]
    if not suspects or any(each.write.file_text.startswith(SQLITE_HEADER) for each in updates):
        return None
    for place in _SIZE, _ITEMS, *(("number", index) for index in range(_PROVING_NUMBERS)):
        if lost := _list_lost_updates(updates, place):
            return Loss(lost[-1], len(suspects), is_proven=True)
    if _does_each_write_continue(updates):
        return None
    example = next((each for each in reversed(suspects) if each.write.file_size), suspects[-1])
    return Loss(example, len(suspects), is_proven=False)


def _list_lost_updates(updates: Sequence[Update], place: Place) -> list[Update]:
    """Return the updates whose number at a place was computed from an outdated read.

    It may also come from what the file really had, or from the node's own previous write, as its count of turns does.
    """
    computed = [each for each in updates if _subtract(each.write, each.read, place) is not None]
    from_read, from_replaced, from_own = (
        _find_amounts(computed, source, place)
        for source in (lambda each: each.read, lambda each: each.replaced, lambda each: each.own_previous)
    )
    if from_read is None or from_replaced is not None or from_own is not None:
        return []
    confirmations = _count_confirmations(computed, place)
    if sum(confirmations.values()) < _CONFIRMATIONS:
        return []
    # A node that only reads its own last number back shows nothing.
    dependent = {each.write.node for each in computed if _subtract(each.read, each.own_previous, place)}
    outdated = [each for each in computed if each.unread and _subtract(each.unread, each.read, place)]
    return [each for each in outdated if each.write.node in dependent and confirmations[each.write.node]]


def _does_each_write_continue(updates: Sequence[Update]) -> bool:
    """Return whether all that changes in the file goes on from the content that it replaces, or only names the writer."""
    last = updates[-1]
    if len(_read_values(last.write)) < len(_read_values(last.replaced)):  # the test may have ended within this turn
        updates = updates[:-1]
    if not any(each.unread for each in updates) or any(each.write.file_size > len(each.write.file_text) for each in updates):
        return False
    if not all(_keeps_signs(each.write, each.unread) for each in updates if each.unread):
        return False
    written: defaultdict[tuple[Place, str], set[float | bytes]] = defaultdict(set)
    for update in updates:
        for place, value in _read_values(update.write).items():
            written[place, update.write.node].add(value)
    changing = {place for (place, _), values in written.items() if len(values) > 1} - {_SIZE}
    return bool(changing) and all(_does_number_continue(updates, place) for place in changing)


def _keeps_signs(write: Done, earlier: Done) -> bool:
    """Return whether a write has kept, in their order, all characters of an earlier content that are in no word or number."""
    new, old = (b"".join(_WORD.sub(b"", _NUMBER.sub(b"", call.file_text)).split()) for call in (write, earlier))
    rest = iter(new)
    return all(sign in rest for sign in old)


def _does_number_continue(updates: Sequence[Update], place: Place) -> bool:
    """Return whether each node has always changed the number that it replaced by its own amount."""
    compared = [each for each in updates if _subtract(each.write, each.replaced, place) is not None]
    amounts = _find_amounts(compared, lambda each: each.replaced, place)
    confirmations = _count_confirmations(compared, place)
    if not amounts or 0 in amounts or sum(confirmations.values()) < _CONFIRMATIONS:
        return False
    if any(each.unread and not confirmations[each.write.node] for each in compared):
        return False
    # In a fixed order of turns, outdated numbers give fixed amounts too. So what a node last saw must not explain its writes.
    if _find_amounts(updates, lambda each: each.read or each.own_previous, place) is None:
        return True
    # If that was always its own write, the nodes may count on their own copies. But then the number would go up and down.
    has_read_number = any(place in _read_values(each.read) for each in updates)
    return not has_read_number and len({amount > 0 for amount in amounts}) == 1


def _find_amounts(updates: Sequence[Update], get_source: Source, place: Place) -> list[float] | None:
    """Return the amount by which each node has changed the number of the source, or None if that of some node varies."""
    amounts: dict[str, float] = {}
    for update in updates:
        amount = _subtract(update.write, get_source(update), place)
        if amount is not None and amounts.setdefault(update.write.node, amount) != amount:
            return None
    return list(amounts.values())


def _count_confirmations(updates: Sequence[Update], place: Place) -> dict[str, int]:
    """Return how many different numbers each node has written at a place, beyond the one that any amount would explain."""
    numbers: defaultdict[str, set[float | bytes]] = defaultdict(set)
    for update in updates:
        numbers[update.write.node].add(_read_values(update.write)[place])
    return {node: len(values) - 1 for node, values in numbers.items()}


def _subtract(first: Done | None, second: Done | None, place: Place) -> float | None:
    """Return the difference between the numbers that the file had at a place after two calls, if it had one after both."""
    minuend, subtrahend = (_read_values(call).get(place) for call in (first, second))
    return round(minuend - subtrahend, _DECIMALS) if isinstance(minuend, float) and isinstance(subtrahend, float) else None


@functools.lru_cache(maxsize=1024)
def _read_values(call: Done | None) -> Mapping[Place, float | bytes]:
    """Return the numbers and the words of the file after a call. Their count and the size show how a list grows."""
    if call is None or not call.file_size:
        return {}
    values: dict[Place, float | bytes] = {("word", index): word for index, word in enumerate(_WORD.findall(call.file_text))}
    values |= {("number", index): float(text) for index, text in enumerate(_NUMBER.findall(call.file_text))}
    return values | {_ITEMS: float(len(values)), _SIZE: float(call.file_size)}
