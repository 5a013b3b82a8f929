"""What in a swarm belongs to a project, and on which host each of its services has its place.

A service stays where its journal is. So its host has a label, `votesync.<project>.<service>=<volume>`, which outlives `down`;
the next `up` finds the same volume again. Whoever moves a service by hand moves the label.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from votesync_cli.project.services import ComposeProject, Service

PROJECT = "io.votesync.project"
SERVICE = "io.votesync.service"
ROLE = "io.votesync.role"
ID = "io.votesync.id"
HASH = "io.votesync.config-hash"
PORT = "io.votesync.port"
CLIENTS = "io.votesync.client-port"  # that its host publishes
AUTHORITY = "io.votesync.authority"  # whose certificates its supervisor accepts
MARK = "io.votesync.mark"  # of a config that says that a node has a journal, wherever that is now
LEFT = "io.votesync.left"  # of a config that says that a member has left its seat: whoever takes it is another one
HEARTBEAT = "io.votesync.heartbeat"  # the swarm's own label: its heartbeat before and now; one more for each project
ADDRESS = "votesync.address"  # a host's label: where the operator reaches it, if that is not where the other hosts do


@dataclass(frozen=True, slots=True)
class Host:
    """A machine of the swarm. The operator reaches it at `address`, the other hosts at `joined`; `labels` are its own."""

    id: str
    name: str
    address: str
    joined: str
    is_ready: bool
    is_manager: bool
    labels: Mapping[str, str]
    is_unknown: bool = False

    @classmethod
    def read(cls, node: Mapping[str, Any]) -> Host:
        """From an item of `GET /nodes`."""
        spec, status, manager = node["Spec"], node["Status"], node.get("ManagerStatus") or {}
        labels = spec.get("Labels") or {}
        reported = str(status.get("Addr") or "")
        if reported in {"", "0.0.0.0", "127.0.0.1"}:  # a manager that leads does not know its own
            reported = str(manager.get("Addr") or "").rpartition(":")[0].strip("[]")
        return cls(
            id=str(node["ID"]),
            name=str((node.get("Description") or {}).get("Hostname") or node["ID"]),  # it has none while it joins
            address=str(labels.get(ADDRESS) or reported),
            joined=reported,
            is_ready=status.get("State") == "ready"
            and spec.get("Availability") == "active"
            and manager.get("Reachability") != "unreachable",  # managers notice that long before the swarm does
            is_manager=spec.get("Role") == "manager",
            labels=labels,
            is_unknown=status.get("State") == "unknown",
        )

    def __str__(self) -> str:
        return f"{self.name} ({self.address})"


def of_project(project: ComposeProject) -> dict[str, list[str]]:
    """The filter for all that the project has in the swarm."""
    return {"label": [f"{PROJECT}={project.name}"]}


def place_label(project: ComposeProject, service: str) -> str:
    """The label of the host that has the service's volume."""
    return f"votesync.{project.name}.{service}"


def volume_name(project: ComposeProject, service: str, place: str) -> str:
    """The volume of a service; `place` is the value of its label."""
    return f"{project.name}_{service}_{place}"


def host_of(project: ComposeProject, service: str, hosts: Iterable[Host]) -> Host | None:
    """The host that has the service's volume."""
    return next((host for host in hosts if place_label(project, service) in host.labels), None)


def homeless(project: ComposeProject, hosts: Iterable[Host]) -> list[Service]:
    """The services that have no volume on any host yet."""
    candidates = list(hosts)
    return [service for service in project.services if host_of(project, service.name, candidates) is None]


def assign(project: ComposeProject, hosts: Sequence[Host], silent: Collection[str] = ()) -> dict[str, dict[str, str]]:
    """The labels to add, by host id, so that each service has a place: evenly, first on hosts with the fewest of its role.

    Hosts whose names are in `silent` do not answer, and get nothing if there are others.
    """
    ready = [host for host in sorted(hosts, key=lambda host: host.name) if host.is_ready]
    usable = [host for host in ready if host.name not in silent] or ready
    load = {(host.id, role): 0 for host in usable for role in ("node", "client", "links")}
    for service in project.services:
        host = host_of(project, service.name, usable)
        if host is not None:
            load[host.id, service.role] += 1
    added: dict[str, dict[str, str]] = {}
    for service in homeless(project, hosts):
        emptiest = min(usable, key=lambda host: load[host.id, service.role])
        load[emptiest.id, service.role] += 1
        added.setdefault(emptiest.id, {})[place_label(project, service.name)] = secrets.token_hex(4)
    return added
