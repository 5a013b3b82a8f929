"""Finds what services other than the nodes mount, in any profile, so that `removal` leaves it where it is."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from node_runtime.file_system import is_same_path
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.file import read_text
from votesync_cli.cluster.project.compose.merging import pairs_to_mapping
from votesync_cli.cluster.project.compose.parser import parse_mount, to_absolute_path
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.compose_reading import QUERY_TIMEOUT, find_current_compose, list_compose_options
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.errors import ComposeFileError
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.programs import command_output


def list_other_mounts(project: ComposeProject) -> list[Path]:
    """Return the existing paths that the project's files mount into other services than the nodes and their links.

    Raises: ComposeFileError, EnvironmentFault.
    """
    sources = find_sources(None if project.is_found else project.file, os.environ)
    environment = {**sources.environment, "COMPOSE_PROJECT_NAME": project.name}
    paths: list[Path] = []
    for document in _read_documents(project, environment):
        for name in document.data.get("services") or ():
            paths += _list_service_mounts(document, name, project, environment)
        paths += [to_absolute_path(text, project.directory, environment) for text in _list_resource_paths(document)]
    return [path for path in dict.fromkeys(paths) if os.path.lexists(path)]


def _read_documents(project: ComposeProject, environment: Mapping[str, str]) -> Iterator[ComposeDocument]:
    """Yield the files as votesync reads them, and as Compose does if they take services from other files."""
    try:
        files = [(path.name, read_text(path)) for path in project.files if path.exists()]
        document = ComposeDocument(("", "services: {}"), *files, environment=environment)
    except ComposeFileError:  # `up --force` is about to replace the first file, since the project could be read without it
        log_suppressed_error()
        files = [(path.name, read_text(path)) for path in project.overrides]
        document = ComposeDocument(("", "services: {}"), *files, environment=environment)
    yield document
    if any("extends" in text or "include" in text for _, text in files) and (command := find_current_compose()):
        options = list_compose_options(project.name, project.files, is_found=project.is_found)
        if flattened := command_output([*command, *options, "--profile", "*", "config"], QUERY_TIMEOUT):
            yield ComposeDocument((project.file.name, flattened), environment=environment)


def _list_service_mounts(
    document: ComposeDocument, name: str, project: ComposeProject, environment: Mapping[str, str]
) -> Iterator[Path]:
    """Yield what a service mounts, unless it is a node.

    A node's whole DATA_DIR stays the cluster's if the service is a client, only reads it, or declares it just as the node does.
    """
    if parse_node_service_name(name) is not None or any(node.name == name for node in (*project.nodes, project.links) if node):
        return
    raw = document.merge_service(name, {"volumes": True, "environment": True})
    if not isinstance(raw, dict) or not isinstance(raw.get("volumes"), list):
        return
    variables = pairs_to_mapping(raw.get("environment"))
    data_dir = variables.get("DATA_DIR") if isinstance(variables, dict) else None
    data_mounts = [
        node.find_mount(data_dir) for node in project.nodes if data_dir and node.environment.get("DATA_DIR") == data_dir
    ]
    data_dirs = [node.mounted_data_dir for node in project.nodes if node.mounted_data_dir is not None]
    is_client = any(client.name == name for client in project.clients)
    for item in raw["volumes"]:
        try:
            mount = parse_mount(item, project.directory, environment)
        except ValueError:  # a volume of the engine
            log_suppressed_error()
            continue
        is_data_dir = any(is_same_path(mount.source, directory) for directory in data_dirs)
        if not (mount in data_mounts or (is_data_dir and (is_client or mount.read_only))):
            yield mount.source


def _list_resource_paths(document: ComposeDocument) -> Iterator[str]:
    """Yield the files of configs and secrets, and the directories to which named volumes are bound."""
    sections = document.merge(dict.fromkeys(("configs", "secrets", "volumes"), True))
    entries = [entry for section in sections.values() if isinstance(section, dict) for entry in section.values()]
    for entry in entries:
        if isinstance(entry, dict):
            options = entry.get("driver_opts")
            path = options.get("device") if isinstance(options, dict) else entry.get("file")
            if isinstance(path, str):
                yield path
