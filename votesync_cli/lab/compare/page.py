"""Renders a comparison as a single HTML page without scripts or external resources. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from votesync_cli.insight.report.chart import LETTER, Chart, linear
from votesync_cli.insight.report.plots import NARROW, WIDE, Plot, by_row, waits
from votesync_cli.lab.compare.results import MEANING, Comparison


def html(result: Comparison, template: str, style: str) -> str:
    """Render the page. `template` is a Jinja template, `style` a style sheet."""
    import jinja2  # slow to import
    from markupsafe import Markup

    environment = jinja2.Environment(autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True)
    return environment.from_string(template).render(
        result=result, plots=plots(result), meaning=MEANING, svg=Markup, style=Markup(style)
    )


def plots(result: Comparison) -> list[Plot]:
    """Return the plots of messages per entry and of waiting times, each in a wide and a narrow version."""
    left_margin = round(16 + LETTER * max(len(column.contender.name) for column in result.columns))
    message_counts = [(column.contender.name, column.cost.each) for column in result.columns if column.cost.each is not None]
    wait_times = [(column.contender.name, column.cost.wait) for column in result.columns if column.cost.wait is not None]

    def draw_messages(width: int) -> Chart:
        x = linear(max(cost for _, cost in message_counts), (width - left_margin) // 60)
        chart = by_row([name for name, _ in message_counts], width, x, "messages between the nodes", left_margin)
        for row, (name, cost) in enumerate(message_counts):
            chart.bar("rate", 0, cost, f"{name}: {cost:.1f}", row)
        return chart

    def make_plot(title: str, parts: Iterable[str], draw: Callable[[int], Chart]) -> list[Plot]:
        alt = "; ".join(parts)
        if not alt:  # nothing to draw
            return []
        return [Plot(title, alt, draw(WIDE).svg(title, alt), draw(NARROW).svg(title, alt))]

    cost_texts = (f"{name} {cost:.1f}" for name, cost in message_counts)
    wait_texts = (f"{name}: half wait up to {wait.p50} µs, all up to {wait.most} µs" for name, wait in wait_times)
    return [
        *make_plot("Messages per entry", cost_texts, draw_messages),
        *make_plot("How long clients wait", wait_texts, lambda width: waits(wait_times, width, left_margin)),
    ]
