"""Explains why a compose file has no node: what its services mount, and what would make them nodes."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from node_runtime.file_system import find_relative_path
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.parser import count_containers, read_as_client, read_declared_role, read_profiles
from votesync_cli.cluster.project.file_advice import advise_on_sharing
from votesync_cli.cluster.project.services import OUTPUT_VARIABLE, Mount, Service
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
    source: ComposeDocument, names: Sequence[str], directory: Path, environment: Mapping[str, str], declared_file: Path | None
) -> NoNodeService:
    """Return the error for a file in which none of these services is a node. Raises: ComposeFileError."""
    names_by_description: dict[str, list[str]] = {}
    services = [read_as_client(source, name, directory, environment, []) for name in names]
    services = [replace(service, replicas=count_containers(source, service.name)) for service in services]
    for service in services:
        description = _describe_exclusion(source, service, declared_file) or _describe_unread_mounts(source, service)
        description = description or describe_mounts(service, directory, declared_file)
        names_by_description.setdefault(description, []).append(service.name)
    descriptions = [f"  {', '.join(group)}: {description}" for description, group in names_by_description.items()]
    rule = _RULE
    problem = "the file has no node service."
    if declared_file:
        rule = "The nodes are the services that mount that file or a directory above it, and not read-only."
        problem = f"no service can write {find_relative_path(declared_file, directory)}, which {OUTPUT_VARIABLE} names."
    lines = [f"{rule} The services here have:" if names else rule, *descriptions]
    candidates = [service for service in services if read_declared_role(source, service.name) in {None, "node"}]
    lines.append(advise_on_sharing(candidates, directory, declared_file))
    lines.append("If the cluster is in another file, name that with --file.")
    return NoNodeService(*source.locate(("services",)), problem, "\n".join(lines))


def _describe_exclusion(source: ComposeDocument, service: Service, declared_file: Path | None) -> str:
    """Return why a service cannot be a node whatever it mounts, or ""."""
    if role := read_declared_role(source, service.name):
        return f"`role: {role}`"
    if service.replicas != 1 and not (declared_file and service.replicas):
        return f"{service.replicas} replicas, but each node needs a service of its own"
    return ""


def _describe_unread_mounts(source: ComposeDocument, service: Service) -> str:
    """Return a description of a service that takes its mounts from another place, or ""."""
    if service.volumes or "extends" not in source.merge_service(service.name, {"extends": True}):
        return ""
    return "the mounts of `extends`, which votesync can read only with `docker compose`, version 2 or newer"


def describe_mounts(service: Service, directory: Path, declared_file: Path | None = None) -> str:
    """Return what a service of the project in this directory mounts, for a sentence."""
    mounts = [_describe_mount(mount, directory, declared_file) for mount in service.volumes]
    mounts += [f"the {'named' if name else 'anonymous'} volume {name}".strip() for name in _list_volume_names(service)]
    return " and ".join(mounts) or "no mount"


def _describe_mount(mount: Mount, directory: Path, declared_file: Path | None) -> str:
    shared_dir = directory / SHARED_DIR_NAME
    relative = find_relative_path(mount.source, directory)
    path = str(mount.source) if relative is None else f"./{relative}".removesuffix(".")
    if mount.read_only:
        return f"{path} (read-only)"
    if declared_file or mount.is_of(shared_dir):
        return path
    if mount.source.is_relative_to(shared_dir):
        return f"{path} (only a part of ./{SHARED_DIR_NAME})"
    if shared_dir.is_relative_to(mount.source):
        return f"{path} (which counts only if ./{SHARED_DIR_NAME} exists, and no service mounts that itself)"
    return path


def _list_volume_names(service: Service) -> list[str]:
    """Return the name of each volume of Docker's that a service mounts, or "" for an anonymous one."""
    return ["" if text.startswith("/") else text.partition(":")[0] for text in service.other_volumes]
