"""The report as a single HTML page without scripts or external resources. Does no I/O."""

from collections.abc import Mapping
from typing import Any

lazy import jinja2
lazy from markupsafe import Markup

from votesync_cli.evidence.votelog.text import format_round_duration
from votesync_cli.views.report import tables
from votesync_cli.views.report.highlights import MAX_DRAWN, Highlight
from votesync_cli.views.report.model import RunReport
from votesync_cli.views.report.plots import Plot, list_overview_subjects
from votesync_cli.views.timeline.page import policy_digest
from votesync_cli.views.timeline.svg import STYLE

MAX_UNFOLDED_LANES = 7


def render_html(model: RunReport, template: str, style: str, plots: Mapping[str, Plot]) -> str:
    """Render the page. `template` is a Jinja template, `style` a style sheet."""
    full_style = f"{style}\n.diagram{{{STYLE}}}"
    environment = jinja2.Environment(autoescape=True, undefined=jinja2.StrictUndefined, trim_blocks=True)
    word, sentence = tables.build_headline(model)
    return environment.from_string(template).render(
        model=model,
        word=word,
        sentence=sentence,
        next_step=tables.get_next_step(model),
        last_steps=tables.list_last_steps(model),
        subtitle=_build_subtitle(model),
        facts=tables.list_facts(model),
        tables=_build_tables(model),
        plots=plots,
        overview_subjects=list_overview_subjects(model),
        interval=format_round_duration(model.curves.grid.width),
        plotted_interval=format_round_duration(model.plotted[0].grid.width),
        order_sentences=tables.order_sentences(model),
        overtaking_definition=tables.define_overtaking(model),
        highlights=model.highlights,
        max_drawn=MAX_DRAWN,
        unfolded=_choose_unfolded(model),
        format_counterexample=tables.format_counterexample,
        format_time=tables.format_time,
        svg=Markup,
        style=Markup(full_style),
        digest=policy_digest(full_style),
    )


def _choose_unfolded(model: RunReport) -> Highlight | None:
    """Return the one highlight whose diagram is shown without a click: the most interesting one, unless it is too high."""
    drawn = [highlight for highlight in model.highlights if highlight.svg]
    if len(model.votes.nodes) > MAX_UNFOLDED_LANES:
        return None
    return min(drawn, key=lambda highlight: (highlight.rank, highlight.start), default=None)


def _build_tables(model: RunReport) -> dict[str, Any]:
    undrawn = [highlight for highlight in model.highlights if not highlight.svg]
    return {
        "answers": tables.list_answer_tables(model),
        "rules": tables.rules_table(model),
        "over_time": tables.over_time_table(model),
        "histogram": tables.histogram_table(model),
        "nodes": tables.node_table(model),
        "leaders": tables.leaders_table(model),
        "outages": tables.outages_table(model),
        "faults": tables.faults_table(model),
        "events": tables.events_table(model),
        "fairness": tables.fairness_table(model),
        "undrawn": tables.highlights_table(undrawn),
    }


def _build_subtitle(model: RunReport) -> str:
    values = {fact.name: fact.value for fact in tables.list_facts(model)}
    parts = []
    if "started" in values:
        parts.append(values["started"])
    counted = [name for name in ("nodes", "clients", "messages", "lines", "rounds") if name in values]
    parts += [f"{values[name]} {name.removesuffix('s') if values[name] == '1' else name}" for name in counted]
    return " · ".join(parts)
