"""`votesync ps`: the services of the project as the engine finds them."""

from __future__ import annotations

from collections.abc import Sequence

from votesync_cli.cluster.engines.base import EXITED_STATES, ServiceState
from votesync_cli.cluster.engines.context import open_engine, read_project_or_empty
from votesync_cli.global_options import GlobalOptions
from votesync_cli.jsonlines import pick_attributes
from votesync_cli.result import CommandResult, Table

_COLUMNS = ("service", "role", "id", "state", "health", "address")
_JSON_FIELDS = (
    "service",
    "role",
    "id",
    "state",
    "health",
    "exit_code",
    "client_address",
    "pid",
    "container",
    "host",
    "problem",
)
_LAST_COLUMN = {"docker": "container", "swarm": "host"}  # by engine; otherwise it is the pid


def ps(global_options: GlobalOptions) -> CommandResult:
    """List the project's services, including those that the compose file no longer names.

    Examples:
      votesync ps --json
    """
    project = read_project_or_empty(global_options)
    with open_engine(global_options, project) as engine:
        return service_table(project.name, engine.name, engine.observe(project))


def service_table(project: str, engine: str, observed: Sequence[ServiceState]) -> CommandResult:
    """Return a table with a row for each service, nodes first."""
    services = sorted(observed, key=lambda service: (service.role != "node", service.id))
    columns = (*_COLUMNS, _LAST_COLUMN.get(engine, "pid"))
    table = Table(columns, tuple(map(_cells, services)), right=frozenset({"id"}))
    rows = [{"project": project, "engine": engine, **pick_attributes(service, *_JSON_FIELDS)} for service in services]
    if not rows:
        return CommandResult((f"Project {project} has no services on the {engine} engine.",), rows)
    return CommandResult((table,), rows)


def _cells(service: ServiceState) -> tuple[str, ...]:
    has_ended = service.exit_code is not None and service.state in EXITED_STATES
    state = f"{service.state} ({service.exit_code})" if has_ended else service.state
    instance = service.host or (service.container or "")[:12] or str(service.pid or "-")
    address = service.client_address or "-"
    return service.service, service.role, str(service.id), state, service.health or "-", address, instance
