"""Stops and removes the services of a project, and records its run."""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from votesync_cli.cluster.deploy.compose_choice import look_for_compose_early
from votesync_cli.cluster.deploy.stopping import report_services, stop_cluster
from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.any_engine import check_discard, discard_remote_data, list_other_containers, restore_records
from votesync_cli.cluster.engines.base import ACTIVE_STATES, Engine, ServiceState
from votesync_cli.cluster.engines.context import open_engine
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.project import journals, removal
from votesync_cli.cluster.project.key_directory import claim_keys, remove_keys
from votesync_cli.cluster.project.ownership import describe_other_cluster, require_own_data
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.state import Intent
from votesync_cli.errors import CheckFailed
from votesync_cli.evidence.reading.observing import record_facts
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.evidence.runs.activity import observe_activity
from votesync_cli.evidence.runs.file_copies import keep_during_stop, release_spare_copy
from votesync_cli.evidence.runs.lives import record_change
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.hard_links import separate_runs
from votesync_cli.operations.survey import can_read_journals, diagnose_project
from votesync_cli.output.advice import format_command_line
from votesync_cli.output.progress import print_progress, report_activity
lazy from votesync_cli.operations.unwritten import save_unwritten_messages

# Returns the context in which a project's running services are stopped, which protects its file.
StopGuard = Callable[[Engine, ComposeProject], contextlib.AbstractContextManager[None]]


@dataclass(frozen=True, slots=True)
class RemovalResult:
    """The removed services, the other resources removed with them, and the run that was recorded.

    `other_containers` still run, because only a compose file, which is missing or unusable, could say what they are.
    """

    services: Sequence[str]
    others: Sequence[str]
    run: store.Run | None
    other_containers: Sequence[str] = ()
    has_discarded_remote_journals: bool = False
    has_left_remote_data: bool = False  # in volumes that no service will use again


def _keep_file(_: Engine, project: ComposeProject) -> contextlib.AbstractContextManager[None]:
    return keep_during_stop(project)


def remove_project(
    global_options: GlobalOptions,
    project: ComposeProject,
    *,
    record: bool,
    volumes: bool = False,
    guard: StopGuard = _keep_file,
) -> RemovalResult:
    """Take the project's lock, connect to its engine, and remove its cluster.

    Raises: VotesyncError.
    """
    if conflict := describe_other_cluster(project):
        raise CheckFailed(*conflict)
    look_for_compose_early(project)
    lock = selection.project_lock(project, 10.0) if project.state_dir.is_dir() else contextlib.nullcontext()
    with lock, open_engine(global_options, project) as engine:
        if project.nodes and not volumes:
            restore_records(engine, project, takes_over=True)  # so that `up` can continue, even with new keys
        return remove_cluster(engine, project, record=record, volumes=volumes, guard=guard)


def remove_cluster(
    engine: Engine, project: ComposeProject, *, record: bool = True, volumes: bool = False, guard: StopGuard = _keep_file
) -> RemovalResult:
    """Remove all services; with `volumes` also their journals. The caller holds the project's lock.

    Raises: VotesyncError.
    """
    discards_hosts = False
    if volumes:
        require_own_data(project)
        check_discard(engine, project)
        if engine.hosts:
            discards_hosts = engine.hosts.has_remote_journals(project)
    services = sort_for_removal(engine.observe(project))
    record_facts(engine, project, services)
    activity = observe_activity(engine, project, services) if services else None
    has_nodes = any(service.role == "node" for service in services)
    report_services(services, "waiting", "pending")
    if any(service.live_state in ACTIVE_STATES for service in services) or (services and project.needed_services):
        ending = [each.service for each in services]
        with record_change(engine, project, services, ending, starts=False), guard(engine, project):
            stop_cluster(engine, project, services)
    run = None
    if record and has_nodes:
        report_activity("Recording the run")
        separate_runs(project)
        run = recorder.finish_run(engine, project, activity)
        report_activity("")
    left_on_hosts = discard_remote_data(engine, project) if volumes else ()
    for line in left_on_hosts:
        print_progress(line)
    change_in_parallel(
        services,
        lambda service: engine.remove(project, service.service),
        engine.parallel_limit,
        before=lambda service: report_services([service], "removing", "busy", f"Removing {service.service}"),
        after=lambda service: report_services([service], "removed", "done"),
    )
    others = list(engine.teardown(project))
    if volumes:
        _release_journals(engine, project)
        others += removal.remove_journals(project)
    selection.record_engine(project, None)
    if has_nodes:
        if engine.hosts:
            engine.hosts.release_remote_files(project, needs_copy=record)
        recorder.drop_run(project, engine.name)
        release_spare_copy(project)
    if volumes and project.nodes and not (left_on_hosts or project.paths.list_recorded_projects()):  # they share the keys
        remove_keys(project.paths)
    else:
        claim_keys(project.paths)  # so that they are removed if the user replaces them next
    other_containers = () if project.services else list_other_containers(engine, project)
    removed = [service.service for service in services]
    return RemovalResult(removed, others, run, other_containers, discards_hosts, bool(left_on_hosts))


def sort_for_removal(services: Sequence[ServiceState]) -> list[ServiceState]:
    """Return the clients and then the nodes, each with the highest id first."""
    return sorted(services, key=lambda service: (service.role == "node", -service.id))


def describe_recorded_run(run: store.Run) -> list[str]:
    """Return a line that says how to see a run, and one for each part of its evidence that is missing."""
    gaps = [f"Not recorded: {item.removesuffix('.')}." for item in run.missing]
    return [f"The run was recorded: {format_command_line(f'runs show {run.name}')}", *gaps]


def _release_journals(engine: Engine, project: ComposeProject) -> None:
    """Make sure that no other cluster uses the journals, and that they have no acknowledged message which the file lacks."""
    if not project.nodes:
        return
    diagnose_project(engine, project).require(Intent.DISCARD)
    if can_read_journals(engine, project) and not all(map(journals.is_fresh, project.nodes)):
        save_unwritten_messages(engine, project)
