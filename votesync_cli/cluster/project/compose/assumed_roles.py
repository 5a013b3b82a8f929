"""Finds the nodes and clients of a hand-written file in which no service has ID and PEERS, as the assignment describes it.

The services that can write to the project's `shared_data` are the nodes, except for jobs that have to complete before the nodes
start. The other services that the project builds are the clients, except those that a node depends on. A `role` under a
service's `x-votesync` takes precedence. If the user has declared the file, that takes the place of `shared_data`.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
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
    declared_file: Path | None,
) -> dict[str, Service]:
    """Return the nodes and clients among these services, which have no role so far. Empty if the rule finds no nodes.

    What cannot be read of them is added to `obstacles`. A job that can write to `shared_data` is left to Compose, or else run
    as a client. Raises: ComposeFileError.
    """
    directory = sources.directory
    roles = {name: read_declared_role(source, name) for name in names}
    unread: dict[str, list[ComposeFileError]] = {name: [] for name in names}
    services = {name: read_as_client(source, name, directory, environment, unread[name]) for name in names}
    counts = {name: count_containers(source, name) for name in names}
    undeclared = [services[name] for name in names if roles[name] is None and (declared_file or counts[name] <= 1)]
    writers = _find_writers(undeclared, directory / SHARED_DIR_NAME, declared_file)
    candidates = [services[name] for name in names if roles[name] == "node" or name in writers]
    nodes = _choose_nodes(candidates, writers, graph, counts)
    if declared_file:
        nodes = (nodes or candidates) if any(each.can_write(declared_file) for each in candidates) else ()
    if not nodes:
        return {}
    assumed = {
        node.name: replace(node, role="node", id=number, has_declared_role=node.name not in writers, replicas=counts[node.name])
        for node, number in zip(nodes, _number(nodes), strict=True)
    }
    needed = graph.drop_condition(JOINED).list_needed(assumed, among=names)
    if not sources.is_composed:
        assumed |= {name: services[name] for name in writers if name not in assumed}
    rest = [service for service in undeclared if service.name not in (*writers, *needed)]
    assumed |= _choose_clients(source, rest, nodes if declared_file else ())
    obstacles += _list_obstacles(source, assumed, unread)
    return {name: replace(service, has_assumed_role=True, owns_data_dir=False) for name, service in assumed.items()}


def _choose_clients(source: ComposeDocument, services: Sequence[Service], nodes: Sequence[Service]) -> dict[str, Service]:
    """Return the services that the project builds, or that have the image of one of these nodes."""
    images = {node.image for node in nodes}
    built = {each.name for each in services if source.merge_service(each.name, {"build": True}).get("build")}
    return {each.name: each for each in services if each.name in built or each.image in images}


def _list_obstacles(
    source: ComposeDocument, names: Iterable[str], unread: Mapping[str, Sequence[ComposeFileError]]
) -> Iterator[ComposeFileError]:
    """Yield why only Compose can start these services."""
    for name in names:
        yield from unread[name]
        if count_containers(source, name) > 1:
            yield ComposeFileError(*source.locate(("services", name)), f"{name}: only Compose can start replicas.", "")


def _find_writers(services: Sequence[Service], shared_dir: Path, declared_file: Path | None) -> list[str]:
    """Return the services that can write to the declared file, or else to a directory.

    A mount of a directory above it is usually there for the source code, which the clients need too. So it counts only if no
    service mounts the directory itself, and if that exists.
    """
    if declared_file:
        return [service.name for service in services if service.can_write(declared_file)]
    mounts = {service.name: mount for service in services if (mount := service.find_mount_of(shared_dir))}
    direct = {name: mount for name, mount in mounts.items() if mount.is_of(shared_dir)}
    candidates = mounts if not direct and shared_dir.is_dir() else direct
    return [name for name, mount in candidates.items() if not mount.read_only]


def _choose_nodes(
    candidates: Sequence[Service], writers: Sequence[str], graph: DependencyGraph, counts: Mapping[str, int]
) -> Sequence[Service]:
    """Return the declared nodes, and the `writers` that are no jobs. Without a declared node, it takes at least two."""
    has_declared_node = any(service.name not in writers for service in candidates)
    nodes = candidates
    while jobs := _find_first_jobs([node.name for node in nodes], graph).intersection(writers):
        remaining = [node for node in nodes if node.name not in jobs]
        # If fewer services wait than are awaited, the latter are the nodes, and the others check their file.
        if sum(max(1, counts[node.name]) for node in remaining) < max(2, len(jobs)) and not has_declared_node:
            break
        nodes = remaining
    return nodes if has_declared_node or len(nodes) >= 2 else ()


def _find_first_jobs(nodes: Sequence[str], graph: DependencyGraph) -> set[str]:
    """Return those of the `nodes` that have to complete before another one starts, and that wait for no such job themselves."""
    jobs = graph.find_jobs(nodes).intersection(nodes)
    return {name for name in jobs if jobs.isdisjoint(graph.find_jobs([name]))}


def describe_assumed_roles(services: Sequence[Service], declared_file: Path | None) -> str:
    """Return the sentence that says which services were taken for what. Empty if the file declares its nodes."""
    if not any(service.has_assumed_role for service in services):
        return ""
    nodes = ", ".join(service.name for service in services if service.role == "node")
    clients = ", ".join(service.name for service in services if service.role == "client")
    if declared_file:
        return f"The nodes can write {declared_file.name}: {nodes}.{f' Taken as the clients: {clients}.' if clients else ''}"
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
