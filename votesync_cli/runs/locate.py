"""Finds what a command is to inspect: a recorded run, the project in this directory, or a standalone file."""

from __future__ import annotations

from pathlib import Path

from node_runtime import platform
from votesync_cli.common import Common
from votesync_cli.engines.context import compose_sources
from votesync_cli.errors import Inconclusive, VotesyncError
from votesync_cli.progress import say
from votesync_cli.project.compose_file import load, name_in
from votesync_cli.project.project_files import from_here
from votesync_cli.project.services import OUTPUT, ComposeProject
from votesync_cli.project.sources import ComposeSources
from votesync_cli.runs import store
from votesync_cli.runs.case import LooseFile, Subject


def find_subject(common: Common, run: Path | None, file: Path | None = None, *, needs_votes: bool = True) -> Subject:
    """Return the run or the file that was named, or else the project.

    With `needs_votes`, the project's last run is returned if its cluster is gone. Without it, no compose file is required.
    Raises: VotesyncError.
    """
    if run is not None and (directory := as_directory(run)):
        return directory
    sources = compose_sources(common)
    if run is not None:
        record = store.find_run(str(run), runs_in(sources))
        if _is_recorded(record, sources, common.project):
            return from_here(record.path)
    if file == Path("-"):
        return LooseFile("-", Path(platform.input_as_file()))
    if file is not None:
        return _project_with(file, sources, common.project) or LooseFile(file.name, file)
    if not needs_votes and not sources.main.exists():
        return LooseFile(name_in(sources, common.project), from_here(sources.directory / "shared_data" / OUTPUT))
    project = load(sources, common.project)
    if needs_votes and (runs := store.left_behind(project)):
        say(f"The cluster no longer exists. Reading its recorded run {runs[-1].name}.")
        return from_here(runs[-1].path)
    return project


def _project_with(file: Path, sources: ComposeSources, name: str | None) -> ComposeProject | None:
    """Return the project in this directory, if there is one and `file` is its shared file or a node's copy of it."""
    try:
        project = load(sources, name)
    except VotesyncError:
        return None
    project_files = {path.resolve() for path in project.outputs.values()}
    return project if file.resolve() in project_files else None


def _is_recorded(run: store.Run, sources: ComposeSources, name: str | None) -> bool:
    """Return True if a run is to be read from its directory, and False if from the project's cluster.

    Raises: Inconclusive if neither has its evidence.
    """
    match run.state:
        case "half":
            say(f"Recording of run {run.name} was interrupted: its files may be inconsistent.")
        case "open" if run.kept is not None:
            say(f"Run {run.name} is still in progress. Reading what was recorded at {store.iso_time(run.kept)}.")
        case "open" if run.project == name_in(sources, name):
            say(f"Run {run.name} is still in progress. Reading from the cluster.")
            return False
        case "open" | "dropped" | "lost":
            hint = "While its cluster exists, `votesync runs keep` and `votesync down` record it."
            raise Inconclusive(f"Nothing was recorded of run {run.name} of project {run.project}.", hint)
    return True


def as_directory(path: Path) -> Path | None:
    """Return a directory as it is, or unpack an archive; None for anything else. Raises: UsageError, EnvironmentFault."""
    if path.is_file():
        from votesync_cli.runs.pack import unpacked

        path = unpacked(path)
    if not path.is_dir():
        return None
    store.check_readable(path)
    return path.resolve() if path.is_symlink() else path


def runs_in(sources: ComposeSources) -> Path:
    """Return the directory in which the runs of this project are recorded."""
    return sources.directory.resolve() / ".votesync" / store.RUNS
