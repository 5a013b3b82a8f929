"""Finds the nodes and clients of a hand-written file in which no service has ID and PEERS, as the assignment describes it.

The services that can write to the project's `shared_data` are the nodes, except for jobs that have to complete before the nodes
start. The other services that the project builds are the clients, except those that a node depends on. A `role` under a
service's `x-votesync` takes precedence.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.parser import count_containers, is_id, read_as_client, read_declared_role
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.dependencies import JOINED, DependencyGraph
from votesync_cli.cluster.project.services import Service
from votesync_cli.errors import ComposeFileError

WRITING_CLIENT_HINT = (
    f"A service that can write to ./{SHARED_DIR_NAME} counts as a node. If one of these is a client,"
    " add `x-votesync: {role: client}` to it."
)


def assume_roles(
    source: ComposeDocument,
    names: Sequence[str],
    graph: DependencyGraph,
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
    nodes = _choose_nodes([services[name] for name in names if roles[name] == "node" or name in writers], writers, graph)
    if not nodes:
        return {}
    assumed = {
        node.name: replace(node, role="node", id=number, has_declared_role=node.name not in writers)
        for node, number in zip(nodes, _number(nodes), strict=True)
    }
    needed = graph.drop_condition(JOINED).list_needed(assumed, among=names)
    if not sources.is_composed:
        assumed |= {name: services[name] for name in writers if name not in assumed}
    for service in undeclared:
        if service.name not in (*writers, *needed) and source.merge_service(service.name, {"build": True}).get("build"):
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


def _choose_nodes(candidates: Sequence[Service], writers: Sequence[str], graph: DependencyGraph) -> Sequence[Service]:
    """Return the declared nodes, and the `writers` that are no jobs. Without a declared node, it takes at least two."""
    has_declared_node = any(service.name not in writers for service in candidates)
    nodes = candidates
    while jobs := _find_first_jobs([node.name for node in nodes], graph).intersection(writers):
        remaining = [node for node in nodes if node.name not in jobs]
        # If fewer services wait than are awaited, the latter are the nodes, and the others check their file.
        if len(remaining) < max(2, len(jobs)) and not has_declared_node:
            break
        nodes = remaining
    return nodes if has_declared_node or len(nodes) >= 2 else ()


def _find_first_jobs(nodes: Sequence[str], graph: DependencyGraph) -> set[str]:
    """Return those of the `nodes` that have to complete before another one starts, and that wait for no such job themselves."""
    jobs = graph.find_jobs(nodes).intersection(nodes)
    return {name for name in jobs if jobs.isdisjoint(graph.find_jobs([name]))}


def describe_assumed_roles(services: Sequence[Service]) -> str:
    """Return the sentence that says which services were taken for what. Empty if the file declares its nodes."""
    if not any(service.has_assumed_role for service in services):
        return ""
    nodes = ", ".join(service.name for service in services if service.role == "node")
    clients = ", ".join(service.name for service in services if service.role == "client")
    rest = f"Taken as the clients: {clients}." if clients else f"No client was found. {WRITING_CLIENT_HINT}"
    return f"Taken as the nodes: {nodes}. {rest}"


def describe_repeated_ids(services: Sequence[Service]) -> Iterator[str]:
    """Yield a note for each ID that several nodes have. Without any client, some of those may be clients."""
    if not any(service.role == "client" for service in services):
        return
    names_by_id: dict[str, list[str]] = {}
    for service in services:
        if service.role == "node" and is_id(text := service.environment.get("ID", "")):
            names_by_id.setdefault(text, []).append(service.name)
    for text, names in names_by_id.items():
        if len(names) > 1:
            yield f"{' and '.join(names)} have the same ID, {text}."


def _number(nodes: Sequence[Service]) -> Sequence[int]:
    """Return the IDs of the nodes if each has one of its own, and otherwise their positions."""
    ids = [int(text) for node in nodes if is_id(text := node.environment.get("ID", ""))]
    return ids if len(set(ids)) == len(nodes) else range(len(nodes))
