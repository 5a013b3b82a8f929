"""The vote logs that nodes and links with LOGS=text keep in their data directories, where they outlive the services."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from node_runtime.protocol.config import KEPT_LOG_FILE
from votesync_cli.cluster.engines.log_files import read_chunks
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.support.debug_log import suppress_and_log

_CHUNK_BYTES = 1 << 20


def find_kept_log(project: ComposeProject, name: str, environment: Mapping[str, str] | None = None) -> Path | None:
    """Return the file in which a service keeps its vote log, or None if it prints it.

    `environment` is the one that the service was started with, if it exists: the compose file may have changed since.
    """
    service = next((service for service in _list_loggers(project) if service.name == name), None)
    if service is None or service.data_dir is None:
        return None
    setting = (service.environment if environment is None else environment).get("LOGS", "")
    return service.data_dir / KEPT_LOG_FILE if setting.lower() == "text" else None


def _list_loggers(project: ComposeProject) -> list[Service]:
    """Return the services that follow LOGS and have a vote log."""
    return [service for service in project.services if service.role != "client" and service.runs_votesync]


def may_keep_logs(project: ComposeProject) -> bool:
    """Return whether the compose file asks for kept logs, or a node has kept one under an earlier version of that file."""
    has_kept = any(os.path.exists(each.data_dir / KEPT_LOG_FILE) for each in _list_loggers(project) if each.data_dir)
    return has_kept or any(find_kept_log(project, node.name) for node in project.nodes)


def list_kept_logs(project: ComposeProject) -> list[Path]:
    """Return the vote logs that the nodes of the compose file have kept so far."""
    paths = (find_kept_log(project, node.name) for node in project.nodes)
    return [path for path in paths if path is not None and os.path.isfile(path)]


def read_log_file(path: Path) -> Iterator[bytes]:
    """Yield a log in chunks, without the holes where old lines were removed; none if there is no file."""
    with suppress_and_log(FileNotFoundError), path.open("rb") as stream:
        yield from read_chunks(stream, _CHUNK_BYTES)
