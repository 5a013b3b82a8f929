"""Finds `ENTER <time>` and `LEAVE <time>` in what nodes of the user's print, and decides which of these markers count.

A marker counts wherever it stands in its line, because threads that print at the same time share lines: `sent REPLYENTER`.
There are two exceptions, for longer words:

1. A longer word for ENTER that is not one of a pair has to be followed by a LEAVE most of the time. `TRYENTER`, which
   only announces an ENTER, is not.
2. A word may have a name, as `CS_ENTER` has. Of all nodes' words, a pair goes before a single word, and then a word without
   a name before one with a name. So `REQUEST_ENTER` counts neither beside ENTER and LEAVE, nor beside `CS_ENTER` and
   `CS_LEAVE`.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from decimal import Decimal
from itertools import pairwise, zip_longest
from typing import NamedTuple

# Java and Go print a float with an exponent, and leave out only zeros. C and C++ keep 6 or 7 digits, too few for a time.
_WITH_EXPONENT = r"\d[.,]\d{7,}[eE]\+?\d{1,3}"
_WITH_COMMA = r"\d{10},\d++(?![.,]\d)"
_TIME = rf"{_WITH_EXPONENT}|(?P<comma>{_WITH_COMMA})|\d{{10,19}}(?:\.\d+)?"
_COLOR = r"(?:\x1b\[[\d;]*m)*"  # Node.js colors a number if its container has a terminal
_MARKER = re.compile(rf"(?<![A-Z_-])(?:(?<![a-z])-++)?+([A-Z_-]*?)(ENTER|LEAVE):?[ \t]+{_COLOR}({_TIME})")
_NAME_END = re.compile(r"(_|(?<!-)-|^RE)$")  # REENTER is another spelling of RE-ENTER
_BARE_MARKER = re.compile(r"^\s*(ENTER|LEAVE)\b|(?<![A-Z])(ENTER|LEAVE)\b\D{0,40}\d")
_MILLISECOND = 1000
_SECOND = 1_000_000
_SECTIONS_FOR_PROOF = 20  # random numbers rise from ENTER to LEAVE in this many sections only once in a million runs
# The number of digits of a Unix time shows its unit.
_MICROSECONDS_PER_UNIT = {10: Decimal(_SECOND), 13: Decimal(_MILLISECOND), 16: Decimal(1), 19: Decimal("0.001")}


class Marker(NamedTuple):
    """An ENTER or a LEAVE in a `line`. Its `time`, and what the last digit of that is worth, are in microseconds."""

    time: int
    word: str
    node: int
    resolution: int
    prefix: str  # such as `CS_` in `CS_ENTER`, or `REPLY` in `sent REPLYENTER`
    line: str
    has_comma: bool = False  # a comma follows the whole seconds of the time

    @property
    def spelling(self) -> str:
        """The whole word."""
        return self.prefix + self.word


def has_marker_word(text: str) -> bool:
    """Return whether a text has ENTER or LEAVE in it. No other line has any effect on the sections."""
    return "ENTER" in text or "LEAVE" in text


def find_markers(node: int, text: str) -> Iterator[Marker]:
    """Yield the markers in one or more lines of a node, whether or not they count."""
    for line in filter(has_marker_word, text.split("\n")):
        for prefix, word, number, comma in _MARKER.findall(line):
            digits = format(Decimal(number.replace(",", ".")), "f")
            if parsed := parse_unix_time(digits):
                time, resolution = parsed
                yield Marker(time, word, node, resolution, prefix, line.strip(), bool(comma))


def has_decimal_commas(markers: Sequence[Marker], *, needs_proof: bool) -> bool:
    """Return whether the numbers after the commas run like a clock. `1797553545,5002` may also name a port or a message.

    A clock never goes back, and advances within a second. With `needs_proof`, the numbers have to advance in too many sections
    for chance, and to start over with a new second, which a counter does not.
    """
    with_comma = [marker for marker in markers if marker.has_comma]
    steps = [step for own in split_by_node(with_comma) for step in pairwise(own)]
    sections = [(first.time, second.time) for first, second in steps if (first.word, second.word) == ("ENTER", "LEAVE")]
    advances = sum(start < end and start // _SECOND == end // _SECOND for start, end in sections)
    starts_over = any(end % _SECOND < start % _SECOND for start, end in sections)
    goes_back = any(second.time < first.time for first, second in steps)
    if goes_back or all(marker.resolution > _MILLISECOND for marker in with_comma):
        return False
    return starts_over and advances >= _SECTIONS_FOR_PROOF if needs_proof else advances > 0


def cut_at_commas(markers: Sequence[Marker]) -> Sequence[Marker]:
    """Keep only the whole seconds of each time that has a comma after them."""
    return [
        marker._replace(time=marker.time - marker.time % _SECOND, resolution=_SECOND) if marker.has_comma else marker
        for marker in markers
    ]


def is_section_marker(line: str) -> bool:
    """Return whether a line has an ENTER or a LEAVE with its time."""
    return any(find_markers(0, line))


def is_marker_without_time(line: str) -> bool:
    """Return whether a line begins with ENTER or LEAVE, or has a number after such a word, but has no Unix time."""
    return _BARE_MARKER.search(line) is not None and not is_section_marker(line)


def parse_unix_time(number: str) -> tuple[int, int] | None:
    """Return a Unix time and what its last digit is worth, both in microseconds; None for any other text."""
    whole, _, decimals = number.partition(".")
    unit = _MICROSECONDS_PER_UNIT.get(len(whole))
    if unit is None or not (whole + decimals).isdecimal():
        return None
    return int(Decimal(number) * unit), max(1, int(unit.scaleb(-len(decimals))))


def split_by_node(markers: Iterable[Marker]) -> list[list[Marker]]:
    """Return the markers of each node."""
    by_node = defaultdict[int, list[Marker]](list)
    for marker in markers:
        by_node[marker.node].append(marker)
    return list(by_node.values())


def measure_precision(markers: Iterable[Marker], word: str) -> int:
    """Return the step of the times after a word, in microseconds. A single time may lack digits that are zero."""
    return min((marker.resolution for marker in markers if marker.word == word), default=1)


def measure_common_precision(markers: Sequence[Marker]) -> int:
    """Return the step in which the times after ENTER can be compared with those after LEAVE, in microseconds."""
    return max(measure_precision(markers, "ENTER"), measure_precision(markers, "LEAVE"))


def find_pair_names(markers: Sequence[Marker]) -> dict[str, str]:
    """Return the name of the pair, for each prefix that belongs to one. The name of the plain ENTER and LEAVE is empty."""
    spellings = {(marker.prefix, marker.word) for marker in markers}
    named = {(prefix if _is_name(prefix) else "", word) for prefix, word in spellings}
    pairs = {name for name, word in named if word == "ENTER" and (name, "LEAVE") in named}
    names = {}
    for prefix, _ in spellings:
        for name in sorted(pairs, key=len, reverse=True):
            # The name of `t1_ENTER` is only its separator, with which other names end too.
            follows_other_text = name not in ("_", "-") and prefix.endswith(name) and not _is_name(prefix.removesuffix(name))
            if prefix == name or follows_other_text:
                names[prefix] = name
    return names


def _is_name(prefix: str) -> bool:
    return _NAME_END.search(prefix) is not None


def select_by_name(markers: Sequence[Marker]) -> list[Marker]:
    """Return the markers that the second exception leaves. A node that has printed no LEAVE follows the other nodes."""
    finished_nodes = {marker.node for marker in markers if marker.word == "LEAVE"}
    finished = [marker for marker in markers if marker.node in finished_nodes]
    pair_names = find_pair_names(finished)
    ranks = {(each.word, each.prefix): (each.prefix not in pair_names, _is_name(each.prefix)) for each in finished}
    best = {word: rank for (word, _), rank in sorted(ranks.items(), key=lambda item: item[1], reverse=True)}
    rejected = {prefix + word for (word, prefix), rank in ranks.items() if rank != best[word]}
    return [marker for marker in markers if marker.spelling not in rejected]


def find_doubtful_words(markers: Sequence[Marker]) -> list[Marker]:
    """Return the longer words that stand in for one of two plain ones. `REQUEST_ENTER` before `LEAVE` looks like `CS_ENTER`."""
    plain_words = {marker.word for marker in markers if not marker.prefix}
    return [marker for marker in markers if plain_words and (marker.word not in plain_words or _is_name(marker.prefix))]


def find_words_out_of_turn(markers: Sequence[Marker]) -> Collection[str]:
    """Return the spellings of the first exception: the longer words for ENTER that mostly have no LEAVE next."""
    balance = Counter[str]()
    for own in split_by_node(markers):
        step = measure_common_precision(own)
        own.sort(key=lambda marker: marker.time // step)
        for marker, following in zip_longest(own, own[1:]):
            if marker.word == "ENTER":
                balance[marker.spelling] += -1 if following and following.word == "LEAVE" else 1
    pairs = {"", *find_pair_names(markers).values()}
    return {marker.spelling for marker in markers if marker.prefix not in pairs and balance[marker.spelling] > 0}
