"""The starting point of every command: its project, and the engine that runs it."""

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
    """Return the compose files, and the variables for them.

    Raises: UsageError, EnvironmentFault.
    """
    return find(common.file, os.environ)


def compose_file(common: Common) -> Path:
    """Return the path of the compose file that votesync writes, whether it exists or not.

    Raises: UsageError, EnvironmentFault.
    """
    return compose_sources(common).main


def name_of(common: Common) -> str:
    """Return the project's name.

    Raises: UsageError.
    """
    return files.name_in(compose_sources(common), common.project)


def read_project(common: Common) -> ComposeProject:
    """Read the compose files.

    Raises: UsageError, ComposeFileError, EnvironmentFault.
    """
    return files.load(compose_sources(common), common.project)


def read_or_bare(common: Common) -> ComposeProject:
    """Read the project. If the file is missing or invalid, return one without services, so that `down` still works."""
    try:
        return read_project(common)
    except UsageError as error:
        file = compose_file(common)
        if file.exists():
            say(f"{error.message} Continuing without the file.")
        return ComposeProject(name=name_of(common), directory=file.parent, file=file, services=())


def flags_of(project: ComposeProject) -> str:
    """Return the options that the suggested commands need to find this project from this shell."""
    sources = find(None, os.environ)
    file_flag = ""
    if project.files != sources.files:
        file_flag = f" --file {platform.quoted(os.path.relpath(project.file))}"
        sources = find(project.file, os.environ)
    name_flag = ""
    if project.name != files.name_in(sources):
        name_flag = f" -p {project.name}"
    return name_flag + file_flag


@contextlib.contextmanager
def open_engine(common: Common, project: ComposeProject) -> Iterator[Engine]:
    """Connect to the engine that runs this project, and close it when the block ends.

    Raises: EnvironmentFault.
    """
    if common.project is None and choice.noted_engine(project) is None and (others := choice.others(project)):
        say(f"Project {project.name} has no cluster, but {others[0]} has one in this directory: add -p {others[0]}.")
    with contextlib.closing(choice.select(common.engine or "auto", project)) as engine:
        yield engine


@contextlib.contextmanager
def open_project(common: Common) -> Iterator[tuple[Engine, ComposeProject]]:
    """Read the project and connect to its engine. Yield both.

    Raises: UsageError, ComposeFileError, EnvironmentFault.
    """
    project = read_project(common)
    with open_engine(common, project) as engine:
        yield engine, project


def is_elsewhere(common: Common, project: ComposeProject) -> bool:
    """Return whether the services may keep their files on other machines."""
    return (common.engine or choice.noted_engine(project)) in choice.ELSEWHERE


def running_nodes(engine: Engine, project: ComposeProject) -> list[Service]:
    """Return the nodes that are running.

    Raises: CommandFailed if none is.
    """
    running = {service.service for service in engine.observe(project) if service.state == "running"}
    nodes = [node for node in project.nodes if node.name in running]
    if not nodes:
        raise CommandFailed(
            f"Project {project.name} has no running nodes on the {engine.name} engine.", "Start them with `votesync up`."
        )
    return nodes


def existing(engine: Engine, project: ComposeProject, name: str) -> Observed:
    """Return the current state of a service.

    Raises: CommandFailed if it does not exist.
    """
    for observed in engine.observe(project):
        if observed.service == name:
            return observed
    raise no_such_service(project, name)


def whole_log(engine: Engine, project: ComposeProject, name: str) -> Iterator[bytes]:
    """Yield all lines of a service's log. On Docker this is many times faster than `Engine.logs`, which adds timestamps."""
    return joined(engine.raw_log(project, name))


def joined(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Split a stream of chunks of any size into lines."""
    rest = b""
    for chunk in chunks:
        *lines, rest = (rest + chunk).split(b"\n")
        yield from lines
    if rest:
        yield rest


def last_lines(engine: Engine, project: ComposeProject, name: str, count: int = 10) -> list[str]:
    """Return the last lines that a service wrote, or none if the engine cannot tell."""
    try:
        return list(engine.last_lines(project, name, count))
    except VotesyncError:
        return []
