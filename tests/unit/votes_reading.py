"""Reads the logs of a fake cluster with a `VoteStream`, and summarizes the result."""

from __future__ import annotations

import json
from collections.abc import Sequence

from node_runtime.protocol.votelog import Event, encode
from tests.unit.run_maker import EPOCH, RunMaker
from votesync_cli.votes.events import Gathered, Happening, LogReader
from votesync_cli.votes.rounds import Item, RoundView, VoteView
from votesync_cli.votes.stream import VoteStream


def read(maker: RunMaker, events: Sequence[Event] | None = None) -> list[Item]:
    """Return all items of the stream for the cluster's logs, or for `events`."""
    stream = VoteStream(range(maker.nodes))
    items: list[Item] = []
    for event in maker.merged() if events is None else events:
        stream.read(encode(event))
        items += stream.take()
    return items + stream.close()


def rounds(items: Sequence[Item]) -> list[RoundView]:
    return [item for item in items if isinstance(item, RoundView)]


def labels(items: Sequence[Item]) -> list[str]:
    """Return a short label for each item: `r2:written` for a round, `leader@1` for a cluster event."""
    return [f"r{item.round}:{item.state}" if isinstance(item, RoundView) else f"{item.kind}@{item.node}" for item in items]


def happening(kind: str, node: int = 1, term: int = 1, ts: float = EPOCH, **fields: object) -> Happening:
    """Return a cluster event, parsed from a log line with these fields."""
    event = LogReader().read(json.dumps({"ts": ts, "node": node, "event": kind, "term": term, **fields}))
    assert isinstance(event, Happening), kind
    return event


def a_round(index: int, ts: float = EPOCH, us: int = 1000, **votes: str) -> RoundView:
    """Return a round of three messages that was written; `n2="late"` is the vote of node 2."""
    views = {int(node[1:]): VoteView(kind) for node, kind in votes.items()}
    return RoundView(index, "aa", "written", 1, 0, ts, 3, 0, 60, {0: Gathered(3, 5)}, views, us)
