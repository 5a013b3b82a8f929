"""From the options of a verb to its `Case`: a recorded run, the project in this directory, or files that were named."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from node_runtime import platform
from votesync_cli.common import Common
from votesync_cli.engines.context import compose_file, is_elsewhere, name_of, open_engine, read_project
from votesync_cli.errors import Inconclusive, UsageError, VotesyncError
from votesync_cli.progress import say
from votesync_cli.project.compose_file import ComposeProject
from votesync_cli.project.project_files import from_here
from votesync_cli.project.services import OUTPUT
from votesync_cli.runs import recorder, store
from votesync_cli.runs.case import NO_OVERRIDES, PATIENCE, Case, Overrides


@contextlib.contextmanager
def case_to_verify(common: Common, run: Path | None, file: Path | None, overrides: Overrides) -> Iterator[Case]:
    """The run or the file that was named, or else the project's own file, even if its cluster is gone.

    Raises: VotesyncError, OSError.
    """
    for path in filter(None, overrides):
        path.stat()  # fails if it does not exist
    if directory := run_directory(common, run):
        yield Case.recorded(directory, overrides)
    elif project := _project_of(common, file):
        with _live(common, project, overrides, file, PATIENCE) as case:
            yield case
    else:
        file = Path(platform.input_as_file()) if file == Path("-") else file or _usual_file(common)
        yield Case.named(file.name, file, overrides)


@contextlib.contextmanager
def case_to_show(
    common: Common, run: Path | None, overrides: Overrides = NO_OVERRIDES, patience: float = 0.0
) -> Iterator[Case]:
    """The run that was named, or else the project's cluster, or its last run if the cluster is gone.

    Raises: VotesyncError, OSError.
    """
    for path in filter(None, overrides):
        if not path.exists():
            raise UsageError(f"{path} does not exist.", "Name an existing file or directory.")
    if overrides.votes and run is None and not compose_file(common).exists():
        yield Case.named(name_of(common), _usual_file(common), overrides)
    elif isinstance(place := run_or_project(common, run, fall_back=not overrides.votes), Path):
        yield Case.recorded(place, overrides)
    else:
        with _live(common, place, overrides, None, patience) as case:
            yield case


def run_or_project(common: Common, run: Path | None, *, fall_back: bool = True) -> Path | ComposeProject:
    """The directory of the run that was named, or else the project. `fall_back` to its last run if its cluster is gone."""
    if directory := run_directory(common, run):
        return directory
    project = read_project(common)
    if fall_back and recorder.current(project) is None and (runs := recorder.evidence_before(project, running=False)):
        say(f"The cluster no longer exists. Reading its recorded run {runs[-1].name}.")
        return from_here(runs[-1].path)
    return project


def run_directory(common: Common, name: Path | None) -> Path | None:
    """The directory that `--run` refers to; None for the running cluster.

    Raises: UsageError if there is no such run, Inconclusive for one without evidence, EnvironmentFault.
    """
    if name is None:
        return None
    if directory := as_directory(name):
        return directory
    run = store.find_run(str(name), runs_of(common))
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
    return store.place(compose_file(common).parent.resolve() / ".votesync")


def _project_of(common: Common, file: Path | None) -> ComposeProject | None:
    """The project in this directory, if there is one and `file` is its shared file, a node's copy of it, or None."""
    if not compose_file(common).exists():
        return None
    try:
        project = read_project(common)
    except VotesyncError:
        if file is None:
            raise
        return None
    return project if file is None or file.resolve() in {path.resolve() for path in project.outputs.values()} else None


def _usual_file(common: Common) -> Path:
    return from_here(compose_file(common).parent / "shared_data" / OUTPUT)


@contextlib.contextmanager
def _live(common: Common, project: ComposeProject, overrides: Overrides, file: Path | None, patience: float) -> Iterator[Case]:
    """If the engine does not answer, the case still has the files on this machine."""
    needs = ["The files on other hosts were not fetched"] if is_elsewhere(common, project) else []
    needs += [] if overrides.votes else ["No vote logs"]
    with contextlib.ExitStack() as stack:
        try:
            engine, problems = stack.enter_context(open_engine(common, project)) if needs else None, []
        except VotesyncError as error:
            engine, problems = None, [f"{what}: {error.message}" for what in needs]
        case = Case.live(project, engine, overrides, file, patience)
        case.problems += problems
        yield case
