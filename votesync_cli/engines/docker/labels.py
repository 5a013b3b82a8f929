"""Which containers and networks belong to a project, according to the labels of docker compose and votesync, never by name.

Two directories can have the same name, and another compose file can use the same project name. A container is *ours* only
if it was started from this directory and is a service of this file or was started by votesync. Everything else is left
alone.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from votesync_cli.project.services import ComposeProject, Service

PROJECT = "com.docker.compose.project"
SERVICE = "com.docker.compose.service"
NUMBER = "com.docker.compose.container-number"
ONEOFF = "com.docker.compose.oneoff"
COMPOSE_HASH = "com.docker.compose.config-hash"
WORKING_DIR = "com.docker.compose.project.working_dir"
CONFIG_FILES = "com.docker.compose.project.config_files"
DEPENDS_ON = "com.docker.compose.depends_on"
IMAGE = "com.docker.compose.image"
NETWORK = "com.docker.compose.network"
VERSION = "com.docker.compose.version"

ROLE = "io.votesync.role"
ID = "io.votesync.id"
HASH = "io.votesync.config-hash"

# The compose version whose labels these are; neither v1 nor v2 compares it with anything.
_COMPOSE = "2.0.0"


def container_name(project: ComposeProject, service: Service) -> str:
    """The name that compose v2 would give."""
    return f"{project.name}-{service.name}-1"


def network_name(project: ComposeProject) -> str:
    """The name of the project's one network, the same in both composes."""
    return f"{project.name}_default"


def container_labels(project: ComposeProject, service: Service, *, compose_hash: str, image_id: str) -> dict[str, str]:
    """All labels of a service's container. Labels from the file cannot override the project's."""
    return {
        **service.labels,
        PROJECT: project.name,
        SERVICE: service.name,
        NUMBER: "1",
        ONEOFF: "False",
        COMPOSE_HASH: compose_hash,
        WORKING_DIR: str(project.directory.resolve()),
        CONFIG_FILES: str(project.file.resolve()),
        DEPENDS_ON: ",".join(f"{name}:{how}:false" for name, how in service.depends_on.items()),
        IMAGE: image_id,
        VERSION: _COMPOSE,
        **own_labels(service),
    }


def own_labels(service: Service) -> dict[str, str]:
    """What votesync says of a service, on one host or in a swarm."""
    return {ROLE: service.role, ID: str(service.id), HASH: service.config_hash}


def network_labels(project: ComposeProject) -> dict[str, str]:
    """The network's labels: only compose's, since compose v1 complains about any others."""
    return {PROJECT: project.name, NETWORK: "default", VERSION: _COMPOSE}


def compose_filter(project: ComposeProject, *more: str) -> dict[str, list[str]]:
    """The filter for `GET /containers/json` and its like."""
    return {"label": [f"{PROJECT}={project.name}", *more]}


def elsewhere(project: ComposeProject, labels: Mapping[str, str]) -> Path | None:
    """The other directory that a container was started from, or None where it was this one.

    A directory that does not exist any more was moved: its cluster belongs to whoever has the project now.
    """
    text = labels.get(WORKING_DIR, "")
    if not text or not Path(text).is_dir():
        return None
    directory = Path(text).resolve()
    return None if directory == project.directory.resolve() else directory


def is_ours(project: ComposeProject, summary: Mapping[str, Any]) -> bool:
    """Whether a container, as the engine's list shows it, belongs to this project and to votesync."""
    labels = summary.get("Labels") or {}
    if elsewhere(project, labels) is not None:
        return False
    named = labels.get(SERVICE) in {service.name for service in project.services}
    return ROLE in labels or named or "node_runtime" in str(summary.get("Command", "")).split()


def is_oneoff(summary: Mapping[str, Any]) -> bool:
    """Whether it was started by `docker-compose run`: not a service, but `down` removes it."""
    return bool((summary.get("Labels") or {}).get(ONEOFF) == "True")


def labelled_service(summary: Mapping[str, Any]) -> str:
    """The service of a container, from the engine's list."""
    return str((summary.get("Labels") or {}).get(SERVICE, ""))
