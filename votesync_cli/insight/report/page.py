"""The report as a single HTML page without scripts or external resources. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from votesync_cli.insight.report import tables
from votesync_cli.insight.report.model import RunReport
from votesync_cli.insight.report.moments import DRAWN
from votesync_cli.insight.report.plots import Plot
from votesync_cli.insight.timeline.page import policy_digest
from votesync_cli.insight.timeline.svg import STYLE


def report_html(model: RunReport, template: str, style: str, plots: Mapping[str, Plot]) -> str:
    """Render the page. `template` is a Jinja template, `style` a style sheet."""
    import jinja2  # slow to import
    from markupsafe import Markup

    whole = f"{style}\n.diagram{{{STYLE}}}"
    environment = jinja2.Environment(autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True)
    word, sentence = tables.headline(model)
    return environment.from_string(template).render(
        model=model,
        tables=tables,
        word=word,
        sentence=sentence,
        about=_about(model),
        drawn=sum(bool(moment.svg) for moment in model.moments),
        most_drawn=DRAWN,
        undrawn=tables.moments(replace(model, moments=[moment for moment in model.moments if not moment.svg])),
        plots=plots,
        svg=Markup,
        style=Markup(whole),
        digest=policy_digest(whole),
    )


def _about(model: RunReport) -> str:
    shown = {fact.name: fact.value for fact in tables.facts(model)}
    parts = [shown[name] for name in ("started",) if name in shown]
    parts += [f"{shown[name]} {name}" for name in ("nodes", "clients", "messages", "rounds") if name in shown]
    return " · ".join([*parts, *([f"active for {shown['active for']}"] if "active for" in shown else [])])
