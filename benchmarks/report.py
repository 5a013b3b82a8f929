"""`report`: the newest results into the pages of docs, between their markers, and the plots beside them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from benchmarks import plots, store, tables
from benchmarks.procs import ROOT, BenchmarkError
from benchmarks.store import say

DOCS = ROOT / "docs"
PLOTS = DOCS / "performance"
BOUNDS = ("catch-up", "steady", "many-sessions", "slow-disk", "start", "floods")
PAGES: Mapping[str, Sequence[str]] = {
    "PERFORMANCE.md": [name for name in tables.RENDERERS if name not in BOUNDS],
    "RELIABILITY.md": BOUNDS,
}


def report(names: Iterable[str] = tables.RENDERERS) -> None:
    """Fill in these parts of the pages, and draw their plots.

    Raises: BenchmarkError where a page has lost a marker.
    """
    for name in names:
        page = DOCS / next(title for title, parts in PAGES.items() if name in parts)
        text = part(name)
        result = store.load(name)
        try:
            if result is not None and plots.draw(name, result, PLOTS / f"{name}.svg"):
                text += f"\n\n![{name}]({PLOTS.name}/{name}.svg)"
        except ImportError:
            say("There are no plots: matplotlib is not installed (pip install '.[bench]').")
        page.write_text(placed(page.read_text("utf-8"), name, text), "utf-8")


def placed(page: str, name: str, text: str) -> str:
    """The page with `text` between the markers of `name`.

    Raises: BenchmarkError.
    """
    begin, end = f"<!-- begin {name} -->", f"<!-- end {name} -->"
    pattern = re.compile(re.escape(begin) + ".*?" + re.escape(end), re.DOTALL)
    if len(pattern.findall(page)) != 1:
        raise BenchmarkError(f"the page needs {begin} and {end} once")
    return pattern.sub(lambda _: f"{begin}\n\n{text}\n\n{end}", page)


def part(name: str) -> str:
    """The tables of a benchmark's newest result."""
    result = store.load(name)
    return f"_Not measured yet: `python -m benchmarks {name}`._" if result is None else tables.render(name, result)
