"""Finds the evidence of a file, of a recorded run, or of a project."""

import contextlib
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.deploy.exits import read_output
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import is_remote, open_engine
from votesync_cli.cluster.engines.kept_logs import list_kept_logs
from votesync_cli.cluster.project.node_kinds import LINKS_LOG, read_recorded_kind
from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.cluster.project.project_files import HISTORY_DIR, relative_to_cwd
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.evidence import (
    NO_OVERRIDES,
    ROUND_END_WAIT_SECONDS,
    EvidenceOverrides,
    EvidenceSource,
    RunEvidence,
    StandaloneFile,
    name_runs,
)
from votesync_cli.evidence.reading.file_history import NO_HISTORY, FileHistory
from votesync_cli.evidence.reading.following import read_file_stamp
from votesync_cli.evidence.reading.lost_votes import explain_lost_votes
from votesync_cli.evidence.reading.missing_file import find_rollback_log
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.extent import files_in, measure_extent
from votesync_cli.evidence.runs.logs import ClusterLogs, LogFiles
from votesync_cli.evidence.runs.recorded_services import list_recorded_services, read_recorded_output
from votesync_cli.evidence.runs.sharing import unshare_files
from votesync_cli.global_options import GlobalOptions


@contextlib.contextmanager
def open_run_evidence(
    global_options: GlobalOptions,
    subject: EvidenceSource,
    overrides: EvidenceOverrides = NO_OVERRIDES,
    file: Path | None = None,
    wait_seconds: float = 0.0,
) -> Iterator[RunEvidence]:
    """Find the evidence of a run, project or file. If a project's engine does not answer, the local files are still used."""
    if isinstance(subject, StandaloneFile):
        yield replace(find_file_evidence(subject.title, subject.path, overrides), notes=subject.notes)
        return
    if isinstance(subject, Path):
        yield find_recorded_evidence(subject, overrides)
        return
    has_remote_files = is_remote(global_options, subject)
    lost_without_engine = ["The files on other hosts were not fetched"] if has_remote_files else []
    if not overrides.votes:
        lost_without_engine.append("No vote logs")
    with contextlib.ExitStack() as stack:
        engine = None
        problems = []
        if lost_without_engine:
            try:
                engine = stack.enter_context(open_engine(global_options, subject))
            except VotesyncError as error:
                problems = [f"{loss}: {error.message}" for loss in lost_without_engine]
        found = find_project_evidence(subject, engine, overrides, file, wait_seconds)
        yield found if engine else replace(found, problems=problems, is_remote=has_remote_files)


def find_file_evidence(title: str, file: Path, overrides: EvidenceOverrides = NO_OVERRIDES) -> RunEvidence:
    """Find the evidence of any file: the file itself, and the histories next to it."""
    history = overrides.history or file.parent / HISTORY_DIR
    sizes = {path: file_size(path) for path in files_in(history, "*.jsonl")}
    logs = LogFiles.from_paths(overrides.votes) if overrides.votes else LogFiles()
    kind = read_recorded_kind("", {path.name for path in logs.paths})
    is_bare = not (overrides.votes or overrides.journals)
    names = NodeNames(session_noun="client") if is_bare else NUMBERED
    return RunEvidence(title, file, file_size(file), history, sizes, overrides, logs, kind, names, is_bare=is_bare)


def find_recorded_evidence(directory: Path, overrides: EvidenceOverrides = NO_OVERRIDES) -> RunEvidence:
    """Find the evidence in a recorded run, or in another directory with the same layout."""
    run = store.read_run(directory)
    run = unshare_files(run) if run else None
    shared = _subdirectory_or_self(directory, SHARED_DIR_NAME)
    file = shared / OUTPUT_FILE
    history = overrides.history or shared / HISTORY_DIR
    clients = directory / store.CLIENTS
    logs = LogFiles.from_paths(overrides.votes or _subdirectory_or_self(directory, store.VOTES))
    if not overrides.votes:
        logs = replace(logs, links=files_in(clients / LINKS_LOG))
    kind = read_recorded_kind(run.node_kind if run else "", {path.name for path in (*logs.paths, *clients.glob("*"))})
    title = directory.resolve().name
    found = RunEvidence(title, file, file_size(file), history, None, overrides, logs, kind, run=run, directory=directory)
    if run is None:
        return found
    if run.histories and not overrides.history:
        found = replace(found, history_sizes={history / name: size for name, size in run.histories.items()})
    size = found.size if run.size is None else min(found.size, run.size)
    copy_paths = {node: store.node_copy_path(directory, node) for node in run.copies}
    return replace(
        _add_end_of_run(found, run),
        size=size,
        node_names=NodeNames.of_kind(kind, run.node_names),
        file_history=NO_HISTORY if overrides.votes else FileHistory.of_run(run, file, size, kind),
        copies={node: path if path.exists() else file for node, path in copy_paths.items()},
        copy_sizes=run.copies,
        notes=[f"Not recorded: {what}." for what in run.missing],
    )


def _subdirectory_or_self(directory: Path, name: str) -> Path:
    subdirectory = directory / name
    return subdirectory if subdirectory.is_dir() else directory


