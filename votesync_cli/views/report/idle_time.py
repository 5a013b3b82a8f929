"""Finds the long idle times of a run, which its plots shorten. Does no I/O. Times are in microseconds."""

from collections.abc import Iterable, Sequence

from votesync_cli.views.stats import TimeGrid, make_time_grid

Period = tuple[int, int]

MAX_GAPS = 20
MIN_GAP = 10_000_000
MIN_GAP_SHARE = 0.2  # of the time that is shown in full
MARGIN = 500_000  # stays at each end of a gap


def find_gaps(start: int, end: int, active: Iterable[Period]) -> list[Period]:
    """Return the times between the `active` periods that are long beside all that remains, in order."""
    idle = []
    reached = start
    for since, until in sorted([*active, (end, end)]):
        if since <= end and since - reached >= MIN_GAP:
            idle.append((reached + MARGIN, since - MARGIN))
        reached = max(reached, until)
    gaps = sorted(idle, key=_measure, reverse=True)[:MAX_GAPS]
    while gaps and _measure(gaps[-1]) < MIN_GAP_SHARE * (end - start - sum(map(_measure, gaps))):
        gaps.pop()
    return sorted(gaps)


def make_grids(start: int, end: int, gaps: Sequence[Period], limit: int) -> list[TimeGrid]:
    """Return a grid for each time between the gaps. Together they have about `limit` intervals, all of the same width."""
    width = make_time_grid(start, end - sum(map(_measure, gaps)), limit).width
    grids = []
    for since, until in gaps:
        grid = TimeGrid(start, width, (since - start) // width + 1)
        if until - grid.end >= width:  # its last interval reaches into the gap, and a shorter rest would save no room
            grids.append(grid)
            start = until
    return [*grids, TimeGrid(start, width, (end - start) // width + 1)]


def _measure(period: Period) -> int:
    return period[1] - period[0]
