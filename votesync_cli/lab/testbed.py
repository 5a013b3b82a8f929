"""Where `grade` and `compare` run their clusters: as local processes, or in containers where that is not possible."""

from __future__ import annotations

import os
import random

from node_runtime import platform
from votesync_cli.engines.local.ports import is_free
from votesync_cli.lab.cluster import Cluster


def trial_cluster(nodes: int, command: str | None, engine: str | None) -> Cluster:
    """A temporary cluster whose nodes this process can reach, at addresses that outlast a restart."""
    if platform.IS_POSIX and engine != "docker":
        return Cluster(nodes, command)
    ports = range(20_000, 32_000, 100)  # tried in random order, since clusters start side by side
    first = next(port for port in random.sample(ports, len(ports)) if all(map(is_free, range(port, port + nodes))))
    return Cluster(nodes, command and command.replace(os.sep, "/"), engine="docker", publish=first)
