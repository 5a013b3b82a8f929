"""Finds what a command is to inspect: a recorded run, the project in this directory, or a standalone file."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from node_runtime.file_system import file_size
from node_runtime.protocol.layout import SHARED_DIR_NAME
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import compose_sources, load_selected_project, open_engine
from votesync_cli.cluster.engines.kept_logs import list_kept_logs
from votesync_cli.cluster.engines.other_cluster import RolesNotAssumed
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.file import authorship, read_project_name, read_text
from votesync_cli.cluster.project.compose.missing_nodes import NoNodeService
from votesync_cli.cluster.project.compose.sources import FILE_NAMES, ComposeSources, find_sources
from votesync_cli.cluster.project.declared_file import IGNORED_NOTE
from votesync_cli.cluster.project.file_advice import advise_on_sharing
from votesync_cli.cluster.project.node_source import PACKAGE
from votesync_cli.cluster.project.project_files import relative_to_cwd
from votesync_cli.cluster.project.same_entry import is_same_entry
from votesync_cli.cluster.project.services import OUTPUT_FILE, OUTPUT_VARIABLE, ComposeProject
from votesync_cli.errors import ComposeFileError, EnvironmentFault, Inconclusive, UsageError, VotesyncError
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.evidence import EvidenceSource, RunEvidence, StandaloneFile
from votesync_cli.evidence.reading.file_history import FileHistory
from votesync_cli.evidence.reading.finders import find_project_evidence, find_recorded_evidence
from votesync_cli.evidence.reading.missing_file import describe_rollback
from votesync_cli.evidence.runs import store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import format_command, format_command_line, format_compose_command, quote_word
from votesync_cli.output.progress import print_note, print_progress
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
lazy from votesync_cli.evidence.runs.pack import unpack_archive


def find_evidence_source(
    global_options: GlobalOptions,
    run: Path | None,
    file: Path | None = None,
    *,
    needs_votes: bool = True,
    gives_verdict: bool = False,
) -> EvidenceSource:
    """Return the run or the file that was named, or else the project.

    With `needs_votes`, the project's last run is returned if its cluster is gone. Without it, no compose file is required.
    A command that `gives_verdict` gets that run only if it has the project's file and its copies as they are now.
    Raises: VotesyncError.
    """
    if run is not None and (directory := resolve_run_directory(run)):
        return directory
    sources = compose_sources(global_options)
    if run is not None:
        record = store.find_run(str(run), find_runs_directory(sources))
        if _is_recorded(record, sources, global_options.project):
            return relative_to_cwd(record.path)
    if file == Path("-"):
        return StandaloneFile("-", Path(system.stdin_path()))
    if file is not None:
        if project := _project_with(file, sources, global_options.project):
            return project
        _reject_mistaken_file(file, sources, global_options.project)
        return StandaloneFile(file.name, file)
    usual_file = relative_to_cwd(sources.directory / SHARED_DIR_NAME / OUTPUT_FILE)
    if not needs_votes and not sources.main.exists():
        return StandaloneFile(read_project_name(sources, global_options.project), usual_file)
    try:
        project = load_selected_project(sources, global_options.project)
    except UsageError as error:
        is_declared = sources.environment.get(OUTPUT_VARIABLE)
        if needs_votes or is_declared or not usual_file.is_file() or not _is_unrelated_to_votesync(sources.main):
            raise
        log_suppressed_error()
        return _describe_unread_project(error, sources, read_project_name(sources, global_options.project), usual_file)
    if sources.environment.get(OUTPUT_VARIABLE) and not project.declared_file:
        print_note(IGNORED_NOTE)
    if problem := _find_missing_shared_dir(project):
        if needs_votes or not usual_file.is_file() or not _may_write(project, usual_file):
            raise problem
        return StandaloneFile(project.name, usual_file, (f"No node's output was read. {problem.message}",))
    if (rollback := describe_rollback(project)) and not _has_nodes(global_options, project):
        print_note(rollback)
    return _prefer_last_run(global_options, project, gives_verdict=gives_verdict) if needs_votes else project


def find_test_run(global_options: GlobalOptions) -> Path | None:
    """Return the run that has decided the last `test`, and say so, unless the project itself has been started since."""
    sources = compose_sources(global_options)
    last = store.latest_run(find_runs_directory(sources))
    if last is None or not last.is_of_test:
        return None
    with suppress_and_log(VotesyncError), contextlib.closing(selection.connect_docker()) as engine:
        services = engine.observe(load_selected_project(sources, global_options.project))
        if any(each.commanded_at > last.started.timestamp() for each in services):
            return None
    print_progress(f"Reading run {last.name} of the last {format_command('test')}.")
    return relative_to_cwd(last.path)


def _prefer_last_run(global_options: GlobalOptions, project: ComposeProject, *, gives_verdict: bool) -> EvidenceSource:
    """Return the last run if it can stand for a cluster that is gone, and say so. Otherwise return the project."""
    last = _find_covering_run(project) if gives_verdict else _find_last_run(project)
    if last is None or _has_nodes(global_options, project) or (gives_verdict and not _has_same_files(last, project)):
        return project
    remark = "" if store.has_recorded(last, project.output) else f", whose {project.output.name} differs from the current one"
    print_progress(f"The cluster no longer exists. Reading its recorded run {last.name}{remark}.")
    return relative_to_cwd(last.path)


def _describe_unread_project(error: UsageError, sources: ComposeSources, name: str, file: Path) -> StandaloneFile:
    """Return the file of a project that cannot be loaded, with the reason."""
    note = f"No node's output was read. {error.message}"
    is_mistake = isinstance(error, ComposeFileError) and not (isinstance(error, NoNodeService) or error.is_left_to_compose)
    if isinstance(error, RolesNotAssumed):
        note += f" {error.hint}"
    elif isinstance(error, NoNodeService) and not error.inactive_nodes:
        note = f"No service of {sources.main.name} has ID and PEERS, so none is a node, and no node's output was read."
        is_mistake = any(run.project == name for run in store.all_runs(find_runs_directory(sources)))  # it had nodes then
    return StandaloneFile(name, file, (note,), f"{error.message} {error.hint}" if is_mistake else "")


def find_report_directory(global_options: GlobalOptions, subject: EvidenceSource) -> Path:
    """Return where a report on `subject` belongs: in its run if that has ended, and otherwise in the current directory."""
    if isinstance(subject, Path):
        return subject
    if isinstance(subject, ComposeProject) and (run := _find_covering_run(subject)) and not _has_nodes(global_options, subject):
        return relative_to_cwd(run.path)
    return Path()


def _find_covering_run(project: ComposeProject) -> store.Run | None:
    """Return the last run if it has ended with all its logs, and has recorded all that the file has now."""
    runs = store.runs_of_removed_cluster(project)
    return runs[-1] if runs and store.has_recorded(runs[-1], project.output) else None


def _find_last_run(project: ComposeProject) -> store.Run | None:
    """Return the last run if it has ended, and nothing was added to the file after it. An edit may have made that longer."""
    if store.current_run(project) is not None:
        return None
    if runs := store.runs_of_removed_cluster(project):
        return runs[-1]
    with suppress_and_log(PermissionError):  # a container may keep the file private
        return FileHistory.of_project(project, project.output, file_size(project.output), cluster_exists=False).final_run
    return None


class ExistingCluster(NamedTuple):
    """A project whose logs are read through its engine."""

    engine: Engine
    project: ComposeProject


@contextlib.contextmanager
def open_vote_source(global_options: GlobalOptions, run: Path | None) -> Iterator[ExistingCluster | RunEvidence]:
    """Yield what `tail` shows: the cluster, or a run whose logs are files. Raises: VotesyncError."""
    subject = find_evidence_source(global_options, run)
    if isinstance(subject, Path):
        yield find_recorded_evidence(subject)
        return
    assert isinstance(subject, ComposeProject)
    with open_engine(global_options, subject, only_reads=True) as engine:
        if any(service.role == "node" for service in engine.observe(subject)):
            yield ExistingCluster(engine, subject)
        elif list_kept_logs(subject):
            print_progress(f"The {engine.name} engine has no nodes of this project. Reading the vote logs that they kept.")
            yield find_project_evidence(subject, None)
        else:
            evidence = RunReader(find_project_evidence(subject, None)).evidence
            yield evidence if evidence.directory else ExistingCluster(engine, subject)


def _has_same_files(run: store.Run, project: ComposeProject) -> bool:
    """Return whether each file that the nodes write is as the run has recorded it. Raises: OSError."""
    sizes = {path: run.copies.get(node, run.size) for node, path in project.outputs.items()}
    return all(path.is_file() and path.stat().st_size == size and store.has_recorded(run, path) for path, size in sizes.items())


def _has_nodes(global_options: GlobalOptions, project: ComposeProject) -> bool:
    """Return whether Compose is known to have created nodes, which opens no run. A recorded run needs no engine."""
    name = global_options.project_flags.engine or "docker"
    with suppress_and_log(VotesyncError), contextlib.closing(selection.select(name, project)) as engine:
        return any(service.role == "node" for service in engine.observe(project))
    return False


def _is_unrelated_to_votesync(path: Path) -> bool:
    """Return whether a file describes services, and neither comes from votesync nor names its program.

    What is left of a generated file may be anything, so a file that cannot be read as a compose file does not count.

    Raises: UsageError, EnvironmentFault.
    """
    try:
        text = read_text(path)
        source = ComposeDocument((path.name, text))
        is_generated = authorship(text) != "foreign" or "nodes" in source.settings
    except ComposeFileError:
        log_suppressed_error()
        return False
    return not is_generated and PACKAGE not in text and bool(source.data.get("services") or "include" in source.data)


def _find_missing_shared_dir(project: ComposeProject) -> UsageError | None:
    """Return the error for nodes that do not mount the directory of the shared file, as a hand-written file may have it."""
    node = project.nodes[0]
    if project.declared_file or node.shared_dir or any(is_same_entry(each.source, project.shared_dir) for each in node.volumes):
        return None
    if project.is_partly_read:
        return UsageError(
            f"The volumes of {node.name} are unknown, because only Compose can read all of {project.file.name}.",
            f"That takes Compose 2 or newer, and a file that {format_compose_command('config')} accepts.",
        )
    hint = f"Mount one at its SHARED_DIR under `volumes`, such as ./{SHARED_DIR_NAME}:/shared."
    if project.node_kind.is_hand_written:
        hint += f"\n{advise_on_sharing(project.nodes, project.directory)}"
    return UsageError(f"The shared file of {node.name} is in no directory of this machine.", hint)


def _may_write(project: ComposeProject, file: Path) -> bool:
    """Return whether the nodes may write a file through a directory above it, and have no volume for their SHARED_DIR."""
    node = project.nodes[0]
    if node.other_volumes and node.environment.get("SHARED_DIR", "").startswith("/"):
        return False
    if project.is_partly_read:
        return True
    return any(file.resolve().is_relative_to(mount.source.resolve()) for mount in node.volumes if not mount.read_only)


def _reject_mistaken_file(file: Path, sources: ComposeSources, name: str | None) -> None:
    """If the argument of `verify` is no file, say what was probably meant: a recorded run, or the project's file.

    Raises: EnvironmentFault.
    """
    if file.exists() and not file.is_dir():
        return
    problem = f"{file} is a directory." if file.is_dir() else f"There is no {file}."
    is_run_name = str(file) == store.LATEST or store.is_run_name(str(file))
    if store.read_run(file) or (is_run_name and store.all_runs(find_runs_directory(sources))):
        command = format_command_line(f"verify --run {quote_word(str(file))}")
        raise EnvironmentFault(problem, f"To check that recorded run: {command}")
    if (file / OUTPUT_FILE).is_file():
        command = format_command_line(f"verify {quote_word(str(file / OUTPUT_FILE))}")
        raise EnvironmentFault(problem, f"To check the file in it: {command}")
    try:
        output = load_selected_project(sources, name).output
    except VotesyncError:  # without a compose file, `verify` looks in the default place
        log_suppressed_error()
        output = sources.directory / SHARED_DIR_NAME / OUTPUT_FILE
    if output.is_file():
        raise EnvironmentFault(problem, f"Did you mean {relative_to_cwd(output)}? To check it: {format_command_line('verify')}")


def find_other_project(global_options: GlobalOptions, file: Path) -> Path | None:
    """Return the compose file of a project above `file` whose nodes write it, unless the options already select that project.

    Raises: VotesyncError.
    """
    if _project_with(file, compose_sources(global_options), global_options.project):
        return None
    for directory in dict.fromkeys((*file.absolute().parents, *file.resolve().parents)):
        compose_file = next((directory / name for name in FILE_NAMES if os.path.isfile(directory / name)), None)
        if compose_file is None:
            continue
        with suppress_and_log(VotesyncError):  # a compose file that cannot be read names no file
            if _project_with(file, find_sources(compose_file, os.environ), global_options.project):
                return relative_to_cwd(compose_file)
    return None


def _project_with(file: Path, sources: ComposeSources, name: str | None) -> ComposeProject | None:
    """Return the project of these files, if there is one and `file` is its shared file or a node's copy of it."""
    try:
        project = load_selected_project(sources, name)
    except VotesyncError:
        log_suppressed_error()
        return None
    return project if any(is_same_entry(file, path) for path in project.outputs.values()) else None


