"""A project's journals, marker files and outputs: which of them exist. `removal` moves and deletes them."""

import os
import time
from collections.abc import Collection, Mapping
from pathlib import Path

from node_runtime.file_system import file_size, identify_path
from node_runtime.output_lock import has_other_writer, is_locked
from node_runtime.protocol.layout import LINKS_HOST_FILE, MARKER_DIR
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.moves import list_entries
from votesync_cli.cluster.project.own_records import has_own_journal
from votesync_cli.cluster.project.project_files import (
    read_engine_record,
    translate_os_errors,
    write_file,
)
from votesync_cli.cluster.project.services import JOURNAL_DIR, OUTPUT_FILE, ComposeProject, Service
from votesync_cli.cluster.project.spec import node_service_name
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
lazy from node_runtime.first_members import list_first_members

REPLACED = b"replaced\n"  # the content of a node's marker file if a new journal may replace the old (decision 5)
LOCK = "lock"  # in the data directory; a running node holds a lock on it


def find_outputs(project: ComposeProject) -> list[Path]:
    """Return the shared file and the copies that exist, also those of former members, whichever the compose file names."""
    if project.declared_file:
        return [project.output] if os.path.isfile(project.output) else []
    shared = project.shared_dir
    copies = () if project.node_kind.is_hand_written else shared.glob(f"node_*/{OUTPUT_FILE}")
    paths = {shared / OUTPUT_FILE, *copies, *project.outputs.values()}
    return sorted(filter(os.path.isfile, paths))


def find_lost_journals(project: ComposeProject) -> tuple[int, ...]:
    """Return the nodes that have no journal, although their marker files say that they had one.

    Custom nodes write no marker files. All of them count as lost if there is a file, and nothing is left of the cluster that
    wrote it.
    """
    if not project.node_kind.is_built_in and file_size(project.output) and not _has_custom_cluster(project):
        return tuple(node.id for node in project.nodes)
    marked = _marked_nodes(project)
    return tuple(node.id for node in project.nodes if is_fresh(node) and f"node_{node.id}" in marked)


def _has_custom_cluster(project: ComposeProject) -> bool:
    """Return whether custom nodes still have all that they have kept, which may be nothing: many need only the file."""
    directories = [node.data_dir for node in project.nodes if node.data_dir is not None]
    if not directories or not all(map(is_fresh, project.nodes)):
        return True
    if not any(map(os.path.isdir, directories)):
        return False
    # `generate` creates empty directories too, so a start has to be on record.
    links_dir = None if project.links is None else project.links.data_dir
    return links_dir is None or os.path.exists(links_dir / LINKS_HOST_FILE) or bool(_read_member_counts(project.state_dir))


def has_votesync_data(project: ComposeProject) -> bool:
    """Return whether there are marker files or journals as votesync's node writes them."""
    return bool(_marked_nodes(project)) or any(map(has_own_journal, project.paths.data.glob("*")))


def find_marked_cluster(shared_dir: Path) -> tuple[str, int] | None:
    """Return the name and the number of nodes of the cluster that has marker files here, unless there are several."""
    clusters = {path.name: len(_read_marked_nodes(path)) for path in (shared_dir / MARKER_DIR).glob("*")}
    marked = [(name, count) for name, count in clusters.items() if count]
    return marked[0] if len(marked) == 1 else None


def find_other_user(project: ComposeProject, running: Collection[str]) -> str | None:
    """Return the project that uses the journals of nodes which are not `running`: "" if it is unknown, None if none does."""
    if not any(node.name not in running and _is_locked(node.data_dir) for node in project.nodes):
        return None
    return min(project.paths.list_recorded_projects() - {project.name}, default="")


def find_other_writer(project: ComposeProject, running: Collection[int]) -> Path | None:
    """Return a file of the project that a node writes which is not one of its `running` ones, or None."""
    outputs = dict.fromkeys(project.outputs.values())
    return next((output for output in outputs if has_other_writer(str(output.parent), project.cluster, running)), None)


def count_members(project: ComposeProject) -> int:
    """Return how many nodes the journals are for, or 0 if that is unknown. Nodes that have yet to leave are included."""
    counts = _read_member_counts(project.state_dir)
    recorded = counts[0] if counts else 0
    if not project.members_changed:
        return recorded or _read_journals_member_count(project.state_dir)
    return max(recorded, len(project.paths.list_journal_owners() | {node.name for node in project.nodes}))


def count_present_members(project: ComposeProject) -> int:
    """Return how many nodes the cluster had when it last ran, whatever the compose file says now. 0 if it never ran."""
    counts = _read_member_counts(project.state_dir)
    if not project.paths.list_journal_owners():
        return 0
    return counts[0] if counts else _read_journals_member_count(project.state_dir)


def record_member_count(project: ComposeProject) -> None:
    """Record how many nodes the journals are for, and with how many the cluster started.

    Nodes with assumed roles have no journals, so a record in their directory is that of another cluster.

    Raises: EnvironmentFault.
    """
    if project.has_assumed_roles:
        return
    current = len(project.nodes)
    initial = project.settings.get("first")
    if not isinstance(initial, int):
        initial = current
    if _read_member_counts(project.state_dir) != [current, initial]:
        write_file(project.paths.members, f"{current} {initial}\n")


def has_lost_member_count(project: ComposeProject) -> bool:
    """Return whether there are journals, but no record of how many nodes they are for."""
    return not _read_member_counts(project.state_dir) and not all(map(is_fresh, project.nodes))


def initial_member_count(state_dir: Path) -> int | None:
    """Return how many nodes the cluster of these journals started with, or None if there was no cluster."""
    counts = _read_member_counts(state_dir)
    return counts[-1] if counts else _read_journals_member_count(state_dir) or None


