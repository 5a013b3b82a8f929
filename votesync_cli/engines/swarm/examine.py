"""Which ports are closed between which hosts: found out by a container on each, which tries to reach the others.

These are services of a project of its own, without a node in them, which is removed at the end.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from votesync_cli.engines.base import Progress
from votesync_cli.engines.polling import POLL, each
from votesync_cli.engines.swarm.engine import SwarmEngine
from votesync_cli.engines.swarm.labels import Host
from votesync_cli.errors import VotesyncError
from votesync_cli.project.services import ComposeProject, Service

NAME = "votesync-doctor"
_GOSSIP, _MANAGER = 7946, 2377
_STARTS_WITHIN = 30.0  # seconds


@dataclass(frozen=True, slots=True)
class Examined:
    """A host, and each thing that is wrong with it."""

    host: Host
    problems: tuple[str, ...]


def examine(engine: SwarmEngine, image: str, progress: Progress) -> Sequence[Examined]:
    """Examine all hosts of the swarm; `image` has Python.

    Raises: EnvironmentFault where the swarm does not start services.
    """
    hosts = engine.hosts()
    ready = [host for host in hosts if host.is_ready]
    with tempfile.TemporaryDirectory() as directory:
        project = _project(Path(directory), len(ready), image)
        try:
            engine.settle(project, lambda _: None)
            for service in project.services:
                engine.create(project, service)
            progress(f"Trying the ports between {len(ready)} hosts")
            problems_by_host = _wrong(engine, project, hosts)
        finally:
            for service in project.services:
                engine.remove(project, service.name)
            engine.discard(project)
            engine.teardown(project)
    down = "it is down, or cannot reach port 2377/tcp of a manager (`docker node ls`)"
    return [Examined(host, tuple(problems_by_host.get(host.name, ())) if host.is_ready else (down,)) for host in hosts]


def _project(directory: Path, count: int, image: str) -> ComposeProject:
    services = [
        Service(name=f"host_{number}", role="node", id=number, image=image, command=(), environment={"CLUSTER": NAME})
        for number in range(count)
    ]
    return ComposeProject(name=NAME, directory=directory, file=directory / "compose.yml", services=tuple(services))


def _wrong(engine: SwarmEngine, project: ComposeProject, hosts: Sequence[Host]) -> Mapping[str, list[str]]:
    """What cannot be reached, by the name of the host that cannot be reached."""
    names = [service.name for service in project.services]
    until = time.monotonic() + _STARTS_WITHIN
    seen = {observed.service: observed for observed in engine.observe(project)}
    while any(observed.problem for observed in seen.values()) and time.monotonic() < until:
        if any(observed.state == "dead" for observed in seen.values()):
            break  # it has no image
        time.sleep(POLL)
        seen = {observed.service: observed for observed in engine.observe(project)}
    wrong: dict[str, list[str]] = {str(observed.host): [observed.problem] for observed in seen.values() if observed.problem}
    answering = {name: str(seen[name].host) for name in names if not seen[name].problem}
    inside = {name: f"4789/udp {name}" for name in answering}  # by its name, over the network of the containers
    outside = [
        f"{port}/tcp {host.name}"
        for host in hosts
        if host.is_ready
        for port in (_GOSSIP, *([_MANAGER] if host.is_manager else []))
    ]
    places = {host.name: host for host in hosts}

    def tried(attempt: str) -> None:
        source, port, target = attempt.split()
        address = target if target in answering else places[target].joined
        engine.reach(project, source, address, int(port.partition("/")[0]))

    attempts = [f"{source} {what}" for source in answering for what in (*inside.values(), *outside)]
    for attempt, outcome in each(attempts, tried).items():
        if isinstance(outcome, VotesyncError):
            source, port, target = attempt.split()
            also = " or 7946/udp" if target in answering else ""
            wrong.setdefault(answering.get(target, target), []).append(f"{port}{also} is closed for {answering[source]}")
    return wrong
