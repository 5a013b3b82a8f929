"""Finds the ports that are blocked between hosts. A probe container on each host tries to reach the others.

The probes are services of a temporary project. They run no node, and are removed at the end.
"""

import contextlib
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from pathlib import Path
from typing import NamedTuple

from votesync_cli.cluster.engines.polling import poll_for, query_in_parallel
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.engine import SwarmEngine
from votesync_cli.cluster.engines.swarm.labels import Host
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.output.progress import print_progress, redirect_progress

PROBE_PROJECT = "votesync-doctor"
_START_TIMEOUT = 30.0  # seconds


class _Target(NamedTuple):
    """An address and a port to try. If that fails, `required_ports` are blocked on `host`."""

    host: str
    required_ports: str
    address: str
    port: int


def check_hosts(image: str) -> Mapping[str, Sequence[str]]:
    """Return the problems of each host of the swarm, by host name. `image` must have Python.

    Raises: EnvironmentFault if the swarm does not start services.
    """
    with contextlib.closing(SwarmEngine(SwarmManager.connect())) as engine, tempfile.TemporaryDirectory() as directory:
        hosts = engine.manager.hosts()
        ready = [host for host in hosts if host.is_ready]
        project = _probe_project(Path(directory), len(ready), image)
        try:
            with redirect_progress(lambda _: None):
                for service in project.services:
                    engine.create(project, service)
            print_progress(f"Trying the ports between {len(ready)} hosts")
            problems = list(_find_problems(engine, project, ready))
        finally:
            for service in project.services:
                engine.remove(project, service.name)
            engine.discard_remote_data(project)
            engine.teardown(project)
    down = "it is down, or cannot reach port 2377/tcp of a manager (`docker node ls`)"
    for host in (each for each in hosts if not each.is_ready):
        problems.append((host.name, down if host.availability == "active" else f"it is set to {host.availability}"))
    return {host.name: [problem for name, problem in problems if name == host.name] for host in hosts}


def _probe_project(directory: Path, count: int, image: str) -> ComposeProject:
    services = [
        Service(name=f"host_{number}", role="node", id=number, image=image, command=(), environment={"CLUSTER": PROBE_PROJECT})
        for number in range(count)
    ]
    return ComposeProject(name=PROBE_PROJECT, directory=directory, file=directory / "compose.yml", services=tuple(services))


def _find_problems(engine: SwarmEngine, project: ComposeProject, hosts: Sequence[Host]) -> Iterator[tuple[str, str]]:
    """Yield (host name, problem) for everything that cannot be reached."""
    for _ in poll_for(_START_TIMEOUT):
        silent = {service.service: service for service in engine.observe(project) if service.problem}
        if not silent or any(service.state == "dead" for service in silent.values()):  # dead: it has no image
            break
    yield from ((str(service.host), service.problem) for service in silent.values())
    probes = [service for name, service in sorted(engine.supervisors.list_services(project).items()) if name not in silent]
    targets = [_Target(probe.host, "4789/udp or 7946/udp", probe.service, probe.port) for probe in probes]  # the overlay
    targets += [_Target(host.name, "7946/tcp", host.swarm_address, 7946) for host in hosts]
    targets += [_Target(host.name, "2377/tcp", host.swarm_address, 2377) for host in hosts if host.is_manager]

    def reach(attempt: tuple[SwarmService, _Target]) -> None:
        probe, target = attempt
        engine.supervisors.ask(project, probe.service, "reach", 3.0, host=target.address, port=target.port)

    _, failed = query_in_parallel(product(probes, targets), reach)
    yield from ((target.host, f"{target.required_ports} is closed for {probe.host}") for probe, target in failed)
