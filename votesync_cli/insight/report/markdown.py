"""The report as GitHub Markdown: the texts and tables of the page, without pictures. Pure."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator

from votesync_cli.insight.report import tables
from votesync_cli.insight.report.model import RunReport
from votesync_cli.insight.report.tables import Cut
from votesync_cli.result import Table
from votesync_cli.votes.text import sparkline

ROWS = 50  # of the table over time; the HTML report has all rows
_SPECIAL = re.compile(r"([\\`*_{}\[\]<>#|~$!&])")


def report_markdown(model: RunReport) -> str:
    """Return the whole report as Markdown."""
    return "\n\n".join(filter(None, _blocks(model))) + "\n"


def escaped(value: str) -> str:
    """Escape Markdown syntax in a text, and put it on one line."""
    return _SPECIAL.sub(r"\\\1", " ".join(value.split()))


def markdown_table(data: Table) -> str:
    """Format a table, with numbers aligned to the right."""
    if not data.rows:
        return ""
    alignments = "|".join(" ---: " if name in data.right else " --- " for name in data.columns)
    rows = ["| " + " | ".join(map(escaped, row)) + " |" for row in (data.columns, *data.rows)]
    return "\n".join([rows[0], f"|{alignments}|", *rows[1:]])


def fenced(lines: str) -> str:
    """Format a code block, with a fence that is longer than any run of backticks in the text."""
    longest = max((len(run) for run in re.findall(r"`+", lines)), default=0)
    fence = "`" * max(3, longest + 1)
    return f"{fence}\n{lines}\n{fence}"


def _blocks(model: RunReport) -> Iterator[str]:
    word, sentence = tables.headline(model)
    yield f"# votesync report: {escaped(model.title)}"
    yield escaped(" ".join(model.story))
    yield f"**{word}.** {escaped(sentence)}"
    yield from (f"*{escaped(note)}*" for note in model.notes)
    yield "## Verdict"
    yield markdown_table(tables.rules(model))
    failed = model.verdict.failed if model.verdict is not None else ()
    for verdict in failed:
        if verdict.counterexample is not None:
            yield f"**{escaped(verdict.rule)}**: {escaped(verdict.counterexample.what)}"
            yield fenced(tables.counterexample(verdict))
            hint = verdict.counterexample.hint
            yield fenced(hint) if "\n" in hint else escaped(hint)
    if model.verdict is not None:
        yield from map(escaped, model.verdict.notes)
    yield from _missing_notes(model, "file")
    yield "## The run in numbers"
    yield markdown_table(Table(("", "", "measured"), tuple(tables.facts(model))))
    yield "## Throughput and latency"
    if model.curves.rate:
        yield f"Messages per second, {escaped(model.curves.rate_of)}:"
        yield f"`{sparkline(model.curves.rate)}`"
        yield from _sampled_table(tables.over_time(model))
    yield markdown_table(tables.classes(model))
    yield from _missing_notes(model, "votes", "histories")
    yield "## Votes, leaders and faults"
    yield markdown_table(tables.node_table(model))
    yield from _shortened_table(tables.reigns(model))
    yield from _shortened_table(tables.events(model))
    yield from _missing_notes(model, "votes")
    yield "## Fairness of the order"
    yield from map(escaped, tables.order_sentences(model))
    yield from _shortened_table(tables.fairness(model))
    if model.order is not None and model.order.messages:
        yield escaped(tables.definition(model))
    yield from _missing_notes(model, "file", "histories")
    yield from _highlight_blocks(model)


def _highlight_blocks(model: RunReport) -> Iterator[str]:
    yield "## Notable moments"
    highlights = tables.moments(model, pictures=False)
    yield from _shortened_table(highlights)
    if highlights.table.rows:
        yield "To see them, run `votesync timeline --rounds A..B`, or open the HTML version of this report."
    else:
        yield model.missing.get("votes", "No round was written.")


def _shortened_table(shortened: Cut) -> tuple[str, str]:
    return markdown_table(shortened.table), escaped(shortened.left_out)


def _missing_notes(model: RunReport, *names: str) -> Iterator[str]:
    return (escaped(model.missing[name]) for name in names if name in model.missing)


def _sampled_table(data: Table) -> Iterator[str]:
    """Format a table, with only every n-th row if there are too many."""
    step = max(1, math.ceil(len(data.rows) / ROWS))
    yield markdown_table(Table(data.columns, data.rows[::step], data.right))
    if step > 1:
        yield f"One in {step} of {len(data.rows)} rows; the HTML version of this report has all of them."
