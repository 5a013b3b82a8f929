"""Gives a project its own copies of files that have other names too, as after `cp -al` or `rsync --link-dest`.

Nodes and clients change their files in place, which would change the backup as well. No record says where the other names are.
"""

import os
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from node_runtime.output_lock import is_locked
from node_runtime.protocol.layout import MARKER_DIR
from votesync_cli.cluster.engines.base import ACTIVE_STATES, Engine, ServiceState
from votesync_cli.cluster.project import journals
from votesync_cli.cluster.project.project_files import HISTORY_DIR, separate_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.runs import store
from votesync_cli.output.progress import print_progress
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log


def separate_hard_links(engine: Engine, project: ComposeProject, observed: Sequence[ServiceState]) -> None:
    """Replace each hard-linked file that no running service uses by a copy.

    Raises: EnvironmentFault.
    """
    if engine.hosts or not project.nodes:
        return
    running = {service.service for service in observed if service.live_state in ACTIVE_STATES}
    stopped = [service for service in project.services if service.name not in running]
    paths = [path for service in stopped if service.data_dir for path in _find_linked_files(service.data_dir)]
    logs = [_local_log(project, service.name).with_suffix(suffix) for service in stopped for suffix in (".log", ".times")]
    paths += [path for log in logs for path in _find_linked_files(log)]
    if not any(service.role == "node" and service.service in running for service in observed):
        paths += _find_linked_shared_files(project, is_copy=bool(paths))
    if paths:
        print_progress(f"Copying {plural(len(paths), 'hard-linked file')}, so that their other names keep their content.")
    separate_runs(project)
    for path in paths:
        separate_file(path)


def separate_runs(project: ComposeProject) -> None:
    """If the runs were copied with hard links, copy those files that the open run and the record of the next one continue.

    Raises: EnvironmentFault.
    """
    for run in store.all_runs(project.paths.runs)[-2:]:
        if any(_find_linked_files(run.path / store.RUN_FILE)):  # runs share other files with each other, but never this one
            for path in list(_find_linked_files(run.path)):
                separate_file(path)


def has_hard_linked_journals(project: ComposeProject) -> bool:
    """Return whether a node's data directory was copied with hard links."""
    return any(any(_find_linked_files(node.data_dir / "state")) for node in project.nodes if node.data_dir)


def _local_log(project: ComposeProject, service: str) -> Path:
    return project.paths.local / project.name / f"{service}.log"


def _find_linked_shared_files(project: ComposeProject, *, is_copy: bool) -> list[Path]:
    """Return the linked files in the shared directory. A link to the output alone is a way to read it, and stays."""
    shared = project.shared_dir
    directories = {shared / MARKER_DIR, *(output.parent / MARKER_DIR for output in project.outputs.values())}
    paths = [path for directory in sorted(directories) for path in _find_linked_files(directory)]
    # A program that still runs keeps its history open.
    paths += [path for path in _find_linked_files(shared / HISTORY_DIR) if not is_locked(path.with_suffix(".lock"))]
    if project.declared_file or not (paths or is_copy):
        return paths
    outputs = [path for output in journals.find_outputs(project) for path in _find_linked_files(output)]
    return outputs + paths  # in this order, so that an interruption leaves the files that show a copy


def _find_linked_files(top: Path) -> Iterator[Path]:
    """Yield the regular files at or below a path that have several names."""
    paths = [top, *(Path(directory, name) for directory, _, names in os.walk(top) for name in sorted(names))]
    for path in paths:
        with suppress_and_log(OSError):
            status = path.stat()
            if stat.S_ISREG(status.st_mode) and status.st_nlink > 1:
                yield path
