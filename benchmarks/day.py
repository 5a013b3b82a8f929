"""A day of 1,000 messages a second, at full speed, on three nodes that compact their journals; then a fourth one joins."""

from __future__ import annotations

import filecmp
import time
from dataclasses import replace
from pathlib import Path

from benchmarks.curves import grow
from benchmarks.procs import BenchmarkError
from benchmarks.store import Result
from benchmarks.systems.votesync import BareCluster, prepared
from node_runtime.net import admin_client

MESSAGES = 24 * 3600 * 1000
FIRST = range(3)
NEW = 3


def day(directory: Path, messages: int) -> Result:
    """Memory, journal and the time of a restart after each quarter. It needs 400 bytes of disk for each message."""
    with prepared(directory, NEW + 1, "winner") as cluster:
        for node, config in cluster.configs.items():
            peers = {first: config.peers[first] for first in FIRST}
            cluster.configs[node] = replace(
                config, peers=peers, has_copy=True, keep="recent", shared_dir=f"{config.shared_dir}/{node}"
            )
            cluster.environments[node] = cluster.configs[node].to_env()
        new = cluster.configs.pop(NEW)
        for node in FIRST:
            cluster.start(node)
        cluster.form()
        first_term = cluster.status(0)["term"]
        points = grow(cluster, [messages // 24, *(messages * quarter // 4 for quarter in range(1, 5))])
        cluster.configs[NEW] = new
        join_s = _join(cluster)
        first, *others = [Path(config.shared_dir, "output.txt") for config in cluster.configs.values()]
        if not all(filecmp.cmp(first, other, shallow=False) for other in others):
            raise BenchmarkError("the copies differ")
        return {"points": points, "join_s": round(join_s, 1), "elections": cluster.status(0)["term"] - first_term}


def _join(cluster: BareCluster) -> float:
    """Seconds from the start of a node with an empty disk until it votes and has the whole file."""
    leader, began = cluster.leader(), time.monotonic()
    cluster.start(NEW)
    request = {"op": "members", "add": {"node": NEW, "address": str(cluster.configs[NEW].peer_address)}}
    admin_client.send_request(cluster.configs[leader].data_dir, request, 10.0)

    def has_joined() -> bool:
        status = cluster.status(NEW)
        return status.get("nodes") == NEW + 1 and status["written"] == cluster.status(leader).get("written")

    cluster.group.wait_until(has_joined, 1800.0, "the new member")
    return time.monotonic() - began
