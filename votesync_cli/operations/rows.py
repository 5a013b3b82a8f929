"""The dictionaries that `ps --json` and `status --json` print, and that the methods of `Cluster` return."""

from collections.abc import Iterable
from typing import Any, TypedDict

from votesync_cli.cluster.engines.base import NodeStatus, ServiceState


class ServiceRow(TypedDict):
    """A service, as its engine finds it."""

    project: str
    engine: str
    service: str
    role: str
    id: int
    state: str
    health: str
    exit_code: int | None
    client_address: str | None
    pid: int | None
    container: str | None
    host: str | None
    problem: str


def sort_services(services: Iterable[ServiceState]) -> list[ServiceState]:
    """Return the nodes and then the other services, each in the order of their ids."""
    return sorted(services, key=lambda service: (service.role != "node", service.id))


def build_service_row(project: str, engine: str, service: ServiceState) -> ServiceRow:
    """Return the row of a service. `project` and `engine` are names."""
    return ServiceRow(
        project=project,
        engine=engine,
        service=service.service,
        role=service.role,
        id=service.id,
        state=service.state,
        health=service.health,
        exit_code=service.exit_code,
        client_address=service.client_address,
        pid=service.pid,
        container=service.container,
        host=service.host,
        problem=service.problem,
    )


def build_status_row(project: str, node: NodeStatus) -> dict[str, Any]:
    """Return the row of a node, with all that the node has reported. `project` is the name of its project."""
    head = {"project": project, "service": node.service, "node": node.node, "state": node.state}
    return {**head, "reachable": node.status is not None, **(node.status or {"problem": node.problem})}
