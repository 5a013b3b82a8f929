"""A comparison as a single HTML page without scripts or external resources. Pure."""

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
    """Messages for an entry, and waits, each for wide and for narrow pages."""
    left = round(16 + LETTER * max(len(column.contender.name) for column in result.columns))
    counted = [(column.contender.name, column.cost.each) for column in result.columns if column.cost.each is not None]
    waited = [(column.contender.name, column.cost.wait) for column in result.columns if column.cost.wait is not None]

    def messages(width: int) -> Chart:
        x = linear(max(each for _, each in counted), (width - left) // 60)
        chart = by_row([name for name, _ in counted], width, x, "messages between the nodes", left)
        for row, (name, each) in enumerate(counted):
            chart.bar("rate", 0, each, f"{name}: {each:.1f}", row)
        return chart

    def plot(title: str, parts: Iterable[str], draw: Callable[[int], Chart]) -> list[Plot]:
        alt = "; ".join(parts)
        return [Plot(title, alt, *(draw(width).svg(title, alt) for width in (WIDE, NARROW)))] if alt else []

    costs = (f"{name} {each:.1f}" for name, each in counted)
    spans = (f"{name}: half wait up to {wait.p50} µs, all up to {wait.most} µs" for name, wait in waited)
    return [
        *plot("Messages for an entry", costs, messages),
        *plot("How long clients wait", spans, lambda width: waits(waited, width, left)),
    ]
