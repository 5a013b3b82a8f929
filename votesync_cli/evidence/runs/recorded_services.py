"""The states in which the services of a recorded run were at its end, and what they had printed."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from node_runtime.protocol import votelog
from votesync_cli.cluster.deploy.failures import excerpt_from_offset, has_crashed
from votesync_cli.cluster.engines.base import EXITED_STATES, ServiceState
from votesync_cli.cluster.engines.log_files import read_last_lines
from votesync_cli.cluster.project.services import BUILT_IN, NodeKind
from votesync_cli.cluster.project.spec import node_service_name
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.logs import read_file_lines
from votesync_cli.support.jsonlines import pick_attributes
from votesync_cli.support.printed_errors import LAST_LINES


def add_services(run: store.Run, services: Iterable[ServiceState]) -> store.Run:
    """Return the run with the states of its nodes, and of the other services that have ended.

    Beside nodes of the user's, the clients that run are stored too: without a history, only they show that the run hangs.
    """
    roles = ("node",) if run.node_kind == BUILT_IN.name else ("node", "client")
    kept = [each for each in services if each.role in roles or each.restarts or each.state in EXITED_STATES]
    exit_codes = {each.id: each.exit_code for each in kept if each.role == "node" and each.state in EXITED_STATES}
    rows = tuple(pick_attributes(each, *store.SERVICE_FIELDS) for each in kept)
    return replace(run, exit_codes=exit_codes, services=rows, has_other_nodes=has_other_nodes(run, kept))


def has_other_nodes(run: store.Run, services: Iterable[ServiceState]) -> bool:
    """Return whether Docker or Compose has replaced nodes of a run, so that its logs may cover only the end of its lines."""
    known = (each for each in services if each.container and each.service in run.containers)
    return run.has_other_nodes or any(each.container != run.containers[each.service] for each in known)


def list_recorded_services(run: store.Run) -> list[ServiceState]:
    """Return what `add_services` has stored."""
    return [ServiceState(**row, may_finish=bool(run.declared_file)) for row in run.services]


def recorded_log_path(run: Path, service: ServiceState) -> Path:
    """Return the path of a service's log in a run. That of a node is named after its id, whatever its service is called."""
    if service.role == "node":
        return run / store.VOTES / f"{node_service_name(service.id)}.log"
    return run / store.CLIENTS / f"{Path(service.service).name}.log"  # the name may come from an archive


def read_recorded_output(run: store.Run, node_kind: NodeKind, service: ServiceState) -> Sequence[str]:
    """Return the lines that may show why a service has failed. Raises: OSError."""
    path = recorded_log_path(run.path, service)
    lines: Sequence[str]
    if node_kind.is_built_in:
        lines = read_last_lines(path, LAST_LINES) if has_crashed(service) else ()
    else:
        lines = excerpt_from_offset(read_file_lines(path), service.log_offset) if path.is_file() else ()
    return [line for line in lines if votelog.decode(line) is None]
