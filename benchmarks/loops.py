"""What nodes gain from uvloop. Local nodes use it, and nodes on Docker use the event loop of asyncio."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path

import psutil

from benchmarks.jetstream import BATCH, SERVERS, SMALL, START_S, Client, Order, append_batches, append_each, run_clients
from benchmarks.procs import BenchmarkError, child_environment
from benchmarks.store import Result, fact
from benchmarks.systems.votesync import BareCluster, prepared

LOADS = {
    "one process, one message at a time": (append_each, 1),
    "ten such processes": (append_each, 10),
    f"batches of {BATCH:,} messages": (append_batches, 1),
}


def compare_loops(directory: Path, seconds: float, repetitions: int) -> Result:
    """Write to two clusters in turns, and divide the rate with uvloop by the rate without it.

    The gain is smaller than the changes in the speed of a virtual machine, so it shows only in many short turns.
    """
    facts = []
    with start_cluster(directory, "uvloop") as with_uvloop, start_cluster(directory, "asyncio") as with_asyncio:
        for title, (client, processes) in LOADS.items():
            ratios = []
            for _ in range(repetitions):
                rate = _measure_rate(with_uvloop, client, processes, seconds)
                ratios.append(rate / _measure_rate(with_asyncio, client, processes, seconds))
            facts.append(fact(title, "×", ratios))
    return {"facts": facts}


def _measure_rate(cluster: BareCluster, client: Client, processes: int, seconds: float) -> float:
    """Return the messages a second that so many processes write through the leader."""
    leader = cluster.leader()
    port = cluster.ports[leader]
    begin = time.monotonic() + START_S
    order = Order(f"127.0.0.1:{port}", SMALL, leader, port, stored=0, begin=begin, end=begin + seconds, node_pids=())
    return sum(meter.count / meter.seconds for meter in run_clients(client, [order] * processes))


@contextlib.contextmanager
def start_cluster(directory: Path, loop: str) -> Iterator[BareCluster]:
    """Yield a formed cluster whose nodes run this event loop.

    Raises: BenchmarkError if they run the other one.
    """
    with prepared(directory, SERVERS, "turns") as cluster:
        if loop == "asyncio":
            _hide_uvloop(cluster)
        processes = [cluster.start(node) for node in cluster.configs]
        cluster.form()
        if any(_read_loop(process.pid) != loop for process in processes):
            raise BenchmarkError(f"the nodes do not run {loop}")
        yield cluster


def _hide_uvloop(cluster: BareCluster) -> None:
    """Make `import uvloop` fail in the nodes, as it does where uvloop is not installed."""
    modules = cluster.group.directory / "modules"
    modules.mkdir()
    (modules / "uvloop.py").write_text("raise ImportError\n", "utf-8")
    for environment in cluster.environments.values():
        environment["PYTHONPATH"] = os.pathsep.join([str(modules), child_environment()["PYTHONPATH"]])


def _read_loop(pid: int) -> str:
    """Return the event loop of a node, judging by the libraries that it has loaded."""
    packages = {Path(mapping.path).parent.name for mapping in psutil.Process(pid).memory_maps()}
    return "uvloop" if "uvloop" in packages else "asyncio"