def _is_recorded(run: store.Run, sources: ComposeSources, name: str | None) -> bool:
    """Return True if a run is to be read from its directory, and False if from the project's cluster.

    Raises: Inconclusive if neither has its evidence.
    """
    match run.state:
        case "half":
            print_progress(f"Recording of run {run.name} was interrupted: its files may be inconsistent.")
        case "open" if run.kept is not None:
            print_progress(f"Run {run.name} is still in progress. Reading what was recorded at {store.iso_time(run.kept)}.")
        case "open" if run.project == read_project_name(sources, name):
            print_progress(f"Run {run.name} is still in progress. Reading from the cluster.")
            return False
        case "open" | "dropped" | "lost":
            hint = f"While its cluster exists, {format_command('runs keep')} and {format_command('down')} record it."
            raise Inconclusive(f"Nothing was recorded of run {run.name} of project {run.project}.", hint)
    return True


def resolve_run_directory(path: Path) -> Path | None:
    """Return a directory as it is, or unpack an archive; None for anything else. Raises: UsageError, EnvironmentFault."""
    if path.is_file():
        path = unpack_archive(path)
    if not path.is_dir():
        return None
    store.check_readable(path)
    return path.resolve() if path.is_symlink() else path


def find_runs_directory(sources: ComposeSources) -> Path:
    """Return the directory in which the runs of this project are recorded."""
    return StatePaths.of(sources.directory.resolve()).runs
