"""The starting point of every command: its project, and the engine that runs it."""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import inspect_hosts, restore_records
from votesync_cli.cluster.engines.base import Engine, ServiceState, advise_on_idle_nodes, no_such_service_error
from votesync_cli.cluster.engines.existing import describe_other_containers, find_existing_services
from votesync_cli.cluster.engines.journal_facts import find_journal_place, read_directory_facts
from votesync_cli.cluster.engines.log_files import lines_from_chunks
from votesync_cli.cluster.engines.other_cluster import check_assumed_roles
from votesync_cli.cluster.project.compose import file as files
from votesync_cli.cluster.project.compose.missing_nodes import NoNodeService
from votesync_cli.cluster.project.compose.sources import DEFAULT_FILE, ComposeSources, find_sources
from votesync_cli.cluster.project.compose_reading import find_current_compose
from votesync_cli.cluster.project.journal_place import Place, locate_journals
from votesync_cli.cluster.project.loading import load_project
from votesync_cli.cluster.project.node_source import require_supported_source
from votesync_cli.cluster.project.ownership import require_own_state
from votesync_cli.cluster.project.project_files import protect_state_dir
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import BASE_IMAGE_VARIABLE, DEFAULT_BASE_IMAGE
from votesync_cli.errors import CheckFailed, CommandFailed, EnvironmentFault, UsageError, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.output.advice import ProjectFlags, format_command
from votesync_cli.output.escapes import escape_codes
from votesync_cli.output.progress import print_note, print_progress, print_warning
from votesync_cli.result import plural
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log


def compose_sources(global_options: GlobalOptions) -> ComposeSources:
    """Return the compose files, and the variables for them.

    Raises: UsageError, EnvironmentFault.
    """
    return find_sources(global_options.file, os.environ)


def compose_file_path(global_options: GlobalOptions) -> Path:
    """Return the path of the compose file that votesync writes, whether it exists or not.

    Raises: UsageError, EnvironmentFault.
    """
    return compose_sources(global_options).main


def in_current_directory(global_options: GlobalOptions) -> GlobalOptions:
    """Return options that do not select a project in a directory above, for commands that describe a cluster of their own.

    Raises: UsageError, EnvironmentFault.
    """
    sources = compose_sources(global_options)
    if not sources.is_in_parent:
        return global_options
    print_note(f"This is about a project in the current directory, not the one in {sources.directory}.")
    return replace(global_options, file=Path(DEFAULT_FILE))


def warn_of_project_above(global_options: GlobalOptions) -> None:
    """Say so on stderr if the project is in a directory above the current one. Every command that changes a project calls this.

    Raises: UsageError, EnvironmentFault.
    """
    sources = compose_sources(global_options)
    if sources.is_in_parent:
        print_note(f"Using the project in {sources.directory}, above this directory.")


def find_base_image(global_options: GlobalOptions) -> str:
    """Return the image that VOTESYNC_BASE_IMAGE names, in the environment or in `.env`, or else the default one."""
    try:
        environment = compose_sources(global_options).environment
    except VotesyncError:  # reported by whatever reads the project
        log_suppressed_error()
        environment = os.environ
    return environment.get(BASE_IMAGE_VARIABLE) or DEFAULT_BASE_IMAGE


def resolve_project_name(global_options: GlobalOptions) -> str:
    """Return the project's name.

    Raises: UsageError.
    """
    return files.read_project_name(compose_sources(global_options), global_options.project)


def read_project(global_options: GlobalOptions) -> ComposeProject:
    """Read the compose files.

    Raises: UsageError, ComposeFileError, EnvironmentFault.
    """
    sources = compose_sources(global_options)
    try:
        return load_selected_project(sources, global_options.project)
    except UsageError as error:
        if not os.path.lexists(sources.main):
            error.hint = _advise_without_file(global_options) or error.hint
        raise


