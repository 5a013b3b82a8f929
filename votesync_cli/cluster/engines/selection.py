"""Selects the engine for a project: the requested one, the one it exists on, the last one used, or the first available.

The choice is recorded in a marker file under `.votesync/`, so that later commands use the same engine. To add an engine, add it
to `ENGINES`.
"""

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from node_runtime import platform
from votesync_cli.cluster.engines.docker.podman import advise_on_podman
from votesync_cli.cluster.project.project_files import (
    hold_lock,
    make_directory,
    read_engine_record,
    translate_os_errors,
    write_file,
)
from votesync_cli.errors import EnvironmentFault, UsageError, VotesyncError
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress, print_warning, report_activity
from votesync_cli.support.debug_log import suppress_and_log
lazy from votesync_cli.cluster.engines.base import Engine
lazy from votesync_cli.cluster.engines.docker.engine import DockerEngine
lazy from votesync_cli.cluster.engines.local.engine import LocalEngine
lazy from votesync_cli.cluster.engines.swarm.engine import SwarmEngine
lazy from votesync_cli.cluster.engines.swarm.manager import SwarmManager
lazy from votesync_cli.cluster.engines.swarm.supervisors import suggest_other_manager
lazy from votesync_cli.cluster.project.services import ComposeProject

_MAX_NAME_LENGTH = 255 - len("last-engine-")  # characters of a project's name that fit into the name of a file
DOCKER_CONNECT_TIMEOUT = 2.0  # seconds


def connect_docker() -> DockerEngine:
    """Connect to the Docker engine."""
    return DockerEngine.connect(DOCKER_CONNECT_TIMEOUT)


def _connect_local() -> Engine:
    if not platform.IS_POSIX:
        raise EnvironmentFault("The local engine needs Linux, macOS or WSL.", "Start Docker Desktop, and use --engine docker.")
    return LocalEngine()


def _connect_swarm() -> SwarmEngine:
    return SwarmEngine(SwarmManager.connect())


ENGINES: Mapping[str, Callable[[], Engine]] = {"docker": connect_docker, "local": _connect_local, "swarm": _connect_swarm}
REMOTE_ENGINES = frozenset({"swarm"})  # those that have `hosts`, for callers that have only a name and must not connect

AUTOMATIC = ("docker", "local") if platform.IS_POSIX else ("docker",)  # what `auto` tries, in this order


def connect_engine(name: str) -> Engine:
    """Connect to the engine of this name.

    Raises: UsageError if the name is unknown, EnvironmentFault if it does not answer.
    """
    if name not in ENGINES:
        raise UsageError(f"Unknown engine {name!r}.", f"Choose auto, {' or '.join(ENGINES)}.")
    platform.raise_open_file_limit()  # a large cluster has many ports and logs; local services inherit the limit
    return ENGINES[name]()


def select(name: str, project: ComposeProject) -> Engine:
    """Connect to the engine for a project. If `auto` has to choose an engine other than the last one, print why.

    Raises: UsageError, EnvironmentFault.
    """
    chosen = find_engine(project) if name == "auto" else name
    try:
        return connect_engine(chosen) if chosen else _select_automatically(project)
    except EnvironmentFault as error:
        if chosen == "swarm":  # without Docker, the project would be another cluster
            error.hint = suggest_other_manager(project, error)
        raise


def find_engine(project: ComposeProject) -> str | None:
    """Return the recorded engine. Record the swarm first if it has the cluster of a directory that is a restored backup."""
    has_run = (
        recorded_engine(project)
        or project.paths.locate_last_engine_record(project.name).exists()
        or project.paths.list_journal_owners()
    )
    if not has_run and project.nodes and project.has_copies and project.is_secured:
        with suppress_and_log(VotesyncError), contextlib.closing(_connect_swarm()) as swarm:  # there may be no swarm
            if swarm.has_cluster(project):
                record_engine(project, swarm.name)
    return recorded_engine(project)


def _select_automatically(project: ComposeProject) -> Engine:
    """Connect to the engine that has services of the project, or else to the first one that is available."""
    last = find_last_engine(project)
    candidates = dict.fromkeys(filter(None, (last, *AUTOMATIC)))
    available: list[Engine] = []
    reason = ""
    for candidate in candidates:
        try:
            engine = connect_engine(candidate)
        except VotesyncError as error:
            failure = error
            if not available:
                reason = f", since {candidate} is not available: {error.message}"
                if candidate == "docker" and (podman := advise_on_podman()):
                    reason += f" {podman} Then add --engine docker."
            continue
        if _has_services(engine, project):  # the marker file is gone (`git clean`), but the services still exist
            if available:
                reason = f", where {project.name} exists."
            available.insert(0, engine)
            break
        available.append(engine)
    if not available:
        raise failure
    selected, *unused = available
    for engine in unused:
        engine.close()
    if selected.name != last and reason:
        print_progress(f"Using the {selected.name} engine{reason}")
    elif selected.name != last:
        report_activity("", f"Using the {selected.name} engine.")  # on a terminal, the summary names the engine
    if selected.name != last and last in REMOTE_ENGINES:
        print_warning(
            f"This project has run on a swarm, but the {selected.name} engine has all nodes on this machine. For the swarm,"
            f" set DOCKER_HOST to one of its managers, and run {format_command('up --engine swarm')}."
        )
    return selected


