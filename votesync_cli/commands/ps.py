"""`votesync ps`: the services of the project as the engine finds them."""

from __future__ import annotations

from collections.abc import Sequence

from votesync_cli.common import Common
from votesync_cli.engines.base import ENDED, Observed
from votesync_cli.engines.context import open_engine, read_or_bare
from votesync_cli.jsonlines import pick
from votesync_cli.result import Answer, Table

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


def ps(common: Common) -> Answer:
    """List the project's services, including those that the compose file no longer names.

    Examples:
      votesync ps --json
    """
    project = read_or_bare(common)
    with open_engine(common, project) as engine:
        return service_table(project.name, engine.name, engine.observe(project))


def service_table(project: str, engine: str, observed: Sequence[Observed]) -> Answer:
    """Return a table with a row for each service, nodes first."""
    services = sorted(observed, key=lambda service: (service.role != "node", service.id))
    columns = (*_COLUMNS, _LAST_COLUMN.get(engine, "pid"))
    table = Table(columns, tuple(map(_cells, services)), right=frozenset({"id"}))
    rows = [{"project": project, "engine": engine, **pick(service, *_JSON_FIELDS)} for service in services]
    if not rows:
        return Answer((f"Project {project} has no services on the {engine} engine.",), rows)
    return Answer((table,), rows)


def _cells(service: Observed) -> tuple[str, ...]:
    has_ended = service.exit_code is not None and service.state in ENDED
    state = f"{service.state} ({service.exit_code})" if has_ended else service.state
    instance = service.host or (service.container or "")[:12] or str(service.pid or "-")
    address = service.client_address or "-"
    return service.service, service.role, str(service.id), state, service.health or "-", address, instance
