"""Stops and removes the services of a project, and records its run."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass

from votesync_cli.cluster.engines import selection
from votesync_cli.cluster.engines.base import ACTIVE_STATES, Engine, ServiceState
from votesync_cli.cluster.engines.context import open_engine
from votesync_cli.cluster.engines.parallel import change_in_parallel
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.project import journals, removal
from votesync_cli.cluster.project.ownership import require_own_data
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.state import Intent
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.runs import recorder, store
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.composed_start import find_compose
from votesync_cli.operations.hard_links import separate_runs
from votesync_cli.operations.survey import can_read_journals, diagnose_project
from votesync_cli.progress import Phase, Step, print_progress, report_activity, report_step


@dataclass(frozen=True, slots=True)
class RemovalResult:
    """The removed services, the other resources removed with them, and the run that was recorded."""

    services: Sequence[str]
    others: Sequence[str]
    run: store.Run | None


def remove_project(
    global_options: GlobalOptions, project: ComposeProject, *, record: bool, volumes: bool = False
) -> RemovalResult:
    """Take the project's lock, connect to its engine, and remove its cluster.

    Raises: VotesyncError.
    """
    lock = selection.project_lock(project, 10.0) if project.state_dir.is_dir() else contextlib.nullcontext()
    with lock, open_engine(global_options, project) as engine:
        if project.nodes:
            engine.restore_records(project, takes_over=True)  # so that `up` can continue the journals, even with new keys
        return remove_cluster(engine, project, record=record, volumes=volumes)


def remove_cluster(engine: Engine, project: ComposeProject, *, record: bool = True, volumes: bool = False) -> RemovalResult:
    """Remove all services; with `volumes` also their journals. The caller holds the project's lock.

    Raises: VotesyncError.
    """
    if volumes:
        require_own_data(project)
    # Clients first, then nodes; highest id first.
    services = sorted(engine.observe(project), key=lambda observed: (observed.role == "node", -observed.id))
    has_nodes = any(service.role == "node" for service in services)
    _report(services, "waiting", "pending")
    stopped = _stop_with_compose(engine, project, services)
    stop_all(engine, project, [service for service in services if service not in stopped])
    run = None
    if record and has_nodes:
        report_activity("Recording the run")
        separate_runs(project)
        run = recorder.finish_run(engine, project, services)
        report_activity("")
    if volumes:
        for line in engine.discard_remote_data(project):
            print_progress(line)
    change_in_parallel(
        services,
        lambda service: engine.remove(project, service.service),
        engine.parallel_limit,
        before=lambda service: _report([service], "removing", "busy", f"Removing {service.service}"),
        after=lambda service: _report([service], "removed", "done"),
    )
    others = list(engine.teardown(project))
    if volumes:
        _release_journals(engine, project)
        others += removal.remove_journals(project)
    selection.record_engine(project, None)
    if has_nodes:
        recorder.drop_run(project, engine.name)
    return RemovalResult([service.service for service in services], others, run)


def _stop_with_compose(engine: Engine, project: ComposeProject, services: Sequence[ServiceState]) -> list[ServiceState]:
    """Let Compose stop the services that it starts, and return them. A file that it refuses cannot prevent `down`."""
    names = {service.name for service in project.services}
    running = [service for service in services if service.service in names and service.state in ACTIVE_STATES]
    compose = find_compose(engine, project) if running else None
    if compose is None:
        return []
    _report(running, "stopping", "busy")
    try:
        compose.stop([service.service for service in running])
    except VotesyncError as error:
        print_progress(f"note: {error.message} Continuing without it.")
        return []
    _report(running, "stopped", "busy")
    return running


def _release_journals(engine: Engine, project: ComposeProject) -> None:
    """Make sure that no other cluster uses the journals, and that they have no acknowledged message which the file lacks."""
    if not project.nodes:
        return
    diagnose_project(engine, project).require(Intent.DISCARD)
    if can_read_journals(engine, project) and not all(map(journals.is_fresh, project.nodes)):
        from votesync_cli.operations.unwritten import save_unwritten_messages  # imported late: only `down -v` reads journals

        save_unwritten_messages(engine, project)


def stop_all(engine: Engine, project: ComposeProject, services: Sequence[ServiceState], *, is_last_try: bool = False) -> None:
    """Stop the clients, then all nodes at once; otherwise the remaining nodes would start an election.

    Some may restart or vanish meanwhile, so there is a second try. Raises: VotesyncError for the first that cannot be stopped.
    """
    grace = {service.name: service.stop_grace_period for service in project.services}
    limit = 8 * engine.parallel_limit  # a call that stops a service mostly waits
    for role in ("client", "node"):
        running = [observed for observed in services if observed.role == role and observed.state in {"running", "restarting"}]
        # A service with a problem cannot be reached, only removed.
        names = [observed.service for observed in running if not observed.problem]
        _report(running, "stopping", "busy")
        _, errors = query_in_parallel(names, lambda name: engine.stop(project, name, grace.get(name, 5.0)), limit)
        if errors and is_last_try:
            raise next(iter(errors.values()))
        if errors:
            stop_all(engine, project, engine.observe(project), is_last_try=True)
            return
        _report(running, "stopped", "busy")


def _report(services: Sequence[ServiceState], state: str, phase: Phase, line: str = "") -> None:
    for service in services:
        report_step(Step(service.role, service.service, state, phase, id=service.id), line)
