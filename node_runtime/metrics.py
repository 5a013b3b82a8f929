"""What a monitoring tool reads at /metrics: what one would be woken for, as OpenMetrics text (docs/MONITORING.md)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import accumulate
from typing import NamedTuple

from node_runtime import platform
from node_runtime.core.state import CoreState, Leader
from node_runtime.core.steps import PARTS
from node_runtime.core.waits import LIMITS, Waits
from node_runtime.protocol.messages import NodeId

_SECOND = 1_000_000  # ticks
_ENDS = {"counter": "_total", "info": "_info"}  # of the names of their samples
_UNITS = "seconds", "bytes", "rounds"
_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})


class Facts(NamedTuple):
    """What the core does not know of its node."""

    cluster: str
    is_healthy: bool
    uptime: int  # ticks
    rounds: int  # decided since the start
    clients: int
    refused: Mapping[tuple[str, str], int]  # by port and reason
    connected: Mapping[NodeId, bool]
    disks: Mapping[str, str]  # a directory on each


def metrics_of(core: CoreState, facts: Facts) -> str:
    """Everything that a node tells."""
    role, counters = core.role, core.counters
    lag = max(0, max(core.upto.written, core.progress.leader_decided) - min(core.log.decided, core.in_file))
    behind = {peer: core.log.last.index - each.match for peer, each in role.peers.items()} if isinstance(role, Leader) else {}
    free = {disk: platform.free_space(path) for disk, path in facts.disks.items()}
    clients = {reason: count for (port, reason), count in facts.refused.items() if port == "client"}
    peers = sum([count for (port, _), count in facts.refused.items() if port != "client"])
    families = (
        _family("node", "info", "The cluster, and the node's number.", [_labels(cluster=facts.cluster, node=core.me) + " 1"]),
        _one("healthy", "Whether a message sent to the node would be written; /health says why not.", facts.is_healthy),
        _one("has_leader", "Whether the node knows a leader.", role.leader is not None),
        _one("is_leader", "Whether the node leads.", isinstance(role, Leader)),
        _one("term", "The term, which grows with each election.", core.term),
        _one("lag_rounds", "Rounds that the cluster has decided and this node's file does not have yet.", lag),
        _one("rounds", "Rounds that the node has seen decided.", facts.rounds, "counter"),
        _one("messages", "Messages that clients have sent to the node, repeated ones too.", counters["messages"], "counter"),
        _one("waiting", "Messages of the node's clients that are not in the file yet.", core.intake.count),
        _histogram("latency_seconds", "From a message's proposal until it is in the file, timed by the leader.", core.waits),
        _each("free_bytes", "Room on the disks of the journal and of the file.", "disk", free),
        _one("file_errors", "Calls on the file that failed.", counters["file_errors"], "counter"),
        _one("repairs", "Repairs of the file.", counters["repairs"], "counter"),
        *_damage_families(core),
        _one("clients", "Connections of clients.", facts.clients),
        _each("refused_clients", "What was refused at the port for clients.", "reason", clients, "counter"),
        _one("refused_peers", "What was refused at the port for nodes.", peers, "counter"),
        _each("peer_connected", "Whether the node is connected to another one.", "peer", facts.connected),
        _each("peer_lag_rounds", "Rounds that another node lacks, as the leader knows.", "peer", behind),
        _one("uptime_seconds", "Time since the start of the node.", facts.uptime / _SECOND),
    )
    return "".join([*families, "# EOF\n"])


def _damage_families(core: CoreState) -> list[str]:
    """Return the metrics about damage. Every part has a sample from the start, so that `increase` sees the first one."""
    found = {part: core.counters[f"damage_{part}"] for part in PARTS}
    repaired = {part: core.counters[f"repaired_{part}"] for part in PARTS}
    unrepaired = Counter(damage.part for damage in core.damage.values())
    return [
        _each("damage_found", "Damaged places that the node has found on its disk.", "part", found, "counter"),
        _each("damage_repaired", "Damaged places that the node has repaired.", "part", repaired, "counter"),
        _each("damaged", "Damaged places that are not repaired yet.", "part", {part: unrepaired[part] for part in PARTS}),
        _one(
            "rollbacks",
            "Members that the leader found rolled back.",
            core.counters["rollbacks"],
            "counter",
        ),
    ]


def _one(name: str, about: str, value: float, kind: str = "gauge") -> str:
    return _family(name, kind, about, [f" {value:d}" if isinstance(value, int) else f" {value}"])


def _each(name: str, about: str, label: str, values: Mapping[str, int] | Mapping[NodeId, int], kind: str = "gauge") -> str:
    return _family(name, kind, about, [f"{_labels(**{label: key})} {value:d}" for key, value in values.items()])


def _histogram(name: str, about: str, waits: Waits) -> str:
    limits = [*[str(limit / _SECOND) for limit in LIMITS], "+Inf"]
    counts = list(accumulate(waits.messages))
    rows = [f"_bucket{_labels(le=limit)} {count}" for limit, count in zip(limits, counts, strict=True)]
    return _family(name, "histogram", about, [*rows, f"_count {counts[-1]}", f"_sum {waits.ticks / _SECOND}"])


def _family(name: str, kind: str, about: str, samples: Iterable[str]) -> str:
    """The lines of a family; `samples` lack its name."""
    name = f"votesync_{name}"
    unit = next((f"# UNIT {name} {unit}\n" for unit in _UNITS if name.endswith(f"_{unit}")), "")
    lines = [f"{name}{_ENDS.get(kind, '')}{sample}\n" for sample in samples]
    return "".join([f"# TYPE {name} {kind}\n{unit}# HELP {name} {about}\n", *lines])


def _labels(**labels: object) -> str:
    pairs = ",".join([f'{name}="{str(value).translate(_ESCAPES)}"' for name, value in labels.items()])
    return f"{{{pairs}}}"
