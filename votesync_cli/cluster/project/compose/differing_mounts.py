"""Finds a service that is like the nodes in all but its mount. Such a mistake may make it count as a client."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.compose.missing_nodes import describe_mounts
from votesync_cli.cluster.project.services import Service


def describe_differing_mounts(services: Sequence[Service]) -> Iterator[str]:
    """Yield a note for each assumed client that seems to be meant as a node, and for a node with another mount target.

    One program may play both roles. So such a client has to write to something else where the nodes have the shared
    directory, or the real clients have to run another program.
    """
    nodes = [each for each in services if each.role == "node"]
    clients = [each for each in services if each.role == "client"]
    shared_dir = nodes[0].shared_dir if nodes else None
    if shared_dir is None or shared_dir.name != SHARED_DIR_NAME:
        return
    yield from _describe_differing_targets(nodes, shared_dir)
    target = nodes[0].shared_path
    has_client_program = any(not _runs_same_program(client, nodes[0]) for client in clients)
    for client in clients:
        mount = client.find_mount_of(shared_dir)
        is_job = mount is not None and mount.is_of(shared_dir) and not mount.read_only  # its mount is not the reason
        if is_job or not client.has_assumed_role:
            continue
        if _is_like(client, nodes) and (has_client_program or _writes_to(client, target)):
            yield (
                f"{client.name} has the build and the command of the nodes, but counts as a client: they mount"
                f" ./{SHARED_DIR_NAME}, and it has {describe_mounts(client, shared_dir.parent)}."
            )


def _describe_differing_targets(nodes: Sequence[Service], shared_dir: Path) -> Iterator[str]:
    """Yield a note if all nodes but one have the directory at one path, and nothing tells that one of its own path."""
    paths = {node.name: node.find_path_of(shared_dir) for node in nodes}
    match Counter(paths.values()).most_common():
        case [(usual, count), (path, 1)] if count > 1 and usual and path:
            node = next(each for each in nodes if paths[each.name] == path)
            others = [each for each in nodes if each is not node]
            is_told = any(path in text for text in (*node.command, *node.environment.values()))
            has_same_image = node.build or all(each.image == node.image for each in others)
            if has_same_image and _is_like(node, others) and not is_told:
                yield f"{node.name} has ./{SHARED_DIR_NAME} at {path}, but the other nodes have it at {usual}."


def _runs_same_program(service: Service, other: Service) -> bool:
    """Return whether two services have one build and one command, except for numbers such as an ID or a port."""
    commands = {re.sub(r"\d+", "0", " ".join(each.command)) for each in (service, other)}
    return service.build == other.build and len(commands) == 1


def _is_like(client: Service, nodes: Sequence[Service]) -> bool:
    """Return whether a client runs the program of all nodes, with each variable on which they agree, such as ROLE=server."""
    common = set(nodes[0].environment.items()).intersection(*(node.environment.items() for node in nodes))
    names = {name for node in nodes for name in node.environment}
    has_same_variables = common.issubset(client.environment.items()) and names.issuperset(client.environment)
    return has_same_variables and all(_runs_same_program(client, node) for node in nodes)


def _writes_to(service: Service, target: str) -> bool:
    """Return whether a service has a writable directory or a volume at this path."""
    has_directory = any(mount.target == target and not mount.read_only for mount in service.volumes)
    return has_directory or any(target in volume.split(":") for volume in service.other_volumes)
