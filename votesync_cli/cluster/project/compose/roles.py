"""Sorts the services of a compose file into those of the cluster and the others, and decides the kind of its nodes."""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.cluster.project.compose.assumed_roles import assume_roles
from votesync_cli.cluster.project.compose.document import ComposeDocument, advise_to_flatten
from votesync_cli.cluster.project.compose.hand_written import mark_custom_nodes
from votesync_cli.cluster.project.compose.missing_nodes import explain_inactive_nodes, explain_missing_nodes
from votesync_cli.cluster.project.compose.parser import (
    collect_error,
    count_containers,
    is_active,
    is_node,
    read_dependencies,
    read_service,
)
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.declared_file import read_declared_file
from votesync_cli.cluster.project.dependencies import DependencyGraph
from votesync_cli.cluster.project.node_kinds import decide_node_kind
from votesync_cli.cluster.project.services import OUTPUT_VARIABLE, NodeKind, Service
from votesync_cli.errors import ComposeFileError
from votesync_cli.support.debug_log import suppress_and_log


class Roles(NamedTuple):
    """The services of a file, in its order, as `ComposeProject` groups them. `unread` says what the parser has left out."""

    kind: NodeKind
    services: Sequence[Service]
    switched_off: tuple[Service, ...]
    others: tuple[str, ...]
    inactive: tuple[str, ...]
    unread: Sequence[ComposeFileError]
    dependencies: DependencyGraph
    declared_file: Path | None


def assign_roles(
    source: ComposeDocument,
    sources: ComposeSources,
    environment: Mapping[str, str],
    *,
    is_foreign: bool,
    no_nodes: Collection[str],
) -> Roles:
    """Read the services of a file. `is_foreign` is True if votesync has not written it.

    The services in `no_nodes` are left to Compose, even if they look like nodes.

    Raises: NoNodeService, ComposeFileError, UsageError.
    """
    directory = sources.directory
    unread = _check_top_level(source)
    active, inactive = _split_by_profile(source, environment)
    inactive_nodes = tuple(name for name in inactive if is_node(source, name, directory, environment))
    is_hand_written = is_foreign and "nodes" not in source.settings
    file = _find_declared_file(source, sources, active, environment) if is_hand_written else None
    graph = DependencyGraph({name: read_dependencies(source, name, environment) for name in active})
    by_name = {
        name: read_service(source, name, directory, environment, unread, has_declared_file=bool(file)) for name in active
    }
    undecided = [name for name in active if by_name[name] is None]
    if any(service is not None and service.role != "client" for service in by_name.values()):
        by_name |= {name: read_service(source, name, directory, environment, unread, has_nodes=True) for name in undecided}
    elif file or (is_hand_written and not inactive_nodes):
        by_name.update(assume_roles(source, undecided, graph, sources, environment, unread, file))
    members, others = _split_by_membership(by_name, no_nodes)
    kind = decide_node_kind(members, source.settings, directory / STATE_DIR_NAME)
    services, switched_off = _split_by_replicas(source, members, kind)
    services = mark_custom_nodes(services, kind, directory)
    if unread and kind.has_admin_socket:
        raise unread[0]
    if any(service.role == "node" for service in services):
        return Roles(kind, services, switched_off, others, inactive, unread, graph, file)
    if inactive_nodes:
        error = explain_inactive_nodes(source, inactive_nodes)
    else:
        error = explain_missing_nodes(source, active, directory, environment, file)
    error.other_services = others
    error.inactive_services = inactive
    error.inactive_nodes = inactive_nodes
    raise error


def _find_declared_file(
    source: ComposeDocument, sources: ComposeSources, names: Sequence[str], environment: Mapping[str, str]
) -> Path | None:
    """Return the file that the user has declared, unless the nodes are votesync's own or linked. Raises: UsageError."""
    services = []
    for name in names if environment.get(OUTPUT_VARIABLE) else ():
        with suppress_and_log(ComposeFileError):  # reported later, if it matters for the role that the service gets
            services.append(read_service(source, name, sources.directory, environment, []))
    members = [service for service in services if service and service.role != "client"]
    if members and decide_node_kind(members, source.settings, sources.directory / STATE_DIR_NAME).has_admin_socket:
        return None
    return read_declared_file(sources)


def _split_by_profile(source: ComposeDocument, environment: Mapping[str, str]) -> tuple[list[str], tuple[str, ...]]:
    """Return the names of the active services, and those of the others."""
    names = source.list_service_names()
    active = [name for name in names if name in source.data["services"] and is_active(source, name, environment)]
    return active, tuple(name for name in names if name not in active)


def _split_by_membership(
    by_name: Mapping[str, Service | None], no_nodes: Collection[str]
) -> tuple[list[Service], tuple[str, ...]]:
    """Return the services of the cluster, and the names of the others."""
    members = []
    others = []
    for name, service in by_name.items():
        if service is None or (service.role == "node" and name in no_nodes):
            others.append(name)
        else:
            members.append(service)
    return members, tuple(others)


def _split_by_replicas(
    source: ComposeDocument, members: Sequence[Service], kind: NodeKind
) -> tuple[list[Service], tuple[Service, ...]]:
    """Return the services that get a container, and those of the user's that `replicas: 0` switches off."""
    users = [service for service in members if kind.is_hand_written or not service.runs_votesync]
    switched_off = tuple(service for service in users if count_containers(source, service.name) == 0)
    return [service for service in members if service not in switched_off], switched_off


def _check_top_level(source: ComposeDocument) -> list[ComposeFileError]:
    """Return the errors for the top-level keys that votesync cannot read. Raises: ComposeFileError without services."""
    obstacles: list[ComposeFileError] = []
    with collect_error(obstacles):
        if "include" in source.data:
            source.fail(("include",), "votesync does not read `include`.", advise_to_flatten())
    if not isinstance(source.data.get("services"), dict) or not source.data["services"]:
        raise obstacles[0] if obstacles else ComposeFileError(*source.locate(("services",)), "the file has no services.", "")
    return obstacles
