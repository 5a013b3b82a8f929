"""Renders the response to /metrics: the values worth alerting on, as OpenMetrics text (docs/reference/metrics.md)."""

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import accumulate
from typing import NamedTuple

from node_runtime import platform
from node_runtime.core.latency import BUCKET_BOUNDS, LatencyHistogram
from node_runtime.core.state import CoreState, Leader
from node_runtime.core.steps import PARTS
from node_runtime.protocol.messages import NodeId

_SECOND = 1_000_000  # ticks
_SUFFIXES = {"counter": "_total", "info": "_info"}  # appended to sample names, by metric type
_UNITS = "seconds", "bytes", "rounds"
_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})


class NodeStats(NamedTuple):
    """The values for the metrics that are not part of the core's state."""

    cluster: str
    is_healthy: bool
    uptime: int  # ticks
    rounds: int  # decided since the start
    clients: int
    refused: Mapping[tuple[str, str], int]  # by port and reason
    connected: Mapping[NodeId, bool]
    disks: Mapping[str, str]  # a directory on each disk, by label


def render_metrics(core: CoreState, stats: NodeStats) -> str:
    """Return all metrics of a node."""
    role = core.role
    counters = core.counters
    cluster_round = max(core.upto.written, core.progress.leader_decided)
    own_round = min(core.log.decided, core.last_in_file)
    lag = max(0, cluster_round - own_round)
    peer_lag = {}
    if isinstance(role, Leader):
        peer_lag = {peer: core.log.last.index - progress.match_index for peer, progress in role.peers.items()}
    connected = {peer: stats.connected.get(peer, False) for peer in core.peers}  # a removed node keeps its link
    free = {disk: platform.free_space(path) for disk, path in stats.disks.items()}
    refused_clients = {reason: count for (port, reason), count in stats.refused.items() if port == "client"}
    refused_peers = sum([count for (port, _), count in stats.refused.items() if port != "client"])
    families = (
        _family("node", "info", "The cluster, and the node's number.", [_labels(cluster=stats.cluster, node=core.me) + " 1"]),
        _scalar("healthy", "Whether a message sent to the node would be written; /health says why not.", stats.is_healthy),
        _scalar("has_leader", "Whether the node knows a leader.", role.leader is not None),
        _scalar("is_leader", "Whether the node is the leader.", isinstance(role, Leader)),
        _scalar("term", "The term, which grows with each election.", core.term),
        _scalar("lag_rounds", "Rounds that the cluster has decided and this node's file does not have yet.", lag),
        _scalar("rounds", "Rounds that the node has seen decided.", stats.rounds, "counter"),
        _scalar("messages", "Messages that clients have sent to the node, repeated ones too.", counters["messages"], "counter"),
        _scalar("waiting", "Messages of the node's clients that are not in the file yet.", core.intake.count),
        _histogram("latency_seconds", "From a message's proposal until it is in the file, timed by the leader.", core.latency),
        _labeled("free_bytes", "Free space on the disks of the journal and of the file.", "disk", free),
        _scalar("file_errors", "Failed operations on the file.", counters["file_errors"], "counter"),
        _scalar("repairs", "Repairs of the file.", counters["repairs"], "counter"),
        *_damage_families(core),
        _scalar("clients", "Open client connections.", stats.clients),
        _labeled(
            "refused_clients", "Connections and requests refused on the client port.", "reason", refused_clients, "counter"
        ),
        _scalar("refused_peers", "Connections and frames refused on the peer port.", refused_peers, "counter"),
        _labeled("peer_connected", "Whether the node is connected to another one.", "peer", connected),
        _labeled("peer_lag_rounds", "Rounds that a peer is missing. Only the leader reports this.", "peer", peer_lag),
        _scalar("uptime_seconds", "Time since the start of the node.", stats.uptime / _SECOND),
    )
    return "".join([*families, "# EOF\n"])


def _damage_families(core: CoreState) -> list[str]:
    """Return the metrics about damage. Every part has a sample from the start, so that `increase` sees the first one."""
    found = {part: core.counters[f"damage_{part}"] for part in PARTS}
    repaired = {part: core.counters[f"repaired_{part}"] for part in PARTS}
    unrepaired = Counter(damage.part for damage in core.damage.values())
    return [
        _labeled("damage_found", "Damaged regions that the node has found on its disk.", "part", found, "counter"),
        _labeled("damage_repaired", "Damaged regions that the node has repaired.", "part", repaired, "counter"),
        _labeled("damaged", "Damaged regions that are not repaired yet.", "part", {part: unrepaired[part] for part in PARTS}),
        _scalar("rollbacks", "Members that the leader found rolled back.", core.counters["rollbacks"], "counter"),
    ]


def _scalar(name: str, help_text: str, value: float, kind: str = "gauge") -> str:
    """Render a metric with a single sample."""
    sample = f" {value:d}" if isinstance(value, int) else f" {value}"  # `:d` prints a bool as 0 or 1
    return _family(name, kind, help_text, [sample])


def _labeled(
    name: str, help_text: str, label: str, values: Mapping[str, int] | Mapping[NodeId, int], kind: str = "gauge"
) -> str:
    """Render a metric with one sample for each value of a label."""
    return _family(name, kind, help_text, [f"{_labels(**{label: key})} {value:d}" for key, value in values.items()])


def _histogram(name: str, help_text: str, latencies: LatencyHistogram) -> str:
    limits = [str(limit / _SECOND) for limit in BUCKET_BOUNDS] + ["+Inf"]
    counts = list(accumulate(latencies.counts))
    rows = [f"_bucket{_labels(le=limit)} {count}" for limit, count in zip(limits, counts, strict=True)]
    return _family(name, "histogram", help_text, [*rows, f"_count {counts[-1]}", f"_sum {latencies.total_ticks / _SECOND}"])


def _family(name: str, kind: str, help_text: str, samples: Iterable[str]) -> str:
    """Render a metric family. Each of the `samples` is the part of its line that follows the name."""
    name = f"votesync_{name}"
    lines = [f"# TYPE {name} {kind}\n"]
    for unit in _UNITS:
        if name.endswith(f"_{unit}"):
            lines.append(f"# UNIT {name} {unit}\n")
    lines.append(f"# HELP {name} {help_text}\n")
    suffix = _SUFFIXES.get(kind, "")
    for sample in samples:
        lines.append(f"{name}{suffix}{sample}\n")
    return "".join(lines)


def _labels(**labels: object) -> str:
    pairs = ",".join([f'{name}="{str(value).translate(_ESCAPES)}"' for name, value in labels.items()])
    return f"{{{pairs}}}"
