"""Locates the evidence for a command: a recorded run, the files it was given, or the running cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from votesync_cli.common import Common
from votesync_cli.engines.context import bring_files, compose_file, name_of, open_engine, read_project, whole_log
from votesync_cli.engines.local import logs
from votesync_cli.errors import EnvironmentFault, Inconclusive, UsageError, VotesyncError
from votesync_cli.progress import say
from votesync_cli.project import project_files
from votesync_cli.project.services import OUTPUT
from votesync_cli.project.spec import LINKS
from votesync_cli.runs import recorder, store
from votesync_cli.votes.events import LogReader, Start
from votesync_cli.votes.recording import Recording, deeds_of, pauses, read_recording

LINKS_LOG = f"{LINKS}.log"


@dataclass(frozen=True, slots=True)
class Sources:
    """The paths of the evidence. `output` is None if there is no file, `logs` if the logs have to be read from the engine."""

    output: Path | None
    histories: tuple[Path, ...]
    logs: tuple[Path, ...] | None


@dataclass(frozen=True, slots=True)
class Layout:
    """The places in the directory of a recorded run, or of one that somebody put together. They may be missing."""

    output: Path
    history: Path
    votes: Path
    links: Path
    journals: Path


def layout(run: Path) -> Layout:
    """Find them."""
    shared = run if not (run / "shared_data").is_dir() else run / "shared_data"
    votes = run / store.VOTES if (run / store.VOTES).is_dir() else run
    return Layout(shared / OUTPUT, shared / project_files.HISTORY, votes, run / store.CLIENTS / LINKS_LOG, run / store.JOURNALS)


def vote_logs(run: Layout) -> list[Path]:
    """The logs of the nodes, and that of the links between nodes that are not votesync's own."""
    return [*sorted(run.votes.glob("*.log")), *([run.links] if run.links.is_file() else [])]


def resolved(common: Common, run: Path | None) -> Path | None:
    """The directory that `--run` refers to; None for the running cluster.

    Raises: UsageError where there is no such run, Inconclusive for one without evidence, EnvironmentFault.
    """
    if run is None:
        return None
    if run.is_file():
        from votesync_cli.runs.pack import unpacked

        run = unpacked(run)
    if run.is_dir():
        store.check_readable(run)
        return run.resolve() if run.is_symlink() else run
    return _evidence_of(common, store.find(str(run), place_of(common)))


def meant(common: Common, run: Path | None, votes: Path | None = None) -> Path | None:
    """Like `resolved`, but without `--run` it falls back to the last recorded run if the cluster is gone."""
    if run is not None or votes is not None or not compose_file(common).exists():
        return resolved(common, run)
    project = read_project(common)
    kept = recorder.evidence_before(project, running=False) if recorder.current(project) is None else []
    if not kept:
        return None
    say(f"The cluster no longer exists. Reading its recorded run {kept[-1].name}.")
    return resolved(common, Path(kept[-1].name))


def run_of(common: Common, directory: Path | None) -> store.Run | None:
    """The record of a run, by default of the running cluster."""
    if directory is not None:
        return store.read(directory)
    return recorder.current(read_project(common)) if compose_file(common).exists() else None


def place_of(common: Common) -> Path:
    """Where the runs of this project are recorded."""
    return store.place(compose_file(common).parent.resolve() / ".votesync")


def _evidence_of(common: Common, found: store.Run) -> Path | None:
    match found.state:
        case "half":
            say(f"Recording of run {found.name} was interrupted: its files may be inconsistent.")
        case "open" if found.kept is not None:
            say(f"Run {found.name} is still in progress. Reading what was recorded at {store.said(found.kept)}.")
        case "open" if found.project == name_of(common):
            say(f"Run {found.name} is still in progress. Reading from the cluster.")
            return None
        case "open" | "dropped" | "lost":
            hint = "While its cluster exists, `votesync runs keep` and `votesync down` record it."
            raise Inconclusive(f"Nothing was recorded of run {found.name} of project {found.project}.", hint)
    return project_files.from_here(found.path)


