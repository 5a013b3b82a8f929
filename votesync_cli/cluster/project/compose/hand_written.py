"""Finds out what of a compose file is the user's: which programs, which directories, and what only Compose can start."""

import os
import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from node_runtime.file_system import find_relative_path, is_inside, is_same_path
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.parser import CLUSTER_SERVICE, collect_error
from votesync_cli.cluster.project.compose.validation import Problems
from votesync_cli.cluster.project.node_kinds import names_runtime
from votesync_cli.cluster.project.services import ComposeProject, NodeKind, Service
from votesync_cli.errors import ComposeFileError

# Without these keys, a node would run another program, or have other names, neighbors or files.
KEYS_FOR_COMPOSE = ("entrypoint", "network_mode", "networks", "links", "volumes_from")


def mark_custom_nodes(services: Sequence[Service], kind: NodeKind, directory: Path) -> list[Service]:
    """Return the services of the project in `directory`, with what is known of the nodes that run a program of the user's."""
    if kind.is_hand_written:
        services = [_find_shared_path(each, directory / SHARED_DIR_NAME) if each.role == "node" else each for each in services]
    marked = []
    for service in services:
        if service.role == "node" and not kind.is_built_in and not names_runtime(service.command):
            marked.append(replace(service, runs_votesync=False, owns_data_dir=_owns_data_dir(service, services, directory)))
        else:
            marked.append(service)
    return marked


def _find_shared_path(service: Service, shared_dir: Path) -> Service:
    """Return the node with the place where it mounts the project's `shared_data`, unless it declares another directory."""
    if not service.has_assumed_role:
        is_mounted = any(mount.is_of(shared_dir) for mount in service.volumes)
        if not is_mounted or service.shared_dir or "SHARED_DIR" in service.environment or names_runtime(service.command):
            return service
    return replace(service, found_shared_path=service.find_path_of(shared_dir))


def _owns_data_dir(node: Service, services: Sequence[Service], directory: Path) -> bool:
    """Return whether a node declares a DATA_DIR that it can write, and that has nothing else which the file names."""
    mount = node.find_mount(node.environment.get("DATA_DIR", ""))
    data_dir = node.mounted_data_dir
    if mount is None or mount.read_only or data_dir is None or data_dir.is_file():
        return False
    other_paths = [directory, *(each.source for each in node.volumes if each is not mount)]
    other_paths += [path for service in services for path in _list_named_paths(service, is_node_itself=service is node)]
    return not any(is_inside(path, data_dir) for path in other_paths)


def list_common_data_dirs(project: ComposeProject) -> dict[str, Path]:
    """Return the directories that several nodes of the user's declare as DATA_DIR, each under the name of its first node.

    Such a directory is the cluster's, but says nothing about a single node, so it is no node's `data_dir`. It has to be in the
    project's directory, or linked there: one like `/tmp` or `~/data` may have anybody's files.
    """
    nodes = [node for node in project.nodes if not node.owns_data_dir]
    directories = {node.name: node.mounted_data_dir for node in nodes if node.mounted_data_dir is not None}
    common = {}
    for name, directory in directories.items():
        if find_relative_path(directory, project.directory) is None:
            continue
        sharing = [project.service(other) for other, path in directories.items() if is_same_path(path, directory)]
        if name != sharing[0].name or any(_runs_from(node, directory) for node in sharing):
            continue
        others = [service for service in project.services if service not in sharing]
        if all(_owns_data_dir(node, [node, *others], project.directory) for node in sharing):
            common[name] = directory
    return common


def _runs_from(node: Service, directory: Path) -> bool:
    """Return whether a directory has a node's `working_dir` or a file of its `command`. Nodes share their source too."""
    working_dir = node.host_path(node.working_dir)
    if working_dir is not None and is_inside(working_dir, directory):
        return True
    start = node.working_dir or node.environment.get("DATA_DIR", "")  # the image's WORKDIR is unknown, and may be this
    paths = [node.host_path(posixpath.join(start, word)) for word in " ".join(node.command).split()]
    return any(os.path.isfile(path) and is_inside(path, directory) for path in filter(None, paths))


def _list_named_paths(service: Service, *, is_node_itself: bool) -> Iterator[Path]:
    if service.build is not None:
        yield service.build.context
    if service.shared_dir is not None:
        yield service.shared_dir
    if not is_node_itself and service.mounted_data_dir is not None:
        yield service.mounted_data_dir


def find_start_obstacle(
    source: ComposeDocument, services: Sequence[Service], problems: Problems, unread: Sequence[ComposeFileError]
) -> ComposeFileError | None:
    """Return why votesync itself cannot start these services as Compose would, or None.

    `unread` is what the parser has left out.
    """
    limits = list(unread)
    for service in services:
        with collect_error(limits):
            _check_supported_keys(source, service)
    for limit in limits:
        limit.is_left_to_compose = True
    # What was not read may be the reason for the other problems, so it comes first.
    return next(iter(limits or problems.mistakes or problems.limits), None)


def _check_supported_keys(source: ComposeDocument, service: Service) -> None:
    """Raise ComposeFileError if a service has one of the `KEYS_FOR_COMPOSE`. It may name the default network."""
    raw = source.merge_service(service.name, CLUSTER_SERVICE)
    for key in KEYS_FOR_COMPOSE:
        if key in raw and (key != "networks" or any(name != "default" for name in raw[key] or ())):
            source.fail(("services", service.name, key), f"{service.name}: votesync ignores `{key}`, so it cannot start it.")
