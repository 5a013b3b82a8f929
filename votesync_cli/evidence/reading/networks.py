"""Reads the sockets and the counters of a project's services twice, to tell the failures that go on from those of the start."""

import time
from collections.abc import Sequence

from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.open_ports import OpenPorts
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.connections import ServiceNetwork
from votesync_cli.support.debug_log import suppress_and_log

SAMPLE_SECONDS = 2.2  # between the readings; programs often sleep for one or two seconds before they try again


def read_networks(engine: Engine, project: ComposeProject, services: Sequence[ServiceState]) -> list[ServiceNetwork]:
    """Return what can be seen of the network of each of these services. That takes a moment if there are counters."""
    first = [_read_own_ports(engine, project, service) for service in services]
    second = first
    if any(ports and ports.counters for ports in first):
        time.sleep(SAMPLE_SECONDS)
        second = [_read_own_ports(engine, project, service) for service in services]
    return list(map(ServiceNetwork, services, first, second, strict=False))


def _read_own_ports(engine: Engine, project: ComposeProject, service: ServiceState) -> OpenPorts | None:
    """Return the sockets of a service, or None if they cannot be seen or if other programs use the same network."""
    declared = next((each for each in project.services if each.name == service.service), None)
    if declared is None or engine.processes is None or service.state not in {"running", "paused"}:
        return None
    with suppress_and_log(VotesyncError):  # it was removed meanwhile
        ports = engine.processes.read_open_ports(project, declared)
        if ports is None or ports.scope == "shared":
            return None
        return None if engine.containers and engine.containers.list_sidecars(project, service) else ports
    return None
