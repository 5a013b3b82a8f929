"""Measures what an entry costs on a cluster of one program."""

from __future__ import annotations

from node_runtime.protocol.block_parser import BODY_START
from votesync_cli.engines.polling import wait_until
from votesync_cli.insight.numbers import evenness, spread
from votesync_cli.insight.report.clients import OrderReader, clients
from votesync_cli.lab.cluster import Cluster
from votesync_cli.lab.compare.results import Contender, Cost
from votesync_cli.lab.testbed import TemporaryCluster
from votesync_cli.runs.case import Case, Overrides
from votesync_cli.verify.check import check
from votesync_cli.verify.history import Histories

WRITTEN_WITHIN = 10.0  # seconds for entries that were acknowledged to be written: some nodes answer too early


def measure(contender: Contender, nodes: int, messages: int, engine: str | None = None) -> Cost:
    """What an entry costs while a client at each node sends `messages`, one at a time.

    Raises: TimedOut if they are not all acknowledged.
    """
    with TemporaryCluster(nodes, contender.node, engine) as cluster:
        before = _sent(cluster)
        with cluster.load(nodes, messages) as load:
            pass
        wait_until(lambda: _written(cluster) >= load.acked, WRITTEN_WITHIN, 0.05)
        sent = _sent(cluster) - before
        case = Case.named("compare", cluster.output, Overrides(history=cluster.history))
        evidence = case.evidence()
        histories = evidence.histories or Histories()
        people = clients(histories, None)
        reader = OrderReader(histories, people.sends)
        check(case.file, evidence, observers=[reader.feed])
    order, acked = reader.result(), len(people.waits)
    even = evenness([row.mean for row in people.rows if row.mean is not None])
    each = sent / acked if order.messages >= acked else None  # nobody knows what the missing ones would have cost
    return Cost(acked, each, spread(people.waits), even, order.overtaken / max(1, order.messages))


def _sent(cluster: Cluster) -> int:
    """How many messages the nodes have sent each other."""
    return sum(int(node["sent"]) for node in cluster.status())


def _written(cluster: Cluster) -> int:
    """The number of entries in the shared file."""
    return cluster.output.read_bytes().count(BODY_START) if cluster.output.exists() else 0
