"""What a round costs, in counts that are the same on every machine and every day: `python -m benchmarks.round_cost`.

Five real nodes run in one process, in virtual time and with connections in memory (`virtual_loop`). Five clients keep one
message in flight each, so a round has five; or a thousand do, and the costs are those of a message. Counted are the Python
functions that the nodes call, by stage; the frames that they send each other; and the system calls that they would make.
"""

import asyncio
import gc
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import FrameType
from typing import Any, NamedTuple

from benchmarks.stats import table
from benchmarks.virtual_loop import Loop, World
from node_runtime.clock import Clock
from node_runtime.disk.storage import Buffer, FileInfo, OsStorage
from node_runtime.net.tls_transport import TlsTransport
from node_runtime.node import Node
from node_runtime.protocol.config import Address, NodeConfig, Tunables
from node_runtime.protocol.messages import Policy
from node_runtime.startup import open_node
from node_runtime.tls import client_context
from votesync_cli.cluster.project.certificates import CertificateAuthority, open_authority

NODES = 5
WARM_UP = 10
ROUNDS = 100
MANY = 1000  # sessions
FDATASYNC = 100  # microseconds

# The functions of a stage, by the beginnings of their full names; the longest one counts. All others (the protocol, the
# standard library) count for the stage that calls them. What stands for the event loop and the kernel here counts for none.
STAGES = {
    "node_runtime.core": "core",
    "node_runtime.net.peers.inbound": "peers' frames in",
    "node_runtime.node": "driver",
    "node_runtime.backend": "driver",
    "node_runtime.clock": "driver",
    "node_runtime.effects": "driver",
    "node_runtime.net.faults.rules": "driver",
    "node_runtime.net.peers.transport": "frames out",
    "node_runtime.net.peers.outbound": "frames out",
    "node_runtime.disk": "journal and file",
    "node_runtime.event_log": "vote log",
    "node_runtime.net": "clients in and out",
    "benchmarks": "",
    __name__: "",
    "asyncio": "",
}
CALLS = [*dict.fromkeys(filter(None, STAGES.values()))]
OTHERS = {
    "frame": "frames sent to peers",
    "epoll": "waits for events (epoll)",
    "receive": "receives",
    "send": "sends",
    "write": "writes to journal and file",
    "fdatasync": "fdatasyncs",
    "stat": "looks at the size of the file",
    "log": "writes to the vote log",
}
SYSTEM_CALLS = [what for what in OTHERS if what != "frame"]


class RoleCost(NamedTuple):
    """What a round costs each node of a role, on average."""

    nodes: int
    counts: Mapping[str, float]


class Profiler:
    """Counts calls of Python functions for the process that runs."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._stages: dict[int, str | None] = {}  # by id, as equal code may stand in two modules

    def __call__(self, frame: FrameType, event: str, _: object) -> None:
        """For `sys.setprofile`."""
        if event != "call":
            return
        caller: FrameType | None = frame
        while caller is not None:
            stage = self._stage(caller)
            if stage is not None:
                self._world.running.counts[stage] += 1
                return
            caller = caller.f_back

    def _stage(self, frame: FrameType) -> str | None:
        code = id(frame.f_code)
        if code not in self._stages:
            name = f"{frame.f_globals.get('__name__')}.{frame.f_code.co_qualname}"
            prefixes = [start for start in STAGES if name.startswith(start)]
            self._stages[code] = STAGES[max(prefixes, key=len)] if prefixes else None
        return self._stages[code]


class CountingDisk(OsStorage):
    """Real files; an fdatasync takes its time, but only the virtual one."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop

    def pwrite(self, handle: int, data: Buffer, offset: int) -> int:
        """Count it."""
        self._loop.counts["write"] += 1
        return OsStorage.pwrite(handle, data, offset)

    def stat(self, path: str) -> FileInfo | None:
        """Count it."""
        self._loop.counts["stat"] += 1
        return OsStorage.stat(self, path)

    def fdatasync(self, handle: int) -> None:
        """Count it, and let the node wait."""
        self._loop.counts["fdatasync"] += 1
        self._loop.spend(FDATASYNC)


