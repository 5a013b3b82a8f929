"""What nodes gain from uvloop. Local nodes use it, and nodes on Docker use the event loop of asyncio."""

import contextlib
import os
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from benchmarks.jetstream import BATCH, SERVERS, SMALL, START_S, Client, Order, append_batches, append_each, run_clients
from benchmarks.procs import BenchmarkError, child_environment
from benchmarks.store import Result, fact
from benchmarks.systems.votesync import BareCluster, prepared
from node_runtime.protocol.config import TLS_VARIABLES
from votesync_cli.cluster.project.certificates import CertificateAuthority

LOADS = {
    "one process, one message at a time": (append_each, 1),
    "ten such processes": (append_each, 10),
    f"batches of {BATCH:,} messages": (append_batches, 1),
}
# As the `sitecustomize` of a node, this writes the package of its event loop into a file in its working directory.
_RECORD_LOOP = """
import asyncio, os, pathlib

def run(runner, coroutine, run=asyncio.Runner.run):
    pathlib.Path(f"loop-{os.getpid()}").write_text(type(runner.get_loop()).__module__.partition(".")[0], "utf-8")
    return run(runner, coroutine)

asyncio.Runner.run = run
"""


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
def start_cluster(
    directory: Path, loop: str, authority: CertificateAuthority | None = None, settings: Mapping[str, str] | None = None
) -> Iterator[BareCluster]:
    """Yield a formed cluster whose nodes run this event loop, with TLS if there is an `authority`, and further variables.

    Raises: BenchmarkError if they run the other one.
    """
    with prepared(directory, SERVERS, "turns") as cluster:
        modules = _write_modules(cluster.group.directory, loop)
        for node, environment in cluster.environments.items():
            environment["PYTHONPATH"] = os.pathsep.join([str(modules), child_environment()["PYTHONPATH"]])
            environment.update(settings or {})
            if authority is not None:
                environment.update(zip(TLS_VARIABLES, authority.node_certificate(node), strict=True))
        processes = [cluster.start(node) for node in cluster.configs]
        cluster.form()
        if any((cluster.group.directory / f"loop-{process.pid}").read_text("utf-8") != loop for process in processes):
            raise BenchmarkError(f"the nodes do not run {loop}")
        yield cluster


def _write_modules(directory: Path, loop: str) -> Path:
    """Return a new directory of modules that make a node choose this event loop, and record its choice."""
    modules = directory / "modules"
    modules.mkdir()
    (modules / "sitecustomize.py").write_text(_RECORD_LOOP, "utf-8")
    if loop == "asyncio":
        (modules / "uvloop.py").write_text("raise ImportError\n", "utf-8")  # as where uvloop is not installed
    return modules
