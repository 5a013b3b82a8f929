"""The output of `top` as text: one snapshot, or the changes in words. The full-screen view is in `views/tui`."""

import sys
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import tzinfo
from itertools import accumulate, chain

from rich.console import Console

from node_runtime.protocol.fault_tracker import list_faults
from node_runtime.protocol.faults import FaultRule, join_ids
from votesync_cli.evidence.votelog.rounds import VoteView
from votesync_cli.evidence.votelog.text import describe_role, format_count, format_duration, format_time_of_day, sparkline
from votesync_cli.evidence.votelog.wording import merge_reports
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import format_command_line
from votesync_cli.output.wrapping import wrap_line
from votesync_cli.result import PagePart, Table
from votesync_cli.views import page
from votesync_cli.views.rounds import DenseTable
from votesync_cli.views.terminal import colorize, create_console, print_lines
from votesync_cli.views.top.snapshot import ClusterSnapshot, NodeSnapshot, describe_leader

MAX_ROUNDS_WIDTH = 110  # a wider table of rounds would add details that nobody can read while it scrolls
DEFAULT_HEIGHT = 40  # lines, if the output is not a terminal
NUMBER_COLUMNS = frozenset({"node", "term", "missed", "queue", "lag"})
STATE_COLUMNS = ("node", "state")  # all that is known of nodes that report no details


