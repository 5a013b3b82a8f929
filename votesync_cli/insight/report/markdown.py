"""The report as GitHub Markdown: the texts and tables of the page, without pictures. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator

from votesync_cli.insight.report import tables
from votesync_cli.insight.report.model import RunReport
from votesync_cli.insight.report.tables import Cut
from votesync_cli.result import Table
from votesync_cli.votes.text import sparkline

ROWS = 50  # of the table over time; the page has them all
_SPECIAL = re.compile(r"([\\`*_{}\[\]<>#|~$!&])")


def markdown(model: RunReport) -> str:
    """The whole report."""
    return "\n\n".join(filter(None, _blocks(model))) + "\n"


def text(value: str) -> str:
    """Escape markup."""
    return _SPECIAL.sub(r"\\\1", " ".join(value.split()))


def table(found: Table) -> str:
    """A table; numbers are aligned to the right."""
    if not found.rows:
        return ""
    bars = "|".join(" ---: " if name in found.right else " --- " for name in found.columns)
    rows = ["| " + " | ".join(map(text, row)) + " |" for row in (found.columns, *found.rows)]
    return "\n".join([rows[0], f"|{bars}|", *rows[1:]])


def fenced(lines: str) -> str:
    """A code block; its fence is longer than any in the text."""
    longest = max((len(run) for run in re.findall(r"`+", lines)), default=0)
    fence = "`" * max(3, longest + 1)
    return f"{fence}\n{lines}\n{fence}"


def _blocks(model: RunReport) -> Iterator[str]:
    word, sentence = tables.headline(model)
    yield f"# votesync report: {text(model.title)}"
    yield text(" ".join(model.story))
    yield f"**{word}.** {text(sentence)}"
    yield from (f"*{text(note)}*" for note in model.notes)
    yield "## Verdict"
    yield table(tables.rules(model))
    for verdict in model.verdict.failed if model.verdict is not None else ():
        if verdict.counterexample is not None:
            yield f"**{text(verdict.rule)}**: {text(verdict.counterexample.what)}"
            yield fenced(tables.counterexample(verdict))
    yield from _lacks(model, "file")
    yield "## The run in numbers"
    yield table(Table(("", "", "measured"), tuple(tables.facts(model))))
    yield "## Throughput and latency"
    if model.curves.rate:
        yield f"Messages per second, {text(model.curves.rate_of)}:"
        yield f"`{sparkline(model.curves.rate)}`"
        yield from _thinned(tables.over_time(model))
    yield table(tables.classes(model))
    yield from _lacks(model, "votes", "histories")
    yield "## Votes, leaders and faults"
    yield table(tables.nodes(model))
    yield from (*_cut(tables.reigns(model)), *_cut(tables.events(model)), *_lacks(model, "votes"))
    yield "## Fairness of the order"
    yield from (*map(text, tables.order_sentences(model)), *_cut(tables.fairness(model)))
    if model.order is not None and model.order.messages:
        yield text(tables.definition(model))
    yield from _lacks(model, "file", "histories")
    yield "## Notable moments"
    found = tables.moments(model)
    yield from _cut(
        Cut(Table(found.table.columns[:3], tuple(row[:3] for row in found.table.rows), found.table.right), found.left_out)
    )
    if found.table.rows:
        yield "To see them, run `votesync timeline --rounds A..B`, or open the HTML version of this report."
    else:
        yield model.missing.get("votes", "No round was written.")


def _cut(found: Cut) -> tuple[str, str]:
    return table(found.table), text(found.left_out)


def _lacks(model: RunReport, *names: str) -> Iterator[str]:
    return (text(model.missing[name]) for name in names if name in model.missing)


def _thinned(found: Table) -> Iterator[str]:
    """Every k-th row if there are many."""
    step = max(1, -(-len(found.rows) // ROWS))
    yield table(Table(found.columns, found.rows[::step], found.right))
    if step > 1:
        yield f"One in {step} of {len(found.rows)} rows; the HTML version of this report has all of them."
