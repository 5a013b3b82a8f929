"""`report`: puts the newest results into their pages, between markers, and draws the plots."""

import os
import re
import statistics
from collections.abc import Mapping, Sequence
from pathlib import Path

from benchmarks import plots, store, tables
from benchmarks.procs import ROOT, BenchmarkError
from benchmarks.store import say

HEADLINE_PARTS = ("jetstream",)
LINKED_RESULTS = ("start", "send", "top", "live")  # the page gives their conclusion and a link, but no table
SHOWN_PARTS = tuple(name for name in tables.RENDERERS if name not in LINKED_RESULTS)
PAGES: Mapping[Path, Sequence[str]] = {
    ROOT / "docs/reference/performance.md": HEADLINE_PARTS,
    ROOT / "benchmarks/README.md": ["run", *(name for name in SHOWN_PARTS if name not in HEADLINE_PARTS)],
}


def report() -> None:
    """Fill in all parts of the pages.

    Raises: BenchmarkError if a page has lost a marker.
    """
    for page, names in PAGES.items():
        content = page.read_text("utf-8")
        for name in names:
            text = part(name)
            plot = _plot_path(name)
            if plot.exists():
                text += f"\n\n![{name}]({os.path.relpath(plot, page.parent)})"
            content = placed(content, name, text)
        page.write_text(content, "utf-8")


def draw_plot(name: str) -> None:
    """Draw the newest result of a benchmark, if it has a plot."""
    result = store.load(name)
    try:
        if result is not None:
            plots.draw(name, result, _plot_path(name))
    except ImportError:
        say("There are no plots: matplotlib is not installed (pip install '.[bench]').")


def _plot_path(name: str) -> Path:
    return store.RESULTS / f"{name}.svg"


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
    """Return one part of a page: the commit and the machine of the run, or a result. One from another run names its own."""
    if name == "run":
        return f"The figures are from one run of {_find_usual_setup()}."
    benchmark = tables.FURTHER_PARTS.get(name, name)
    result = store.load(benchmark)
    if result is None:
        return f"_Not measured yet: `python -m benchmarks {benchmark}`._"
    setup = tables.describe_setup(result)
    text = tables.RENDERERS[name](result)
    return text if setup == _find_usual_setup() else f"_From another run, of {setup}._\n\n{text}"


def _find_usual_setup() -> str:
    """Return the commit and the machine that most of the stored results have."""
    results = filter(None, map(store.load, tables.RENDERERS))
    return statistics.mode(map(tables.describe_setup, results))