def is_compacted(state_dir: Path) -> bool:
    """Return whether a journal of the project has deleted its first rounds."""
    return any(StatePaths(state_dir).data.glob(f"*/{JOURNAL_DIR}/*.base"))


def stale_outputs(project: ComposeProject) -> list[Path]:
    """Return the files that no node writes since the cluster has switched between one shared file and copies."""
    written = set(map(identify_path, project.outputs.values()))
    is_copy = {path: path.parent != project.shared_dir for path in find_outputs(project)}
    return [path for path in is_copy if is_copy[path] != project.has_copies and identify_path(path) not in written]


def timestamp(seconds_later: int = 0) -> str:
    """Return the current UTC time, for the names of files that are moved aside."""
    return time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() + seconds_later))


def list_data_dirs(project: ComposeProject) -> dict[str, Path]:
    """Return the data directories of the nodes and the links by service, also those of nodes that are no longer in the file."""
    if not project.nodes:
        return {}
    unused = {path.name: path for path in project.paths.list_node_dirs() if not _is_locked(path)}
    return unused | {service.name: service.data_dir for service in project.services if service.data_dir is not None}


def find_markers_dir(project: ComposeProject) -> Path:
    """Return the directory in which each node of the cluster names its journal."""
    return project.shared_dir / MARKER_DIR / project.cluster


def _marked_nodes(project: ComposeProject) -> set[str]:
    return _read_marked_nodes(find_markers_dir(project))


def _read_marked_nodes(directory: Path) -> set[str]:
    """Return the names of a cluster's marker files, such as `node_0`, except those of replaced journals."""
    names = set[str]()
    if not os.access(directory, os.R_OK):
        return names
    for marker in directory.glob("node_*[0-9]"):
        with suppress_and_log(OSError):
            if marker.read_bytes() == REPLACED:
                continue
        names.add(marker.name)
    return names


def is_superseded(project: ComposeProject, node: int, identity: bytes) -> bool:
    """Return whether a node's marker file names another journal than the one with this identity (invariant 28)."""
    with suppress_and_log(FileNotFoundError):
        return (find_markers_dir(project) / f"node_{node}").read_bytes().strip() != identity.hex().encode()
    return False


def mark_recovered(project: ComposeProject, identities: Mapping[str, str]) -> None:
    """Write the ids of the recovered journals to the marker files, so that no old member starts on this file again.

    That is invariant 111. `identities` are hexadecimal, by service.

    Raises: EnvironmentFault.
    """
    markers = {name: REPLACED.decode() for name in _marked_nodes(project)}
    for node in project.nodes:
        if node.name in identities:
            markers[f"node_{node.id}"] = f"{identities[node.name]}\n"
    for name, text in markers.items():
        write_file(find_markers_dir(project) / name, text)
    with translate_os_errors(find_markers_dir(project)):
        for stop_mark in list(find_markers_dir(project).glob("stopped-*")):  # the recovered file may be shorter
            stop_mark.unlink()


def runs_on_swarm(project: ComposeProject) -> bool:
    """Return whether the directory has started the project's services on a swarm, and has not removed them."""
    return read_engine_record(project.paths.locate_engine_record(project.name)) == "swarm"


def has_name_on_swarm(project: ComposeProject) -> bool:
    """Return whether the swarm is the directory's present or last engine under this very project name."""
    return runs_on_swarm(project) or read_engine_record(project.paths.locate_last_engine_record(project.name)) == "swarm"


def is_fresh(node: Service) -> bool:
    """Return whether a node has never used its data directory. An unreadable directory counts as used."""
    if node.data_dir is None:
        return True
    try:
        names = list_entries(node.data_dir)
        if not node.runs_votesync:
            return not names
        return "state" not in names and not (JOURNAL_DIR in names and list_entries(node.data_dir / JOURNAL_DIR))
    except FileNotFoundError:
        log_suppressed_error()
        return True
    except OSError:
        log_suppressed_error()
        return False


def _is_locked(directory: Path | None) -> bool:
    """Return whether a running node uses this data directory."""
    return directory is not None and is_locked(directory / LOCK)


def _read_member_counts(state_dir: Path) -> list[int]:
    """Return the current and the initial number of nodes, as `record_member_count` wrote them.

    A record that the journals contradict counts as lost.
    """
    try:
        counts = [int(word) for word in StatePaths(state_dir).members.read_text(encoding="ascii").split()]
    except OSError, ValueError:
        log_suppressed_error()
        return []
    lists = _read_first_members(state_dir)
    # A journal that has replaced another one does not list its own node, so it proves nothing alone.
    is_known = len(lists) > 1 or any(name in map(node_service_name, members) for name, members in lists.items())
    return [] if is_known and counts[-1:] != [_count_first_members(lists)] else counts


def _read_journals_member_count(state_dir: Path) -> int:
    """Read from the journals how many nodes the cluster started with. Return 0 if there are no journals.

    `up` records that number in a file. If only Compose has started the cluster, that file does not exist.
    """
    return _count_first_members(_read_first_members(state_dir))


def _read_first_members(state_dir: Path) -> dict[str, frozenset[int]]:
    """Return the nodes that the cluster started with, by the service of each journal that names them."""
    paths = StatePaths(state_dir)
    lists = {name: list_first_members(str(paths.data / name)) for name in paths.list_journal_owners()}
    return {name: members for name, members in lists.items() if members}


def _count_first_members(lists: Mapping[str, frozenset[int]]) -> int:
    return max(map(max, lists.values()), default=-1) + 1
