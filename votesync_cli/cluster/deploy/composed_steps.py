"""Describes as steps what Compose is about to do with the services of a project, and what it has done. Does no I/O."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from votesync_cli.cluster.deploy.plan import Operation, OperationKind, list_steps
from votesync_cli.cluster.deploy.recreation import Cause, Recreation, find_recreation
from votesync_cli.cluster.engines.base import ACTIVE_STATES, ServiceState
from votesync_cli.cluster.project.services import ComposeProject

_OTHER_SETTINGS = "Compose would create it differently now"


def expect_steps(
    project: ComposeProject, observed: Sequence[ServiceState], replaced: Collection[str] | None, image_ids: Mapping[str, str]
) -> tuple[Operation, ...]:
    """Return a step for each service, if Compose would recreate the `replaced` ones.

    If it cannot tell, its hashes and the `image_ids` count. Otherwise these only give the reason. A container is also recreated
    for damage that Compose does not see, such as a deleted directory.
    """
    existing = {each.service: each for each in observed}
    recreations = {}
    for service in project.services:
        if (state := existing.get(service.name)) is None:
            continue
        damage = find_recreation(service, replace(state, config_hash=service.config_hash))
        found = find_recreation(service, state, image_ids.get(service.image, ""))
        update = found if found is not None and found.is_update else None
        is_replaced = update is not None if replaced is None else service.name in replaced
        # The SDK has left these keys out, and may have labelled the container with Compose's hash all the same.
        lacks_keys = service.has_ignored_keys and not state.container_facts.is_from_compose
        if is_replaced or lacks_keys:
            recreations[service.name] = update or Recreation(Cause.SETTINGS, damage.reason if damage else _OTHER_SETTINGS)
        elif damage is not None:
            recreations[service.name] = damage
    return list_steps(project, observed, recreations)


def list_changes(
    expected: Iterable[Operation], before: Iterable[ServiceState], after: Iterable[ServiceState]
) -> list[Operation]:
    """Return what has happened to the services of the `expected` steps, as their containers show it."""
    old = {each.service: each for each in before}
    new = {each.service: each for each in after}
    changes = []
    for step in expected:
        kind = _name_change(old.get(step.service), new.get(step.service))
        if kind == step.kind or _has_resumed_replicas(step, old.get(step.service), new.get(step.service)):
            changes.append(step)
        else:
            changes.append(Operation(kind, step.service, step.role, _OTHER_SETTINGS if kind == "recreate" else ""))
    return [step for step in changes if step.kind != "nothing"]


def _has_resumed_replicas(step: Operation, old: ServiceState | None, new: ServiceState | None) -> bool:
    """Return whether a step has started or unpaused replicas. The one container that stands for them may not show that."""
    return (
        step.kind in {"start", "unpause"} and old is not None and new is not None and old.replica_states != new.replica_states
    )


def _name_change(old: ServiceState | None, new: ServiceState | None) -> OperationKind:
    if old is None:
        return "nothing" if new is None else "create"
    if new is None:
        return "remove"
    if old.container != new.container:
        return "recreate"
    if old.state == "paused" and new.state == "running":
        return "unpause"
    return "start" if old.state not in ACTIVE_STATES and old.started_at != new.started_at else "nothing"
