"""Says why a project has no vote logs for its file, or for the beginning of it, and how to keep them next time."""

from __future__ import annotations

from votesync_cli.advice import format_command, quote_word
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.logs import ClusterLogs
from votesync_cli.result import shorten_path


def explain_lost_votes(project: ComposeProject, engine: str, logs: ClusterLogs, file_size: int) -> list[str]:
    """Return notes for a project whose earlier rounds are in no recorded run."""
    runs = store.project_runs(project)
    notes = []
    if not logs.nodes and runs and any((runs[-1].path / store.VOTES).glob("*.log")):
        path = quote_word(shorten_path(runs[-1].path / store.VOTES))
        notes.append(f"The vote logs of run {runs[-1].name} do not cover this file. To use them anyway: --votes {path}")
    is_dropped = any(run.dropped for run in runs[-2:])  # `votesync down --no-keep`, before the current run or as the last one
    if engine != "docker" or not file_size or is_dropped or project.has_custom_nodes:
        return notes
    if not logs.nodes:
        lost = "The vote logs are gone"
    elif last := logs.find_last_earlier_round():
        lost = f"The vote logs up to round {last:,} are gone"
    else:
        return notes
    cause = f"{lost}: `docker compose down` removes them with the containers."
    remedy = f"To keep them next time, add --logs text to {format_command('generate')}, or stop with {format_command('down')}."
    return [*notes, cause, remedy]
