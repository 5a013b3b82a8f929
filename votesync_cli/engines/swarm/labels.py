"""What in a swarm belongs to a project, and on which host each of its services has its place.

A service stays where its journal is. So its host has a label, `votesync.<project>.<service>=<volume>`, which outlives `down`;
the next `up` finds the same volume again. Whoever moves a service by hand moves the label.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from votesync_cli.project.services import ComposeProject

PROJECT = "io.votesync.project"
SERVICE = "io.votesync.service"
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


def swarm_filter(project: ComposeProject) -> dict[str, list[str]]:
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
