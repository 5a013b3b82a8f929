"""The chart of the whole run: throughput, below rows for the faults, delays, added nodes, outages and leaders. No I/O."""

from collections.abc import Iterable, Sequence

from votesync_cli.evidence.votelog.incidents import FaultSpan
from votesync_cli.evidence.votelog.text import format_duration
from votesync_cli.views.report.chart import CHAR_WIDTH, RIGHT_MARGIN, Chart, Scale
from votesync_cli.views.report.model import RunReport
from votesync_cli.views.report.summary import format_seconds
from votesync_cli.views.timeline.labels import LABEL_CHAR_WIDTH, LabelledBar, PlacedBar, place_bars, place_bars_in_order

LEFT_MARGIN = 88  # pixels, for the names of the rows
RATE_HEIGHT = 130
MAX_FAULT_ROWS = 24  # further bands share one more row, and have their labels as tooltips
MAX_ADDITION_ROWS = 4
MAX_OUTAGE_ROWS = 4


def name_css_class(span: FaultSpan) -> str:
    """Return the class that colors an incident."""
    return "down" if span.is_about_nodes else "fault"


def fit_node_names(model: RunReport, nodes: Sequence[int], width: int) -> tuple[list[str], int]:
    """Return the names of these nodes' lanes, and the margin that they need. A long name keeps both of its ends."""
    half = int(width / 6 / CHAR_WIDTH)
    names = [name if len(name) <= 2 * half else f"{name[:half]}…{name[1 - half :]}" for name in map(model.names.name, nodes)]
    return names, round(LABEL_CHAR_WIDTH * max(map(len, names), default=0)) + 16


def make_overview_chart(model: RunReport, width: int, x: Scale, y: Scale, x_label: str) -> Chart:
    """Return a chart with the rows above its axes, and with the outages shaded. The caller draws the throughput, if any."""
    right = width - RIGHT_MARGIN
    lanes = _list_delay_lanes(model)
    lane_names, margin = fit_node_names(model, lanes, width)
    margin = max(margin, LEFT_MARGIN)

    def make_bar(kind: str, start: int, end: int, label: str, tooltip: str) -> LabelledBar:
        left, end_x = (margin + x.position_of(t) * (right - margin) for t in (start, end))
        return LabelledBar(kind, left, end_x, label, f"{tooltip}, from {format_seconds(start)} to {format_seconds(end)}")

    spans = [span for span in model.fault_spans if span.end >= x.low and span.start <= x.high]
    faults = [
        make_bar(name_css_class(span), span.start, span.end, span.title, span.title) for span in spans if not span.is_delay
    ]
    additions = [
        make_bar("added", start, end, f"node {node} added", f"node {node} catches up") for node, start, end in model.additions
    ]
    outages = [make_bar("outage", start, end, format_seconds(end - start), "no progress") for start, end, *_ in model.outages]
    leaders = [
        make_bar("leads", period.start, period.end, f"node {period.node}", f"node {period.node} leads term {period.term}")
        for period in model.votes.leaderships
        if period.end >= x.low and period.start <= x.high
    ]
    groups = [
        ("faults", place_bars_in_order(faults, margin, width, MAX_FAULT_ROWS)),
        ("members", place_bars(additions, margin, width, MAX_ADDITION_ROWS)),
        ("no progress", place_bars(outages, margin, width, MAX_OUTAGE_ROWS)),
        ("leader", list(_label_inside(leaders))),
    ]
    groups = [(name, bars) for name, bars in groups if bars]
    for node, name in zip(lanes, lane_names, strict=True):  # a node that was never delayed has an empty lane
        delays = [
            make_bar("fault", span.start, span.end, format_duration(span.end - span.start), span.title)
            for span in spans
            if span.is_delay and node in span.nodes
        ]
        groups.append((name, list(_label_inside(delays))))
    row_counts = [max((placed.row + 1 for placed in bars), default=1) for _, bars in groups]
    if model.curves.rate:
        chart = Chart(width, RATE_HEIGHT, x, y, x_label, above=1, left=margin, bar_rows=sum(row_counts))
        chart.name_y_axis("messages/s")
    else:
        chart = Chart(width, 0, x, y._replace(ticks={}), x_label, left=margin, bar_rows=sum(row_counts))
    for index, (name, bars) in enumerate(groups):
        chart.draw_bar_rows(name, sum(row_counts[:index]), bars)
    for outage in model.outages:
        chart.draw_bar("outage", outage.start, outage.end, "")
    return chart


def _list_delay_lanes(model: RunReport) -> list[int]:
    """Return all nodes if any write was delayed, and otherwise none."""
    delayed = {node for span in model.fault_spans if span.is_delay for node in span.nodes}
    return sorted(delayed.union(row.node for row in model.votes.nodes)) if delayed else []


def _label_inside(bars: Iterable[LabelledBar]) -> Iterable[PlacedBar]:
    """Put bars that do not overlap into one row. A short one gets only the id of its node, or no label."""
    for bar in bars:
        labels = (bar.label, bar.label.removeprefix("node "))
        label = next((label for label in labels if LABEL_CHAR_WIDTH * len(label) + 5 <= bar.right - bar.left), "")
        yield PlacedBar(bar._replace(label=label), 0, bar.left + 3)
