"""Says what is known about why the vote logs do not cover a project's file, and how to keep them next time."""

from collections.abc import Iterator, Sequence

from votesync_cli.cluster.project.project_files import HISTORY_DIR
from votesync_cli.cluster.project.recovery import current_generation, read_recoveries
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.logs import ClusterLogs
from votesync_cli.output.advice import format_command, quote_word
from votesync_cli.result import shorten_path

_BEFORE_RECOVERY = "The vote logs from before the recovery are not used, since terms and rounds are counted again after it."


def explain_lost_votes(project: ComposeProject, logs: ClusterLogs, used_runs: Sequence[store.Run]) -> Iterator[str]:
    """Yield notes for a project whose file has rounds that neither `logs` nor the `used_runs` cover."""
    runs = store.project_runs(project)
    if not logs.nodes and runs and runs[-1] not in used_runs and any((runs[-1].path / store.VOTES).glob("*.log")):
        path = quote_word(shorten_path(runs[-1].path / store.VOTES))
        is_usable = store.has_all_votes(runs[-1]) and runs[-1].generation == current_generation(project)
        reason = "the file has changed since" if is_usable else "they may be incomplete, or about an earlier file"
        yield f"The vote logs of run {runs[-1].name} were not used, because {reason}. To use them anyway: --votes {path}"
    elif not project.node_kind.is_built_in:
        return
    elif cause := _find_cause(project, runs, logs, has_used_runs=bool(used_runs)):
        yield cause


def _find_cause(project: ComposeProject, runs: Sequence[store.Run], logs: ClusterLogs, *, has_used_runs: bool) -> str:
    """Return what the records say about the latest loss of logs since the file began, or else only which logs are missing."""
    remedy = f"To keep them next time, add --logs text to {format_command('generate')}, or stop with {format_command('down')}."
    names = {run.name for run in runs}
    for run in reversed(runs):
        if run.generation != runs[-1].generation:
            return _BEFORE_RECOVERY
        if run.dropped:
            return f"The vote logs of run {run.name} were not recorded when its cluster was removed."
        if run.state == "lost" or (run.state == "open" and not logs.nodes):
            if run.engine == "docker":
                return f"The vote logs are gone: Docker or Compose has removed the containers of run {run.name}. {remedy}"
            return f"The vote logs are gone: the cluster of run {run.name} has disappeared. {remedy}"
        if run.continues and run.continues not in names:
            return f"The vote logs of earlier rounds were in run {run.continues}, which has been removed."
        if run.began_empty:
            break
    if recoveries := read_recoveries(project.shared_dir / HISTORY_DIR):
        return "A backup has no vote logs." if "backup" in recoveries[-1] else _BEFORE_RECOVERY
    if not logs.nodes:
        return f"The missing vote logs are in no recorded run. {remedy}"
    if not has_used_runs and (last := logs.find_last_earlier_round()):
        return f"The vote logs up to round {last:,} are in no recorded run of this file. {remedy}"
    return ""
