"""Renders a comparison as a single HTML page without scripts or external resources. No I/O."""

lazy import jinja2
lazy from markupsafe import Markup

from votesync_cli.grading.compare.results import LEGEND, Comparison
from votesync_cli.views.report.chart import CHAR_WIDTH, Chart, linear_scale
from votesync_cli.views.report.plots import Plot, draw_plot, draw_waits, make_row_chart


def render_html(result: Comparison, template: str, style: str) -> str:
    """Render the page. `template` is a Jinja template, `style` a style sheet."""
    environment = jinja2.Environment(autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True)
    return environment.from_string(template).render(
        result=result, plots=build_plots(result), meaning=LEGEND, svg=Markup, style=Markup(style)
    )


def build_plots(result: Comparison) -> list[Plot]:
    """Return the plots of messages per entry and of waiting times, each in a wide and a narrow version."""
    left_margin = round(16 + CHAR_WIDTH * max(len(column.contender.name) for column in result.columns))
    message_counts = [
        (column.contender.name, column.cost.messages_per_entry)
        for column in result.columns
        if column.cost.messages_per_entry is not None
    ]
    wait_times = [(column.contender.name, column.cost.wait) for column in result.columns if column.cost.wait is not None]

    def draw_messages(width: int) -> Chart:
        x = linear_scale(max(cost for _, cost in message_counts), (width - left_margin) // 60)
        chart = make_row_chart([name for name, _ in message_counts], width, x, "messages between the nodes", left_margin)
        for row, (name, cost) in enumerate(message_counts):
            chart.draw_bar("rate", 0, cost, f"{name}: {cost:.1f}", row)
        return chart

    plots = []
    if message_counts:
        alt = "; ".join(f"{name} {cost:.1f}" for name, cost in message_counts)
        plots.append(draw_plot("Messages per entry", alt, draw_messages))
    if wait_times:
        alt = "; ".join(f"{name}: half wait up to {wait.p50} µs, all up to {wait.maximum} µs" for name, wait in wait_times)
        plots.append(draw_plot("How long clients wait", alt, lambda width: draw_waits(wait_times, width, left_margin)))
    return plots