def lines(snapshot: ClusterSnapshot, output: Console, height: int = DEFAULT_HEIGHT, zone: tzinfo | None = None) -> list[str]:
    """Return the lines of a snapshot, with as many rounds and events as fit, the newest first."""
    summary = list(page.page_lines(_build_summary(snapshot), output))
    table = DenseTable([node.node for node in snapshot.nodes], min(output.width, MAX_ROUNDS_WIDTH), zone)
    rows = [table.row(view)[0][0] for view in reversed(snapshot.rounds)]
    rounds = []
    if rows:
        rounds = ["", *table.header(), *(colorize(output, row) for row in rows)]
    events = ["", *page.page_lines(event_lines(snapshot, zone), output)]
    free_lines = max(6, height - len(summary))
    rounds = rounds[: max(free_lines // 2, free_lines - len(events))]
    return [*summary, *rounds, *events[: free_lines - len(rounds)]]


def spoken(snapshot: ClusterSnapshot, zone: tzinfo | None = None) -> Iterator[str]:
    """Yield a snapshot as sentences, without the rounds."""
    return page.page_in_words([*_build_summary(snapshot), *event_lines(snapshot, zone)])


def describe_changes(before: ClusterSnapshot, snapshot: ClusterSnapshot, zone: tzinfo | None = None) -> Iterator[str]:
    """Yield sentences about what has changed since the previous snapshot."""
    previous = {*_describe_state(before), *page.page_in_words(event_lines(before, zone))}
    return (
        line for line in (*page.page_in_words(event_lines(snapshot, zone)), *_describe_state(snapshot)) if line not in previous
    )


def _build_summary(snapshot: ClusterSnapshot) -> list[PagePart]:
    columns = ("node", "role", "term", "vote", "missed", "queue", "lag", "no link") if snapshot.has_details else STATE_COLUMNS
    rows = (node_cells(snapshot, node) for node in snapshot.nodes)
    table = Table(columns, tuple(tuple(row[column] for column in columns) for row in rows), NUMBER_COLUMNS)
    return [*headline_lines(snapshot), "", table, *problem_lines(snapshot)]


def headline_lines(snapshot: ClusterSnapshot) -> list[str]:
    """Return one line each about the leader, the throughput, the duration of votes and the current writer."""
    if not snapshot.has_details:
        health = f"{snapshot.project}: {snapshot.healthy} of {len(snapshot.nodes)} nodes healthy"
        limits = f"These nodes report no roles or rounds. To see what they print: {format_command_line('tail')}"
        return list(filter(None, (health, limits, snapshot.idle_hint)))
    if snapshot.quorum:
        p50, p99, maximum = map(format_duration, snapshot.quorum[1:])
        vote_times = f"p50 {p50}, p99 {p99}, max {maximum} {sparkline(snapshot.latency_history[-30:])}"
    else:
        vote_times = "no votes in the last 10 s"
    headline = [
        f"{snapshot.project}: {describe_leader(snapshot)}, {snapshot.healthy} of {len(snapshot.nodes)} nodes healthy",
        f"{snapshot.rounds_per_second:,.1f} rounds/s, {snapshot.messages_per_second:,.1f} messages/s, "
        f"{format_count(snapshot.written)} bytes written",
        f"time to quorum: {vote_times}",
        _describe_writer(snapshot),
    ]
    if snapshot.idle_hint:
        headline.append(snapshot.idle_hint)
    return headline


def problem_lines(snapshot: ClusterSnapshot) -> list[str]:
    """Return the advice if no majority works, a line for each active fault, and one for each reason why nodes are unhealthy."""
    faults = [f"fault: {fault}" for fault in _describe_faults(snapshot.faults)]
    unhealthy: dict[str, list[int]] = {}
    for node in snapshot.nodes:
        if not node.healthy:
            unhealthy.setdefault(node.why or "not healthy", []).append(node.node)
    reasons = [f"{snapshot.names.name(*nodes)}: {why}" for why, nodes in unhealthy.items()]
    return [*filter(None, [snapshot.advice]), *faults, *reasons]


def fit_problem_lines(snapshot: ClusterSnapshot, width: int, height: int) -> list[str]:
    """Return the problems wrapped to a width. If they need more than `height` lines, the last one counts those left out."""
    problems = [list(wrap_line(line, width)) for line in problem_lines(snapshot)]
    if sum(map(len, problems)) <= height:
        return list(chain.from_iterable(problems))
    shown_count = sum(1 for line_count in accumulate(map(len, problems)) if line_count < height)
    return [*chain.from_iterable(problems[:shown_count]), f"… and {len(problems) - shown_count} more; `status` lists all"]


def _describe_faults(rules: Iterable[tuple[int, FaultRule]]) -> list[str]:
    """Return each fault in words. Partitions and cuts come first, since a small screen may not have room for all."""
    faults = sorted((fault for fault, _ in list_faults(rules)), key=lambda fault: (not fault.groups, fault.kind != "cut"))
    return list(map(str, faults))


def event_lines(snapshot: ClusterSnapshot, zone: tzinfo | None) -> list[str]:
    """Return a line for each cluster event, the newest first."""
    return [
        f"{format_time_of_day(line.event.ts, zone)[:8]} {line.text}"
        for line in reversed(merge_reports(event for event in snapshot.cluster_events if not event.is_routine))
    ]


def _describe_state(snapshot: ClusterSnapshot) -> Iterator[str]:
    """Yield the facts that stay true until something happens: the leader, each node's role and health, the faults."""
    if snapshot.has_details:
        yield describe_leader(snapshot)
    for node in snapshot.nodes:
        health = "healthy" if node.healthy else node.why or "not healthy"
        state = _describe_role(node) if snapshot.has_details else node.state
        yield f"{snapshot.names.name(node.node)}: {state}, {health}"
    faults = _describe_faults((node, replace(rule, left_ms=None)) for node, rule in snapshot.faults)
    yield from page.page_in_words(f"fault: {fault}" for fault in faults or ["none"])
    yield from page.page_in_words(filter(None, [snapshot.advice, snapshot.idle_hint]))


def _describe_writer(snapshot: ClusterSnapshot) -> str:
    """Describe who may write now. Turns are so short that this is usually nobody, so the last writers are named too."""
    turn = snapshot.turn
    if turn is not None:
        queue = f"next: node {_join_writers(snapshot.waiting)}" if snapshot.waiting else "no other node is waiting"
        attempt = f", attempt {turn.attempt}" if turn.attempt else ""
        return f"writer: node {turn.writer}, turn {turn.turn} of round {turn.round}{attempt}; {queue}"
    reason = "idle" if snapshot.leader is not None else "no leader with a majority"
    text = f"writer: none ({reason})"
    last = snapshot.last_written
    if last:
        text += f"; round {last.round} was written by node {_join_writers(last.writers)}"
    return text


def _join_writers(nodes: Iterable[int]) -> str:
    return "→".join(map(str, nodes))


def _describe_role(node: NodeSnapshot) -> str:
    if node.state != "running":
        return node.state
    if node.role == "-":
        return "unreachable"
    return describe_role(node.report.role_name, is_pre_candidate=node.report.is_pre_candidate)


def _describe_vote(vote: VoteView | None) -> str:
    if vote is None:
        return "-"
    if vote.kind == "silent":
        return "no answer"
    if vote.reason:
        return f"{vote.kind} {vote.reason}"
    if vote.us is None:
        return vote.kind
    return f"{vote.kind} {format_duration(vote.us)}"


def _describe_missing_links(node: NodeSnapshot, cut_links: frozenset[tuple[int, int]]) -> str:
    """Return the peers `to` which a node cannot send, and the others `from` which it receives nothing."""
    targets = [peer for peer, is_up in node.links.items() if not is_up or (node.node, peer) in cut_links]
    sources = [peer for peer in node.links if peer not in targets and (peer, node.node) in cut_links]
    directions = [f"{word} {join_ids(peers)}" for word, peers in (("to", targets), ("from", sources)) if peers]
    return ", ".join(directions) or "-"


def node_cells(snapshot: ClusterSnapshot, node: NodeSnapshot) -> dict[str, str]:
    """Return the cells of a node's row, by column. `missed` counts the recent rounds that were decided without its vote."""
    missed = sum(rounds for (_, voter), rounds in snapshot.missed_votes.items() if voter == node.node)
    return {
        "node": snapshot.names.label(node.node),
        "state": node.state,
        "role": _describe_role(node),
        "term": format_count(node.report.term),
        "vote": _describe_vote(node.vote),
        "round": format_count(node.report.last),
        "written": format_count(node.report.written),
        "missed": str(missed),
        "queue": format_count(node.report.queue),
        "lag": format_count(node.lag),
        "no link": _describe_missing_links(node, snapshot.cut_links),
    }


def print_changes(snapshots: Iterable[ClusterSnapshot], options: GlobalOptions) -> None:
    """Print the first snapshot as sentences, and then the changes in each of the following ones."""
    output = create_console(sys.stdout, color=options.color, plain=options.plain)
    previous = None
    for snapshot in snapshots:
        sentences = spoken(snapshot) if previous is None else describe_changes(previous, snapshot)
        print_lines(output, (part for line in sentences for part in wrap_line(line, output.width)))
        previous = snapshot
