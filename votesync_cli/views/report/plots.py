"""The plots of the report, each for wide and for narrow pages, with a description. Does no I/O.

Nothing depends on color alone: lines have dashes and markers, areas are hatched, and both have a legend.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import accumulate, pairwise
from typing import NamedTuple

from votesync_cli.evidence.votelog.incidents import FaultSpan
from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.evidence.votelog.vote_stats import LeadershipPeriod
from votesync_cli.result import plural
from votesync_cli.views.report.chart import (
    DOT,
    LEFT_MARGIN,
    STAR,
    STROKE,
    TRIANGLE,
    Chart,
    Scale,
    duration_scale,
    linear_scale,
    row_scale,
    time_scale,
)
from votesync_cli.views.report.model import RunReport
from votesync_cli.views.report.overview import fit_node_names, make_overview_chart, name_css_class
from votesync_cli.views.report.tables import format_time
from votesync_cli.views.stats import Distribution, TimeGrid

WIDE_WIDTH = 860  # pixels
NARROW_WIDTH = 380
PLOT_HEIGHT = 150  # of the axes, unless they have rows
MAX_ROWS = 40
MAX_DESCRIBED = 12  # items in a description
TIME_LABEL = "seconds since the start"
WAIT_LABEL = "from the first attempt to the acknowledgement"
_Series = Mapping[TimeGrid, Sequence[Distribution | None]]  # the intervals of each plotted part of the run


class Plot(NamedTuple):
    """A plot in two widths, with its description `alt`."""

    title: str
    alt: str
    wide: str
    narrow: str


def draw_plot(title: str, alt: str, draw: Callable[[int], Chart]) -> Plot:
    """Draw a plot in both widths. `draw` takes the width."""
    return Plot(title, alt, draw(WIDE_WIDTH).to_svg(title, alt), draw(NARROW_WIDTH).to_svg(title, alt))


def draw_report_plots(model: RunReport) -> dict[str, Plot]:
    """Draw all plots that have data."""
    plots = {}
    votes = model.votes
    if model.curves.rate or model.fault_spans or model.additions:
        plots["rate"] = draw_plot("The whole run", _describe_run(model), partial(_draw_run, model))
    waits = {part.grid: part.waits for part in model.plotted}
    if any(map(any, waits.values())):
        alt = _describe_quantiles("client latency", waits)
        plots["wait"] = draw_plot("Client latency", alt, partial(_draw_quantiles, model, series=waits))
    durations = {part.grid: part.round_durations for part in model.plotted}
    if any(map(any, durations.values())):
        alt = _describe_quantiles("duration of rounds", durations)
        plots["took"] = draw_plot("Rounds, from proposal to written", alt, partial(_draw_quantiles, model, series=durations))
    shown_nodes = ""
    if len(votes.nodes) > MAX_ROWS:
        shown_nodes = f" (nodes 0 to {votes.nodes[MAX_ROWS - 1].node})"
    if votes.nodes and (votes.leaderships or not all(span.is_delay for span in model.fault_spans)):
        subject = "Leaders and faults" if model.has_votes else "Faults"
        plots["lanes"] = draw_plot(f"{subject}{shown_nodes}", _describe_leaders_and_faults(model), partial(_draw_lanes, model))
    if model.wait_histogram:
        plots["classes"] = draw_plot(
            "Distribution of client latency", _describe_histogram(model), partial(_draw_histogram, model)
        )
    if votes.nodes and votes.rounds:
        plots["votes"] = draw_plot(f"Votes of each node{shown_nodes}", _describe_votes(model), partial(_draw_votes, model))
    if client_waits := _list_client_waits(model):
        title = "Latency by client"
        if len(client_waits) > MAX_ROWS:
            title += f" (the {MAX_ROWS} that waited longest)"
        plots["clients"] = draw_plot(title, _describe_client_waits(client_waits), partial(_draw_clients, model))
    return plots


def list_overview_subjects(model: RunReport) -> str:
    """Return what the plot of the whole run shows."""
    subjects = {
        "faults": not all(span.is_delay for span in model.fault_spans),
        "the delays of each node's writes": any(span.is_delay for span in model.fault_spans),
        "added nodes": bool(model.additions),
        "leaders": bool(model.votes.leaderships),
        f"messages per second ({model.curves.rate_source})": bool(model.curves.rate),
    }
    return ", ".join(subject for subject, is_shown in subjects.items() if is_shown)


def _list_client_waits(model: RunReport) -> list[tuple[str, Distribution]]:
    return [(client.session, client.wait) for client in model.clients or () if client.wait is not None]


# --- text alternatives ---


def _describe_run(model: RunReport) -> str:
    outages = [f"from {format_time(outage.start)} to {format_time(outage.end)}" for outage in model.outages]
    without_progress = f" No progress: {_join_limited(outages)}." if outages else ""
    additions = [f"node {addition.node} at {format_time(addition.start)}" for addition in model.additions]
    added = f" Added: {_join_limited(additions)}." if additions else ""
    return f"{_describe_rate(model)} {_describe_leaders_and_faults(model)}{added}{without_progress}"


def _describe_rate(model: RunReport) -> str:
    if not model.curves.rate:
        return "No vote log or history shows when a message was written."
    busiest = max(model.plotted, key=lambda part: max(part.rate))
    peak = max(busiest.rate)
    when = format_time(busiest.grid.start_of(busiest.rate.index(peak)))
    mean = f"{model.rate:,.0f} per second on average, " if model.rate else ""
    return f"{mean}at most {peak:,.0f} at {when}; {model.curves.rate_source}."


def _describe_quantiles(subject: str, series: _Series) -> str:
    known = [values for intervals in series.values() for values in intervals if values is not None]
    lowest = format_duration(min(values.p50 for values in known))
    highest = format_duration(max(values.p99 for values in known))
    return f"The {subject} over time: the lowest median is {lowest}, the highest 99th percentile {highest}."


def _describe_leaders_and_faults(model: RunReport) -> str:
    elected = [
        f"node {period.node} for term {period.term} at {format_time(period.start)}" for period in model.votes.leaderships
    ]
    faults = [f"{span.title} from {format_time(span.start)} to {format_time(span.end)}" for span in model.fault_spans]
    leaders = f"Elected: {_join_limited(elected)}." if elected else "The logs have no election."
    if not model.has_votes:
        leaders = "The nodes log no votes."
    if not faults:
        return f"{leaders} The logs show no fault, and no node that was down."
    return f"{leaders} Faults: {_join_limited(faults)}."


def _join_limited(phrases: Sequence[str]) -> str:
    text = "; ".join(phrases[:MAX_DESCRIBED])
    if len(phrases) > MAX_DESCRIBED:
        text += f", and {len(phrases) - MAX_DESCRIBED} more"
    return text


def _describe_histogram(model: RunReport) -> str:
    fullest = max(model.wait_histogram, key=lambda bucket: bucket.samples)
    text = f"Most messages wait {format_duration(fullest.lower)} to {format_duration(fullest.upper)}."
    if model.wait is not None:
        text += f" 50% wait at most {format_duration(model.wait.p50)}, 99% at most {format_duration(model.wait.p99)}."
    return text


def _describe_votes(model: RunReport) -> str:
    tallies = [
        f"node {node.node}: {node.yes} yes, {node.late} late, {node.no.total()} no, {node.silent} silent"
        for node in model.votes.nodes[:MAX_DESCRIBED]
    ]
    return "; ".join(tallies) + "."


def _describe_client_waits(client_waits: Sequence[tuple[str, Distribution]]) -> str:
    fastest = min(client_waits, key=lambda pair: pair[1].p99)
    slowest = max(client_waits, key=lambda pair: pair[1].p99)
    limits = " to ".join(f"{format_duration(wait.p99)} (client {session})" for session, wait in (fastest, slowest))
    return f"99% of the messages wait at most {limits}."


# --- over time ---


def _time_scale(model: RunReport, width: int) -> Scale:
    return time_scale([(part.grid.start, part.grid.end) for part in model.plotted], width // 80)


def _select_visible[Period: (FaultSpan, LeadershipPeriod)](model: RunReport, periods: Iterable[Period]) -> list[Period]:
    """Return the periods that lie on the time axis, at least in part."""
    start = model.plotted[0].grid.start
    end = model.plotted[-1].grid.end
    return [period for period in periods if period.end >= start and period.start <= end]


def _make_time_chart(model: RunReport, width: int, y: Scale) -> Chart:
    """Return a chart over time, with shaded outages and a line for each election."""
    chart = Chart(width, PLOT_HEIGHT, _time_scale(model, width), y, TIME_LABEL, above=3)
    for outage in model.outages:
        chart.draw_bar("outage", outage.start, outage.end, "")
    elected = [period for period in _select_visible(model, model.votes.leaderships) if period.start >= model.curves.grid.start]
    for period in elected:
        chart.draw_vertical_line("elected", period.start)
    chart.draw_markers("elected", [(period.start, y.high) for period in elected], STAR)
    chart.draw_notes((period.start, f"term {period.term}", "elected") for period in elected)
    return chart


def _add_tooltips(chart: Chart, grid: TimeGrid, texts: Iterable[str]) -> None:
    """Add a tooltip to each interval of the grid that has a text."""
    for index, text in enumerate(texts):
        if text:
            start = grid.start_of(index)
            chart.draw_bar("value", start, start + grid.width, f"{format_time(start, grid.width)}: {text}")


def _draw_run(model: RunReport, width: int) -> Chart:
    peak = max((rate for part in model.plotted for rate in part.rate), default=0)
    # Rates are scaled by 1000, so that a slow run gets ticks below 1. The axis ends 8 % above the peak.
    y = linear_scale(peak * 1080 or 1000, 5, 1000)
    chart = make_overview_chart(model, width, _time_scale(model, width), y, TIME_LABEL)
    for part in model.plotted if model.curves.rate else ():
        grid = part.grid
        rates = part.rate
        chart.draw_steps("rate", [grid.start_of(index) for index in range(grid.parts + 1)], [rate * 1000 for rate in rates])
        _add_tooltips(chart, grid, (f"{rate:,.4g} per second" for rate in rates))
    return chart


def _draw_quantiles(model: RunReport, width: int, series: _Series) -> Chart:
    """Draw the median and the 99th percentile, with gaps where there is no data."""
    medians: list[tuple[float, int] | None] = []
    tails = medians.copy()
    for grid, intervals in series.items():
        for index, values in enumerate([*intervals, None]):  # no line crosses an idle time
            middle = grid.start_of(index) + grid.width / 2
            medians.append((middle, values.p50) if values else None)
            tails.append((middle, values.p99) if values else None)
    chart = _make_time_chart(model, width, duration_scale((point[1] for point in medians + tails if point), 8))
    chart.draw_line("p50", medians, DOT)
    chart.draw_line("p99", tails, TRIANGLE)
    chart.draw_legend(
        ("p50", "p50", DOT), ("p99", "p99", TRIANGLE), *([("no progress", "outage", "")] if model.outages else [])
    )
    for grid, intervals in series.items():
        texts = (f"p50 {format_duration(each.p50)}, p99 {format_duration(each.p99)}" if each else "" for each in intervals)
        _add_tooltips(chart, grid, texts)
    return chart


# --- rows and bars ---


def make_row_chart(names: Sequence[str], width: int, x: Scale, x_label: str, left: int = LEFT_MARGIN) -> Chart:
    """Return a chart with a row for each name, and with room for a legend."""
    row_height = 25 if len(names) <= 12 else 16
    return Chart(width, row_height * len(names), x, row_scale(names), x_label, above=1, left=left)


def _draw_lanes(model: RunReport, width: int) -> Chart:
    lanes = {node.node: index for index, node in enumerate(model.votes.nodes[:MAX_ROWS])}
    names, margin = fit_node_names(model, list(lanes), width)
    chart = make_row_chart(names, width, _time_scale(model, width), TIME_LABEL, max(margin, LEFT_MARGIN))
    for span in _select_visible(model, model.fault_spans):
        for node in span.nodes:
            if node in lanes:
                chart.draw_bar(name_css_class(span), span.start, span.end, span.title, lanes[node], 0.8)
    periods = [period for period in _select_visible(model, model.votes.leaderships) if period.node in lanes]
    for period in periods:
        chart.draw_bar(
            "leads", period.start, period.end, f"node {period.node} leads term {period.term}", lanes[period.node], 0.4
        )
    elected = [period for period in periods if period.start >= model.curves.grid.start]
    chart.draw_markers("elected", [(period.start, lanes[period.node]) for period in elected], STAR)
    about_leaders = [("leads", "leads", ""), ("elected", "elected", STAR)] if model.has_votes else []
    chart.draw_legend(*about_leaders, ("fault", "fault", ""), ("down or paused", "down", ""))
    return chart


def _draw_histogram(model: RunReport, width: int) -> Chart:
    buckets = model.wait_histogram
    edges = [buckets[0].lower, *(bucket.upper for bucket in buckets)]
    counts = [bucket.samples for bucket in buckets]
    chart = Chart(
        width, PLOT_HEIGHT, duration_scale(edges, width // 50), linear_scale(max(counts) * 1.08, 5), WAIT_LABEL, above=2
    )
    chart.draw_steps("rate", edges, counts)
    if model.wait is not None:
        quantiles = [(model.wait.p50, "p50"), (model.wait.p99, "p99")]
        for us, name in quantiles:
            chart.draw_vertical_line(name, us)
        chart.draw_notes((us, f"{name} {format_duration(us)}", name) for us, name in quantiles)
    for bucket in buckets:
        tooltip = f"{format_duration(bucket.lower)} – {format_duration(bucket.upper)}: {plural(bucket.samples, 'message')}"
        chart.draw_bar("value", bucket.lower, bucket.upper, tooltip)
    return chart


def _draw_votes(model: RunReport, width: int) -> Chart:
    shown = model.votes.nodes[:MAX_ROWS]
    kinds = ("yes", "late", "no", "silent")
    edges_by_row = [[0, *accumulate((node.yes, node.late, node.no.total(), node.silent))] for node in shown]
    x = linear_scale(max(edges[-1] for edges in edges_by_row), width // 80)
    chart = make_row_chart([f"node {node.node}" for node in shown], width, x, "ballots")
    for row, edges in enumerate(edges_by_row):
        for kind, (start, end) in zip(kinds, pairwise(edges), strict=True):
            if end > start:
                chart.draw_bar(kind, start, end, f"{end - start:,} {kind}", row)
    chart.draw_legend(*((kind, kind, "") for kind in kinds))
    return chart


def _draw_clients(model: RunReport, width: int) -> Chart:
    shown = _list_client_waits(model)
    if len(shown) > MAX_ROWS:
        shown = sorted(shown, key=lambda pair: -pair[1].p99)[:MAX_ROWS]
    return draw_waits([(_label_session(session), wait) for session, wait in shown], width)


def draw_waits(shown: Sequence[tuple[str, Distribution]], width: int, left: int = LEFT_MARGIN) -> Chart:
    """Draw a row for each name, with the median, the 99th percentile and the maximum of its waits."""
    numbered = [(row, wait) for row, (_, wait) in enumerate(shown)]
    x = duration_scale((us for _, wait in shown for us in (wait.p50, wait.maximum)), (width - left) // 44)
    chart = make_row_chart([name for name, _ in shown], width, x, WAIT_LABEL, left)
    for row, wait in numbered:
        chart.draw_bar("between", wait.p50, wait.maximum, "", row, height=0)
    chart.draw_markers("p50", [(wait.p50, row) for row, wait in numbered], DOT)
    chart.draw_markers("p99", [(wait.p99, row) for row, wait in numbered], TRIANGLE)
    chart.draw_markers("max", [(wait.maximum, row) for row, wait in numbered], STROKE)
    for row, wait in numbered:
        tooltip = f"p50 {format_duration(wait.p50)}, p99 {format_duration(wait.p99)}, at most {format_duration(wait.maximum)}"
        chart.draw_bar("value", x.low, x.high, tooltip, row, height=1)
    chart.draw_legend(("p50", "p50", DOT), ("p99", "p99", TRIANGLE), ("max", "max", STROKE))
    return chart


def _label_session(session: str) -> str:
    text = f"client {session}" if session.isdecimal() else session
    return text if len(text) <= 10 else f"…{text[-7:]}"
