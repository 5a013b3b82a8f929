"""How many temporary clusters fit into the processors and the memory that this process may use.

In a container, the system reports those of the whole host. The limits are in the control groups of Linux, version 1 or 2.
"""

import math
import os
import sys
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import psutil

from votesync_cli.support.debug_log import suppress_and_log

MIN_PROCESS_MEMORY = 64 << 20  # bytes that are reserved for each node of a cluster, and for its links
MEMORY_GROWTH = 2  # under load, a node may need this many times the memory that it needed for its first message


class Capacity(NamedTuple):
    """A number of processors, which may be a fraction, and the bytes of free memory."""

    processors: float
    memory: int

    def count_clusters_in_memory(self, nodes: int, node_memory: int = 0) -> int:
        """Return how many clusters fit into the memory, but at least 1. `node_memory` is what a node was seen to use."""
        per_node = max(MIN_PROCESS_MEMORY, MEMORY_GROWTH * node_memory)
        return max(1, self.memory // (nodes * per_node + MIN_PROCESS_MEMORY))

    def count_clusters(self, nodes: int, node_memory: int = 0) -> int:
        """Return how many clusters to run at a time: one for each processor, as far as they fit into the memory."""
        return min(math.ceil(self.processors), self.count_clusters_in_memory(nodes, node_memory))


def measure_capacity() -> Capacity:
    """Return what this process and its children may use."""
    memory = psutil.virtual_memory().available
    if sys.platform == "linux":
        return apply_cgroup_limits(Capacity(len(os.sched_getaffinity(0)), memory), Path("/"))
    return Capacity(os.cpu_count() or 1, memory)


def measure_process_memory(pid: int) -> int:
    """Return the bytes of memory that a process uses; 0 if it has just ended."""
    with suppress_and_log(psutil.Error):
        return int(psutil.Process(pid).memory_info().rss)
    return 0


def apply_cgroup_limits(host: Capacity, root: Path) -> Capacity:
    """Return what the control groups of this process leave of the host's capacity. `root` contains `proc` and `sys`."""
    processors, memory = host
    for group in _list_cgroups(root):
        match _read_words(group, "cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"):
            case [quota, period] if quota.isdigit():  # "max" and "-1" mean that there is no limit
                processors = min(processors, int(quota) / int(period))
        words = _read_words(group, "memory.stat")
        statistics = dict(zip(words[::2], words[1::2], strict=False))
        used = int(statistics.get("anon") or statistics.get("total_rss") or 0)  # cached files are dropped when needed
        limits = _read_words(group, "memory.max", "memory.high", "memory.limit_in_bytes")
        limits.append(statistics.get("hierarchical_memory_limit", ""))  # that of a parent which the container cannot see
        memory = min([memory, *(int(limit) - used for limit in limits if limit.isdigit())])
    return Capacity(processors, memory)


def _list_cgroups(root: Path) -> Iterator[Path]:
    """Yield the directories of this process's control groups and of their parents, some of which may not exist.

    A container often has only its own group, which is mounted in the place of the topmost one.
    """
    for line in _read_text(root / "proc/self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        group = PurePosixPath(name.lstrip("/"))
        for controller in {"", "cpu", "memory"}.intersection(controllers.split(",")):  # version 2 names no controller
            yield from (root / "sys/fs/cgroup" / controller / path for path in (group, *group.parents))


def _read_words(group: Path, *names: str) -> list[str]:
    return [word for name in names for word in _read_text(group / name).split()]


def _read_text(path: Path) -> str:
    with suppress_and_log(OSError):  # each group has only the files of its version and its controllers
        return os.fsdecode(path.read_bytes())
    return ""
