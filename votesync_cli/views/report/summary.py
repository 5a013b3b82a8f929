"""Summarizes a run in a few sentences: who sent how much, what failed, who led next, and whether anything was lost. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise

from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.result import plural
from votesync_cli.verify.verdict import Report, Status
from votesync_cli.views.report.clients import ClientSummary
from votesync_cli.views.report.incidents import Incident, find_cause
from votesync_cli.views.report.vote_stats import VoteStats

MAX_INCIDENTS = 5  # further incidents are only counted
PAST_TENSE = {"kill": "killed", "stop": "stopped", "restart": "restarted"}
FAULT_TEXTS = {
    "cut": "the links {} were cut",
    "delay": "the links {} were slow",
    "rate": "the links {} had limited bandwidth",
    "drop": "the links {} lost messages",
    "dup": "the links {} duplicated messages",
    "reorder": "the links {} reordered messages",
    "skew": "the clock of {} was skewed",
    "fsync": "the disk of {} was slow",
    "eio": "the disk of {} failed",
    "move": "{} turned clients away",
    "hold": "the election timer of {} was held",
}


def summarize_run(
    origin: int,
    busy: tuple[int, int],
    stats: VoteStats,
    client_stats: ClientSummary | None,
    incidents: Sequence[Incident],
    verdict: Report | None,
) -> Iterator[str]:
    """Yield the sentences. `origin`, the start of the report, is on the axis of the logs."""
    yield from _describe_load(busy, stats, client_stats)
    consequences: dict[Incident, str] = {}
    sentences = []
    for previous, leader in pairwise(stats.leaderships):
        cause = find_cause(incidents, previous, leader, len(stats.nodes))
        if cause is None or cause in consequences:
            sentences.append((leader.start, f"node {leader.node} took the lead at {_format_seconds(leader.start - origin)} s"))
        else:
            consequences[cause] = f", and node {leader.node} led {_format_seconds(leader.start - cause.span.start)} s later"
    for incident in incidents:
        start = incident.span.start
        when = f"at {_format_seconds(start - origin)} s"
        sentences.append((start, f"{_describe_incident(incident)} {when}{consequences.get(incident, '')}"))
    for _, text in sorted(sentences)[:MAX_INCIDENTS]:
        yield f"{text[0].upper()}{text[1:]}."
    if len(sentences) > MAX_INCIDENTS:
        yield f"{len(sentences) - MAX_INCIDENTS:,} more such events followed."
    elif not sentences and stats.leaderships:
        yield f"Node {stats.leaderships[0].node} led all the time."
    yield from _describe_verdict(verdict)


def _describe_load(busy: tuple[int, int], stats: VoteStats, client_stats: ClientSummary | None) -> Iterator[str]:
    """Yield a sentence on who sent how much, and for how long."""
    if client_stats is not None and client_stats.rows:
        sent = plural(sum(row.sent for row in client_stats.rows), "message")
        recipients = f" to {plural(len(stats.nodes), 'node')}" if stats.nodes else ""
        yield f"{plural(len(client_stats.rows), 'client')} sent {sent}{recipients} in {_format_seconds(busy[1] - busy[0])} s."


def _describe_incident(incident: Incident) -> str:
    span = incident.span
    if span.sides:
        return "a partition separated " + " from ".join(map(format_nodes, span.sides))
    if fault := incident.intervals[0].fault:
        text = FAULT_TEXTS.get(fault.kind, "").format(fault.links_text or format_nodes(span.nodes)) or f"{fault.kind} began"
        return f"{text} ({fault.amount_text})" if fault.amount_text else text
    was = "was" if len(span.nodes) == 1 else "were"
    return f"{format_nodes(span.nodes)} {was} {PAST_TENSE.get(incident.intervals[0].command, span.kind)}"


def _describe_verdict(verdict: Report | None) -> Iterator[str]:
    if verdict is None:
        return
    if verdict.failed:
        yield verdict.summary.text
    elif any(result.rule == "no-loss" and result.status is Status.PASS for result in verdict.verdicts):
        yield "Nothing was lost."


def _format_seconds(us: int) -> str:
    return f"{us / 1e6:,.1f}".removesuffix(".0")
