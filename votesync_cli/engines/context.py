"""The starting point of every verb: its project, and the engine that runs it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from node_runtime import platform
from votesync_cli.common import Common
from votesync_cli.engines import choice
from votesync_cli.engines.base import Engine, Observed, no_such_service
from votesync_cli.errors import CommandFailed, UsageError, VotesyncError
from votesync_cli.progress import say
from votesync_cli.project import compose_file as files
from votesync_cli.project.services import ComposeProject, Service
from votesync_cli.project.sources import ComposeSources, find


def compose_sources(common: Common) -> ComposeSources:
    """The compose files, and the variables for them.

    Raises: UsageError, EnvironmentFault.
    """
    return find(common.file, os.environ)


def compose_file(common: Common) -> Path:
    """The path of the compose file that votesync writes, whether it exists or not.

    Raises: UsageError, EnvironmentFault.
    """
    return compose_sources(common).main


def name_of(common: Common) -> str:
    """The project's name.

    Raises: UsageError.
    """
    return files.name_in(compose_sources(common), common.project)


def read_project(common: Common) -> ComposeProject:
    """Read the compose files.

    Raises: UsageError, ComposeFileError, EnvironmentFault.
    """
    return files.load(compose_sources(common), common.project)


def read_or_bare(common: Common) -> ComposeProject:
    """The project, without services if the file is missing or invalid, because `down` must still find what is running."""
    try:
        return read_project(common)
    except UsageError as error:
        file = compose_file(common)
        if file.exists():
            say(f"{error.message} Continuing without the file.")
        return ComposeProject(name=name_of(common), directory=file.parent, file=file, services=())


def flags_of(project: ComposeProject) -> str:
    """The options that the suggested commands need to find this project from this shell."""
    here = find(None, os.environ)
    file = "" if project.files == here.files else f" --file {platform.quoted(os.path.relpath(project.file))}"
    named = "" if project.name == files.name_in(find(project.file, os.environ) if file else here) else f" -p {project.name}"
    return named + file


@contextlib.contextmanager
def open_engine(common: Common, project: ComposeProject) -> Iterator[Engine]:
    """The engine that runs this project; it is closed at the end.

    Raises: EnvironmentFault.
    """
    if common.project is None and choice.noted_engine(project) is None and (others := choice.others(project)):
        say(f"Project {project.name} has no cluster, but {others[0]} has one in this directory: add -p {others[0]}.")
    with contextlib.closing(choice.select(common.engine or "auto", project)) as engine:
        yield engine


@contextlib.contextmanager
def open_project(common: Common) -> Iterator[tuple[Engine, ComposeProject]]:
    """The project and the engine that it runs on.

    Raises: UsageError, ComposeFileError, EnvironmentFault.
    """
    project = read_project(common)
    with open_engine(common, project) as engine:
        yield engine, project


def is_elsewhere(common: Common, project: ComposeProject) -> bool:
    """Whether the services may keep their files on other machines."""
    return (common.engine or choice.noted_engine(project)) in choice.ELSEWHERE


def running_nodes(engine: Engine, project: ComposeProject) -> list[Service]:
    """The nodes that are running.

    Raises: CommandFailed where none is.
    """
    running = {service.service for service in engine.observe(project) if service.state == "running"}
    nodes = [node for node in project.nodes if node.name in running]
    if not nodes:
        raise CommandFailed(
            f"Project {project.name} has no running nodes on the {engine.name} engine.", "Start them with `votesync up`."
        )
    return nodes


def existing(engine: Engine, project: ComposeProject, name: str) -> Observed:
    """A service as the engine finds it.

    Raises: CommandFailed where it does not exist.
    """
    for observed in engine.observe(project):
        if observed.service == name:
            return observed
    raise no_such_service(project, name)


def whole_log(engine: Engine, project: ComposeProject, name: str) -> Iterator[bytes]:
    """All lines that a service wrote; on Docker many times as fast as `Engine.logs`, which adds when each was written."""
    return joined(engine.raw_log(project, name))


def joined(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """The lines in a text that comes in pieces of any size."""
    rest = b""
    for piece in pieces:
        *lines, rest = (rest + piece).split(b"\n")
        yield from lines
    if rest:
        yield rest


def last_lines(engine: Engine, project: ComposeProject, name: str, count: int = 10) -> list[str]:
    """The last lines that a service wrote; none if the engine cannot tell."""
    try:
        return list(engine.last_lines(project, name, count))
    except VotesyncError:
        return []
