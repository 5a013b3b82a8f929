"""The plots of the report, each for wide and for narrow pages, with a description. Pure.

Nothing depends on colour alone: lines have dashes and marks, areas are hatched, and both have a legend.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import accumulate, pairwise
from typing import NamedTuple, TypeVar

from votesync_cli.insight.numbers import Spread
from votesync_cli.insight.report.chart import DOT, LEFT, STAR, STROKE, TRIANGLE, Chart, Scale, durations, linear, rows
from votesync_cli.insight.report.happenings import FaultSpan
from votesync_cli.insight.report.model import RunReport
from votesync_cli.insight.report.nodes import Reign
from votesync_cli.insight.report.tables import at
from votesync_cli.insight.timeline.diagram import STATES
from votesync_cli.result import plural
from votesync_cli.votes.text import duration

WIDE, NARROW = 860, 380  # pixels
HIGH = 150  # pixels of the axes, unless they have rows
MOST_ROWS = 40
MOST_DESCRIBED = 12  # items in a description
SINCE, WAITED = "seconds since the start", "from the first attempt to the acknowledgement"
_Period = TypeVar("_Period", FaultSpan, Reign)


class Plot(NamedTuple):
    """A plot in two widths, with its description `alt`."""

    title: str
    alt: str
    wide: str
    narrow: str


def report_plots(model: RunReport) -> dict[str, Plot]:
    """Draw all plots that have data."""
    return {
        name: Plot(title, alt, *(draw(model, width).svg(title, alt) for width in (WIDE, NARROW)))
        for name, title, alt, draw in _wanted(model)
    }


def _wanted(model: RunReport) -> Iterator[tuple[str, str, str, Callable[[RunReport, int], Chart]]]:
    """The name, title and description of each plot, and the function that draws it with a width."""
    curves, votes = model.curves, model.votes
    if curves.rate:
        yield "rate", "Messages per second", _rate_text(model), _rate
    for name, title, what, series in (
        ("wait", "Client latency", "client latency", curves.waits),
        ("took", "Rounds, from proposal to written", "duration of rounds", curves.took),
    ):
        if spreads := [one for one in series if one is not None]:
            low, high = duration(min(one.p50 for one in spreads)), duration(max(one.p99 for one in spreads))
            alt = f"The {what} over time: the lowest median is {low}, the highest 99th percentile {high}."
            yield name, title, alt, partial(_quantiles, series=series)
    those = f" (nodes 0 to {votes.nodes[MOST_ROWS - 1].node})" if len(votes.nodes) > MOST_ROWS else ""
    if votes.nodes and (votes.reigns or model.stretches):
        yield "lanes", f"Leaders and faults{those}", _trouble_text(model), _lanes
    if model.classes:
        yield "classes", "Distribution of client latency", _classes_text(model), _classes
    if votes.nodes and votes.rounds:
        tallies = [
            f"node {n.node}: {n.yes} yes, {n.late} late, {sum(n.no.values())} no, {n.silent} silent" for n in votes.nodes
        ]
        yield "votes", f"Votes of each node{those}", "; ".join(tallies[:MOST_DESCRIBED]) + ".", _votes
    if waits := _waits(model):
        those = f" (the {MOST_ROWS} that waited longest)" if len(waits) > MOST_ROWS else ""
        ends = min(waits, key=lambda one: one[1].p99), max(waits, key=lambda one: one[1].p99)
        alt = f"99% of the messages wait at most {' to '.join(f'{duration(w.p99)} (client {name})' for name, w in ends)}."
        yield "clients", f"Latency by client{those}", alt, _clients


def _waits(model: RunReport) -> list[tuple[str, Spread]]:
    return [(client.session, client.wait) for client in model.clients or () if client.wait is not None]


# --- in words ---


def _rate_text(model: RunReport) -> str:
    peak = max(model.curves.rate)
    when = at(model.curves.cut.begin(model.curves.rate.index(peak)))
    mean = f"{model.rate:,.0f} per second on average, " if model.rate else ""
    return f"{mean}at most {peak:,.0f} at {when}; {model.curves.rate_of}. {_trouble_text(model)}"


def _trouble_text(model: RunReport) -> str:
    """Elections and faults in words."""
    elected = [f"node {reign.node} for term {reign.term} at {at(reign.start)}" for reign in model.votes.reigns]
    many = len(model.votes.nodes)
    broken = [f"{stretch.text(many)} from {at(stretch.start)} to {at(stretch.end)}" for stretch in model.stretches]
    led = f"Elected: {_some(elected)}." if elected else "No leader was elected."
    return f"{led} Faults: {_some(broken)}." if broken else f"{led} No faults, and no node was down."


def _some(phrases: Sequence[str]) -> str:
    more = f", and {len(phrases) - MOST_DESCRIBED} more" if len(phrases) > MOST_DESCRIBED else ""
    return "; ".join(phrases[:MOST_DESCRIBED]) + more


def _classes_text(model: RunReport) -> str:
    most, wait = max(model.classes, key=lambda bucket: bucket.many), model.wait
    tail = f" 50% wait at most {duration(wait.p50)}, 99% at most {duration(wait.p99)}." if wait is not None else ""
    return f"Most messages wait {duration(most.least)} to {duration(most.below)}.{tail}"


# --- over time ---


def _time(model: RunReport, width: int) -> Scale:
    cut = model.curves.cut
    return linear(cut.begin(cut.parts), width // 80, 1_000_000)


def _visible(model: RunReport, spells: Iterable[_Period]) -> list[_Period]:
    """Those that lie on the time axis, at least in part."""
    cut = model.curves.cut
    return [one for one in spells if one.end >= cut.start and one.start <= cut.begin(cut.parts)]


def _look(stretch: FaultSpan) -> str:
    return "down" if stretch.kind in STATES else "fault"


def _over_time(model: RunReport, width: int, y: Scale, *, legend: int = 0) -> Chart:
    """A time axis with shaded faults and marked elections, and perhaps with room for a legend."""
    chart = Chart(width, HIGH, _time(model, width), y, SINCE, above=2 + legend)
    notes: list[tuple[float, str, str]] = []
    for stretch in _visible(model, model.stretches):
        text = stretch.text(len(model.votes.nodes))
        chart.bar(_look(stretch), stretch.start, stretch.end, text)
        notes.append((stretch.start, text if width == WIDE else stretch.kind, _look(stretch)))
    elected = [reign for reign in _visible(model, model.votes.reigns) if reign.start >= 0]
    for reign in elected:
        chart.rule("elected", reign.start)
        notes.append((reign.start, f"term {reign.term}", "elected"))
    chart.marks("elected", [(reign.start, y.high) for reign in elected], STAR)
    chart.notes(sorted(notes))
    return chart


def _read(model: RunReport, chart: Chart, values: Iterable[str]) -> None:
    """Show the value of each part of the curves to those who point at it."""
    cut = model.curves.cut
    for part, value in enumerate(values):
        if value:
            chart.bar("value", cut.begin(part), cut.begin(part + 1), f"{at(cut.begin(part), cut.width)}: {value}")


def _rate(model: RunReport, width: int) -> Chart:
    cut, rate = model.curves.cut, model.curves.rate
    chart = _over_time(model, width, linear(max(rate) * 1080, 5, 1000))  # in thousandths, for slow runs
    chart.steps("rate", [cut.begin(part) for part in range(cut.parts + 1)], [one * 1000 for one in rate])
    _read(model, chart, (f"{one:,.4g} per second" for one in rate))
    return chart


def _quantiles(model: RunReport, width: int, series: Sequence[Spread | None]) -> Chart:
    """The median and the 99th percentile, with gaps where there is no data."""
    cut = model.curves.cut
    chart = _over_time(model, width, durations((us for one in series if one for us in (one.p50, one.p99)), 8), legend=1)
    for name, mark in (("p50", DOT), ("p99", TRIANGLE)):
        middles = (cut.begin(part) + cut.width / 2 for part in range(cut.parts))
        chart.line(name, [one and (x, getattr(one, name)) for x, one in zip(middles, series, strict=True)], mark)
    chart.legend(("p50", "p50", DOT), ("p99", "p99", TRIANGLE))
    _read(model, chart, (f"p50 {duration(one.p50)}, p99 {duration(one.p99)}" if one else "" for one in series))
    return chart


# --- rows and bars ---


def by_row(names: Sequence[str], width: int, x: Scale, about: str, left: int = LEFT) -> Chart:
    """A chart with a row for each name, and with a legend."""
    return Chart(width, (25 if len(names) <= 12 else 16) * len(names), x, rows(names), about, above=1, left=left)


def _lanes(model: RunReport, width: int) -> Chart:
    lane = {node.node: place for place, node in enumerate(model.votes.nodes[:MOST_ROWS])}
    chart = by_row([f"node {node}" for node in lane], width, _time(model, width), SINCE)
    for stretch in _visible(model, model.stretches):
        for node in stretch.nodes:
            if node in lane:
                chart.bar(_look(stretch), stretch.start, stretch.end, stretch.text(len(model.votes.nodes)), lane[node], 0.8)
    reigns = [reign for reign in _visible(model, model.votes.reigns) if reign.node in lane]
    for reign in reigns:
        chart.bar("leads", reign.start, reign.end, f"node {reign.node} leads term {reign.term}", lane[reign.node], 0.4)
    chart.marks("elected", [(reign.start, lane[reign.node]) for reign in reigns if reign.start >= 0], STAR)
    chart.legend(("leads", "leads", ""), ("elected", "elected", STAR), ("fault", "fault", ""), ("down or paused", "down", ""))
    return chart


def _classes(model: RunReport, width: int) -> Chart:
    buckets, wait = model.classes, model.wait
    edges = [buckets[0].least, *(bucket.below for bucket in buckets)]
    many = [bucket.many for bucket in buckets]
    chart = Chart(width, HIGH, durations(edges, width // 50), linear(max(many) * 1.08, 5), WAITED, above=2)
    chart.steps("rate", edges, many)
    marked = [(wait.p50, "p50"), (wait.p99, "p99")] if wait is not None else []
    for us, name in marked:
        chart.rule(name, us)
    chart.notes((us, f"{name} {duration(us)}", name) for us, name in marked)
    for bucket in buckets:
        tip = f"{duration(bucket.least)} – {duration(bucket.below)}: {plural(bucket.many, 'message')}"
        chart.bar("value", bucket.least, bucket.below, tip)
    return chart


def _votes(model: RunReport, width: int) -> Chart:
    shown = model.votes.nodes[:MOST_ROWS]
    kinds = ("yes", "late", "no", "silent")
    ends = [[0, *accumulate((node.yes, node.late, sum(node.no.values()), node.silent))] for node in shown]
    x = linear(max(end[-1] for end in ends), width // 80)
    chart = by_row([f"node {node.node}" for node in shown], width, x, "ballots")
    for row, those in enumerate(ends):
        for kind, (start, end) in zip(kinds, pairwise(those), strict=True):
            if end > start:
                chart.bar(kind, start, end, f"{end - start:,} {kind}", row)
    chart.legend(*((kind, kind, "") for kind in kinds))
    return chart


def _clients(model: RunReport, width: int) -> Chart:
    sessions = _waits(model)
    shown = sorted(sessions, key=lambda one: -one[1].p99)[:MOST_ROWS] if len(sessions) > MOST_ROWS else sessions
    return waits([(_name(session), wait) for session, wait in shown], width)


def waits(shown: Sequence[tuple[str, Spread]], width: int, left: int = LEFT) -> Chart:
    """A row for each name, with the median, the 99th percentile and the maximum of its waits."""
    x = durations((us for _, wait in shown for us in (wait.p50, wait.most)), (width - left) // 44)
    chart = by_row([name for name, _ in shown], width, x, WAITED, left)
    for row, (_, wait) in enumerate(shown):
        chart.bar("between", wait.p50, wait.most, "", row, high=0)
    key = (("p50", "p50", DOT), ("p99", "p99", TRIANGLE), ("greatest", "most", STROKE))
    for _, name, mark in key:
        chart.marks(name, [(getattr(wait, name), row) for row, (_, wait) in enumerate(shown)], mark)
    for row, (_, wait) in enumerate(shown):
        tip = f"p50 {duration(wait.p50)}, p99 {duration(wait.p99)}, at most {duration(wait.most)}"
        chart.bar("value", x.low, x.high, tip, row, high=1)
    chart.legend(*key)
    return chart


def _name(session: str) -> str:
    text = f"client {session}" if session.isdecimal() else session
    return text if len(text) <= 10 else f"…{text[-7:]}"
