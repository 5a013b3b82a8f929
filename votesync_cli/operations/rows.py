"""The dictionaries that `send`, `ps` and `status` print with `--json`, and that the same methods of `Cluster` return."""

from collections.abc import Iterable
from typing import Any, Required, TypedDict, cast

from votesync_cli.cluster.engines.base import NodeStatus, ServiceState


class Acknowledgement(TypedDict):
    """A node's confirmation that a message is in the file.

    Attributes:
        ok: Always True.
        session: The name of the session in which the message was sent.
        seq: The number of the message in its session, counted from 1.
        round: The round that holds the message, or None if the node did not name it.
        offset: The position of the message's first byte in the file, or None if the node did not name it.
        node: The id of the node that acknowledged the message.
    """

    ok: bool
    session: str
    seq: int
    round: int | None
    offset: int | None
    node: int


class StatusRow(TypedDict, total=False):
    """What a node reports about itself and the cluster.

    The keys from `ok` on are the node's own reply, which docs/reference/protocols.md#status explains. They are missing if the
    node is not reachable, and a custom node may report only some of them.

    Attributes:
        project: The name of the project.
        service: The name of the node's service.
        node: The id of the node.
        state: The state of the service, as in `ServiceRow`, or `absent`.
        reachable: Whether the node has answered.
        problem: Why the node has not answered. This key is missing if it has.
    """

    project: Required[str]
    service: Required[str]
    node: Required[int]
    state: Required[str]
    reachable: Required[bool]
    problem: str
    ok: bool
    role: str
    pre_candidate: bool
    term: int
    leader: int | None
    voted_for: int | None
    decided: int
    leader_decided: int
    last: int
    written_round: int
    written: int
    synced: int
    file_error: str
    damage: list[dict[str, Any]]
    queue: int
    sessions: int
    checkpoint: int
    compacted: int
    level: int
    level_waits_for: list[int]
    healthy: bool
    why: str
    writer: str
    nodes: int
    holder: dict[str, Any] | None
    waiting: list[int]
    peers: dict[str, dict[str, Any]]
    counters: dict[str, int]
    sent: int
    cluster: str
    generation: int
    version: int
    pid: int
    uptime_s: float
    refused: dict[str, int]
    dropped_events: int
    faults: list[dict[str, Any]]


class ServiceRow(TypedDict):
    """A service, as its engine finds it.

    Attributes:
        project: The name of the project.
        engine: The name of the engine.
        service: The name of the service, such as `cluster_sync_1`.
        role: `node`, `client`, or `links` for the proxy between custom nodes.
        id: The id of the node or client, counted from 0. If the compose file gives it none, votesync chooses one.
        state: `created`, `running`, `paused`, `restarting`, `exited` or `dead`.
        health: `starting`, `healthy` or `unhealthy`; empty without a health check.
        exit_code: The exit code of a service that has ended.
        client_address: The `host:port` at which a node accepts clients. If its port is neither declared nor seen in use,
            it is the default of the node contract.
        pid: The id of the process, if the engine knows it.
        container: The id of the container, if the service has one.
        host: The host of a swarm on which the service runs.
        problem: Why that host cannot run or reach the service; usually empty.
    """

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


def build_status_row(project: str, node: NodeStatus) -> StatusRow:
    """Return the row of a node, with all that the node has reported. `project` is the name of its project."""
    head = {"project": project, "service": node.service, "node": node.node, "state": node.state}
    return cast(StatusRow, {**head, "reachable": node.has_answered, **(node.status or {"problem": node.problem})})