def load_selected_project(
    sources: ComposeSources,
    name: str | None = None,
    text: str | None = None,
    *,
    starts_over: bool = False,
    for_removal: bool = False,
) -> ComposeProject:
    """Read the project that a command is about: load its files, and then check the roles that had to be assumed.

    Raises: as `load_project` and `check_assumed_roles`.
    """
    project = load_project(sources, name, text, starts_over=starts_over)
    if not project.has_assumed_roles:
        return project
    if project.needs_other_job and not _can_compose_start(project):  # then votesync has to run the job, as a client
        project = load_project(replace(sources, is_composed=False), name, text, starts_over=starts_over)
    return check_assumed_roles(project, for_removal=for_removal)


def _can_compose_start(project: ComposeProject) -> bool:
    """Return whether Compose 2 exists, and its containers would work on this engine. If none answers, assume that they do."""
    if not find_current_compose():
        return False
    with suppress_and_log(EnvironmentFault), contextlib.closing(selection.connect_docker()) as docker:
        return not docker.needs_own_containers(project)
    return True


def _advise_without_file(global_options: GlobalOptions) -> str:
    """Return what exists of a project whose compose file is missing, and how to go on. Empty if nothing does."""
    project = make_empty_project(global_options)
    try:
        existing = find_existing_services(project, global_options.engine)
    except VotesyncError as error:
        return f"Put it back, or name it with --file. Whether its cluster still exists is unknown: {error.message}"
    if existing.services:
        return (
            f"Its cluster still exists, with {plural(len(existing.services), 'service')}: put the file back, or name it with"
            f" --file. If it was generated, {format_command('up')} writes it again with the settings of these services."
        )
    if existing.other_containers:
        return f"Put it back, or name it with --file. {describe_other_containers(project.name, existing.other_containers)}"
    return ""


def make_empty_project(global_options: GlobalOptions) -> ComposeProject:
    """Return the project without reading its services. That is enough to find its runs, and to ask an engine for it."""
    sources = compose_sources(global_options)
    name = resolve_project_name(global_options)
    return ComposeProject(name, sources.directory, sources.main, services=(), overrides=sources.files[1:])


def read_project_or_empty(global_options: GlobalOptions, *, for_removal: bool = False) -> ComposeProject:
    """Read the project. If the file is missing or invalid, return one without services, so that `down` still works."""
    try:
        return load_selected_project(compose_sources(global_options), global_options.project, for_removal=for_removal)
    except UsageError as error:
        project = make_empty_project(global_options)
        if isinstance(error, NoNodeService):
            print_note(f"{error.message} {error.hint}")
            return replace(project, other_services=error.other_services, inactive_services=error.inactive_services)
        if project.file.exists():
            print_progress(f"{error.message} Continuing without the file.")
        return project


@contextlib.contextmanager
def open_engine(
    global_options: GlobalOptions, project: ComposeProject, *, only_reads: bool = False, recovers: bool = False
) -> Iterator[Engine]:
    """Connect to the engine that runs this project, and close it when the block ends.

    Raises: CheckFailed if its `.votesync` is another project's, or is only partly restored, or if the engine's cluster is
    another directory's, unless the command `only_reads`, or `recovers` in the place of a replaceable cluster; EnvironmentFault.
    """
    require_own_state(project)
    protect_state_dir(project.state_dir)
    if os.path.exists(project.paths.restore):
        raise CheckFailed(
            "This project is only partly restored.", "Run the same `restore` command again here, with its options."
        )
    if (
        global_options.project is None
        and selection.recorded_engine(project) is None
        and (others := selection.other_projects(project))
    ):
        advice = f"in this directory: add -p {others[0]}"
        if selection.recorded_engine(replace(project, name=others[0])) == "swarm":  # a copy has that record too
            advice = f"on a swarm, which may be another directory's. See {format_command('ps', ProjectFlags(others[0]))}"
        print_progress(f"Project {project.name} has no cluster, but {others[0]} has one {advice}.")
    with contextlib.closing(selection.select(global_options.engine or "auto", project)) as engine:
        # The engines of this machine know from which directory each service was started, and see no others.
        swarm = inspect_hosts(engine, project)
        place = locate_journals(read_directory_facts(project), swarm) if swarm else Place.HERE
        if swarm and swarm.other_directory:
            _mention_other_directory(project, place, swarm.other_directory, is_later=swarm.is_later)
        if place.is_foreign:
            problem = f"The swarm has another cluster named {project.name} than the one whose messages are in this directory."
            if only_reads:
                print_warning(f"{problem} This is about the swarm's cluster.")
            elif recovers and place is Place.REPLACEABLE:
                print_warning(f"{problem} A recovery replaces that cluster, whose data stays in its old volumes.")
            else:
                raise CheckFailed(problem, _advise_on_foreign_cluster(global_options, project))
        yield engine


