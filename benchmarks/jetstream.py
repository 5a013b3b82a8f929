"""`import votesync` beside NATS JetStream with nats-py, and beside a plain socket client: three servers each.

JetStream runs twice: with an fsync before each acknowledgement, as votesync, and with its defaults. All clusters run at once,
and the clients take turns, so that a slow phase of the machine affects all alike. votesync's clients find the leader. Those of
NATS stay with their server, so each repetition moves them on to the next one, except in the load that puts them at the leader.
"""

import asyncio
import contextlib
import json
import multiprocessing
import os
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from importlib import metadata
from itertools import islice
from pathlib import Path
from typing import Any

import votesync
from benchmarks.procs import BenchmarkError, answers, cpu_of, free_ports, processes
from benchmarks.store import Result, say
from node_runtime.client.places import locate
from votesync_cli import Cluster

SERVERS = 3
SMALL = "x" * 64
LARGE = "x" * 1024
BATCH = 1000
STREAM = "log"
START_S = 0.4  # for the clients to connect and warm up, before the time counts


@dataclass(frozen=True)
class Order:
    """What one client process does: it uses server number `server` from `begin` to `end` on the monotonic clock."""

    place: Path | str  # what the library opens: a project, or the address of a node
    text: str
    server: int
    port: int  # where a client of NATS or a plain one connects
    stored: int  # messages that a reader may expect
    begin: float
    end: float
    node_pids: tuple[int, ...]  # of votesync's nodes, the leader first


class Meter:
    """Counts the messages and the processor time of a client, from the first call after `begin` to the first after `end`."""

    def __init__(self, order: Order) -> None:
        self.count = 0
        self.seconds = 0.0
        self.cpu = 0.0
        self.nodes_cpu: list[float] = []  # the processor time of each of `node_pids` in the same period
        self._order = order
        self._started: float | None = None

    def add(self, count: int) -> bool:
        """Count finished messages; return whether the client should go on."""
        now = time.monotonic()
        if self._started is None:
            if now >= self._order.begin:
                self._started = now
                self.nodes_cpu = [cpu_of(pid) for pid in self._order.node_pids]
                self.cpu = -time.process_time()
            return True
        self.count += count
        if now < self._order.end:
            return True
        self.seconds = now - self._started
        self.cpu += time.process_time()
        self.nodes_cpu = [cpu_of(pid) - before for pid, before in zip(self._order.node_pids, self.nodes_cpu, strict=True)]
        return False


# --- votesync ---


def append_each(order: Order, meter: Meter) -> None:
    with votesync.open(order.place) as log:
        while meter.add(1):
            log.append(order.text)


def append_batches(order: Order, meter: Meter) -> None:
    with votesync.open(order.place) as log:
        while meter.add(BATCH):
            log.append_all([order.text] * BATCH)


