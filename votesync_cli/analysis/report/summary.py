"""Summarizes a run in a few sentences: who sent how much, what failed, who led next, and whether anything was lost. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from votesync_cli.analysis.report.clients import ClientSummary
from votesync_cli.analysis.report.event_rows import FaultSpan
from votesync_cli.analysis.report.vote_stats import VoteStats
from votesync_cli.analysis.timeline.diagram import PROCESS_STATES
from votesync_cli.result import plural
from votesync_cli.verify.verdict import Report, Status
from votesync_cli.votelog.recording import ManualAction
from votesync_cli.votelog.text import format_nodes

MAX_INCIDENTS = 5  # further incidents are only counted
NOTICE_DELAY_US = 2_000_000  # the time after a manual action within which other nodes notice it
PAST_TENSE = {"kill": "killed", "stop": "stopped", "restart": "restarted", "pause": "paused"}
FAULT_TEXTS = {
    "cut": "the links of {} were cut",
    "delay": "the links of {} were slow",
    "rate": "the links of {} had limited bandwidth",
    "drop": "the links of {} lost messages",
    "dup": "the links of {} duplicated messages",
    "reorder": "the links of {} reordered messages",
    "skew": "the clock of {} was skewed",
    "fsync": "the disk of {} was slow",
    "eio": "the disk of {} failed",
    "move": "{} turned clients away",
    "hold": "the election timer of {} was held",
}


class Incident(NamedTuple):
    """Something that went wrong with these nodes."""

    start: int
    text: str
    nodes: tuple[int, ...]


def summarize_run(
    origin: int,
    busy: tuple[int, int],
    stats: VoteStats,
    client_stats: ClientSummary | None,
    fault_spans: Iterable[FaultSpan],
    actions: Sequence[tuple[int, ManualAction]],
    verdict: Report | None,
) -> Iterator[str]:
    """Yield the sentences. The times of `actions` and `origin`, the start of the report, are on the axis of the logs."""
    yield from _describe_load(busy, stats, client_stats)
    incidents = sorted(_list_incidents(fault_spans, actions))
    handovers = {after.start: (before, after) for before, after in pairwise(stats.leaderships)}
    sentences = []
    for incident in reversed(incidents):  # an election is attributed to the last incident of the previous leader
        text = f"{incident.text} at {_format_seconds(incident.start - origin)} s"
        for start, (previous, leader) in handovers.items():
            if start >= incident.start and previous.node in incident.nodes:
                text += f", and node {leader.node} led {_format_seconds(start - incident.start)} s later"
                del handovers[start]
                break
        sentences.append((incident.start, text))
    for start, (_, leader) in handovers.items():
        sentences.append((start, f"node {leader.node} took the lead at {_format_seconds(start - origin)} s"))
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


def _list_incidents(fault_spans: Iterable[FaultSpan], actions: Sequence[tuple[int, ManualAction]]) -> Iterator[Incident]:
    """Yield the manual actions, and the faults and outages in the logs that those do not explain."""
    manual = []
    for t, action in actions:
        if action.command in PAST_TENSE and action.node is not None:
            manual.append((t, action.node))
            yield Incident(t, f"node {action.node} was {PAST_TENSE[action.command]}", (action.node,))
    for span in fault_spans:
        if span.kind not in PROCESS_STATES:
            template = FAULT_TEXTS.get(span.kind, "{} had a fault: " + span.kind)
            yield Incident(span.start, template.format(format_nodes(span.nodes)), span.nodes)
            continue
        explained = {node for t, node in manual if abs(span.start - t) < NOTICE_DELAY_US}
        nodes = tuple(node for node in span.nodes if node not in explained)
        if nodes:
            was = "was" if len(nodes) == 1 else "were"
            yield Incident(span.start, f"{format_nodes(nodes)} {was} {span.kind}", nodes)


def _describe_verdict(verdict: Report | None) -> Iterator[str]:
    if verdict is None:
        return
    if verdict.failed:
        yield verdict.summary.text
    elif any(result.rule == "no-loss" and result.status is Status.PASS for result in verdict.verdicts):
        yield "Nothing was lost."


def _format_seconds(us: int) -> str:
    return f"{us / 1e6:,.1f}".removesuffix(".0")
