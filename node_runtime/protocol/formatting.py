"""Formats counts, durations and lists of nodes, for the sentences of nodes and of the command line."""

from collections.abc import Iterable, Sequence

MAX_LISTED_NODES = 6  # longer lists are abbreviated to ranges


def plural(count: int, noun: str) -> str:
    """Return a count with its noun: `1 block`, `12,000 blocks`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def format_duration(us: int | None) -> str:
    """Format microseconds with three digits: `310µs`, `1.25ms`, `12.3ms`, `250ms`, `1.25s`."""
    if us is None:
        return "-"
    if us < 1000:
        return f"{us}µs"
    if us < 999_500:
        return f"{_three_digits(us / 1000)}ms"
    return f"{_three_digits(us / 1_000_000)}s"


def _three_digits(value: float) -> str:
    if value < 9.995:
        return f"{value:.2f}"
    if value < 99.95:
        return f"{value:.1f}"
    return f"{value:.0f}"


def format_list(nodes: Iterable[int]) -> str:
    """Format node ids as `0, 1 and 2`. A long list is abbreviated to ranges such as `3 to 8`."""
    ids = list(nodes)
    if not ids:
        return "none"
    return join_with_and(_abbreviate_ranges(ids) if len(ids) > MAX_LISTED_NODES else ids)


def join_with_and(items: Iterable[object]) -> str:
    """Join one or more items as `a, b and c`."""
    *others, last = map(str, items)
    return f"{', '.join(others)} and {last}" if others else last


def _abbreviate_ranges(ids: Sequence[int]) -> list[str]:
    """Return the ids as strings, with three or more consecutive ones joined as `3 to 8`."""
    runs: list[list[int]] = []
    for node in ids:
        if runs and node == runs[-1][-1] + 1:
            runs[-1].append(node)
        else:
            runs.append([node])
    names = []
    for run in runs:
        if len(run) > 2:
            names.append(f"{run[0]} to {run[-1]}")
        else:
            names.extend(map(str, run))
    return names


def format_nodes(nodes: Sequence[int]) -> str:
    """Format node ids as `node 1` or `nodes 0, 1 and 3`."""
    return f"node{'s' if len(nodes) > 1 else ''} {format_list(nodes)}"


def describe_damaged_part(part: str, start: int, end: int) -> str:
    """Describe the part of a node's data that a `damage` event or its status names."""
    if part == "checkpoint":
        return f"the checkpoint of round {start}"
    if part == "file":
        return f"bytes {start:,} to {end:,} of the file"
    if not start:
        return "the metadata of the journal"
    return f"rounds {start} to {end} of the journal"
