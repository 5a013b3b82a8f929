"""Finds the files that a project needs to start, and names what a backup leaves out."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from node_runtime.protocol.config import TLS_VARIABLES
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.file import read_text
from votesync_cli.cluster.project.node_source import read_source
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.operations.backup.archive import PROJECT, is_project_member


def find_setting_files(project: ComposeProject, environment: Mapping[str, str]) -> tuple[dict[str, Path], list[str]]:
    """Return the files by their names in an archive, and what is left out.

    Raises: VotesyncError, OSError.
    """
    paths = {project.directory / ".env", project.paths.cluster_id}
    for directory in _list_visible_entries(project.paths.tls):
        paths.update(_list_visible_entries(directory))
    for file in project.files:
        _add_compose_file(file, project.directory, environment, paths)
    for service in project.services:
        secrets = [service.environment.get(name) for name in (*TLS_VARIABLES, "CLIENT_TOKEN_FILE")]
        paths.update(filter(None, map(service.host_path, filter(None, secrets))))
        paths.update(mount.source for mount in service.volumes if mount.read_only)
        if service.build is not None and service.build.context != project.managed_context:
            paths |= {service.build.dockerfile_path, service.build.context / ".dockerignore"}
    if project.source_dir is not None:
        paths.update(project.source_dir / name for name in read_source(project.source_dir))
    existing = set(filter(Path.is_file, paths))
    names = {PROJECT + path.relative_to(project.directory).as_posix(): path for path in existing if _is_own(project, path)}
    files = {name: names[name] for name in sorted(names) if is_project_member(name)}

    covered = {*files.values(), project.state_dir, project.shared_dir, *(node.data_dir for node in project.nodes)}
    others = {*_list_other_entries(project.directory, set(filter(None, covered))), *(existing - covered)}
    left_out = ["vote logs", "client histories", "recorded runs"]
    left_out += [f"the data of the service {name}" for name in (*project.other_services, *project.inactive_services)]
    others.update(project.shared_dir.glob("output-*.txt"))
    left_out += sorted(str(path.relative_to(project.directory) if _is_own(project, path) else path) for path in others)
    return files, left_out


def find_outside_data(project: ComposeProject) -> Path | None:
    """Return a directory of the nodes that the compose files name outside of the project. A link does not count."""
    directories = [project.shared_dir, *(path for node in project.nodes for path in (node.data_dir, node.shared_dir) if path)]
    return next((path for path in directories if not _is_own(project, path)), None)


def _list_visible_entries(path: Path) -> list[Path]:
    """Return the entries if this is a directory. Unlike `glob`, it raises OSError for one that cannot be read."""
    return [entry for entry in path.iterdir() if not entry.name.startswith(".")] if path.is_dir() else []


def _is_own(project: ComposeProject, path: Path) -> bool:
    return Path(os.path.normpath(path)).is_relative_to(project.directory)


def _add_compose_file(file: Path, directory: Path, environment: Mapping[str, str], paths: set[Path]) -> None:
    """Add a compose file, and the files that it names in `env_file`, `extends` and `include`, relative to `directory`."""
    if file in paths or not file.is_file():
        return
    paths.add(file)
    # An override file may be empty, but the first file of a document may not.
    data = ComposeDocument(("", "services: {}"), (file.name, read_text(file)), environment=environment).merge(True)
    included = list(_list_paths(data.get("include"), directory))
    for service in (data.get("services") or {}).values():
        if isinstance(service, dict):
            paths.update(_list_paths(service.get("env_file"), directory))
            included += _list_paths(service.get("extends"), directory)
    for path in included:
        _add_compose_file(path, path.parent, environment, paths)


def _list_paths(value: Any, directory: Path) -> Iterator[Path]:
    """Yield the paths in a setting, in its short or its long syntax."""
    match value:
        case str():
            yield Path(os.path.normpath(directory / os.path.expanduser(value)))
        case {"path": inner} | {"file": inner}:
            yield from _list_paths(inner, directory)
        case list():
            for item in value:
                yield from _list_paths(item, directory)


def _list_other_entries(directory: Path, covered: set[Path]) -> Iterator[Path]:
    """Yield the topmost files and directories of which nothing is `covered`."""
    parents = {parent for path in covered for parent in path.parents}
    for path in set(directory.iterdir()) - covered:
        if path in parents:
            yield from _list_other_entries(path, covered)
        elif path.name != "__pycache__":
            yield path
