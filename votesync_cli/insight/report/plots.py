"""The plots of the report, each for wide and for narrow pages, with a description. Pure.

Nothing depends on color alone: lines have dashes and markers, areas are hatched, and both have a legend.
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

WIDE = 860  # pixels
NARROW = 380
HIGH = 150  # of the axes, unless they have rows
MOST_ROWS = 40
MOST_DESCRIBED = 12  # items in a description
SINCE = "seconds since the start"
WAITED = "from the first attempt to the acknowledgement"
_Period = TypeVar("_Period", FaultSpan, Reign)


class Plot(NamedTuple):
    """A plot in two widths, with its description `alt`."""

    title: str
    alt: str
    wide: str
    narrow: str


class _PlotSpec(NamedTuple):
    """A plot that is yet to be drawn. `draw` takes the report and a width."""

    name: str
    title: str
    alt: str
    draw: Callable[[RunReport, int], Chart]


def report_plots(model: RunReport) -> dict[str, Plot]:
    """Draw all plots that have data."""
    plots = {}
    for spec in _list_plots(model):
        wide = spec.draw(model, WIDE).svg(spec.title, spec.alt)
        narrow = spec.draw(model, NARROW).svg(spec.title, spec.alt)
        plots[spec.name] = Plot(spec.title, spec.alt, wide, narrow)
    return plots


def _list_plots(model: RunReport) -> Iterator[_PlotSpec]:
    curves = model.curves
    votes = model.votes
    if curves.rate:
        yield _PlotSpec("rate", "Messages per second", _describe_rate(model), _draw_rate)
    if any(curves.waits):
        alt = _describe_quantiles("client latency", curves.waits)
        yield _PlotSpec("wait", "Client latency", alt, partial(_draw_quantiles, series=curves.waits))
    if any(curves.took):
        alt = _describe_quantiles("duration of rounds", curves.took)
        yield _PlotSpec("took", "Rounds, from proposal to written", alt, partial(_draw_quantiles, series=curves.took))
    shown_nodes = ""
    if len(votes.nodes) > MOST_ROWS:
        shown_nodes = f" (nodes 0 to {votes.nodes[MOST_ROWS - 1].node})"
    if votes.nodes and (votes.reigns or model.stretches):
        yield _PlotSpec("lanes", f"Leaders and faults{shown_nodes}", _describe_leaders_and_faults(model), _draw_lanes)
    if model.classes:
        yield _PlotSpec("classes", "Distribution of client latency", _describe_histogram(model), _draw_histogram)
    if votes.nodes and votes.rounds:
        yield _PlotSpec("votes", f"Votes of each node{shown_nodes}", _describe_votes(model), _draw_votes)
    if client_waits := _list_client_waits(model):
        title = "Latency by client"
        if len(client_waits) > MOST_ROWS:
            title += f" (the {MOST_ROWS} that waited longest)"
        yield _PlotSpec("clients", title, _describe_client_waits(client_waits), _draw_clients)


def _list_client_waits(model: RunReport) -> list[tuple[str, Spread]]:
    return [(client.session, client.wait) for client in model.clients or () if client.wait is not None]


# --- text alternatives ---


def _describe_rate(model: RunReport) -> str:
    peak = max(model.curves.rate)
    when = at(model.curves.cut.begin(model.curves.rate.index(peak)))
    mean = f"{model.rate:,.0f} per second on average, " if model.rate else ""
    return f"{mean}at most {peak:,.0f} at {when}; {model.curves.rate_of}. {_describe_leaders_and_faults(model)}"


def _describe_quantiles(subject: str, series: Sequence[Spread | None]) -> str:
    known = [values for values in series if values is not None]
    lowest = duration(min(values.p50 for values in known))
    highest = duration(max(values.p99 for values in known))
    return f"The {subject} over time: the lowest median is {lowest}, the highest 99th percentile {highest}."


def _describe_leaders_and_faults(model: RunReport) -> str:
    elected = [f"node {period.node} for term {period.term} at {at(period.start)}" for period in model.votes.reigns]
    node_count = len(model.votes.nodes)
    faults = [f"{span.text(node_count)} from {at(span.start)} to {at(span.end)}" for span in model.stretches]
    leaders = f"Elected: {_join_limited(elected)}." if elected else "No leader was elected."
    if not faults:
        return f"{leaders} No faults, and no node was down."
    return f"{leaders} Faults: {_join_limited(faults)}."


def _join_limited(phrases: Sequence[str]) -> str:
    text = "; ".join(phrases[:MOST_DESCRIBED])
    if len(phrases) > MOST_DESCRIBED:
        text += f", and {len(phrases) - MOST_DESCRIBED} more"
    return text


def _describe_histogram(model: RunReport) -> str:
    fullest = max(model.classes, key=lambda bucket: bucket.many)
    text = f"Most messages wait {duration(fullest.least)} to {duration(fullest.below)}."
    if model.wait is not None:
        text += f" 50% wait at most {duration(model.wait.p50)}, 99% at most {duration(model.wait.p99)}."
    return text


def _describe_votes(model: RunReport) -> str:
    tallies = [
        f"node {node.node}: {node.yes} yes, {node.late} late, {node.no.total()} no, {node.silent} silent"
        for node in model.votes.nodes[:MOST_DESCRIBED]
    ]
    return "; ".join(tallies) + "."


def _describe_client_waits(client_waits: Sequence[tuple[str, Spread]]) -> str:
    fastest = min(client_waits, key=lambda pair: pair[1].p99)
    slowest = max(client_waits, key=lambda pair: pair[1].p99)
    limits = " to ".join(f"{duration(wait.p99)} (client {session})" for session, wait in (fastest, slowest))
    return f"99% of the messages wait at most {limits}."


# --- over time ---


def _time_scale(model: RunReport, width: int) -> Scale:
    grid = model.curves.cut
    return linear(grid.begin(grid.parts), width // 80, 1_000_000)


def _select_visible(model: RunReport, periods: Iterable[_Period]) -> list[_Period]:
    """Return the periods that lie on the time axis, at least in part."""
    grid = model.curves.cut
    return [period for period in periods if period.end >= grid.start and period.start <= grid.begin(grid.parts)]


def _css_class(span: FaultSpan) -> str:
    return "down" if span.kind in STATES else "fault"


def _make_time_chart(model: RunReport, width: int, y: Scale, *, legend_rows: int = 0) -> Chart:
    """Return a chart over time, with shaded faults and a line for each election."""
    chart = Chart(width, HIGH, _time_scale(model, width), y, SINCE, above=2 + legend_rows)
    notes: list[tuple[float, str, str]] = []
    for span in _select_visible(model, model.stretches):
        text = span.text(len(model.votes.nodes))
        chart.bar(_css_class(span), span.start, span.end, text)
        notes.append((span.start, text if width == WIDE else span.kind, _css_class(span)))
    elected = [period for period in _select_visible(model, model.votes.reigns) if period.start >= 0]
    for period in elected:
        chart.rule("elected", period.start)
        notes.append((period.start, f"term {period.term}", "elected"))
    chart.marks("elected", [(period.start, y.high) for period in elected], STAR)
    chart.notes(sorted(notes))
    return chart


def _add_tooltips(model: RunReport, chart: Chart, texts: Iterable[str]) -> None:
    """Add a tooltip to each interval of the time axis that has a text."""
    grid = model.curves.cut
    for index, text in enumerate(texts):
        if text:
            start = grid.begin(index)
            chart.bar("value", start, start + grid.width, f"{at(start, grid.width)}: {text}")


def _draw_rate(model: RunReport, width: int) -> Chart:
    grid = model.curves.cut
    rates = model.curves.rate
    # Rates are scaled by 1000, so that a slow run gets ticks below 1. The axis ends 8 % above the peak.
    chart = _make_time_chart(model, width, linear(max(rates) * 1080, 5, 1000))
    chart.steps("rate", [grid.begin(index) for index in range(grid.parts + 1)], [rate * 1000 for rate in rates])
    _add_tooltips(model, chart, (f"{rate:,.4g} per second" for rate in rates))
    return chart


def _draw_quantiles(model: RunReport, width: int, series: Sequence[Spread | None]) -> Chart:
    """Draw the median and the 99th percentile, with gaps where there is no data."""
    grid = model.curves.cut
    medians: list[tuple[float, int] | None] = [None] * len(series)
    tails = medians.copy()
    tooltips = [""] * len(series)
    extremes = []
    for index, values in enumerate(series):
        if values is not None:
            middle = grid.begin(index) + grid.width / 2
            medians[index] = (middle, values.p50)
            tails[index] = (middle, values.p99)
            tooltips[index] = f"p50 {duration(values.p50)}, p99 {duration(values.p99)}"
            extremes += [values.p50, values.p99]
    chart = _make_time_chart(model, width, durations(extremes, 8), legend_rows=1)
    chart.line("p50", medians, DOT)
    chart.line("p99", tails, TRIANGLE)
    chart.legend(("p50", "p50", DOT), ("p99", "p99", TRIANGLE))
    _add_tooltips(model, chart, tooltips)
    return chart


# --- rows and bars ---


def by_row(names: Sequence[str], width: int, x: Scale, x_label: str, left: int = LEFT) -> Chart:
    """Return a chart with a row for each name, and with room for a legend."""
    row_height = 25 if len(names) <= 12 else 16
    return Chart(width, row_height * len(names), x, rows(names), x_label, above=1, left=left)


def _draw_lanes(model: RunReport, width: int) -> Chart:
    lanes = {node.node: index for index, node in enumerate(model.votes.nodes[:MOST_ROWS])}
    chart = by_row([f"node {node}" for node in lanes], width, _time_scale(model, width), SINCE)
    for span in _select_visible(model, model.stretches):
        for node in span.nodes:
            if node in lanes:
                chart.bar(_css_class(span), span.start, span.end, span.text(len(model.votes.nodes)), lanes[node], 0.8)
    periods = [period for period in _select_visible(model, model.votes.reigns) if period.node in lanes]
    for period in periods:
        chart.bar("leads", period.start, period.end, f"node {period.node} leads term {period.term}", lanes[period.node], 0.4)
    chart.marks("elected", [(period.start, lanes[period.node]) for period in periods if period.start >= 0], STAR)
    chart.legend(("leads", "leads", ""), ("elected", "elected", STAR), ("fault", "fault", ""), ("down or paused", "down", ""))
    return chart


def _draw_histogram(model: RunReport, width: int) -> Chart:
    buckets = model.classes
    edges = [buckets[0].least, *(bucket.below for bucket in buckets)]
    counts = [bucket.many for bucket in buckets]
    chart = Chart(width, HIGH, durations(edges, width // 50), linear(max(counts) * 1.08, 5), WAITED, above=2)
    chart.steps("rate", edges, counts)
    if model.wait is not None:
        quantiles = [(model.wait.p50, "p50"), (model.wait.p99, "p99")]
        for us, name in quantiles:
            chart.rule(name, us)
        chart.notes((us, f"{name} {duration(us)}", name) for us, name in quantiles)
    for bucket in buckets:
        tooltip = f"{duration(bucket.least)} – {duration(bucket.below)}: {plural(bucket.many, 'message')}"
        chart.bar("value", bucket.least, bucket.below, tooltip)
    return chart


def _draw_votes(model: RunReport, width: int) -> Chart:
    shown = model.votes.nodes[:MOST_ROWS]
    kinds = ("yes", "late", "no", "silent")
    edges_by_row = [[0, *accumulate((node.yes, node.late, node.no.total(), node.silent))] for node in shown]
    x = linear(max(edges[-1] for edges in edges_by_row), width // 80)
    chart = by_row([f"node {node.node}" for node in shown], width, x, "ballots")
    for row, edges in enumerate(edges_by_row):
        for kind, (start, end) in zip(kinds, pairwise(edges), strict=True):
            if end > start:
                chart.bar(kind, start, end, f"{end - start:,} {kind}", row)
    chart.legend(*((kind, kind, "") for kind in kinds))
    return chart


def _draw_clients(model: RunReport, width: int) -> Chart:
    shown = _list_client_waits(model)
    if len(shown) > MOST_ROWS:
        shown = sorted(shown, key=lambda pair: -pair[1].p99)[:MOST_ROWS]
    return waits([(_label_session(session), wait) for session, wait in shown], width)


def waits(shown: Sequence[tuple[str, Spread]], width: int, left: int = LEFT) -> Chart:
    """Draw a row for each name, with the median, the 99th percentile and the maximum of its waits."""
    numbered = [(row, wait) for row, (_, wait) in enumerate(shown)]
    x = durations((us for _, wait in shown for us in (wait.p50, wait.most)), (width - left) // 44)
    chart = by_row([name for name, _ in shown], width, x, WAITED, left)
    for row, wait in numbered:
        chart.bar("between", wait.p50, wait.most, "", row, height=0)
    chart.marks("p50", [(wait.p50, row) for row, wait in numbered], DOT)
    chart.marks("p99", [(wait.p99, row) for row, wait in numbered], TRIANGLE)
    chart.marks("max", [(wait.most, row) for row, wait in numbered], STROKE)
    for row, wait in numbered:
        tooltip = f"p50 {duration(wait.p50)}, p99 {duration(wait.p99)}, at most {duration(wait.most)}"
        chart.bar("value", x.low, x.high, tooltip, row, height=1)
    chart.legend(("p50", "p50", DOT), ("p99", "p99", TRIANGLE), ("max", "max", STROKE))
    return chart


def _label_session(session: str) -> str:
    text = f"client {session}" if session.isdecimal() else session
    return text if len(text) <= 10 else f"…{text[-7:]}"