def _has_services(engine: Engine, project: ComposeProject) -> bool:
    with suppress_and_log(VotesyncError):  # the error comes up again if this engine is used
        return bool(engine.observe(project))
    return False


@contextlib.contextmanager
def project_lock(project: ComposeProject, wait: float = 0.0) -> Iterator[None]:
    """Hold the project's lock. It keeps out every other `up` and `down`, since they would undo each other's changes.

    Raises: EnvironmentFault if the lock is still held after `wait` seconds, or the project's name is too long for a file name.
    """
    if len(project.name) > _MAX_NAME_LENGTH:
        raise EnvironmentFault(
            f"The project's name has {len(project.name)} characters, but at most {_MAX_NAME_LENGTH} are possible.",
            "Choose a shorter one with -p NAME or COMPOSE_PROJECT_NAME, or rename the directory.",
        )
    lock = project.paths.locate_lock(project.name)
    with contextlib.ExitStack() as stack:
        if not project.state_dir.exists():
            make_directory(project.state_dir)
            stack.callback(_remove_if_empty, project.state_dir)
        stack.callback(platform.remove_lock_file, lock, is_held=False)
        stack.enter_context(hold_lock(lock, wait, f"Another votesync is starting or removing project {project.name}"))
        stack.callback(platform.remove_lock_file, lock, is_held=True)
        yield


def _remove_if_empty(directory: Path) -> None:
    with suppress_and_log(OSError):  # it is no longer empty
        directory.rmdir()


def recorded_engine(project: ComposeProject) -> str | None:
    """Return the engine that `up` recorded for the project, or None."""
    return _read_engine_name(project.paths.locate_engine_record(project.name))


def find_last_engine(project: ComposeProject) -> str | None:
    """Return the engine on which the project runs or has run last, also before it was copied or backed up; or None."""
    paths = project.paths
    if own := recorded_engine(project) or _read_engine_name(paths.locate_last_engine_record(project.name)):
        return own
    if not project.nodes or project.node_kind.is_hand_written:  # the other records may be those of another compose file
        return None
    with suppress_and_log(OSError):  # `down` has just renamed a record
        if records := paths.list_engine_records():  # in a directory with another name, the project has another name too
            return _read_engine_name(max(records, key=os.path.getmtime))
    # A swarm's backup may have nothing but the compose file and the keys.
    is_from_swarm = project.has_copies and os.path.isdir(paths.operator_keys) and not paths.list_journal_owners()
    return "swarm" if is_from_swarm else None


def record_last_engine(project: ComposeProject, name: str) -> None:
    """Record the engine that the next `up` prefers, for a project without services.

    Raises: EnvironmentFault.
    """
    write_file(project.paths.locate_last_engine_record(project.name), name + "\n")


def other_projects(project: ComposeProject) -> list[str]:
    """Return the other projects that run from this directory. After a rename of the directory, the old name is among them.

    A copied directory has the marker files too, but no services, so the engine is asked.
    """
    names = project.paths.list_recorded_projects()
    return sorted(name for name in names if name != project.name and _may_have_services(replace(project, name=name)))


def _may_have_services(project: ComposeProject) -> bool:
    """Return whether a recorded project has services. Assume that it does if its engine cannot tell."""
    engine_name = recorded_engine(project)
    if engine_name is None:
        return False
    return engine_name in REMOTE_ENGINES or exists_on_engine(engine_name, project) is not False


def exists_on_engine(name: str, project: ComposeProject) -> bool | None:
    """Return whether the project has services on the engine of this name, or None if that does not answer."""
    with suppress_and_log(VotesyncError), contextlib.closing(connect_engine(name)) as engine:
        return bool(engine.observe(project))
    return None


def record_engine(project: ComposeProject, name: str | None) -> None:
    """Record the engine that the project runs on. None clears the record, but the next `up` still prefers that engine.

    Raises: EnvironmentFault.
    """
    if recorded_engine(project) == name:
        return  # a full disk does not stop an `up` that has nothing to do
    record = project.paths.locate_engine_record(project.name)
    if name is not None:
        write_file(record, name + "\n")
        return
    with translate_os_errors(record):
        record.replace(project.paths.locate_last_engine_record(project.name))


def undo_engine_record(project: ComposeProject) -> None:
    """Clear the record after a start that was rolled back. If the project has come from a swarm, that stays its last engine.

    Raises: EnvironmentFault.
    """
    last = _read_engine_name(project.paths.locate_last_engine_record(project.name))
    if last not in REMOTE_ENGINES:
        record_engine(project, None)
        return
    record = project.paths.locate_engine_record(project.name)
    with translate_os_errors(record):
        record.unlink(missing_ok=True)


def _read_engine_name(path: Path) -> str | None:
    name = read_engine_record(path)
    return name if name in ENGINES else None