def find_project_evidence(
    project: ComposeProject,
    engine: Engine | None,
    overrides: EvidenceOverrides = NO_OVERRIDES,
    file: Path | None = None,
    wait_seconds: float = 0.0,
) -> RunEvidence:
    """Find the current evidence of a project; without an engine, only its files.

    For `file` and `wait_seconds`, see `measure_extent`.
    """
    stamps = _read_stamps(project)
    history = overrides.history or project.shared_dir / HISTORY_DIR
    extent = measure_extent(project, engine, history, file, wait_seconds)
    found = RunEvidence(project.name, file or relative_to_cwd(extent.file), extent.size, history, extent.histories, overrides)
    found = replace(
        found,
        node_kind=project.node_kind,
        node_names=NodeNames.of_project(project),
        copies=project.outputs if project.has_copies else {},
        run=store.current_run(project),
        rollback_log=None if project.node_kind.is_built_in else find_rollback_log(project),
        project=project,
        engine=engine,
        is_remote=engine is not None and engine.hosts is not None,
        observed_at=time.time(),
        problems=extent.problems,
        file_stamps=stamps,
    )
    if overrides.votes:
        return replace(found, logs=LogFiles.from_paths(overrides.votes))
    return _add_vote_logs(found, project, engine)


def find_newer_evidence(old: RunEvidence, file: Path | None) -> RunEvidence | None:
    """Find the evidence of a project again if a file that its nodes write has changed since; otherwise return None."""
    if old.project is None or _read_stamps(old.project) == old.file_stamps:
        return None
    found = find_project_evidence(old.project, old.engine, old.overrides, file, ROUND_END_WAIT_SECONDS)
    return found if old.engine else replace(found, problems=old.problems, is_remote=old.is_remote)


def _read_stamps(project: ComposeProject) -> list[tuple[int, int]]:
    return [read_file_stamp(path) for path in project.outputs.values()]


def _add_vote_logs(found: RunEvidence, project: ComposeProject, engine: Engine | None) -> RunEvidence:
    """Add the logs that the cluster has or that its nodes have kept, and those of the earlier runs of the file."""
    cluster = None
    if engine is not None:
        try:
            cluster = ClusterLogs(engine, project)
            found = replace(
                found, services=cluster.services, read_output=cache(partial(read_output, engine, project, is_urgent=False))
            )
        except VotesyncError as error:
            found = replace(found, problems=[*found.problems, f"No vote logs: {error.message}"])
    cluster_exists = cluster is not None and bool(cluster.nodes)
    kept_logs = [] if cluster_exists else list_kept_logs(project)
    file_history = FileHistory.of_project(project, found.file, found.size, cluster_exists=cluster_exists)
    runs = file_history.checked_runs
    found = replace(found, logs=LogFiles(kept_logs) if kept_logs or cluster is None else cluster, file_history=file_history)
    if not cluster_exists:
        found = _add_last_run(found)
    # The user's nodes may have begun the file again.
    if writers := [run for run in runs if project.node_kind.is_built_in or file_history.has_lines_of(run)]:
        logs = "Vote logs" if project.node_kind.is_built_in else "Logs"
        label = f"{logs} of earlier rounds:" if cluster_exists or kept_logs else f"{logs}: recorded"
        found = replace(found, notes=[f"{label} {name_runs(writers)}."])
    if cluster is not None and found.size:
        found = replace(found, lost_vote_notes=list(explain_lost_votes(project, cluster, runs)))
    return found


def _add_last_run(found: RunEvidence) -> RunEvidence:
    """Add the run of a project that is down, and how it has ended, if no client has done anything since."""
    last = None if found.run or found.rollback_log else _find_last_run(found)
    found = replace(found, last_run=last)
    runs = {run.name: run for run in found.file_history.checked_runs}
    ended = runs.get(found.run.name) if found.run else last  # `runs keep` may have recorded an open one
    history_sizes = {path.name: size for path, size in (found.history_sizes or {}).items()}
    if ended and ended.kept and (ended.histories == history_sizes or not found.file.exists()):
        return _add_end_of_run(found, ended)
    return found


def _find_last_run(found: RunEvidence) -> store.Run | None:
    """Return the last run of a project that is down, unless Compose may have run the project since."""
    history = found.file_history
    if not history.runs:
        return None
    run = history.runs[-1]
    has_copy = (run.path / OUTPUT_FILE).is_file()
    is_same = store.has_recorded(run, found.file) if has_copy and found.size else found.size in (0, run.size)
    return run if is_same or run in history.checked_runs else None


def _add_end_of_run(found: RunEvidence, run: store.Run) -> RunEvidence:
    """Take the time and the services from the record of a run."""
    recorded_at = run.kept.timestamp() if run.kept else None  # in whole seconds
    _, changed_ns = read_file_stamp(found.file)
    has_newer_file = found.is_live and changed_ns / 1e9 > (recorded_at or 0) + 1
    return replace(
        found,
        observed_at=recorded_at,
        stopped_at=run.observed_at,
        recorded_quiet_seconds=None if has_newer_file else run.quiet_seconds,
        services=list_recorded_services(run),
        has_recorded_services=True,
        read_output=cache(partial(read_recorded_output, run, found.node_kind)),
    )
