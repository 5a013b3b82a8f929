"""The files that `votesync recover` keeps in a project: the generation, a recovery in progress, and the record of past ones."""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject, Service
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log

RECOVERIES_FILE = "recoveries.json"  # beside the histories, so that it is recorded with a run and moved aside with the file


class RecoveryDir:
    """`.votesync/recovery`, where the new cluster is prepared before any file of the old one is changed."""

    def __init__(self, project: ComposeProject) -> None:
        self.path = project.paths.recovery
        self.plan = self.path / "plan.json"  # exists from the end of the preparation until all files are installed
        self.output = self.path / OUTPUT_FILE
        self.histories = self.path / "history"
        self.uploads = self.path / "upload"  # the data directories that `up` still has to send to other hosts


def generation_of(node: Service) -> int:
    """Return the generation that a node is configured with."""
    text = node.environment.get("GENERATION", "")
    return int(text) if text.isdecimal() else 0


def recorded_generation(state_dir: Path) -> int:
    """Return the generation that the last recovery in this project created, or 0."""
    with suppress_and_log(OSError, ValueError):
        return int(StatePaths(state_dir).generation.read_text(encoding="ascii"))
    return 0


def current_generation(project: ComposeProject) -> int:
    """Return the generation of the project's journals. The compose file may be outdated, or the record lost."""
    return max([recorded_generation(project.state_dir), *map(generation_of, project.nodes)])


def record_generation(project: ComposeProject, generation: int) -> None:
    """Record the generation of the journals.

    Raises: EnvironmentFault.
    """
    write_file(project.paths.generation, f"{generation}\n")


def generation_hint(project: ComposeProject) -> str:
    """Return what to add to a compose file that votesync does not rewrite. Empty if its generation is correct."""
    generation = current_generation(project)
    if all(generation_of(node) == generation for node in project.nodes if node.runs_votesync):
        return ""
    return f'Set GENERATION: "{generation}" in the environment of every node in {project.file.name}.'


def is_installation_begun(project: ComposeProject) -> bool:
    """Return whether a recovery has begun to replace the old cluster's files, so that it has to be finished.

    Until then its plan binds nobody, because journals may have come back, or nodes may have written more. On other hosts it
    always does: their journals cannot be examined again once the services are removed.
    """
    staging = RecoveryDir(project)
    if not os.path.exists(staging.plan):
        return False
    with suppress_and_log(OSError, ValueError, TypeError, KeyError):  # `recover` reports a damaged plan
        generation = int(json.loads(staging.plan.read_bytes())["generation"])
        return staging.uploads.exists() or generation <= recorded_generation(project.state_dir)
    return True


def read_recoveries(history: Path) -> list[dict[str, Any]]:
    """Return the recoveries that are recorded in a directory of histories, oldest first."""
    with suppress_and_log(OSError, ValueError, TypeError):
        return [dict(record) for record in json.loads((history / RECOVERIES_FILE).read_bytes())]
    return []


def record_recovery(history: Path, record: Mapping[str, Any]) -> None:
    """Record a recovery, in place of any earlier record of the same generation.

    Raises: EnvironmentFault.
    """
    earlier = [other for other in read_recoveries(history) if other.get("generation") != record["generation"]]
    write_file(history / RECOVERIES_FILE, json.dumps([*earlier, record], indent=1) + "\n")


def recovery_notes(history: Path) -> list[str]:
    """Return a note for the verdict about each recovery, since the guarantees do not hold across one."""
    notes = []
    for record in read_recoveries(history):
        match record:
            case {"size": int(size), "backup": str(created)}:
                notes.append(f"The cluster was restored at byte {size:,}, from a backup of {created}.")
            case {"size": int(size), "lost_acks": int(lost)}:
                loss = "No history had an acknowledged message that was lost."
                if lost:
                    loss = f"That lost {plural(lost, 'acknowledged message')}, which no-loss does not count."
                notes.append(f"The cluster lost its majority and was recovered at byte {size:,}. {loss}")
    return notes
