"""Reads the logs of a fake cluster with a `VoteStream`, and summarizes the result."""

import json
from collections.abc import Sequence

from node_runtime.protocol.votelog import Event, encode
from tests.support.run_builders import EPOCH, FakeCluster
from votesync_cli.evidence.votelog.events import ClusterEvent, LogReader, NodeMessages
from votesync_cli.evidence.votelog.rounds import RoundView, StreamItem, VoteView
from votesync_cli.evidence.votelog.stream import VoteStream


def read_stream(maker: FakeCluster, events: Sequence[Event] | None = None) -> list[StreamItem]:
    """Return all items of the stream for the cluster's logs, or for `events`."""
    stream = VoteStream(range(maker.nodes))
    items: list[StreamItem] = []
    for event in maker.merged_events() if events is None else events:
        stream.add_line(encode(event))
        items += stream.take_ready()
    return items + stream.close()


def only_rounds(items: Sequence[StreamItem]) -> list[RoundView]:
    return [item for item in items if isinstance(item, RoundView)]


def labels(items: Sequence[StreamItem]) -> list[str]:
    """Return a short label for each item: `r2:written` for a round, `leader@1` for a cluster event."""
    return [f"r{item.round}:{item.state}" if isinstance(item, RoundView) else f"{item.kind}@{item.node}" for item in items]


def make_cluster_event(kind: str, node: int = 1, term: int = 1, ts: float = EPOCH, **fields: object) -> ClusterEvent:
    """Return a cluster event, parsed from a log line with these fields."""
    event = LogReader().read(json.dumps({"ts": ts, "node": node, "event": kind, "term": term, **fields}))
    assert isinstance(event, ClusterEvent), kind
    return event


def make_round_view(index: int, ts: float = EPOCH, us: int = 1000, **votes: str) -> RoundView:
    """Return a round of three messages that was written; `n2="late"` is the vote of node 2."""
    views = {int(node[1:]): VoteView(kind) for node, kind in votes.items()}
    return RoundView(index, "aa", "written", 1, 0, ts, 3, 0, 60, {0: NodeMessages(3, 5)}, views, us)
