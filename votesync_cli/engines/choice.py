"""Chooses the engine for a project: the requested one, the one where it exists, the last one, or the first available one.

The choice is noted under `.votesync/`, so that later commands look in the same place. A new engine is a new line in `ENGINES`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from node_runtime import platform
from votesync_cli.errors import EnvironmentFault, UsageError, VotesyncError, importing
from votesync_cli.progress import say
from votesync_cli.project.project_files import locked, make_directory, using, write_file

if TYPE_CHECKING:
    from votesync_cli.engines.base import Engine
    from votesync_cli.engines.docker.engine import DockerEngine
    from votesync_cli.project.services import ComposeProject

_LONGEST_NAME = 255 - len("last-engine-")  # characters of a project's name that fit into the name of a file
DOCKER_ANSWERS_WITHIN = 2.0  # seconds


def connect_docker() -> DockerEngine:
    """The Docker engine. It is imported only now, so that verbs without it do not wait for the SDK."""
    with importing():
        from votesync_cli.engines.docker.engine import DockerEngine

    return DockerEngine.connect(DOCKER_ANSWERS_WITHIN)


def _local() -> Engine:
    if not platform.IS_POSIX:
        raise EnvironmentFault("The local engine needs Linux, macOS or WSL.", "Start Docker Desktop, and use --engine docker.")
    from votesync_cli.engines.local.engine import LocalEngine

    return LocalEngine()


def _swarm() -> Engine:
    with importing():
        from votesync_cli.engines.swarm.engine import SwarmEngine
        from votesync_cli.engines.swarm.manager import Manager

    return SwarmEngine(Manager.connect())


ENGINES: Mapping[str, Callable[[], Engine]] = {"docker": connect_docker, "local": _local, "swarm": _swarm}

AUTOMATIC = ("docker", "local") if platform.IS_POSIX else ("docker",)  # what `auto` tries, in this order
ELSEWHERE = frozenset({"swarm"})  # engines whose services may keep their files on other machines
ON_LOOPBACK = frozenset({"local"})  # engines whose services no other machine can reach, whatever the compose file says


def connect_engine(name: str) -> Engine:
    """Connect to the engine of this name.

    Raises: UsageError where there is none, EnvironmentFault where it does not answer.
    """
    if name not in ENGINES:
        raise UsageError(f"Unknown engine {name!r}.", f"Choose auto, {' or '.join(ENGINES)}.")
    return ENGINES[name]()


def select(name: str, project: ComposeProject) -> Engine:
    """The engine to use; says why, where neither the user nor the project's past decided.

    Raises: UsageError, EnvironmentFault.
    """
    if name != "auto":
        return connect_engine(name)
    if (in_use := noted_engine(project)) is not None:
        return connect_engine(in_use)
    last, reason, available = _read(_last_note(project)), "", list["Engine"]()
    for candidate in dict.fromkeys(filter(None, (last, *AUTOMATIC))):
        try:
            engine = connect_engine(candidate)
        except VotesyncError as error:
            failure = error
            reason = reason if available else f", since {candidate} is not available: {error.message}"
            continue
        if _has_services(engine, project):  # the note is gone (`git clean`), but not what runs
            reason = f", where {project.name} exists." if available else reason
            available.insert(0, engine)
            break
        available.append(engine)
    if not available:
        raise failure
    for engine in available[1:]:
        engine.close()
    if available[0].name != last:
        say(f"Using the {available[0].name} engine{reason or '.'}")
    return available[0]


def _has_services(engine: Engine, project: ComposeProject) -> bool:
    with contextlib.suppress(VotesyncError):  # whoever uses this engine will be told
        return bool(engine.observe(project))
    return False


@contextlib.contextmanager
def alone(project: ComposeProject, wait: float = 0.0) -> Iterator[None]:
    """Block every other `up` and `down` of this project, since they would undo each other's changes.

    Raises: EnvironmentFault where one is still at work after `wait` seconds, or the name is too long for its notes.
    """
    if len(project.name) > _LONGEST_NAME:
        raise EnvironmentFault(
            f"The project's name has {len(project.name)} characters, but at most {_LONGEST_NAME} are possible.",
            "Choose a shorter one with -p NAME or COMPOSE_PROJECT_NAME, or rename the directory.",
        )
    lock = project.state_dir / f"up-{project.name}"
    with contextlib.ExitStack() as after:
        if not project.state_dir.exists():
            make_directory(project.state_dir)
            after.callback(_remove_empty, project.state_dir)
        after.callback(platform.remove_lock_file, lock, is_held=False)
        after.enter_context(locked(lock, wait, f"Another votesync is starting or removing project {project.name}"))
        after.callback(platform.remove_lock_file, lock, is_held=True)
        yield


def _remove_empty(directory: Path) -> None:
    with contextlib.suppress(OSError):  # something is kept there by now
        directory.rmdir()


def noted_engine(project: ComposeProject) -> str | None:
    """The engine that the project is running on, as `up` noted it."""
    return _read(_note(project))


def others(project: ComposeProject) -> list[str]:
    """The other projects that are running from this directory; one of them, if the directory was renamed meanwhile.

    A copy of a directory has its notes, too, but nothing runs from there.
    """
    names = (note.name.removeprefix("engine-") for note in project.state_dir.glob("engine-*"))
    return sorted(name for name in names if name != project.name and _exists(replace(project, name=name)))


def _exists(project: ComposeProject) -> bool:
    """Whether a noted project has services; if its engine does not say so, it may."""
    noted = noted_engine(project)
    return noted is not None and (noted in ELSEWHERE or exists_on(noted, project) is not False)


def exists_on(name: str, project: ComposeProject) -> bool | None:
    """Whether the project has services on the engine of this name; None if that does not answer."""
    with contextlib.suppress(VotesyncError), contextlib.closing(connect_engine(name)) as engine:
        return bool(engine.observe(project))
    return None


def note_engine(project: ComposeProject, name: str | None) -> None:
    """Note the engine that the project is running on; None: on none any more, though the next `up` prefers the last one.

    Raises: EnvironmentFault.
    """
    if noted_engine(project) == name:
        return  # a full disk does not stop an `up` that has nothing to do
    if name is not None:
        write_file(_note(project), name + "\n")
        return
    with using(_note(project)):
        _note(project).replace(_last_note(project))


def _read(note: Path) -> str | None:
    with contextlib.suppress(OSError):
        text = note.read_text(encoding="utf-8").strip()
        return text if text in ENGINES else None
    return None


def _note(project: ComposeProject) -> Path:
    return project.state_dir / f"engine-{project.name}"


def _last_note(project: ComposeProject) -> Path:
    return project.state_dir / f"last-engine-{project.name}"
