"""From the options of a verb to its subject: a recorded run, the project in this directory, or a file on its own."""

from __future__ import annotations

import contextlib
from pathlib import Path

from node_runtime import platform
from votesync_cli.common import Common
from votesync_cli.engines.context import compose_file, name_of, read_project
from votesync_cli.errors import Inconclusive, UsageError, VotesyncError
from votesync_cli.progress import say
from votesync_cli.project.project_files import from_here
from votesync_cli.project.services import OUTPUT, ComposeProject
from votesync_cli.runs import store
from votesync_cli.runs.case import LooseFile, Overrides, Subject

_USUAL_FILE = Path("shared_data", OUTPUT)


def subject_to_verify(common: Common, run: Path | None, file: Path | None) -> Subject:
    """The run or the file that was named, or else the project, even if its cluster is gone. Raises: VotesyncError."""
    if run is not None:
        return run_or_project(common, run)
    compose = compose_file(common)
    if file is None:
        return read_project(common) if compose.exists() else LooseFile(OUTPUT, from_here(compose.parent / _USUAL_FILE))
    with contextlib.suppress(VotesyncError):  # any file can be checked beside a compose file that is damaged
        project = read_project(common) if compose.exists() else None
        if project and file.resolve() in {path.resolve() for path in project.outputs.values()}:
            return project
    return LooseFile(file.name, Path(platform.input_as_file()) if file == Path("-") else file)


def subject_to_show(common: Common, run: Path | None, overrides: Overrides) -> Subject:
    """Like `run_or_project`, but vote logs that were named need neither. Raises: VotesyncError."""
    for path in filter(None, overrides):
        if not path.exists():
            raise UsageError(f"{path} does not exist.", "Name an existing file or directory.")
    if run is not None or not overrides.votes:
        return run_or_project(common, run)
    compose = compose_file(common)
    return read_project(common) if compose.exists() else LooseFile(name_of(common), from_here(compose.parent / _USUAL_FILE))


def run_or_project(common: Common, run: Path | None) -> Path | ComposeProject:
    """The directory of the run that was named, or else the project, or its last run if its cluster is gone."""
    if run is not None and (directory := as_directory(run) or _run_by_name(common, str(run))):
        return directory
    project = read_project(common)
    if runs := store.left_behind(project):
        say(f"The cluster no longer exists. Reading its recorded run {runs[-1].name}.")
        return from_here(runs[-1].path)
    return project


def _run_by_name(common: Common, name: str) -> Path | None:
    """The directory of one of the project's runs; None if that is the running cluster.

    Raises: UsageError if there is no such run, Inconclusive for one without evidence, EnvironmentFault.
    """
    run = store.find_run(name, runs_of(common))
    match run.state:
        case "half":
            say(f"Recording of run {run.name} was interrupted: its files may be inconsistent.")
        case "open" if run.kept is not None:
            say(f"Run {run.name} is still in progress. Reading what was recorded at {store.iso_time(run.kept)}.")
        case "open" if run.project == name_of(common):
            say(f"Run {run.name} is still in progress. Reading from the cluster.")
            return None
        case "open" | "dropped" | "lost":
            hint = "While its cluster exists, `votesync runs keep` and `votesync down` record it."
            raise Inconclusive(f"Nothing was recorded of run {run.name} of project {run.project}.", hint)
    return from_here(run.path)


def as_directory(path: Path) -> Path | None:
    """A directory itself, or an archive unpacked; None if it is neither. Raises: UsageError, EnvironmentFault."""
    if path.is_file():
        from votesync_cli.runs.pack import unpacked

        path = unpacked(path)
    if not path.is_dir():
        return None
    store.check_readable(path)
    return path.resolve() if path.is_symlink() else path


def runs_of(common: Common) -> Path:
    """Where the runs of this project are recorded."""
    return compose_file(common).parent.resolve() / ".votesync" / store.RUNS
