"""The identity by which clients tell a project's cluster from others with the same name and addresses.

An identity belongs to a directory. A project that is moved takes it along, and a copy gets a new one. The copy remembers the
original's, and has it again when it is restored in the original's place (docs/internals/project-states.md).

Nodes that Compose has started get no identity from votesync. They take the one that they have recorded themselves, or choose a
new one (node_runtime/identity.py), which then is the project's.

A swarm's cluster can be operated from many directories, so its access files may name many identities, and its nodes check none.
The exception is a backup that was restored as a *separate* cluster: it has one identity, which its other directories adopt.
"""

import json
import secrets
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from node_runtime.file_system import is_same_path
from node_runtime.identity import read_identity, read_identity_of_running_nodes
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.cluster.project.journals import find_markers_dir, has_name_on_swarm
from votesync_cli.cluster.project.path_text import decode_path, encode_resolved_path
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.support.debug_log import suppress_and_log


def read_cluster_id(project: ComposeProject, observed: Sequence[ServiceState] = ()) -> str | None:
    """Return the project's identity. None if it has none yet, or only that of the project that it was copied from.

    What its `observed` nodes were started with counts more than the file, because they refuse clients with any other.
    """
    in_use = Counter(service.cluster_id for service in observed if service.cluster_id and not service.is_misplaced)
    if in_use:
        return in_use.most_common(1)[0][0]
    if _runs_without_given_id(observed):
        return _read_id_of_nodes(project, read_identity) or _read_own_id(project)
    return _read_own_id(project) or _read_id_of_nodes(project, read_identity)


def read_id_for_clients(project: ComposeProject, observed: Sequence[ServiceState]) -> str | None:
    """Return the identity that the `observed` nodes expect of a client."""
    told = _read_id_of_nodes(project, read_identity_of_running_nodes) if _runs_without_given_id(observed) else None
    return told or read_cluster_id(project, observed)


def _runs_without_given_id(observed: Iterable[ServiceState]) -> bool:
    """Return whether nodes run on this machine, and votesync has given an identity to none of them."""
    nodes = [service for service in observed if service.role == "node" and service.state == "running"]
    return bool(nodes) and not any(node.cluster_id or node.host or node.may_use_other_files for node in nodes)


def _read_id_of_nodes(project: ComposeProject, read: Callable[[Path], str | None]) -> str | None:
    with suppress_and_log(OSError):  # only the nodes' user may be able to read it
        return read(find_markers_dir(project).parent) if project.nodes else None
    return None


def _read_own_id(project: ComposeProject) -> str | None:
    """Return the identity in votesync's own record, unless that was copied from a project which still has it."""
    identities = _read_identities(project.directory)
    if not identities:
        return None
    for directory, cluster_id in reversed(identities.items()):
        if is_same_path(decode_path(directory), project.directory):
            return cluster_id
    last_directory, cluster_id = identities.popitem()
    original = Path(decode_path(last_directory))
    is_copy = cluster_id == _read_identities(original).get(last_directory)
    return None if is_copy else cluster_id


def do_nodes_tell_id(project: ComposeProject, observed: Iterable[ServiceState]) -> bool:
    """Return whether all nodes tell their clients the identity."""
    return project.node_kind.is_built_in and all(service.cluster_id for service in observed if service.role == "node")


def record_cluster_id(project: ComposeProject, observed: Sequence[ServiceState] = ()) -> None:
    """Give the project an identity if it has none, and record it for its present directory.

    Raises: EnvironmentFault.
    """
    _write_identity(project, read_cluster_id(project, observed) or secrets.token_hex(8))


def mark_as_separate(project: ComposeProject, cluster_id: str | None = None) -> None:
    """Record that the project is a separate cluster, and its identity if it has one already. Raises: EnvironmentFault."""
    write_file(project.paths.cluster_id, json.dumps(_read_record(project.directory) | {"separate": True}) + "\n")
    if cluster_id is not None:
        _write_identity(project, cluster_id)


def is_separate(project: ComposeProject) -> bool:
    """Return whether the project's cluster was restored as a separate one."""
    return _read_record(project.directory).get("separate") is True


def is_other_identity(project: ComposeProject, swarm_id: str | None) -> bool:
    """Return whether a swarm's cluster with this identity, or without any, cannot be the project's."""
    if swarm_id is None or not _read_identities(project.directory):  # a trial gets its identity at its first start
        return is_separate(project) and not has_name_on_swarm(project)
    return read_cluster_id(project) not in {None, swarm_id}


def adopt_identity(project: ComposeProject, swarm_id: str | None) -> None:
    """Let the nodes that this directory recreates keep the identity that they have, or have none. Raises: EnvironmentFault."""
    if swarm_id is not None and read_cluster_id(project) is None:
        mark_as_separate(project, swarm_id)
    elif swarm_id is None and is_separate(project) and has_name_on_swarm(project):  # another directory has started over
        write_file(project.paths.cluster_id, json.dumps(_read_record(project.directory) | {"separate": False}) + "\n")


def _write_identity(project: ComposeProject, cluster_id: str) -> None:
    here = encode_resolved_path(project.directory)
    identities = _read_identities(project.directory)
    if list(identities.items())[-1:] == [(here, cluster_id)]:
        return  # a full disk does not stop an `up` that has nothing to do
    identities.pop(here, None)
    record = _read_record(project.directory) | {"id": cluster_id, "directory": here, "earlier": identities}
    write_file(project.paths.cluster_id, json.dumps(record) + "\n")


def _read_record(directory: Path) -> dict[str, Any]:
    with suppress_and_log(OSError, ValueError, TypeError):  # clients and nodes also work without an identity
        return {**json.loads(StatePaths.of(directory).cluster_id.read_bytes())}
    return {}


def _read_identities(directory: Path) -> dict[str, str]:
    """Return the identity that the project in a directory has had in each directory, the latest last."""
    stored = _read_record(directory)
    with suppress_and_log(KeyError, TypeError):
        identities = {**stored.get("earlier", {}), stored["directory"]: stored["id"]}
        return {str(path): str(cluster_id) for path, cluster_id in identities.items()}
    return {}


def cluster_id_variables(project: ComposeProject) -> dict[str, str]:
    """Return what an engine adds to a node's environment. It is not in the compose file, which people copy."""
    cluster_id = read_cluster_id(project)
    return {} if cluster_id is None else {"CLUSTER_ID": cluster_id}
