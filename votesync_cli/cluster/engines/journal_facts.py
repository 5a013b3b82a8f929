"""Gathers the facts from which `project/journal_place` decides where a project's journals are."""

from dataclasses import replace
from typing import Any

from node_runtime.file_system import file_size
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import inspect_hosts
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project import journals, ownership, recovery, uploads
from votesync_cli.cluster.project.journal_place import DirectoryFacts, Place, locate_journals
from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.cluster.project.services import ComposeProject


def find_journal_place(project: ComposeProject, engine: Engine | None = None) -> Place:
    """Return where the project's journals are. The `engine` is asked if it has other hosts. Raises: VotesyncError."""
    return locate_journals(read_directory_facts(project), inspect_hosts(engine, project) if engine else None)


def read_directory_facts(project: ComposeProject) -> DirectoryFacts:
    """Return what the project's directory says about its journals, also if its compose file is missing."""
    return DirectoryFacts(
        has_journals=bool(uploads.find_local_journals(project) if project.nodes else project.paths.list_journal_owners()),
        has_messages=bool(project.nodes) and any(map(file_size, journals.find_outputs(project))),
        are_journals_waiting=uploads.are_all_waiting(project),
        is_restored=any("backup" in record for record in _read_recoveries(project)[-1:]),
        is_replaced=_is_replaced(project),
        prefers_swarm=selection.find_last_engine(project) == "swarm",
        has_name_on_swarm=journals.has_name_on_swarm(project),
        has_own_name=project.paths.locate_last_engine_record(project.name).exists(),
        has_seen_swarm=project.paths.swarm.exists(),
        runs_on_swarm=journals.runs_on_swarm(project),
    )


def _is_replaced(project: ComposeProject) -> bool:
    """Return whether a backup was restored in the directory's old place, and was started on the swarm under the same name."""
    successor = ownership.load_project_in_old_place(project)
    if successor is None or uploads.find_local_journals(successor):
        return False
    is_on_swarm = journals.has_name_on_swarm(replace(successor, name=project.name))
    known = _read_recoveries(project)
    return is_on_swarm and any("backup" in record and record not in known for record in _read_recoveries(successor))


def _read_recoveries(project: ComposeProject) -> list[dict[str, Any]]:
    shared_dir = project.shared_dir if project.nodes else project.directory / SHARED_DIR_NAME
    return recovery.read_recoveries(shared_dir / HISTORY_DIR)
