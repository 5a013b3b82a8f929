"""The output of `top` as text: one picture, or the changes in words. `live` is for terminals."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import tzinfo

from rich.console import Console

from votesync_cli.common import Common
from votesync_cli.insight.snapshot import Board, NodeLine
from votesync_cli.result import Part, Table
from votesync_cli.views import page
from votesync_cli.views.rounds import RoundTable
from votesync_cli.views.terminal import console, painted, print_lines
from votesync_cli.votes.faults import faults_text
from votesync_cli.votes.text import clock, count, duration, sparkline
from votesync_cli.votes.wording import fold, sentence

WIDEST = 110  # columns of the rounds: on more they would tell what nobody reads while it moves
HEIGHT = 40  # lines of a picture that is not on a screen
MORE = "To see more: votesync start clients"
NUMBERS = frozenset({"node", "term", "missed", "queue", "lag"})


def lines(board: Board, paper: Console, height: int = HEIGHT, zone: tzinfo | None = None) -> list[str]:
    """The picture, with as many rounds and events as there is room for, the newest first."""
    above = list(page.page_lines(_summary(board), paper))
    table = RoundTable([node.node for node in board.nodes], min(paper.width, WIDEST), zone)
    rows = [table.row(view)[0][0] for view in reversed(board.rounds)]
    rounds = ["", *table.header(), *(painted(paper, row) for row in rows)] if rows else []
    happened = ["", *page.page_lines(event_lines(board, zone), paper)]
    room = max(6, height - len(above))
    rounds = rounds[: max(room // 2, room - len(happened))]
    return [*above, *rounds, *happened[: room - len(rounds)]]


def spoken(board: Board, zone: tzinfo | None = None) -> Iterator[str]:
    """The same in words, without the rounds."""
    return page.words([*_summary(board), *event_lines(board, zone)])


def board_changes(before: Board, board: Board, zone: tzinfo | None = None) -> Iterator[str]:
    """What has happened since the picture before, in words."""
    previous = {*_lasting(before), *page.words(event_lines(before, zone))}
    return (line for line in (*page.words(event_lines(board, zone)), *_lasting(board)) if line not in previous)


def _summary(board: Board) -> list[Part]:
    columns = ("node", "role", "term", "vote", "missed", "queue", "lag", "no link")
    rows = (cells(board, node) for node in board.nodes)
    table = Table(columns, tuple(tuple(row[column] for column in columns) for row in rows), NUMBERS)
    return [*board_headline(board), "", table, *troubles(board)]


def board_headline(board: Board) -> list[str]:
    """Who leads, what it achieves, how long votes take, who may write: a line each."""
    p50, p99, most = map(duration, board.quorum[1:] if board.quorum else (0, 0, 0))
    waited = f"p50 {p50}, p99 {p99}, at most {most} {sparkline(board.history[-30:])}"
    return [
        f"{board.project}: {_leader(board)}, {board.healthy} of {len(board.nodes)} nodes healthy",
        f"{board.rounds_s:,.1f} rounds/s, {board.messages_s:,.1f} messages/s, {count(board.written)} bytes written",
        f"quorum: {waited if board.quorum else 'no votes in the last 10 s'}",
        _writer(board),
        *([f"{board.quiet} {MORE}"] if board.quiet else []),
    ]


def troubles(board: Board) -> list[str]:
    """What is wrong with which node, and the active faults."""
    sick = [f"node {node.node}: {node.why or 'not healthy'}" for node in board.nodes if not node.healthy]
    return [*sick, *(f"fault: {fault}" for fault in faults_text(board.faults))]


def event_lines(board: Board, zone: tzinfo | None) -> list[str]:
    """What has happened, the newest first."""
    return [f"{clock(one.happening.ts, zone)[:8]} {sentence(one)}" for one in reversed(fold(board.happenings))]


def _lasting(board: Board) -> Iterator[str]:
    """What stays as it is until something happens."""
    yield _leader(board)
    yield from (
        f"node {node.node}: {_role(node)}, {'healthy' if node.healthy else node.why or 'not healthy'}" for node in board.nodes
    )
    faults = faults_text((node, replace(rule, left_ms=None)) for node, rule in board.faults)
    yield from page.words(f"fault: {fault}" for fault in faults or ["none"])
    yield from page.words([f"{board.quiet} {MORE}"] if board.quiet else [])


def _leader(board: Board) -> str:
    return f"node {board.leader} leads term {board.term}" if board.leader is not None else "no node leads"


def _writer(board: Board) -> str:
    """Who may write; turns take so little time that one mostly sees who wrote last."""
    turn, last = board.turn, board.last_written
    if turn is not None:
        behind = f"then {'→'.join(map(str, board.waiting))}" if board.waiting else "nobody waits"
        again = f", attempt {turn.attempt}" if turn.attempt else ""
        return f"writer: node {turn.writer}, turn {turn.turn} of round {turn.round}{again}; {behind}"
    wrote = f"; round {last.round} was written by {'→'.join(map(str, last.writers))}" if last else ""
    return f"writer: none ({'idle' if board.leader is not None else 'no node leads a majority'}){wrote}"


def _role(node: NodeLine) -> str:
    return node.state if node.state != "running" else node.role if node.role != "-" else "unreachable"


def cells(board: Board, node: NodeLine) -> dict[str, str]:
    """What there is to say of a node, by column; `missed` are the votes that leaders did without in the last rounds."""
    vote = "-" if node.vote is None else f"{node.vote.kind} {node.vote.reason or duration(node.vote.us).strip('-')}".strip()
    missed = sum(many for (_, voter), many in board.missed.items() if voter == node.node)
    broken = [peer for peer, up in node.links.items() if not up or board.cut & {(node.node, peer), (peer, node.node)}]
    links = f"to {','.join(map(str, broken))}" if broken else "-"
    return {
        "node": str(node.node),
        "role": _role(node),
        "term": count(node.term),
        "vote": vote,
        "round": count(node.last),
        "written": count(node.written),
        "missed": str(missed),
        "queue": count(node.queue),
        "lag": count(node.lag),
        "no link": links,
    }


def watch(boards: Iterable[Board], look: Common) -> None:
    """Say what there is, then what has changed, for as long as there are boards."""
    paper, before = console(sys.stdout, color=look.color, plain=look.plain), None
    for board in boards:
        sentences = spoken(board) if before is None else board_changes(before, board)
        print_lines(paper, (part for line in sentences for part in page.folded(line, paper.width)))
        before = board
