"""Finds the nodes and clients of a hand-written file in which no service has ID and PEERS, as the assignment describes it.

The services that can write to the project's `shared_data` are the nodes, except for jobs that have to complete before the nodes
start. The other services that the project builds are the clients, except those that a node depends on. A `role` under a
service's `x-votesync` takes precedence.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.parser import count_containers, is_id, read_as_client, read_declared_role
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.services import Service
from votesync_cli.errors import ComposeFileError

_COMPLETED = "service_completed_successfully"
WRITING_CLIENT_HINT = (
    f"A service that can write to ./{SHARED_DIR_NAME} counts as a node. If one of these is a client,"
    " add `x-votesync: {role: client}` to it."
)


def assume_roles(
    source: ComposeDocument,
    names: Sequence[str],
    sources: ComposeSources,
    environment: Mapping[str, str],
    obstacles: list[ComposeFileError],
) -> dict[str, Service]:
    """Return the nodes and clients among these services, which have no role so far. Empty if the rule finds no nodes.

    What cannot be read of them is added to `obstacles`. A job that can write to `shared_data` is left to Compose, or else run
    as a client. Raises: ComposeFileError.
    """
    directory = sources.directory
    roles = {name: read_declared_role(source, name) for name in names}
    unread: dict[str, list[ComposeFileError]] = {name: [] for name in names}
    services = {name: read_as_client(source, name, directory, environment, unread[name]) for name in names}
    undeclared = [services[name] for name in names if roles[name] is None and count_containers(source, name) <= 1]
    writers = _find_writers(undeclared, directory / SHARED_DIR_NAME)
    nodes = [services[name] for name in names if roles[name] == "node" or name in writers]
    if len(nodes) < 2 and "node" not in roles.values():
        return {}
    depends_on = {name: _list_needed(source, service) for name, service in services.items()}
    while jobs := _find_first_jobs(nodes, services, depends_on).intersection(writers):
        remaining = [node for node in nodes if node.name not in jobs]
        # If fewer services wait than are awaited, the latter are the nodes, and the others check their file.
        if len(remaining) < max(2, len(jobs)) and "node" not in roles.values():
            break
        nodes = remaining
    writing_jobs = set(writers).difference(node.name for node in nodes)
    nodes = [_await_jobs(node, writing_jobs & _find_awaited_jobs([node.name], services, depends_on)) for node in nodes]
    assumed = {
        node.name: replace(node, role="node", id=number, has_declared_role=node.name not in writers)
        for node, number in zip(nodes, _number(nodes), strict=True)
    }
    needed = list_dependencies(assumed, depends_on)
    if not sources.is_composed:
        assumed |= {name: services[name] for name in writers if name not in assumed}
    for service in undeclared:
        if service.name not in (*assumed, *needed) and source.merge_service(service.name, {"build": True}).get("build"):
            assumed[service.name] = service
    obstacles += [error for name in assumed for error in unread[name]]
    return {name: replace(service, has_assumed_role=True, owns_data_dir=False) for name, service in assumed.items()}


def _find_writers(services: Sequence[Service], shared_dir: Path) -> list[str]:
    """Return the services that can write to a directory.

    A mount of a directory above it is usually there for the source code, which the clients need too. So it counts only if no
    service mounts the directory itself, and if that exists.
    """
    mounts = {service.name: mount for service in services if (mount := service.find_mount_of(shared_dir))}
    direct = {name: mount for name, mount in mounts.items() if mount.is_of(shared_dir)}
    candidates = mounts if not direct and shared_dir.is_dir() else direct
    return [name for name, mount in candidates.items() if not mount.read_only]


def _find_first_jobs(
    nodes: Sequence[Service], services: Mapping[str, Service], depends_on: Mapping[str, Iterable[str]]
) -> set[str]:
    """Return those of the `nodes` that have to complete before another one starts, and that wait for no such job themselves."""
    names = [node.name for node in nodes]
    jobs = _find_awaited_jobs(names, services, depends_on).intersection(names)
    return {name for name in jobs if jobs.isdisjoint(list_dependencies([name], depends_on))}


def _find_awaited_jobs(
    names: Sequence[str], services: Mapping[str, Service], depends_on: Mapping[str, Iterable[str]]
) -> set[str]:
    """Return the services whose completion these await, directly or through others."""
    waiting = [services[name] for name in (*names, *list_dependencies(names, depends_on))]
    return {name for service in waiting for name, condition in service.depends_on.items() if condition == _COMPLETED}


def _await_jobs(node: Service, jobs: Iterable[str]) -> Service:
    """Return the node with a direct dependency on these jobs, since a project does not keep the services in between."""
    return replace(node, depends_on={**node.depends_on, **dict.fromkeys(sorted(jobs), _COMPLETED)})


def _list_needed(source: ComposeDocument, service: Service) -> list[str]:
    """Return the services that Compose starts before this one."""
    links = source.merge_service(service.name, {"links": True}).get("links")
    return [*service.depends_on, *(str(link).partition(":")[0] for link in (links if isinstance(links, list) else ()))]


def describe_assumed_roles(services: Sequence[Service]) -> str:
    """Return the sentence that says which services were taken for what. Empty if the file declares its nodes."""
    if not any(service.has_assumed_role for service in services):
        return ""
    nodes = ", ".join(service.name for service in services if service.role == "node")
    clients = ", ".join(service.name for service in services if service.role == "client")
    rest = f"Taken as the clients: {clients}." if clients else f"No client was found. {WRITING_CLIENT_HINT}"
    return f"Taken as the nodes: {nodes}. {rest}"


def _number(nodes: Sequence[Service]) -> Sequence[int]:
    """Return the IDs of the nodes if each has one of its own, and otherwise their positions."""
    ids = [int(text) for node in nodes if is_id(text := node.environment.get("ID", ""))]
    return ids if len(set(ids)) == len(nodes) else range(len(nodes))


def list_dependencies(names: Iterable[str], depends_on: Mapping[str, Iterable[str]]) -> list[str]:
    """Return the other services of `depends_on` that these services depend on, directly or through others."""
    needed = list(names)
    count = len(needed)
    for name in needed:
        needed += [other for other in depends_on.get(name, ()) if other in depends_on and other not in needed]
    return needed[count:]
