"""Formats durations, times, counts and lists, and rewrites sentences for screen readers. Pure."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime, tzinfo

MANY = 6  # nodes that are named one by one
BARS = "▁▂▃▄▅▆▇█"


def duration(us: int | None) -> str:
    """Microseconds in three digits: `310µs`, `1.25ms`, `12.3ms`, `250ms`, `1.25s`."""
    if us is None:
        return "-"
    if us < 1000:
        return f"{us}µs"
    value, unit = (us / 1000, "ms") if us < 999_500 else (us / 1_000_000, "s")
    return f"{value:.{2 if value < 9.995 else 1 if value < 99.95 else 0}f}{unit}"


def round_duration(us: int) -> str:
    """One of `round_numbers` as a duration: `200ms`, `2s`."""
    return duration(us).replace(".00", "").replace(".0", "")


def clock(ts: float, zone: tzinfo | None = None) -> str:
    """The time of day of Unix seconds, with milliseconds; local where no zone is given."""
    return datetime.fromtimestamp(ts, zone).strftime("%H:%M:%S.%f")[:-3]


def count(number: int | None) -> str:
    """A number with thousands separators, or `-` for None."""
    return "-" if number is None else f"{number:,}"


def list_text(nodes: Iterable[int]) -> str:
    """`0, 1 and 2`; many nodes are abbreviated to ranges such as `3 to 8`."""
    ids = list(nodes)
    names = [str(node) for node in ids]
    if len(ids) > MANY:
        runs = [[node for _, node in run] for _, run in itertools.groupby(enumerate(ids), lambda item: item[1] - item[0])]
        names = [name for run in runs for name in ([f"{run[0]} to {run[-1]}"] if len(run) > 2 else map(str, run))]
    return names[0] if len(names) == 1 else f"{', '.join(names[:-1])} and {names[-1]}" if names else "none"


def nodes_text(nodes: Sequence[int]) -> str:
    """`node 1`, or `nodes 0, 1 and 3`."""
    return f"node{'s' if len(nodes) > 1 else ''} {list_text(nodes)}"


def damaged_part(part: str, start: int, end: int) -> str:
    """Describe the part of a node's data that a `damage` event or its status names."""
    if part == "checkpoint":
        return f"the checkpoint of round {start}"
    if part == "file":
        return f"bytes {start:,} to {end:,} of the file"
    if not start:
        return "the metadata of the journal"
    return f"rounds {start} to {end} of the journal"


def round_numbers() -> Iterator[int]:
    """1, 2, 5, 10, 20, 50 and so on."""
    return (step * 10**power for power in itertools.count() for step in (1, 2, 5))


def sparkline(values: Sequence[float]) -> str:
    """One bar per value, scaled to the greatest."""
    top = max(values, default=0.0)
    return "".join(BARS[round(value / top * (len(BARS) - 1)) if top > 0 else 0] for value in values)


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
_READ = (
    (re.compile(r" ?± ?"), " plus or minus "),
    (re.compile(r" ?(?:↔|<->) ?"), " and "),
    (re.compile(r" ?(?:→|->) ?"), " then "),
    (re.compile(r" ?…"), " and more"),
    (re.compile(r" #(\d)"), r" number \1"),
    (re.compile(r"\b(rounds|messages|megabytes?)/s\b"), r"\1 a second"),
    (re.compile(r" {2,}"), ", "),
)


def spelled_out(text: str) -> str:
    """Spell out units and symbols. Do not use it on quotations."""
    text = _AMOUNT.sub(_amount, text)
    for sign, words in _READ:
        text = sign.sub(words, text)
    return text


def _amount(match: re.Match[str]) -> str:
    return f"{match[1]} {_UNITS[match[2]]}{'' if match[1] == '1' else 's'}"
