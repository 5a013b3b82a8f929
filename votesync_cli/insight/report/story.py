"""The run as a few sentences: who sent how much, what was broken, who led next, and whether anything was lost. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from votesync_cli.insight.report.clients import Clients
from votesync_cli.insight.report.happenings import FaultSpan
from votesync_cli.insight.report.nodes import VoteStats
from votesync_cli.insight.timeline.diagram import STATES
from votesync_cli.result import plural
from votesync_cli.verify.verdict import Report, Status
from votesync_cli.votes.recording import Deed
from votesync_cli.votes.text import nodes_text

MOST = 5  # troubles that are told one by one
SAME = 2_000_000  # microseconds after a deed in which others notice it
DONE = {"kill": "killed", "stop": "stopped", "restart": "restarted", "pause": "paused"}
BENT = {
    "cut": "the links of {} were cut",
    "delay": "the links of {} were slow",
    "rate": "the links of {} were narrow",
    "drop": "the links of {} lost messages",
    "dup": "the links of {} doubled messages",
    "reorder": "the links of {} mixed up messages",
    "skew": "the clock of {} was set wrong",
    "fsync": "the disk of {} was slow",
    "eio": "the disk of {} failed",
    "move": "{} turned clients away",
}


class Trouble(NamedTuple):
    """Something that went wrong with these nodes."""

    start: int
    text: str
    nodes: tuple[int, ...]


def run_story(
    zero: int,
    busy: tuple[int, int],
    seen: VoteStats,
    people: Clients | None,
    broken: Iterable[FaultSpan],
    deeds: Sequence[tuple[int, Deed]],
    verdict: Report | None,
) -> Iterator[str]:
    """The sentences. `deeds` have their times on the axis of the logs, and `zero` is the start of the report on it."""
    yield from _begin(busy, seen, people)
    troubles = sorted(_troubles(broken, deeds))
    successors = {after.start: (before, after) for before, after in pairwise(seen.reigns)}
    sentences = []
    for trouble in reversed(troubles):  # an election follows from the last thing that befell the leader
        text = f"{trouble.text} at {_seconds(trouble.start - zero)} s"
        ended = [start for start, (before, _) in successors.items() if start >= trouble.start and before.node in trouble.nodes]
        if ended:
            _, leader = successors.pop(ended[0])
            text += f", and node {leader.node} led {_seconds(ended[0] - trouble.start)} s later"
        sentences.append((trouble.start, text))
    for start, (_, leader) in successors.items():
        sentences.append((start, f"node {leader.node} took the lead at {_seconds(start - zero)} s"))
    for _, text in sorted(sentences)[:MOST]:
        yield f"{text[0].upper()}{text[1:]}."
    if len(sentences) > MOST:
        yield f"{len(sentences) - MOST:,} more such events followed."
    elif not sentences and seen.reigns:
        yield f"Node {seen.reigns[0].node} led all the time."
    yield from _end(verdict)


def _begin(busy: tuple[int, int], seen: VoteStats, people: Clients | None) -> Iterator[str]:
    """Who sent how much, and for how long."""
    if people is not None and people.rows:
        sent = plural(sum(row.sent for row in people.rows), "message")
        to = f" to {plural(len(seen.nodes), 'node')}" if seen.nodes else ""
        yield f"{plural(len(people.rows), 'client')} sent {sent}{to} in {_seconds(busy[1] - busy[0])} s."


def _troubles(stretches: Iterable[FaultSpan], deeds: Sequence[tuple[int, Deed]]) -> Iterator[Trouble]:
    """What people did to nodes, and what the logs show beyond that."""
    manual = [(t, deed.node) for t, deed in deeds if deed.verb in DONE]
    for t, deed in deeds:
        if deed.verb in DONE and deed.node is not None:
            yield Trouble(t, f"node {deed.node} was {DONE[deed.verb]}", (deed.node,))
    for one in stretches:
        if one.kind not in STATES:
            yield Trouble(one.start, BENT.get(one.kind, f"{one.kind} of {{}}").format(nodes_text(one.nodes)), one.nodes)
            continue
        rest = tuple(node for node in one.nodes if not any(node == of and abs(one.start - t) < SAME for t, of in manual))
        if rest:
            yield Trouble(one.start, f"{nodes_text(rest)} {'was' if len(rest) == 1 else 'were'} {one.kind}", rest)


def _end(verdict: Report | None) -> Iterator[str]:
    if verdict is None:
        return
    if verdict.failed:
        yield verdict.summary.text
    elif any(one.rule == "no-loss" and one.status is Status.PASS for one in verdict.verdicts):
        yield "Nothing was lost."


def _seconds(us: int) -> str:
    return f"{us / 1e6:,.1f}".removesuffix(".0")
