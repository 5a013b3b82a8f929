"""Finds out how a container differs from its service although its labels say that it has the service's configuration.

Labels describe a container as it was created. Since then, somebody may have removed its network, disconnected it, changed its
limits with `docker update`, or deleted a directory that it has mounted. `inspected` is the result of `docker inspect`.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.project.services import ComposeProject, Service


def describe_drift(
    project: ComposeProject, service: Service, inspected: Mapping[str, Any], *, replicas: int, network_ids: Collection[str]
) -> str:
    """Return why a container has to be recreated, or "" if there is no such reason.

    `replicas` is the number of the service's containers. `network_ids` are the networks that now have the name of the
    project's network.
    """
    if replicas > 1:
        return f"it has {replicas} containers instead of one"
    return _describe_network_drift(project, service, inspected, network_ids) or _describe_limit_drift(service, inspected)


def _describe_network_drift(
    project: ComposeProject, service: Service, inspected: Mapping[str, Any], network_ids: Collection[str]
) -> str:
    network = labels.network_name(project)
    if (inspected.get("HostConfig") or {}).get("NetworkMode") != network:
        return ""  # Compose has created it for a network that the user defined, and of which votesync knows nothing
    endpoint = (inspected["NetworkSettings"].get("Networks") or {}).get(network)
    if endpoint is None:
        return f"it was disconnected from the network {network}"
    # A container that was never started has no ID of a network yet.
    if not network_ids or endpoint.get("NetworkID", "") not in ("", *network_ids):
        return f"its network {network} was removed"
    for name in (service.name, *service.aliases):
        if name not in (endpoint.get("Aliases") or ()):
            return f"it does not have the name {name} in the network {network}"
    return ""


def _describe_limit_drift(service: Service, inspected: Mapping[str, Any]) -> str:
    """Describe a limit that differs. A limit of 0 does not count, because an engine drops limits that its kernel lacks."""
    for key, field, wanted in ("mem_limit", "Memory", service.mem_limit), ("pids_limit", "PidsLimit", service.pids_limit):
        actual = (inspected.get("HostConfig") or {}).get(field)
        if actual and wanted and actual != wanted:
            return f"its {key} is {actual:,} instead of {wanted:,}"
    return ""


def describe_mount_drift(service: Service, inspected: Mapping[str, Any]) -> str:
    """Return which mount of a running container on this machine is no longer what its path leads to, or "" if there is none."""
    for mount in service.volumes:
        if is_mounted(mount.source, inspected, mount.target) is False:
            return f"{mount.source} was deleted or replaced"
    return ""


def is_mounted(source: Path, inspected: Mapping[str, Any], target: str) -> bool | None:
    """Return whether a running container on this machine sees `source` at `target`, or None if that cannot be known.

    Only the container's user and root can see its files.
    """
    pid = inspected["State"].get("Pid")
    if not pid:
        return None
    try:
        seen = os.stat(f"/proc/{pid}/root{target}")
        return source.exists() and os.path.samestat(seen, source.stat())
    except OSError:
        return None
