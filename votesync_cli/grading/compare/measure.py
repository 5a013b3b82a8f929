"""Measures what an entry costs on a cluster of one program."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from node_runtime.protocol.block_parser import BODY_START
from votesync_cli.cluster.engines.polling import poll_for, wait_until
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.grading.compare.results import Contender, Cost
from votesync_cli.grading.grade.reader import FileWatcher
from votesync_cli.lab.testbed import TemporaryCluster
from votesync_cli.output.advice import format_command
from votesync_cli.verify.readers.history import read_histories
from votesync_cli.views.report.clients import read_overtaking, summarize_clients
from votesync_cli.views.stats import compute_distribution, jain_index

WRITE_TIMEOUT = 10.0  # seconds to wait for acknowledged entries, since some nodes answer before they write
STATUS_TIMEOUT = 60.0


def measure_cost(contender: Contender, nodes: int, messages: int, engine: str | None = None) -> Cost:
    """Measure the cost of an entry while one client per node sends `messages` messages, one at a time.

    Raises: TimedOut if they are not all acknowledged; CommandFailed if a node has exited.
    """
    with TemporaryCluster(nodes, contender.node, engine) as cluster:
        before = count_peer_messages(cluster.status)
        with cluster.load(nodes, messages) as load:
            pass
        file = FileWatcher(cluster.output)
        wait_until(lambda: file.read().count(BODY_START) >= load.acked, WRITE_TIMEOUT, 0.05)
        sent = count_peer_messages(cluster.status) - before
        histories = read_histories(files_in(cluster.history, "*.jsonl"))
        client_stats = summarize_clients(histories, None)
        order = read_overtaking(cluster.output, histories, client_stats.sends)
    acked = len(client_stats.waits)
    messages_per_entry = None  # unknown if acknowledged entries are missing from the file
    if order.messages >= acked:
        messages_per_entry = sent / acked
    return Cost(
        entries=acked,
        messages_per_entry=messages_per_entry,
        wait=compute_distribution(client_stats.waits),
        evenness=jain_index([row.mean for row in client_stats.rows if row.mean is not None]),
        overtaken=order.overtaken / max(1, order.messages),
    )


def count_peer_messages(read_status: Callable[[], Sequence[Mapping[str, Any]]]) -> int:
    """Return how many messages the nodes have sent each other. On a busy machine, a node may miss a request for its status.

    Raises: CommandFailed if a node has exited, or keeps missing them.
    """
    for _ in poll_for(STATUS_TIMEOUT):
        nodes = read_status()
        silent = [node for node in nodes if "sent" not in node]
        if not silent:
            return sum(int(node["sent"]) for node in nodes)
        if any(node["state"] != "running" for node in silent):
            break
    raise CommandFailed(f"Node {silent[0]['node']} does not answer.", f"Check the program with {format_command('grade')}.")
