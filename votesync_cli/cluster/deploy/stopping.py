"""Stops the services of a project through its engine."""

from __future__ import annotations

from collections.abc import Sequence

from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.progress import Phase, Step, report_step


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
        report_step(Step(service.role, service.service, state, phase, id=service.id), line)
