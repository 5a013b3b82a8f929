"""Sets the journals of this machine aside for other hosts, and takes them back if none has arrived there.

Only one node may ever vote with a journal. A node needs the state file to vote, so that file leaves the data directory. The
other files stay as a copy, like those that `verify` fetches from the hosts. Each step can be repeated after an interruption.
"""

import os
import shutil
from pathlib import Path

from node_runtime.protocol.layout import STATE_NAME
from votesync_cli.cluster.project import journals, removal
from votesync_cli.cluster.project.project_files import (
    chown_to_invoking_user,
    make_directory,
    remove_drafts,
    replace_atomically,
    service_user,
    translate_os_errors,
)
from votesync_cli.cluster.project.recovery import RecoveryDir
from votesync_cli.cluster.project.services import JOURNAL_DIR, OUTPUT_FILE, ComposeProject
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error

VOTER_FILES = ("promised", STATE_NAME)  # in the order of writing: a node can start as soon as the state file exists


def find_local_journals(project: ComposeProject) -> dict[int, Path]:
    """Return by node id the data directories on this machine that have a state file, and so are no copies."""
    return {node.id: node.data_dir for node in project.nodes if node.data_dir and os.path.exists(node.data_dir / STATE_NAME)}


def are_all_waiting(project: ComposeProject) -> bool:
    """Return whether journals are set aside for other hosts, and no node has started with one."""
    uploads = RecoveryDir(project).uploads
    return os.path.isdir(uploads) and all(journals.is_fresh(node) or (uploads / node.name).is_dir() for node in project.nodes)


def discard_draft(project: ComposeProject) -> None:
    """Delete the links and copies that a killed move has left, if there are any. Raises: EnvironmentFault."""
    if os.path.isdir(draft := RecoveryDir(project).uploads.with_suffix(".new")):
        removal.delete_data(project, draft)


def stage_journals(project: ComposeProject) -> None:
    """Set aside each node's journal and its copy of the file. A node without a copy gets the shared file.

    Raises: EnvironmentFault.
    """
    staging = RecoveryDir(project)
    draft = staging.uploads.with_suffix(".new")
    data_dirs = find_local_journals(project)
    removal.delete_data(project, staging.path)
    with translate_os_errors(draft):
        remove_drafts(project.state_dir)
        for node in project.nodes:
            if data_dir := data_dirs.get(node.id):
                for path in (*(data_dir / JOURNAL_DIR).iterdir(), *(data_dir / name for name in VOTER_FILES)):
                    link_or_copy(path, draft / node.name / path.relative_to(data_dir))
                copy = project.outputs[node.id]
                link_or_copy(copy if copy.exists() else project.shared_dir / OUTPUT_FILE, draft / node.name / OUTPUT_FILE)
        for path in (*draft.rglob("*"), draft):
            system.sync_path(path)
        draft.rename(staging.uploads)
        system.sync_path(staging.path)
        system.sync_path(project.state_dir)
        for data_dir in data_dirs.values():
            for name in reversed(VOTER_FILES):
                removal.delete_data(project, data_dir / name)
            system.sync_path(data_dir)


def take_back_journals(project: ComposeProject) -> None:
    """Make the journals that wait for other hosts usable on this machine, whether `up` or `recover` has set them aside.

    Raises: EnvironmentFault.
    """
    staging = RecoveryDir(project)
    nodes = {node.name: node for node in project.nodes}
    for service, data_dir in journals.list_data_dirs(project).items():
        upload = staging.uploads / service
        if not upload.is_dir() or (data_dir / STATE_NAME).exists():
            continue
        node = nodes.get(service)
        if node is not None:  # `recover` has marked the journal as replaced; the node writes its marker file again
            removal.delete_data(project, journals.find_markers_dir(project) / f"node_{node.id}")
        for source in filter(Path.exists, (upload / name for name in VOTER_FILES)):
            with replace_atomically(data_dir / source.name) as draft:
                shutil.copyfile(source, draft)
            chown_to_invoking_user(data_dir / source.name, service_user(node or project.nodes[0]))
    with translate_os_errors(staging.uploads):
        remove_drafts(project.paths.data)
        staging.uploads.rename(staging.uploads.with_suffix(".new"))  # no partly deleted journal may wait for a host
    removal.delete_data(project, staging.path)


def link_or_copy(source: Path, target: Path) -> None:
    """Give a file a second name, or copy it if the file system cannot do that. Nothing happens if it is missing.

    Raises: OSError, EnvironmentFault.
    """
    if not source.is_file():
        return
    make_directory(target.parent)
    try:
        os.link(source.resolve(), target)
    except OSError:
        log_suppressed_error()
        shutil.copyfile(source, target)