class LoopingClient(asyncio.Protocol):
    """Sends its next message as soon as the one before is answered. Its rank says which message of a round is the earliest."""

    def __init__(self, name: int, rank: float) -> None:
        """`rank` is at least 0, and less than 1."""
        self.answered = 0
        self._name = name
        self._rank = rank

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The first message."""
        self._transport: Any = transport
        self._send()

    def data_received(self, data: bytes) -> None:
        """An answer, and the next message."""
        assert data.startswith(b'{"ok":true'), data
        self.answered += 1
        self._send()

    def _send(self) -> None:
        seq = self.answered + 1
        rest = f'"time":{int((seq + self._rank) * 1_000_000)},"message":"{seq:016}"'
        request = f'{{"op":"append","session":"{self._name}","seq":{seq},{rest}}}\n'
        self._transport.write(request.encode())


class VirtualCluster:
    """Five nodes, each with a loop of its own, and one more loop for their clients, of which each has a session.

    With an `authority`, all speak TLS.
    """

    def __init__(self, policy: Policy, directory: Path, sessions: int, authority: CertificateAuthority | None = None) -> None:
        self._authority = authority
        self.world = World(NODES + 1)
        *self.loops, outside = self.world.loops
        self.nodes = [self._node(number, policy, directory) for number in range(NODES)]
        self.world.run([(loop, node.start()) for loop, node in zip(self.loops, self.nodes, strict=True)])
        self.world.run_until(lambda: all(node.backend.has_leader() for node in self.nodes))
        self.leader: int = self.nodes[0].backend.status()["leader"]
        self.clients = [LoopingClient(number, (number - self.leader - 1) % sessions / sessions) for number in range(sessions)]
        self.world.run([(outside, self._connect(outside, number)) for number in range(sessions)])

    def run(self, rounds: int) -> None:
        """Until each client has so many more answers."""
        wanted = self.clients[0].answered + rounds
        self.world.run_until(lambda: all(client.answered >= wanted for client in self.clients))

    def counts(self) -> list[Counter[str]]:
        """Everything that was counted so far, for each node."""
        return [
            loop.counts
            + Counter(frame=sum(link.sent for link in node.transport.links().values()), rounds=node.backend.status()["decided"])
            for loop, node in zip(self.loops, self.nodes, strict=True)
        ]

    def close(self) -> None:
        """End the nodes."""
        self.world.run([(loop, node.close("done")) for loop, node in zip(self.loops, self.nodes, strict=True)])

    async def _connect(self, loop: Loop, number: int) -> None:
        end: asyncio.BaseProtocol = self.clients[number]
        if self._authority is not None:
            end = TlsTransport(end, client_context(str(self._authority.ca_file)), sys.exit, is_server=False)
        await loop.create_connection(lambda: end, port=_client_port(number % NODES))

    def _node(self, number: int, policy: Policy, directory: Path) -> Node:
        loop = self.loops[number]
        peers = {node: Address("127.0.0.1", 6000 + node) for node in range(NODES)}
        config = NodeConfig(
            number,
            "cost",
            Address("", _client_port(number)),
            peers[number],
            peers,
            str(directory / "shared"),
            str(directory / str(number)),
            seed=number,
            tunables=Tunables(writer=policy.name.lower(), segment_bytes=1 << 20),
            tls=None if self._authority is None else self._authority.node_certificate(number),
        )
        clock = Clock(lambda: loop.now)

        def log(_: bytes) -> bool:
            loop.counts["log"] += 1
            return True

        return Node(config, *open_node(config, CountingDisk(loop), clock.ticks), clock, log)


def measure(policy: Policy, rounds: int = ROUNDS, *, tls: bool = False) -> dict[str, RoleCost]:
    """The mean of so many rounds of five messages, by role, after a few that do not count."""
    leader, spent = _spent(policy, rounds, NODES, tls=tls)
    assert all(each["rounds"] == rounds for each in spent), "each round has a message of each client"
    ring = [(leader + place) % NODES for place in range(NODES)]  # the first after the leader has the earliest message
    writers = NODES if policy is Policy.TURNS else 2
    roles = {"leader": ring[:1], "writer": ring[1:writers], "follower": ring[writers:]}
    return {role: _mean([spent[node] for node in nodes], rounds) for role, nodes in roles.items() if nodes}


def measure_many(policy: Policy, sessions: int = MANY, each: int = 3) -> dict[str, float]:
    """What a message costs all nodes together if so many sessions have one in flight each; the mean of `each` per session."""
    _, spent = _spent(policy, each, sessions)
    return {what: sum(node[what] for node in spent) / (each * sessions) for what in (*CALLS, *OTHERS)}


def _spent(policy: Policy, each: int, sessions: int, *, tls: bool = False) -> tuple[int, list[Counter[str]]]:
    """The leader, and what the nodes have spent while each session got so many answers."""
    with tempfile.TemporaryDirectory(prefix="votesync-cost-") as directory:
        cluster = VirtualCluster(policy, Path(directory), sessions, open_authority(Path(directory), "cost") if tls else None)
        cluster.run(WARM_UP if sessions == NODES else 1)
        before = cluster.counts()
        with profiled(Profiler(cluster.world)):
            cluster.run(each)
        spent = [new - old for new, old in zip(cluster.counts(), before, strict=True)]
        cluster.close()
    return cluster.leader, spent


def calls(roles: Mapping[str, RoleCost]) -> float:
    """The Python calls of a round, of all nodes together."""
    return sum(role.nodes * role.counts[stage] for role in roles.values() for stage in CALLS)


def report(costs: Mapping[Policy, Mapping[str, RoleCost]]) -> str:
    """A table by stage and role."""
    columns, shown = ["a round of five messages costs"], []
    for policy, roles in costs.items():
        name = policy.name.lower()
        columns += [f"{name}: {role}" + (f" (each of {each.nodes})" if each.nodes > 1 else "") for role, each in roles.items()]
        columns.append(f"{name}: all")
        total = {what: sum(role.nodes * role.counts[what] for role in roles.values()) for what in (*CALLS, *OTHERS)}
        shown += [*(role.counts for role in roles.values()), total]
    return _table(columns, shown, digits=1)


def report_many(costs: Mapping[Policy, Mapping[str, float]]) -> str:
    """The costs of a message with many sessions, as a table by stage."""
    return _table([f"a message costs, with {MANY:,} sessions", *(policy.name.lower() for policy in costs)], costs.values(), 2)


def _table(columns: Sequence[str], shown: Iterable[Mapping[str, float]], digits: int) -> str:
    """`digits` after the point, and one less for calls."""
    shown = list(shown)
    calls = f",.{digits - 1}f"
    rows = [[f"calls: {stage}", *(format(counts[stage], calls) for counts in shown)] for stage in CALLS]
    rows.append(["**Python calls**", *(f"**{sum(counts[stage] for stage in CALLS):{calls}}**" for counts in shown)])
    rows += [[title, *(f"{counts[what]:.{digits}f}" for counts in shown)] for what, title in OTHERS.items()]
    rows.append(["**system calls**", *(f"**{sum(counts[what] for what in SYSTEM_CALLS):.{digits}f}**" for counts in shown)])
    return table(columns, rows)


def _mean(spent: Sequence[Counter[str]], rounds: int) -> RoleCost:
    return RoleCost(len(spent), {what: sum(each[what] for each in spent) / len(spent) / rounds for what in (*CALLS, *OTHERS)})


@contextmanager
def profiled(profiler: Profiler) -> Iterator[None]:
    """Without the garbage collector, which may call functions at any time."""
    before, collects = sys.getprofile(), gc.isenabled()
    gc.disable()
    sys.setprofile(profiler)
    try:
        yield
    finally:
        sys.setprofile(before)
        if collects:
            gc.enable()


def _client_port(node: int) -> int:
    return 5000 + node


def all_tables() -> str:
    """Count everything."""
    costs = {policy: measure(policy) for policy in Policy}
    secured = (
        f"With TLS on all connections, a round of `turns` costs {calls(measure(Policy.TURNS, tls=True)):,.0f} Python calls."
    )
    return "\n\n".join([report(costs), secured, report_many({policy: measure_many(policy) for policy in Policy})])


if __name__ == "__main__":
    sys.stdout.write(all_tables() + "\n")
