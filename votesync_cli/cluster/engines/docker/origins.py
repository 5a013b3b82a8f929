"""Asks a Docker Engine from which compose files the containers of a directory were created."""

import contextlib
from pathlib import Path
from typing import Any

from votesync_cli.cluster.engines.docker import labels
from votesync_cli.cluster.engines.docker.connection import open_api
from votesync_cli.cluster.engines.docker.containers import ContainerFinder, Summary
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.project.path_text import decode_path, encode_path
from votesync_cli.cluster.project.services import ComposeProject


def map_container_origins(project: ComposeProject, timeout: float) -> dict[Path, bool]:
    """Return the main compose file of each container from the project's directory, whatever the name of its project.

    The value for a file says whether any of its containers counts as one of this project's services. `timeout` is in seconds.

    Raises: EnvironmentFault.
    """
    api, _ = open_api(timeout)
    with contextlib.closing(api):
        containers = _list_from_directory(api, project.directory)
        ours = ContainerFinder(api).list_ours(project)
    origins = {}
    for summary in (*containers, *ours):
        if path := (summary.get("Labels") or {}).get(labels.CONFIG_FILES, "").partition(",")[0]:
            origins[project.directory / decode_path(path)] = summary in ours  # docker-compose 1.29 records it as it was given
    return origins


def _list_from_directory(api: Any, directory: Path) -> list[Summary]:
    """Return the containers that were started in a directory. Compose records its path as typed, and votesync resolves it."""
    containers = []
    with translate_sdk_errors("list the containers"):
        for path in {directory, directory.resolve()}:
            containers += api.containers(all=True, filters={"label": f"{labels.WORKING_DIR}={encode_path(path)}"})
    return containers
