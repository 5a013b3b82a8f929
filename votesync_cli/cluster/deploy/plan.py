"""Compares the desired with the observed state, and returns the steps of `up` with their reasons, and their rollback.

An operation is one call on an engine (`recreate` is two). Removals come first, then nodes, then clients, unless `depends_on`
says otherwise. A second `up` has nothing to do, because a client that finished and exited with 0 is left alone.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import Literal

from votesync_cli.cluster.deploy.recreation import Cause, Recreation, find_recreations
from votesync_cli.cluster.engines.base import ACTIVE_STATES, ServiceState
from votesync_cli.cluster.project.dependencies import COMPLETED, LINKED, DependencyGraph
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.result import plural

OperationKind = Literal["create", "start", "unpause", "recreate", "remove", "stop", "pause", "nothing"]


@dataclass(frozen=True, slots=True)
class Operation:
    """One step: what to do with which service, and why.

    A step that recreates a service has its cause in `recreation`, and one that does nothing has the service's `state`.
    """

    kind: OperationKind
    service: str
    role: str
    reason: str = ""
    recreation: Recreation | None = None
    state: str = ""

    @property
    def activity(self) -> str:
        """What happens during this step, such as `creating`."""
        return "stopping" if self.kind == "stop" else f"{self.kind.removesuffix('e')}ing"

    @property
    def progress_line(self) -> str:
        """The progress line of this step."""
        action = self.activity.capitalize()
        if self.kind in {"recreate", "remove"}:
            return f"{action} {self.service}: {self.reason}"
        return f"{action} {self.service}"


def plan(
    project: ComposeProject,
    observed: Iterable[ServiceState],
    placement: Mapping[str, str] | None = None,
    image_ids: Mapping[str, str] | None = None,
) -> tuple[Operation, ...]:
    """Return the operations that turn the observed services into the project's.

    `placement` is from `RemoteHosts.describe_placement`, and `image_ids` from `Containers.prepare_images`.
    """
    observed = list(observed)
    return list_steps(project, observed, find_recreations(project, observed, image_ids or {}), placement)


def list_steps(
    project: ComposeProject,
    observed: Iterable[ServiceState],
    recreations: Mapping[str, Recreation],
    placement: Mapping[str, str] | None = None,
) -> tuple[Operation, ...]:
    """Return a step for each service, once it is decided which of them have a reason to be recreated."""
    by_name = {existing.service: existing for existing in observed}
    wanted = {service.name for service in project.services}
    if project.node_kind.is_hand_written:  # as Compose does, leave the services of other profiles alone
        wanted.update(project.inactive_services)
    orphans = [existing for name, existing in sorted(by_name.items()) if name not in wanted]
    orphans.sort(key=lambda orphan: orphan.role != "client")  # clients first
    operations = []
    for orphan in orphans:
        reason = f"not in {project.file.name} any more"
        if any(service.name == orphan.service for service in project.switched_off):
            reason = "it has no replicas"
        if orphan.host:
            reason += f"; it is on {orphan.host}"
        operations.append(Operation("remove", orphan.service, orphan.role, reason))
    placement = placement or {}
    for service in project.services:
        host = placement.get(service.name, "")
        existing = by_name.get(service.name)
        step = _plan_service(service, existing, host, recreations.get(service.name))
        if step.kind == "nothing" and _loses_its_node(service, existing, operations):
            step = plan_recreation(service, Recreation(Cause.CHANGED, "nodes are recreated, which ends its connection"))
        elif step.state == "finished" and _prepares_new_start(project, service, operations):
            step = Operation("start", service.name, service.role, "all nodes are started, and they await it")
        operations.append(step)
    return tuple(operations)


def _prepares_new_start(project: ComposeProject, client: Service, earlier: Iterable[Operation]) -> bool:
    """Return whether a client is a job that votesync runs in place of Compose, and no node keeps running."""
    if not client.has_assumed_role or client in project.repeatable_clients:
        return False
    return not any(step.role == "node" and step.kind in {"nothing", "unpause"} for step in earlier)


def _loses_its_node(service: Service, existing: ServiceState | None, earlier: Iterable[Operation]) -> bool:
    """Return whether a running client of the user's, which need not know how to connect again, sees a node being recreated."""
    if service.role != "client" or service.runs_votesync or existing is None or existing.state != "running":
        return False
    return any((step.role, step.kind) == ("node", "recreate") for step in earlier)


