"""The chart of the whole run: throughput, below rows for the faults, added nodes, the outages and the leader. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable

from votesync_cli.evidence.votelog.incidents import FaultSpan
from votesync_cli.views.report.chart import RIGHT_MARGIN, Chart, Scale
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


def make_overview_chart(model: RunReport, width: int, x: Scale, y: Scale, x_label: str) -> Chart:
    """Return a chart with the rows above its axes, and with the outages shaded. The caller draws the throughput."""
    right = width - RIGHT_MARGIN

    def make_bar(kind: str, start: int, end: int, label: str, tooltip: str) -> LabelledBar:
        left, end_x = (LEFT_MARGIN + x.position_of(t) * (right - LEFT_MARGIN) for t in (start, end))
        return LabelledBar(kind, left, end_x, label, f"{tooltip}, from {format_seconds(start)} to {format_seconds(end)}")

    spans = [span for span in model.fault_spans if span.end >= x.low and span.start <= x.high]
    faults = [make_bar(name_css_class(span), span.start, span.end, span.title, span.title) for span in spans]
    additions = [
        make_bar("added", start, end, f"node {node} added", f"node {node} catches up") for node, start, end in model.additions
    ]
    outages = [make_bar("outage", start, end, format_seconds(end - start), "no progress") for start, end, *_ in model.outages]
    leaders = [
        make_bar("leads", period.start, period.end, f"node {period.node}", f"node {period.node} leads term {period.term}")
        for period in model.votes.leaderships
        if period.end >= x.low and period.start <= x.high
    ]
    groups = {
        "faults": place_bars_in_order(faults, LEFT_MARGIN, width, MAX_FAULT_ROWS),
        "members": place_bars(additions, LEFT_MARGIN, width, MAX_ADDITION_ROWS),
        "no progress": place_bars(outages, LEFT_MARGIN, width, MAX_OUTAGE_ROWS),
        "leader": list(_label_inside(leaders)),
    }
    row_counts = {name: max((placed.row + 1 for placed in bars), default=0) for name, bars in groups.items()}
    chart = Chart(width, RATE_HEIGHT, x, y, x_label, above=1, left=LEFT_MARGIN, bar_rows=sum(row_counts.values()))
    first_row = 0
    for name, bars in groups.items():
        if bars:
            chart.draw_bar_rows(name, first_row, bars)
        first_row += row_counts[name]
    for outage in model.outages:
        chart.draw_bar("outage", outage.start, outage.end, "")
    chart.name_y_axis("messages/s")
    return chart


def _label_inside(bars: Iterable[LabelledBar]) -> Iterable[PlacedBar]:
    """Put the bars of the leaders into one row. A short one gets only the id of its node, or no label."""
    for bar in bars:
        labels = (bar.label, bar.label.removeprefix("node "))
        label = next((label for label in labels if LABEL_CHAR_WIDTH * len(label) + 5 <= bar.right - bar.left), "")
        yield PlacedBar(bar._replace(label=label), 0, bar.left + 3)
