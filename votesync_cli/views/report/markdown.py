"""The report as GitHub Markdown: the texts and tables of the page, without pictures. Does no I/O."""

import re
from collections.abc import Iterator
from textwrap import dedent

from votesync_cli.evidence.votelog.text import sparkline
from votesync_cli.result import Quote, Table
from votesync_cli.views.report import tables
from votesync_cli.views.report.model import RunReport
from votesync_cli.views.report.tables import ShortenedTable

_SPECIAL = re.compile(r"([\\`*_{}\[\]<>#|~$!&])")


def render_markdown(model: RunReport) -> str:
    """Return the whole report as Markdown."""
    return "\n\n".join(filter(None, _blocks(model))) + "\n"


def escape_markdown(value: str) -> str:
    """Escape Markdown syntax in a text, and put it on one line."""
    return _SPECIAL.sub(r"\\\1", " ".join(value.split()))


def markdown_table(data: Table) -> str:
    """Format a table, with numbers aligned to the right."""
    if not data.rows:
        return ""
    alignments = "|".join(" ---: " if name in data.right else " --- " for name in data.columns)
    rows = ["| " + " | ".join(map(escape_markdown, row)) + " |" for row in (data.columns, *data.rows)]
    return "\n".join([rows[0], f"|{alignments}|", *rows[1:]])


def code_block(lines: str) -> str:
    """Format a code block, with a fence that is longer than any run of backticks in the text."""
    longest = max((len(run) for run in re.findall(r"`+", lines)), default=0)
    fence = "`" * max(3, longest + 1)
    return f"{fence}\n{lines}\n{fence}"


def _blocks(model: RunReport) -> Iterator[str]:
    word, sentence = tables.build_headline(model)
    yield f"# votesync report: {escape_markdown(model.title)}"
    yield from map(escape_markdown, model.story)
    yield f"**{word}**: {escape_markdown(sentence)}"
    step, _, commands = tables.get_next_step(model).partition("\n")
    yield escape_markdown(step)
    yield commands and code_block(dedent(commands))
    for part in tables.list_last_steps(model):
        yield code_block(tables.format_quote(part)) if isinstance(part, Quote) else escape_markdown(str(part))
    yield from map(markdown_table, tables.list_answer_tables(model))
    yield from (f"*{escape_markdown(note)}*" for note in model.notes)
    if model.outages or model.fault_spans:
        yield "## Delays" if model.has_only_delays and not model.outages else "## Outages and faults"
    yield from _shortened_table(tables.outages_table(model))
    yield from _shortened_table(tables.faults_table(model))
    yield from _output_blocks(model)
    yield "## Verdict"
    yield markdown_table(tables.rules_table(model))
    failed = model.verdict.failed if model.verdict is not None else ()
    for verdict in failed:
        if verdict.counterexample is not None:
            yield f"**{escape_markdown(verdict.rule)}**: {escape_markdown(verdict.counterexample.what)}"
            yield code_block(tables.format_counterexample(verdict))
            hint = verdict.counterexample.hint
            yield code_block(hint) if "\n" in hint else escape_markdown(hint)
    if model.shown_verdict is not None:
        yield from map(escape_markdown, model.shown_verdict.notes)
    yield from _missing_notes(model, "file")
    yield "## The run in numbers"
    yield markdown_table(Table(("", "", "measured"), tuple(tables.list_facts(model))))
    if model.can_time_messages:
        yield from _speed_blocks(model)
    if model.has_votes or model.events:
        yield "## Votes, leaders and events" if model.has_votes else "## Events"
    yield markdown_table(tables.node_table(model))
    yield from _shortened_table(tables.leaders_table(model))
    yield from _shortened_table(tables.events_table(model))
    yield from _missing_notes(model, "votes")
    if model.can_time_messages:
        yield from _fairness_blocks(model)
    if model.has_votes:
        yield from _highlight_blocks(model)


def _output_blocks(model: RunReport) -> Iterator[str]:
    if printed := [f"{name} | {line}" for name, lines in model.last_lines.items() for line in lines]:
        yield "## The last lines of each node"
        yield code_block("\n".join(printed))
    if model.file_lines:
        yield "## The file"
        yield code_block("\n".join(f"{number:4}  {text}" if number else text for number, text in model.file_lines))


def _speed_blocks(model: RunReport) -> Iterator[str]:
    yield "## Throughput and latency"
    if model.curves.rate:
        yield f"Messages per second, {escape_markdown(model.curves.rate_source)}:"
        yield f"`{sparkline(model.curves.rate)}`"
        yield markdown_table(tables.over_time_table(model))
    yield markdown_table(tables.histogram_table(model))
    yield from _missing_notes(model, "votes", "histories")


def _fairness_blocks(model: RunReport) -> Iterator[str]:
    yield "## Fairness of the order"
    yield from map(escape_markdown, tables.order_sentences(model))
    yield from _shortened_table(tables.fairness_table(model))
    if model.order is not None and model.order.messages:
        yield escape_markdown(tables.define_overtaking(model))
    yield from _missing_notes(model, "file", "histories")


def _highlight_blocks(model: RunReport) -> Iterator[str]:
    yield "## Notable moments"
    highlights = tables.highlights_table(model.highlights, pictures=False)
    yield from _shortened_table(highlights)
    if highlights.table.rows:
        yield "To see them, run `votesync timeline --rounds A..B`, or open the HTML version of this report."
    else:
        yield model.missing.get("votes", "The vote logs have no written round.")


def _shortened_table(shortened: ShortenedTable) -> tuple[str, str]:
    return markdown_table(shortened.table), escape_markdown(shortened.left_out)


def _missing_notes(model: RunReport, *names: str) -> Iterator[str]:
    return (escape_markdown(model.missing[name]) for name in names if name in model.missing)