def plan_recreation(service: Service, recreation: Recreation) -> Operation:
    """Return the step that recreates a service."""
    return Operation("recreate", service.name, service.role, recreation.reason, recreation)


def _plan_service(service: Service, existing: ServiceState | None, placement: str, recreation: Recreation | None) -> Operation:
    def step(kind: OperationKind, reason: str, state: str = "") -> Operation:
        return Operation(kind, service.name, service.role, reason, state=state)

    if existing is None:
        return step("create", f"not created yet; {placement}" if placement else "not created yet")
    has_finished = service.role == "client" and existing.exit_code == 0
    # A finished client sends another batch when it is recreated. So leave it alone if only its container was changed, or if
    # its settings cannot be compared.
    if recreation is not None and not (has_finished and recreation.cause in {Cause.CHANGED, Cause.UNKNOWN}):
        return plan_recreation(service, recreation)
    states = existing.replica_states or (existing.state,)
    active = sum(state in ACTIVE_STATES for state in states)
    match "paused" if "paused" in states else existing.state:
        case "running" if active < service.replicas:
            return step("start", f"it has {plural(active, 'running replica')} instead of {service.replicas}")
        case "running" | "restarting" | "unreachable":
            return step("nothing", f"already {existing.state}", existing.state)
        case "paused":
            return step("unpause", "paused")
        case "created":
            return step("start", "created but never started")
    if has_finished:
        return step("nothing", "finished", "finished")
    if existing.exit_code is None:
        return step("start", "exited")
    return step("start", f"exited with code {existing.exit_code}")


def plan_rollback(done: Sequence[Operation], *, keeps_recreated: bool = False) -> tuple[Operation, ...]:
    """Return the steps that undo exactly `done`, in reverse order.

    Recreated services are removed, since the old ones are gone. With `keeps_recreated`, they are only stopped, because the
    next service gets its volumes from them.
    """
    opposite: dict[OperationKind, OperationKind] = {
        "create": "remove",
        "recreate": "stop" if keeps_recreated else "remove",
        "start": "stop",
        "stop": "start",
        "unpause": "pause",
    }
    return tuple(Operation(opposite[step.kind], step.service, step.role) for step in reversed(done) if step.kind in opposite)


def order_start(project: ComposeProject) -> DependencyGraph:
    """Return the dependencies that `up` follows. A job also counts if it is awaited through services outside of the cluster.

    The links start first in any case, and votesync's own programs wait for the nodes themselves.
    """
    graph = project.dependencies
    nodes = {node.name for node in project.nodes}
    names = {*nodes, *(client.name for client in project.clients), *project.needed_services}
    own_programs = {service.name for service in project.services if service.runs_votesync}
    conditions = {}
    for name in names:
        jobs = graph.find_jobs([name], through=project.other_services)
        awaited = {**graph.conditions.get(name, {}), **dict.fromkeys(jobs, COMPLETED)}
        followed = names - nodes if name in own_programs else names
        if name in nodes:  # a client that a node only names under `links` still gets ready nodes
            followed = followed - {client.name for client in project.clients if awaited.get(client.name) == LINKED}
        conditions[name] = {other: condition for other, condition in awaited.items() if other in followed}
    return DependencyGraph(conditions)


def group_operations(operations: Iterable[Operation]) -> list[list[Operation]]:
    """Return the operations that do something, in groups that follow each other. Within a group, the order does not matter."""
    groups = groupby(effective_operations(operations), key=lambda step: (step.role, step.kind == "remove"))
    return [list(group) for _, group in groups]


def effective_operations(operations: Iterable[Operation]) -> tuple[Operation, ...]:
    """Return the operations that do something."""
    return tuple(step for step in operations if step.kind != "nothing")
