"""Explains why a compose file has no node: what its services mount, and what would make them nodes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from node_runtime.file_system import find_relative_path
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.parser import count_containers, read_as_client, read_declared_role, read_profiles
from votesync_cli.cluster.project.services import Mount, Service
from votesync_cli.errors import ComposeFileError

_RULE = f"Nodes have ID and PEERS in their environment, or are two or more services that can write to ./{SHARED_DIR_NAME}."


class NoNodeService(ComposeFileError):
    """The compose file is valid, but none of its active services is a node.

    `other_services` and `inactive_services` are those of `ComposeProject`. The `inactive_nodes` are among the latter.
    """

    other_services: tuple[str, ...] = ()
    inactive_services: tuple[str, ...] = ()
    inactive_nodes: tuple[str, ...] = ()


def explain_inactive_nodes(source: ComposeDocument, nodes: Sequence[str]) -> NoNodeService:
    """Return the error for a file whose nodes are all in profiles that are not enabled."""
    profiles = dict.fromkeys(read_profiles(source, name)[0] for name in nodes)
    problem = f"no profile of the nodes ({', '.join(nodes)}) is enabled."
    hint = f"Set COMPOSE_PROFILES={','.join(profiles)} in the environment or in .env."
    return NoNodeService(*source.locate(("services",)), problem, hint)


def explain_missing_nodes(
    source: ComposeDocument, names: Sequence[str], directory: Path, environment: Mapping[str, str]
) -> NoNodeService:
    """Return the error for a file in which none of these services is a node. Raises: ComposeFileError."""
    names_by_description: dict[str, list[str]] = {}
    names_by_place: dict[Path | str, list[str]] = {}
    for name in names:
        service = read_as_client(source, name, directory, environment, [])
        exclusion = _describe_exclusion(source, name)
        names_by_description.setdefault(exclusion or describe_mounts(service, directory), []).append(name)
        for place in () if exclusion else _list_writable_places(service):
            names_by_place.setdefault(place, []).append(name)
    descriptions = [f"  {', '.join(group)}: {description}" for description, group in names_by_description.items()]
    lines = [f"{_RULE} The services here have:" if names else _RULE, *descriptions]
    undeclared = [name for name in names if not _describe_exclusion(source, name)]
    sharing = [group for group in names_by_place.values() if len(group) > 1]
    if examples := max(sharing, key=len, default=undeclared[:2]):
        lines.append(f"Let your nodes mount ./{SHARED_DIR_NAME}, where votesync reads output.txt, or declare them, like this:")
        lines += [f"  {name}:\n    x-votesync: {{role: node}}" for name in examples]
    lines.append("If the cluster is in another file, name that with --file.")
    return NoNodeService(*source.locate(("services",)), "the file has no node service.", "\n".join(lines))


def _describe_exclusion(source: ComposeDocument, name: str) -> str:
    """Return why a service cannot be a node whatever it mounts, or ""."""
    if role := read_declared_role(source, name):
        return f"`role: {role}`"
    if (count := count_containers(source, name)) != 1:
        return f"{count} replicas, but each node needs a service of its own"
    return ""


def describe_mounts(service: Service, directory: Path) -> str:
    """Return what a service of the project in this directory mounts, for a sentence."""
    mounts = [_describe_mount(mount, directory) for mount in service.volumes]
    mounts += [f"the {'named' if name else 'anonymous'} volume {name}".strip() for name in _list_volume_names(service)]
    return " and ".join(mounts) or "no mount"


def _describe_mount(mount: Mount, directory: Path) -> str:
    shared_dir = directory / SHARED_DIR_NAME
    relative = find_relative_path(mount.source, directory)
    path = str(mount.source) if relative is None else f"./{relative}".removesuffix(".")
    if mount.read_only:
        return f"{path} (read-only)"
    if mount.is_of(shared_dir):
        return path
    if mount.source.is_relative_to(shared_dir):
        return f"{path} (only a part of ./{SHARED_DIR_NAME})"
    if shared_dir.is_relative_to(mount.source):
        return f"{path} (which counts only if ./{SHARED_DIR_NAME} exists, and no service mounts that itself)"
    return path


def _list_volume_names(service: Service) -> list[str]:
    """Return the name of each volume of Docker's that a service mounts, or "" for an anonymous one."""
    return ["" if text.startswith("/") else text.partition(":")[0] for text in service.other_volumes]


def _list_writable_places(service: Service) -> list[Path | str]:
    directories = [mount.source for mount in service.volumes if not mount.read_only]
    return list(dict.fromkeys([*directories, *filter(None, _list_volume_names(service))]))
