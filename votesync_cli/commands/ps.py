"""`votesync ps`: the services of the project as the engine finds them."""

from collections.abc import Sequence

from votesync_cli.cluster.engines.base import EXITED_STATES, ServiceState
from votesync_cli.cluster.engines.existing import describe_other_containers
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.inspection import list_services
from votesync_cli.operations.rows import build_service_row, sort_services
from votesync_cli.output.progress import print_note
from votesync_cli.result import CommandResult, Table

_COLUMNS = ("service", "role", "id", "state", "health", "address")
_LAST_COLUMN = {"docker": "container", "swarm": "host"}  # by engine; otherwise it is the pid


def ps(global_options: GlobalOptions) -> CommandResult:
    """List the project's services, including those that the compose file no longer names.

    Examples:
      votesync ps --json
    """
    listing = list_services(global_options)
    if listing.other_containers:
        description = describe_other_containers(listing.project, listing.other_containers)
        if not listing.services:
            return CommandResult((description,), [])
        print_note(description)
    for service in listing.services:
        if service.remedy:
            print_note(f"{service.service} does not run: {service.problem} {service.remedy}")
    return service_table(listing.project, listing.engine, listing.services, listing.unnumbered)


def service_table(project: str, engine: str, observed: Sequence[ServiceState], unnumbered: Sequence[str] = ()) -> CommandResult:
    """Return a table with a row for each service, nodes first. It has no id for the `unnumbered`, and no assumed address."""
    services = sort_services(observed)
    columns = (*_COLUMNS, _LAST_COLUMN.get(engine, "pid"))
    cells = tuple(_cells(service, has_id=service.service not in unnumbered) for service in services)
    table = Table(columns, cells, right=frozenset({"id"}))
    rows = [build_service_row(project, engine, service) for service in services]
    if not rows:
        return CommandResult((f"Project {project} has no services on the {engine} engine.",), rows)
    return CommandResult((table,), rows)


def _cells(service: ServiceState, *, has_id: bool) -> tuple[str, ...]:
    has_ended = service.exit_code is not None and service.state in EXITED_STATES
    state = f"{service.state} ({service.exit_code})" if has_ended else service.state
    if service.oom_killed:
        state = f"{service.state} (out of memory)"
    instance = service.host or (service.container or "")[:12] or str(service.pid or "-")
    address = "-" if service.is_address_assumed else service.client_address or "-"
    number = str(service.id) if has_id else "-"
    return service.service, service.role, number, state, service.health or "-", address, instance
