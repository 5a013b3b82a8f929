"""Finds the services of a project whose compose file is missing or unusable."""

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from node_runtime.protocol.layout import SHARED_DIR_NAME
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import list_other_containers
from votesync_cli.cluster.engines.base import Creation, ServiceState
from votesync_cli.cluster.project.compose_reading import find_current_compose
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.advice import ProjectFlags, format_compose_command, quote_word
from votesync_cli.support.debug_log import log_suppressed_error


@dataclass(frozen=True, slots=True)
class ExistingServices:
    """The services that are known to be the cluster's, and what each was created with, as far as the engine can tell.

    `other_containers` run under the project's name too, and only its file could say what they are.
    """

    services: Sequence[ServiceState] = ()
    creations: Mapping[str, Creation] = field(default_factory=dict)
    other_containers: Sequence[str] = ()


def find_existing_services(project: ComposeProject, requested_engine: str | None) -> ExistingServices:
    """Ask the engines that may have the project. None is asked if nothing shows that a cluster has run in its directory.

    Raises: VotesyncError.
    """
    recorded = selection.recorded_engine(project)
    if not (recorded or project.paths.data.exists() or (project.directory / SHARED_DIR_NAME).exists()):
        return ExistingServices()
    chosen = recorded or (requested_engine if requested_engine in selection.ENGINES else None)
    others: list[str] = []
    for name in [chosen] if chosen else selection.AUTOMATIC:
        try:
            engine = selection.connect_engine(name)
        except EnvironmentFault:  # a command that needs this engine reports it
            log_suppressed_error()
            continue
        with contextlib.closing(engine):
            others += list_other_containers(engine, project)
            if services := engine.observe(project):
                creations = {}
                if engine.processes:
                    creations = {each.service: engine.processes.read_creation(project, each.service) for each in services}
                return ExistingServices(services, {name: each for name, each in creations.items() if each}, others)
    return ExistingServices(other_containers=others)


def describe_other_containers(project: str, names: Sequence[str]) -> str:
    """Return what runs of a project without a usable file and is not known to be the cluster's, and what removes it."""
    if find_current_compose():  # with `-p` and without `-f`, it needs no file
        command = format_compose_command("down", ProjectFlags(project))
    else:
        command = f"`docker rm -f {' '.join(map(quote_word, names))}`"
    return f"Still running, and not known as node or client: {', '.join(names)}. To remove these containers, run {command}."