def read_log(order: Order, meter: Meter) -> None:
    """Read the first messages again and again. A log that is opened by address is read over the network."""
    log = votesync.open(str(locate(order.place).access.nodes[order.server][1]))
    while True:
        with contextlib.closing(log.read()) as entries:
            for _ in range(order.stored // BATCH):
                if not meter.add(len([entry.text for entry in islice(entries, BATCH)])):
                    return


def send_each(order: Order, meter: Meter) -> None:
    """The plain client: no failover, no timeout, no history."""
    request = {"op": "append", "session": f"plain-{os.urandom(4).hex()}", "seq": 0, "time": 0, "message": order.text}
    with socket.create_connection(("127.0.0.1", order.port)) as link, link.makefile("rb") as replies:
        while meter.add(1):
            request["seq"] += 1
            request["time"] = time.time_ns() // 1000
            link.sendall(json.dumps(request).encode() + b"\n")
            reply = json.loads(replies.readline())
            if not reply["ok"]:
                raise BenchmarkError(f"the node says {reply}")


# --- JetStream ---


@contextlib.asynccontextmanager
async def _connect(port: int) -> Any:
    import nats  # only this benchmark needs it

    connection = await nats.connect(f"nats://127.0.0.1:{port}")
    try:
        yield connection.jetstream(timeout=10)
    finally:
        await connection.close()


async def publish_each(order: Order, meter: Meter) -> None:
    payload = order.text.encode()
    async with _connect(order.port) as stream:
        while meter.add(1):
            await stream.publish(STREAM, payload)


async def publish_batches(order: Order, meter: Meter) -> None:
    payload = order.text.encode()
    async with _connect(order.port) as stream:
        while meter.add(BATCH):
            await asyncio.gather(*[await stream.publish_async(STREAM, payload) for _ in range(BATCH)])


async def read_stream(order: Order, meter: Meter) -> None:
    """Read the first messages again and again with an ordered consumer, which sends no acknowledgements."""
    async with _connect(order.port) as stream:
        while True:
            subscription = await stream.subscribe(STREAM, ordered_consumer=True)
            messages = subscription.messages
            for _ in range(order.stored // BATCH):
                if not meter.add(len([(await anext(messages)).data.decode() for _ in range(BATCH)])):
                    return
            await subscription.unsubscribe()


async def _create_stream(port: int) -> bool:
    from nats.errors import Error

    with contextlib.suppress(Error, TimeoutError):  # the servers have not elected a leader yet
        async with _connect(port) as stream, asyncio.timeout(2):
            await stream.add_stream(name=STREAM, subjects=[STREAM], num_replicas=SERVERS, storage="file")
            await stream.publish(STREAM, SMALL.encode())
            return True
    return False


async def _find_stream_leader(port: int) -> int:
    async with _connect(port) as stream:
        return int((await stream.stream_info(STREAM)).cluster.leader.removeprefix("nats"))


@contextlib.contextmanager
def _nats_cluster(directory: Path, settings: str) -> Iterator[list[int]]:
    """Run the servers with these settings of JetStream, and one replicated stream; yield the ports for clients."""
    ports = free_ports(2 * SERVERS)
    routes = [f"nats://127.0.0.1:{port}" for port in ports[SERVERS:]]
    with processes(directory) as servers:
        for number, port in enumerate(ports[:SERVERS]):
            name = f"nats{number}"
            (directory / f"{name}.conf").write_text(f"jetstream {{ store_dir: {name}, {settings} }}\n", "utf-8")
            own = ["--config", f"{name}.conf", "--name", name, "--addr", "127.0.0.1", "--port", str(port)]
            cluster = ["--cluster_name", "bench", "--cluster", routes[number], "--routes", ",".join(routes)]
            servers.start(name, ["nats-server", *own, *cluster])
        servers.wait_until(lambda: all(map(answers, ports)), 30.0, "listening NATS servers")
        servers.wait_until(lambda: asyncio.run(_create_stream(ports[0])), 30.0, "a replicated stream")
        yield ports[:SERVERS]


# --- measuring ---

Client = Callable[[Order, Meter], Any]


@dataclass(frozen=True)
class Load:
    """A row of the table."""

    title: str
    processes: int
    clients: dict[str, Client]
    text: str = SMALL
    at_leader: bool = False  # whether the clients of NATS are connected to the stream's leader


NATS_SETTINGS = {"synced": "sync_interval: always", "default": ""}
_ONE_BY_ONE = {"votesync": append_each, "synced": publish_each, "default": publish_each}
_BATCHES = {"votesync": append_batches, "synced": publish_batches, "default": publish_batches}
LOADS = (
    Load("one process, one message at a time", 1, _ONE_BY_ONE | {"plain": send_each}),
    Load("ten such processes", 10, _ONE_BY_ONE | {"plain": send_each}),
    Load("one process, connected to JetStream's leader by hand", 1, _ONE_BY_ONE, at_leader=True),
    Load(f"batches of {BATCH:,} messages of 64 bytes", 1, _BATCHES),
    Load("reading over the network", 1, {"votesync": read_log, "default": read_stream}),
    Load(f"batches of {BATCH:,} messages of 1 KiB", 1, _BATCHES, LARGE),  # last, so that readers get only small messages
)


def _run_client(client: Client, order: Order) -> Meter:
    meter = Meter(order)
    coroutine = client(order, meter)
    if coroutine is not None:
        asyncio.run(coroutine)
    return meter


def run_clients(client: Client, orders: list[Order]) -> list[Meter]:
    """Run a client process for each order, all at once, and return what each has counted."""
    with ProcessPoolExecutor(len(orders), mp_context=multiprocessing.get_context("fork")) as pool:
        return list(pool.map(_run_client, [client] * len(orders), orders))


def _versions() -> str:
    """Return the versions of the server and its client.

    Raises: BenchmarkError if one is not installed.
    """
    if shutil.which("nats-server") is None:
        raise BenchmarkError("there is no nats-server here (see benchmarks/README.md)")
    try:
        client = metadata.version("nats-py")
    except metadata.PackageNotFoundError:
        raise BenchmarkError("nats-py is not installed: pip install '.[bench]'") from None
    server = subprocess.run(["nats-server", "--version"], capture_output=True, text=True, check=True).stdout.split()[-1]
    return f"nats-server {server}, nats-py {client}"


def _find_leader(cluster: Cluster) -> int:
    return next(status["node"] for status in cluster.status() if status.get("role") == "leader")


def _list_node_pids(cluster: Cluster) -> tuple[int, ...]:
    """Return the process ids of votesync's nodes, the leader's first."""
    pids = {row["id"]: row["pid"] for row in cluster.ps()}
    leader_pid = pids.pop(_find_leader(cluster))
    return leader_pid, *pids.values()


def _choose_port(name: str, load: Load, server: int, cluster: Cluster, nats_ports: dict[str, list[int]]) -> int:
    """Return the port to which a client connects, unless it is the library, which chooses its own."""
    if name not in nats_ports:
        return cluster.peers[_find_leader(cluster)].port
    if load.at_leader:
        server = asyncio.run(_find_stream_leader(nats_ports[name][0]))
    return nats_ports[name][server]


def jetstream(directory: Path, seconds: float, repetitions: int) -> Result:
    """Measure every load with each of its clients."""
    versions = _versions()
    import nats  # noqa: F401 - before the forks, so that no client imports it while the time counts

    rows = [{"title": load.title, "rates": defaultdict(list), "cpu_us": defaultdict(list)} for load in LOADS]
    with contextlib.ExitStack() as stack:
        home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="jetstream-", dir=directory)))
        nats_ports = {name: stack.enter_context(_nats_cluster(home / name, text)) for name, text in NATS_SETTINGS.items()}
        cluster = stack.enter_context(Cluster(SERVERS, directory=home / "cluster"))
        stored: dict[str, int] = defaultdict(int)
        for load, row in zip(LOADS, rows, strict=True):
            for repetition in range(repetitions):
                for name, client in load.clients.items():
                    servers = [(repetition + number) % SERVERS for number in range(load.processes)]
                    ports = {server: _choose_port(name, load, server, cluster, nats_ports) for server in set(servers)}
                    readable = max(BATCH, stored[name])
                    pids = _list_node_pids(cluster) if client is append_each and load is LOADS[0] else ()
                    begin = time.monotonic() + START_S
                    orders = [
                        Order(cluster.directory, load.text, server, ports[server], readable, begin, begin + seconds, pids)
                        for server in servers
                    ]
                    meters = run_clients(client, orders)
                    count = sum(meter.count for meter in meters)
                    if client not in (read_log, read_stream):
                        stored[name] += count
                    row["rates"][name].append(round(sum(meter.count / meter.seconds for meter in meters), 1))
                    row["cpu_us"][name].append(round(1e6 * sum(meter.cpu for meter in meters) / count, 2))
                    if pids:
                        row.setdefault("nodes_cpu_us", []).append([round(1e6 * cpu / count) for cpu in meters[0].nodes_cpu])
            say(f"{load.title}: { {name: round(statistics.median(rates)) for name, rates in row['rates'].items()} }")
    return {"versions": versions, "seconds": seconds, "facts": rows}
