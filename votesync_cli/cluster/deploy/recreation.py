"""Finds the reason, if there is one, why an existing service differs from the one that would be created now. Does no I/O.

It compares the hash of the settings, and the ID of the image if the caller has one. Of the changes that somebody may have made
to a container since, it finds those in `_describe_changes`, and no others. The services have to come from the engine's
`observe_with_hashes`.

The callers decide what follows from a reason. `plan` recreates the service, but leaves a finished client alone if the cause
is CHANGED or UNKNOWN. `votesync start` leaves some causes to `up`. `rolling_update` decides how many nodes stop at a time.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto

from votesync_cli.cluster.engines.base import ContainerFacts, ServiceState
from votesync_cli.cluster.project.services import ComposeProject, Service


class Cause(Enum):
    """The kinds of reasons to recreate a service."""

    UNUSABLE = auto()  # the engine cannot control it any more
    MISPLACED = auto()  # it uses other directories than the project's
    SETTINGS = auto()  # the compose file gives it other settings
    IMAGE = auto()  # it would get another image
    CHANGED = auto()  # its container was changed after its creation, for example with `docker update`
    UNKNOWN = auto()  # nothing can tell which settings it has


@dataclass(frozen=True, slots=True)
class Recreation:
    """Why a service has to be recreated. `reason` says it to the user, such as "its image has changed"."""

    cause: Cause
    reason: str

    @property
    def is_update(self) -> bool:
        """Whether the new service will have other settings or other code than the old one."""
        return self.cause in {Cause.SETTINGS, Cause.IMAGE}


def find_recreation(service: Service, existing: ServiceState, image_id: str = "") -> Recreation | None:
    """Return the most important reason to recreate a service, or None if it is up to date.

    `image_id` identifies the image that it would get now. Without one, images are not compared.
    """
    container = existing.container_facts
    if existing.state == "dead":
        return Recreation(Cause.UNUSABLE, existing.problem or "left over from a failed removal")
    if not existing.is_recorded:
        return Recreation(Cause.UNUSABLE, "running, but votesync's record of it is missing")
    if existing.is_misplaced:
        return Recreation(
            Cause.MISPLACED, next(_describe_replaced_mounts(container), "the project was moved, restored or deleted")
        )
    if existing.config_hash not in {"", service.config_hash}:
        return Recreation(Cause.SETTINGS, "configuration changed")
    if image_id and container.image_id != image_id:
        return Recreation(Cause.IMAGE, "its image has changed")
    if change := next(_describe_changes(service, container), ""):
        return Recreation(Cause.CHANGED, change)
    if not existing.config_hash:
        return Recreation(Cause.UNKNOWN, "Compose created it, and no Compose on this machine can compare its settings")
    return None


def find_recreations(
    project: ComposeProject, observed: Iterable[ServiceState], image_ids: Mapping[str, str]
) -> dict[str, Recreation]:
    """Return why observed services have to be recreated, by their names. Only the images in `image_ids` are compared."""
    existing = {each.service: each for each in observed}
    services = [service for service in project.services if service.name in existing]
    found = {each.name: find_recreation(each, existing[each.name], image_ids.get(each.image, "")) for each in services}
    return {name: recreation for name, recreation in found.items() if recreation is not None}


def _describe_changes(service: Service, container: ContainerFacts) -> Iterator[str]:
    """Yield a phrase for each thing that was done to a container after it had been created with the right settings."""
    if container.replicas > service.replicas:
        yield f"it has {container.replicas} containers instead of {'one' if service.replicas == 1 else service.replicas}"
    if container.connection == "disconnected":
        yield f"it was disconnected from the network {container.network}"
    if container.connection == "removed":
        yield f"its network {container.network} was removed"
    for name in (service.name, *service.aliases):
        if container.connection == "connected" and name not in container.aliases:
            yield f"it does not have the name {name} in the network {container.network}"
    limits = ("mem_limit", container.mem_limit, service.mem_limit), ("pids_limit", container.pids_limit, service.pids_limit)
    for key, actual, wanted in limits:
        if actual and wanted and actual != wanted:  # 0 does not count, because an engine drops limits that its kernel lacks
            yield f"its {key} is {actual:,} instead of {wanted:,}"
    yield from _describe_replaced_mounts(container)


def _describe_replaced_mounts(container: ContainerFacts) -> Iterator[str]:
    for mount in container.replaced_mounts:
        yield f"{mount.source} was deleted or replaced"
