"""The labels that say what belongs to a project in a swarm, and which host each of its services runs on.

A service stays where its journal is. So its host has the label `votesync.<project>.<service>=<volume>`, which outlives `down`
and lets the next `up` find the same volume. To move a service by hand, move the label.
"""

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from votesync_cli.cluster.engines.cluster_id import is_separate, read_cluster_id
from votesync_cli.cluster.project.services import ComposeProject

# Labels that only votesync sets start with `io.votesync.`; those that an operator may set on a host, with `votesync.`.
# Running swarms have these labels, so their names cannot change.
PROJECT = "io.votesync.project"
SERVICE = "io.votesync.service"
PORT = "io.votesync.port"  # the port of the service's supervisor (`node_runtime.supervisor`), its parent process
CLIENT_PORT = "io.votesync.client-port"  # the client port that the service's host publishes
AUTHORITY = "io.votesync.authority"  # the CA whose certificates the service's supervisor accepts
SETTINGS = "io.votesync.settings"  # the hash of a service's settings that is the same in every directory
HAS_JOURNAL = "io.votesync.mark"  # on a Docker config object: a node has a journal, wherever that is now
MEMBER_REMOVED = "io.votesync.left"  # on a Docker config object: a member was removed, so the next node with its id is new
FILE = "io.votesync.file"  # on a Docker config object: a node's file has the following label's fingerprint
FINGERPRINT = "io.votesync.fingerprint"
RECORD = "io.votesync.record"  # on a Docker config object: what a removed node ran with, in the following labels
FIRST = "io.votesync.first"  # the number of nodes that the cluster began with
GENERATION = "io.votesync.generation"
CLUSTER_ID = "io.votesync.cluster-id"  # only for a cluster that was restored as a separate one
DIRECTORY = "io.votesync.directory"  # from which a service was created
TOKENS = "io.votesync.tokens"  # the names of the secrets with the tokens
KEY = "io.votesync.key"  # the name of the secret with the key
# On the swarm, if votesync changed how often hosts report to the managers: "<original> <requested>", in nanoseconds.
# Each project that needs the change adds the label `<HEARTBEAT>.<project>`.
HEARTBEAT = "io.votesync.heartbeat"
# On a host, followed by `.<project>.<service>`:
VOLUME = "votesync"
FORMER = "io.votesync.former"  # the node was here when its cluster was discarded: "<generation> <discarding directory>"
ADDRESS = "votesync.address"  # on a host: its address for the operator, if that differs from the one for other hosts


@dataclass(frozen=True, slots=True)
class Host:
    """A machine of the swarm. The operator reaches it at `address`, and the other hosts at `swarm_address`."""

    id: str
    name: str
    address: str
    swarm_address: str
    is_ready: bool
    is_manager: bool
    labels: Mapping[str, str]
    is_unknown: bool = False  # its state in the swarm is "unknown": a newly elected manager has not heard from it yet
    is_down: bool = False  # the managers have noticed that it is silent
    availability: str = "active"  # or "drain" or "pause", with which it starts no container

    @classmethod
    def from_api(cls, node: Mapping[str, Any]) -> Host:
        """Build it from an item of `GET /nodes`."""
        spec = node["Spec"]
        status = node["Status"]
        manager = node.get("ManagerStatus") or {}
        labels = spec.get("Labels") or {}
        reported = str(status.get("Addr") or "")
        if reported in {"", "0.0.0.0", "127.0.0.1"}:  # the leading manager does not report its own address here
            reported = str(manager.get("Addr") or "").rpartition(":")[0].strip("[]")
        is_active = status.get("State") == "ready" and spec.get("Availability") == "active"
        is_reachable = manager.get("Reachability") != "unreachable"  # the managers notice this long before the state changes
        return cls(
            id=str(node["ID"]),
            name=str((node.get("Description") or {}).get("Hostname") or node["ID"]),  # it has no name while it joins
            address=str(labels.get(ADDRESS) or reported),
            swarm_address=reported,
            is_ready=is_active and is_reachable,
            is_manager=spec.get("Role") == "manager",
            labels=labels,
            is_unknown=status.get("State") == "unknown",
            is_down=status.get("State") == "down" or not is_reachable,
            availability=str(spec.get("Availability")),
        )


def swarm_filter(project: ComposeProject) -> dict[str, list[str]]:
    """Return the filter for all that the project has in the swarm."""
    return {"label": [f"{PROJECT}={project.name}"]}


def make_identity_label(project: ComposeProject) -> dict[str, str]:
    """Return the label with the identity of a separate cluster, and nothing for any other cluster."""
    identity = read_cluster_id(project)
    return {CLUSTER_ID: identity} if identity and is_separate(project) else {}


def placement_label(project: ComposeProject, service: str, kind: str = VOLUME) -> str:
    """Return the key of a label on the service's host."""
    return f"{kind}.{project.name}.{service}"


def read_host_labels(project: ComposeProject, kind: str, hosts: Iterable[Host]) -> dict[str, str]:
    """Return the values of the project's labels of one kind, by service."""
    prefix = placement_label(project, "", kind)
    return {key.removeprefix(prefix): value for host in hosts for key, value in host.labels.items() if key.startswith(prefix)}


def file_name(project: ComposeProject, name: str, data: bytes) -> str:
    """Return the name of the config or secret with this content. A secret cannot be read back, so only this identifies it."""
    return f"votesync_{name}_{hashlib.sha256(project.name.encode() + data).hexdigest()[:16]}"


def host_of(project: ComposeProject, service: str, hosts: Iterable[Host], kind: str = VOLUME) -> Host | None:
    """Return the host that has the service's volume, or its label of another `kind`."""
    return next((host for host in hosts if placement_label(project, service, kind) in host.labels), None)
