"""Formats durations, times, counts and lists, and rewrites sentences for screen readers. Does no I/O."""

import itertools
import re
from collections.abc import Iterator, Sequence
from datetime import datetime, tzinfo

from node_runtime.protocol.formatting import describe_damaged_part as describe_damaged_part
from node_runtime.protocol.formatting import format_duration as format_duration
from node_runtime.protocol.formatting import format_list as format_list
from node_runtime.protocol.formatting import format_nodes as format_nodes

PRE_CANDIDATE = "pre-candidate"  # the role of a node that only asks for pre-votes; JSON and logs say "candidate"
_NUMBERS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")
SPARKLINE_BARS = "▁▂▃▄▅▆▇█"


def format_round_duration(us: int) -> str:
    """Format a value of `one_two_five_series` as a duration without decimals: `200ms`, `2s`."""
    return format_duration(us).replace(".00", "").replace(".0", "")


def format_time_of_day(ts: float, zone: tzinfo | None = None) -> str:
    """Format Unix seconds as a time of day with milliseconds, in local time if no zone is given."""
    return datetime.fromtimestamp(ts, zone).strftime("%H:%M:%S.%f")[:-3]


def format_count(number: int | None) -> str:
    """Format a number with thousands separators, and None as `-`."""
    return "-" if number is None else f"{number:,}"


def format_range(noun: str, first: int, last: int) -> str:
    """Return `round 5` or `rounds 5 to 9`."""
    return f"{noun} {first}" if first == last else f"{noun}s {first} to {last}"


def shorten_text(text: str, length: int) -> str:
    """Return the first `length` characters of a text, and an ellipsis if it has more."""
    return text if len(text) <= length else f"{text[:length]}…"


def spell_number(number: int) -> str:
    """Return a small number as a word."""
    return _NUMBERS[number] if number < len(_NUMBERS) else str(number)


def describe_role(name: str | None, *, is_pre_candidate: bool) -> str:
    """Return the role in a node's status, as people see it."""
    if is_pre_candidate:
        return PRE_CANDIDATE
    return "unknown" if name is None else name


def one_two_five_series() -> Iterator[int]:
    """Yield 1, 2, 5, 10, 20, 50 and so on."""
    return (step * 10**power for power in itertools.count() for step in (1, 2, 5))


def sparkline(values: Sequence[float]) -> str:
    """Return one bar per value, scaled to the maximum."""
    maximum = max(values, default=0.0)
    if maximum <= 0:
        return SPARKLINE_BARS[0] * len(values)
    return "".join(SPARKLINE_BARS[round(value / maximum * (len(SPARKLINE_BARS) - 1))] for value in values)


# --- for screen readers (`--plain`) ---

_UNITS = {
    "µs": "microsecond",
    "us": "microsecond",
    "ms": "millisecond",
    "s": "second",
    "min": "minute",
    "kB": "kilobyte",
    "MB": "megabyte",
    "GB": "gigabyte",
}
_AMOUNT = re.compile(r"(?<![\w.,+:-])(\d[\d,]*(?:\.\d+)?) ?(µs|us|ms|s|min|[kMG]B)(?!\w|:\d)")
_SYMBOL_WORDS = (
    (re.compile(r" ?± ?"), " plus or minus "),
    (re.compile(r" ?(?:↔|<->) ?"), " and "),
    (re.compile(r" ?-> ?"), " to "),  # the direction of a link
    (re.compile(r" ?→ ?"), " then "),  # a sequence of nodes
    (re.compile(r" ?…"), " and more"),
    (re.compile(r" #(\d)"), r" number \1"),
    (re.compile(r"\b(rounds|messages|megabytes?)/s\b"), r"\1 a second"),
    (re.compile(r" {2,}"), ", "),
)


def spell_out_symbols(text: str) -> str:
    """Spell out units and symbols. Do not use it on quotations."""
    text = _AMOUNT.sub(_spell_out_amount, text)
    for pattern, words in _SYMBOL_WORDS:
        text = pattern.sub(words, text)
    return text


def _spell_out_amount(match: re.Match[str]) -> str:
    return f"{match[1]} {_UNITS[match[2]]}{'' if match[1] == '1' else 's'}"
