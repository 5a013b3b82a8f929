"""Compares what a run has added to the file with the number of `--messages`. Does no I/O.

That is messages, or the lines that were appended to a file of the user's own, or the turns at one that is rewritten.
"""

from typing import NamedTuple

from votesync_cli.result import plural
from votesync_cli.verify.finding import Code, Findings, on_messages
from votesync_cli.verify.result.run_facts import RunFacts

_COUNT_TURNS = "Only a slow test that starts the nodes counts all turns at a file that may be rewritten."


class Count(NamedTuple):
    """What a run has added, as a `number` and in `words`. Unless it `is_exact`, too small a number proves nothing."""

    number: int
    words: str
    is_exact: bool = True
    has_known_unit: bool = True  # otherwise it counts the lines of a file that may be rewritten


def count_added(facts: RunFacts) -> Count:
    """Return the number that `--messages` is compared with."""
    file = facts.file
    turns = facts.turns
    added = max(0, file.most_messages - facts.earlier_count)
    unit = "line" if file.unread_lines else "message"
    words = plural(added, f"new {unit}") if facts.earlier_count else file.content
    if not file.has_own_format:
        return Count(added, words, is_exact=bool(added) or not facts.state.lacks_clients)
    if turns.seen and (turns.is_rewritten or file.is_binary or added <= 1 < turns.seen):
        return Count(turns.seen, f"the file in {plural(turns.seen, 'turn')}", turns.is_complete)
    is_appended = bool(turns.seen or facts.is_appended) and not file.is_binary
    return Count(added, words, is_appended, is_appended)


def has_all_messages(facts: RunFacts) -> bool:
    """Return whether the user has said how many messages there are, and the run has added at least that many."""
    count = count_added(facts)
    expected = facts.expected_messages
    return bool(expected) and (count.number == expected or (count.number > expected and count.has_known_unit))


def describe_shortfall(facts: RunFacts) -> str:
    """Return a clause with both numbers if the run has certainly added fewer than expected; otherwise ""."""
    count = count_added(facts)
    return _compare(count, facts) if count.is_exact and count.number < facts.expected_messages else ""


def check_count(facts: RunFacts, *, has_ended: bool) -> Findings:
    """Yield how the count differs from the number of `--messages`. It may be lower until the writing `has_ended`."""
    count = count_added(facts)
    if facts.expected_messages in (0, count.number):
        return
    text = _compare(count, facts)
    if has_all_messages(facts):
        if not (facts.chaos and facts.chaos.controls_clients):  # which has started them again
            yield on_messages(Code.EXTRA_MESSAGES, text)
    elif not (count.is_exact or facts.file.has_own_format):  # nothing was added, and the run `lacks_clients`
        yield on_messages(Code.EMPTY_FILE, f"{text}, but no client is known to have run")
    elif not count.is_exact:
        doubt = "they may have had more turns" if count.number < facts.expected_messages else "a turn may write several lines"
        yield on_messages(Code.NO_EVIDENCE, f"{text}, but {doubt}", advice=_COUNT_TURNS)
    elif has_ended:
        yield on_messages(Code.MISSING_MESSAGES, text)
    else:
        yield on_messages(Code.STILL_RUNNING, text)


def _compare(count: Count, facts: RunFacts) -> str:
    return f"the nodes wrote {count.words}, and {facts.expected_messages:,} were expected"
