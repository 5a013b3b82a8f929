"""Keeps assumed roles away from the cluster of another compose file in the same directory (docs/reference/compose.md).

An application's services may mount the whole project, and so look like nodes once a cluster in `cluster.yml` has created
`shared_data`. Compose gives both files one project name, and both use one `.votesync`. So what is recorded about the other file
comes before the roles that are assumed for this one.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from node_runtime.file_system import is_same_path
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.project.compose.missing_nodes import NoNodeService
from votesync_cli.cluster.project.compose.sources import find_sources
from votesync_cli.cluster.project.journals import has_votesync_data, is_fresh
from votesync_cli.cluster.project.loading import load_project
from votesync_cli.cluster.project.ownership import read_last_used_file
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault, VotesyncError
from votesync_cli.output.advice import quote_word
from votesync_cli.support.debug_log import suppress_and_log
lazy from votesync_cli.cluster.engines.docker.origins import map_container_origins


class RolesNotAssumed(NoNodeService):
    """A file declares no node, and the cluster on record is that of another file."""


class OtherCluster(NamedTuple):
    """A cluster that has run in a project's directory from another compose file, which still exists.

    With `shares_services`, the engine would take some of its services for the project's own. With `owns_data`, it was used
    last or still has data.
    """

    file: Path
    has_services: bool
    shares_services: bool
    owns_data: bool


def check_assumed_roles(project: ComposeProject, *, for_removal: bool) -> ComposeProject:
    """Compare assumed roles with the clusters on record. Return the project, with its `other_cluster_file` if it has one.

    Raises: RolesNotAssumed if another cluster is in the way, and the user has not chosen this file.
    """
    last_used = read_last_used_file(project)
    is_chosen = not project.is_found or _declares_nodes(project)
    is_meant = _is_meant_as_cluster(project)
    is_on_record = is_meant and last_used is not None and is_same_path(last_used, project.file)
    for other in _find_other_clusters(project, last_used):
        if is_chosen and other.shares_services:
            return replace(project, other_cluster_file=other.file)
        # Services that mount `shared_data` itself may take it over from a cluster that was removed: `up` then asks for --fresh.
        # Until they have, they may be an application that reads the file, which `down` has to leave alone.
        is_in_the_way = other.shares_services or not is_meant or (other.has_services and not is_on_record)
        if (is_in_the_way or (for_removal and other.owns_data)) and not is_chosen:
            raise _refuse_to_assume(project, other.file)
    return project


def _find_other_clusters(project: ComposeProject, last_used: Path | None) -> Iterator[OtherCluster]:
    """Yield the clusters of other files that containers, the owner record or journals show to have run here."""
    paths = [*filter(None, [last_used]), *sorted(project.directory.glob("*.y*ml"))]
    files = [path for path in dict.fromkeys(paths) if os.path.isfile(path) and not _is_among(path, project.files)]
    if not files:
        return
    is_off_docker = selection.recorded_engine(project) not in (None, "docker")  # assumed roles run only on Docker
    origins = _map_container_origins(project)
    for file in files:
        matches = [is_shared for origin, is_shared in origins.items() if is_same_path(origin, file)]
        is_recorded = bool(matches) or file == last_used
        other = _load_cluster(file) if is_recorded or has_votesync_data(project) else None
        if other is None or _is_variant(other, project) or (not is_recorded and all(map(is_fresh, other.nodes))):
            continue
        shares_services = is_off_docker or any(matches)
        if shares_services or _is_meant_as_cluster(other):
            # The containers of a file that is only a guess too, and that votesync has not used, may be clients or tools.
            has_known_nodes = bool(matches) and (_declares_nodes(other) or file == last_used)
            has_services = has_known_nodes or bool(selection.other_projects(project))
            yield OtherCluster(file, has_services, shares_services, file == last_used or not all(map(is_fresh, other.nodes)))


def _is_among(path: Path, files: tuple[Path, ...]) -> bool:
    return any(is_same_path(path, file) for file in files)


def _map_container_origins(project: ComposeProject) -> Mapping[Path, bool]:
    """Ask Docker for the files of the directory's containers. If it does not answer, a command that needs it reports that."""
    with suppress_and_log(EnvironmentFault):
        return map_container_origins(project, selection.DOCKER_CONNECT_TIMEOUT)
    return {}


def _load_cluster(file: Path) -> ComposeProject | None:
    """Return the project of a file, or None if it describes no cluster."""
    with suppress_and_log(VotesyncError):
        return load_project(find_sources(file, os.environ))
    return None


def _is_variant(other: ComposeProject, project: ComposeProject) -> bool:
    """Return whether two files describe the same programs, for example with three nodes and with five."""
    names = {service.name for service in project.services}
    return other.has_assumed_roles and any(service.name in names for service in other.services)


def _declares_nodes(project: ComposeProject) -> bool:
    return not project.has_assumed_roles or bool(project.declared_file) or any(node.has_declared_role for node in project.nodes)


def _is_meant_as_cluster(project: ComposeProject) -> bool:
    """Return whether a file says more about its nodes than that they mount a directory above `shared_data`."""
    mounts = [mount for node in project.nodes for mount in node.volumes]
    return _declares_nodes(project) or any(mount.is_of(project.directory / SHARED_DIR_NAME) for mount in mounts)


def _refuse_to_assume(project: ComposeProject, other_file: Path) -> RolesNotAssumed:
    own = quote_word(relative_to_cwd(project.file))
    other = quote_word(relative_to_cwd(other_file))
    nodes = ", ".join(node.name for node in project.nodes)
    error = RolesNotAssumed(
        project.file.name,
        1,
        f"the file declares no node, and a cluster has run here from {other_file.name}.",
        f"For that cluster, put `-f {other}` before the command's name. If {nodes} are your nodes, put `-f {own}` there.",
    )
    error.other_services = (*(service.name for service in (*project.services, *project.switched_off)), *project.other_services)
    error.inactive_services = project.inactive_services
    return error
