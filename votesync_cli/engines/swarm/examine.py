"""Which ports are closed between which hosts: found out by a container on each, which tries to reach the others.

These are services of a project of its own, without a node in them, which is removed at the end.
"""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from pathlib import Path
from typing import NamedTuple

from votesync_cli.engines.polling import each, ticks
from votesync_cli.engines.swarm.deployed import Deployed
from votesync_cli.engines.swarm.engine import SwarmEngine
from votesync_cli.engines.swarm.labels import Host
from votesync_cli.engines.swarm.manager import Manager
from votesync_cli.progress import redirect_progress, say
from votesync_cli.project.services import ComposeProject, Service

NAME = "votesync-doctor"
_STARTS_WITHIN = 30.0  # seconds


class _Target(NamedTuple):
    """An address and a port to try, and which ports of which host that `needs`."""

    host: str
    needs: str
    address: str
    port: int


def examine(image: str) -> Mapping[str, Sequence[str]]:
    """What is wrong with each host of the swarm, by its name; `image` has Python.

    Raises: EnvironmentFault where the swarm does not start services.
    """
    with contextlib.closing(SwarmEngine(Manager.connect())) as engine, tempfile.TemporaryDirectory() as directory:
        hosts = engine.manager.hosts()
        ready = [host for host in hosts if host.is_ready]
        project = _project(Path(directory), len(ready), image)
        try:
            with redirect_progress(lambda _: None):
                for service in project.services:
                    engine.create(project, service)
            say(f"Trying the ports between {len(ready)} hosts")
            problems = list(_problems(engine, project, ready))
        finally:
            for service in project.services:
                engine.remove(project, service.name)
            engine.discard(project)
            engine.teardown(project)
    down = "it is down, or cannot reach port 2377/tcp of a manager (`docker node ls`)"
    return {host.name: [what for name, what in problems if name == host.name] if host.is_ready else [down] for host in hosts}


def _project(directory: Path, count: int, image: str) -> ComposeProject:
    services = [
        Service(name=f"host_{number}", role="node", id=number, image=image, command=(), environment={"CLUSTER": NAME})
        for number in range(count)
    ]
    return ComposeProject(name=NAME, directory=directory, file=directory / "compose.yml", services=tuple(services))


def _problems(engine: SwarmEngine, project: ComposeProject, hosts: Sequence[Host]) -> Iterator[tuple[str, str]]:
    """What cannot be reached, each with the name of its host."""
    for _ in ticks(_STARTS_WITHIN):
        silent = {service.service: service for service in engine.observe(project) if service.problem}
        if not silent or any(service.state == "dead" for service in silent.values()):  # dead: it has no image
            break
    yield from ((str(service.host), service.problem) for service in silent.values())
    probes = [service for name, service in sorted(engine.supervisors.deployed(project).items()) if name not in silent]
    targets = [_Target(probe.host, "4789/udp or 7946/udp", probe.service, probe.port) for probe in probes]  # the overlay
    targets += [_Target(host.name, "7946/tcp", host.joined, 7946) for host in hosts]
    targets += [_Target(host.name, "2377/tcp", host.joined, 2377) for host in hosts if host.is_manager]

    def reach(attempt: tuple[Deployed, _Target]) -> None:
        probe, target = attempt
        engine.supervisors.ask(project, probe.service, "reach", 3.0, host=target.address, port=target.port)

    _, failed = each(product(probes, targets), reach)
    yield from ((target.host, f"{target.needs} is closed for {probe.host}") for probe, target in failed)