def _mention_other_directory(project: ComposeProject, place: Place, path: Path, *, is_later: bool) -> None:
    """Say which directory has started or erased the cluster. An erasing one that is gone may be this one, which was moved."""
    directory = escape_codes(str(path))
    if place is Place.HOSTS:
        advice = " It was restored or recovered, so run your commands there." if is_later else ""
        print_note(f"This is the swarm's cluster {project.name}, which was started from {directory}.{advice}")
    elif place is Place.HERE and find_journal_place(project) is Place.HOSTS and os.path.exists(path):
        print_warning(
            f"The swarm's last cluster named {project.name} was erased from {directory}, where `down -v` has saved its file."
            " If that was this directory's cluster, continue there: the copy here may lack acknowledged messages."
        )


def _advise_on_foreign_cluster(global_options: GlobalOptions, project: ComposeProject) -> str:
    way = "leave out -p, or give it another name" if global_options.project else "choose another name with -p NAME"
    if global_options.project is None and os.environ.get("COMPOSE_PROJECT_NAME"):
        way = "unset COMPOSE_PROJECT_NAME in your shell"
    elif (last := selection.find_last_engine(project)) in selection.AUTOMATIC:
        way = f"use --engine {last}, or {way}"
    return f"To operate the swarm's cluster, go to its directory. For the cluster of this directory, {way}."


@contextlib.contextmanager
def open_project(global_options: GlobalOptions, *, only_reads: bool = False) -> Iterator[tuple[Engine, ComposeProject]]:
    """Read the project and connect to its engine. Yield both.

    Raises: UsageError, ComposeFileError, EnvironmentFault.
    """
    project = read_project(global_options)
    if not only_reads:
        require_supported_source(project.source_dir)
    with open_engine(global_options, project, only_reads=only_reads) as engine:
        try:
            if not project.paths.members.exists() and restore_records(engine, project):
                project = read_project(global_options)
        except VotesyncError as error:  # commands that create nodes refuse, but the others can go on
            print_note(f"{error.message} {error.hint}")
        yield engine, project


def is_remote(global_options: GlobalOptions, project: ComposeProject) -> bool:
    """Return whether the services may keep their files on other machines."""
    return (global_options.engine or selection.find_engine(project)) in selection.REMOTE_ENGINES


def running_nodes(engine: Engine, project: ComposeProject) -> list[Service]:
    """Return the nodes that are running.

    Raises: CommandFailed if none is.
    """
    observed = {service.service: service.state for service in engine.observe(project)}
    states = {node.id: observed.get(node.name, "absent") for node in project.nodes}
    nodes = [node for node in project.nodes if states[node.id] == "running"]
    if not nodes:
        raise CommandFailed(
            f"Project {project.name} has no running nodes on the {engine.name} engine.",
            advise_on_idle_nodes(states) or f"See {format_command('status')}.",
        )
    return nodes


def observe_service(engine: Engine, project: ComposeProject, name: str) -> ServiceState:
    """Return the current state of a service.

    Raises: CommandFailed if it does not exist.
    """
    for observed in engine.observe(project):
        if observed.service == name:
            return observed
    raise no_such_service_error(project, name)


def read_log_lines(engine: Engine, project: ComposeProject, name: str) -> Iterator[bytes]:
    """Yield all lines of a service's log. On Docker this is many times faster than `Engine.logs`, which adds timestamps."""
    return lines_from_chunks(engine.raw_log(project, name))


def last_lines(engine: Engine, project: ComposeProject, name: str, count: int = 10) -> list[str]:
    """Return the last lines that a service wrote, or none if the engine cannot tell."""
    with suppress_and_log(VotesyncError):
        return list(engine.last_lines(project, name, count))
    return []