def sources(common: Common, run: Path | None, votes: Path | None, history: Path | None) -> Sources:
    """The evidence that the options name; what they do not name is taken from the run or the project.

    Raises: UsageError for a directory or a run that there is not, Inconclusive for a run without evidence.
    """
    run = resolved(common, run)
    for path in filter(None, (votes, history)):
        if not path.exists():
            raise UsageError(f"{path} does not exist.", "Name an existing file or directory.")
    logs = _logs(votes) if votes is not None else None
    if run is not None:
        kept = layout(run)
        logs = logs if logs is not None else tuple(vote_logs(kept))
        output, place = kept.output, kept.history
    else:
        output, place = _of_project(common, needed=votes is None)
    place = history if history is not None else place
    histories = sorted(place.glob("*.jsonl")) if place.is_dir() else [place] if place.is_file() else []
    return Sources(output if output.is_file() else None, tuple(histories), logs)


def nodes_of(logs: Iterable[Path]) -> tuple[int, ...]:
    """The nodes of the cluster, according to the first event of each log.

    Raises: OSError.
    """
    reader, found = LogReader(), set[int]()
    for path in logs:
        first = next(filter(None, map(reader.read, _lines(path))), None)
        if first is not None:
            found |= {first.node, *(first.members if isinstance(first, Start) else ())}
    return tuple(sorted(found))


def logs_before(run: store.Run | None) -> list[Path]:
    """The vote logs of the earlier runs that wrote the beginning of the same file."""
    earlier = store.before(run) if run is not None else []
    return [path for found in earlier for path in sorted((found.path / store.VOTES).glob("*.log"))]


def gather(common: Common, chosen: Sources, before: Iterable[Path] = ()) -> Recording:
    """Read all evidence. `before` are the logs of earlier runs.

    Raises: EnvironmentFault where a file cannot be read.
    """
    try:
        return read_recording([*map(_lines, before), *log_lines(common, chosen)], map(_lines, chosen.histories))
    except OSError as error:
        raise EnvironmentFault(f"{error.filename} cannot be read: {error.strerror}.", "Check its permissions.") from error


def log_lines(common: Common, chosen: Sources) -> Iterable[Iterable[str | bytes]]:
    """The lines of each node's log; none if the cluster is gone.

    Raises: OSError, while they are read.
    """
    if chosen.logs is None:
        return _from_engine(common)
    if any(path.name == LINKS_LOG for path in chosen.logs):  # it tells of all nodes: one log, in the order of time
        return [[line.line for line in logs.read({str(path): path for path in chosen.logs}, None, None)]]
    return map(_lines, chosen.logs)


def note_pauses(found: Recording, run: store.Run | None) -> None:
    """Add the pauses that the run recorded.

    Raises: EnvironmentFault.
    """
    path = run.path / store.DEEDS if run is not None else None
    if path is None or not path.is_file():
        return
    try:
        deeds = deeds_of(path.read_bytes().splitlines())
    except OSError as error:
        raise EnvironmentFault(f"{path} cannot be read: {error.strerror}.", "Check its permissions.") from error
    last = max((event.t for event in found.events), default=0)
    found.paused += pauses(deeds, found.base, last)


def need_votes(found: Recording) -> None:
    """Make sure that there are vote logs.

    Raises: Inconclusive.
    """
    if not found.events:
        raise Inconclusive(
            "There are no vote logs.",
            "Name a recorded run (--run latest) or log files (--votes), or start a cluster with `votesync up`.",
        )


def _logs(place: Path) -> tuple[Path, ...]:
    return tuple(sorted(place.glob("*.log"))) if place.is_dir() else (place,)


def _of_project(common: Common, *, needed: bool) -> tuple[Path, Path]:
    """The file, or its furthest copy, and the directory of the histories."""
    file = compose_file(common)
    if not file.exists() and not needed:
        shared = file.parent / "shared_data"
        return shared / OUTPUT, shared / project_files.HISTORY
    project = read_project(common)
    for problem in bring_files(common, project):
        say(problem)
    return project.output, project.shared_dir / project_files.HISTORY


def _lines(path: Path) -> Iterator[bytes]:
    with path.open("rb") as stream:
        yield from stream


def _from_engine(common: Common) -> Iterable[Iterable[str | bytes]]:
    """The logs of the running nodes; none if the cluster is gone."""
    try:
        project = read_project(common)
        with open_engine(common, project) as engine:
            if project.links is not None:
                return [[line.line for line in engine.logs(project, project.vote_loggers, follow=False, since=None)]]
            nodes = [found.service for found in engine.observe(project) if found.role == "node"]
            return [list(whole_log(engine, project, node)) for node in nodes]
    except VotesyncError as error:
        say(f"No vote logs: {error.message}")
        return []
