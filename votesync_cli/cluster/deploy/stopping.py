"""Stops the services of a project, through Compose if that has started them, and otherwise through the engine."""

from collections.abc import Sequence
from functools import partial

from votesync_cli.cluster.deploy.compose_choice import choose_compose
from votesync_cli.cluster.engines.base import ACTIVE_STATES, Engine, ServiceState
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.output.progress import Phase, ProgressStep, print_note, print_progress, report_step
lazy from votesync_cli.cluster.engines.docker.compose_tool import ComposeTool


def stop_cluster(engine: Engine, project: ComposeProject, services: Sequence[ServiceState]) -> None:
    """Stop these services, and what `up` has started with them. A file that Compose refuses cannot prevent that.

    Raises: VotesyncError.
    """
    compose = choose_compose(engine, project, services)
    can_skip: dict[str, bool] = {}
    if engine.containers:
        configured = {service.name for service in project.services if service.has_stop_settings}
        names = [each.service for each in services if each.state == "running" and each.service not in configured]
        ask = partial(engine.containers.can_skip_grace_period, project)
        can_skip, _ = query_in_parallel(names, ask, 8 * engine.parallel_limit)
    clients = [each for each in services if each.role == "client"]
    others = [each for each in services if each.role != "client"]
    for group in [clients, others] if any(can_skip.values()) else [services]:  # a client may need its node while it stops
        ignoring = [each for each in group if can_skip.get(each.service)]
        _stop_gracefully(engine, project, compose, [each for each in group if each not in ignoring])
        _, errors = query_in_parallel([each.service for each in ignoring], partial(engine.kill, project))
        stop_all(engine, project, [each for each in ignoring if each.service in errors])  # it may have exited meanwhile
        report_services(ignoring, "stopped", "busy")
    if compose is not None:
        stop_dependencies(compose, project.needed_services)


def _stop_gracefully(
    engine: Engine, project: ComposeProject, compose: ComposeTool | None, services: Sequence[ServiceState]
) -> None:
    names = {service.name for service in project.services}
    running = [service for service in services if service.service in names and service.live_state in ACTIVE_STATES]
    if running and compose is not None:
        report_services(running, "stopping", "busy")
        if try_to_stop(compose, [service.service for service in running]):
            report_services(running, "stopped", "busy")
            services = [service for service in services if service not in running]
    stop_all(engine, project, services)


def stop_dependencies(compose: ComposeTool, names: Sequence[str]) -> None:
    """Stop other services that `up` starts. Their containers may hold data, so `teardown` removes only those of jobs."""
    if names:
        print_progress(f"Stopping {', '.join(names)}, which the cluster depends on")
        try_to_stop(compose, names)


def try_to_stop(compose: ComposeTool, names: Sequence[str]) -> bool:
    """Let Compose stop these services. Return False if that fails, as for a `pre_stop` hook or a file that it refuses."""
    try:
        compose.stop(names)
    except VotesyncError as error:
        print_note(f"{error.message} Continuing without it.")
        return False
    return True


def stop_all(engine: Engine, project: ComposeProject, services: Sequence[ServiceState], *, is_last_try: bool = False) -> None:
    """Stop the clients, then all nodes at once; otherwise the remaining nodes would start an election.

    Some may restart or vanish meanwhile, so there is a second try. Raises: VotesyncError for the first that cannot be stopped.
    """
    grace = {service.name: service.stop_grace_period for service in project.services}
    limit = 8 * engine.parallel_limit  # a call that stops a service mostly waits
    for role in ("client", "node"):
        running = [each for each in services if each.role == role and each.live_state in {"running", "restarting"}]
        # A service with a problem cannot be reached, only removed.
        names = [observed.service for observed in running if not observed.problem]
        report_services(running, "stopping", "busy")
        _, errors = query_in_parallel(names, lambda name: engine.stop(project, name, grace.get(name, 5.0)), limit)
        if errors and is_last_try:
            raise next(iter(errors.values()))
        if errors:
            stop_all(engine, project, engine.observe(project), is_last_try=True)
            return
        report_services(running, "stopped", "busy")


def report_services(services: Sequence[ServiceState], state: str, phase: Phase, line: str = "") -> None:
    """Report the same state for these services. Without a display, only `line` is printed."""
    for service in services:
        report_step(ProgressStep(service.role, service.service, state, phase, id=service.id), line)
