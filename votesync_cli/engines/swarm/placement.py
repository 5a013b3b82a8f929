"""Gives each service a host, by the labels that `labels` describes."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from votesync_cli.engines.polling import ticks
from votesync_cli.engines.swarm.labels import Host, host_of, place_label
from votesync_cli.engines.swarm.manager import ELECTION, Manager
from votesync_cli.engines.swarm.supervisors import Supervisors
from votesync_cli.errors import EnvironmentFault
from votesync_cli.progress import say
from votesync_cli.project.services import ComposeProject, Service


def assign(project: ComposeProject, hosts: Sequence[Host], silent: Collection[str] = ()) -> dict[str, Host]:
    """A host for each service that has none: evenly, first those with the fewest of its role.

    Hosts whose names are in `silent` do not answer, and get nothing if there are others. Raises: EnvironmentFault.
    """
    ready = [host for host in sorted(hosts, key=lambda host: host.name) if host.is_ready]
    if not ready:
        raise EnvironmentFault("No host of the swarm is ready.", "See `docker node ls`.")
    usable = [host for host in ready if host.name not in silent] or ready
    load = Counter((host.id, service.role) for service in project.services if (host := host_of(project, service.name, usable)))
    assigned = {}
    for service in _homeless(project, hosts):
        assigned[service.name] = emptiest = min(usable, key=lambda host: load[host.id, service.role])
        load[emptiest.id, service.role] += 1
    return assigned


def place(manager: Manager, supervisors: Supervisors, project: ComposeProject, reason: str = "") -> None:
    """Label the hosts so that each service has one; those that have one stay there. `reason` ends each line of progress."""
    for _ in ticks(ELECTION):  # a manager that has just been elected learns within seconds who is there
        hosts = manager.hosts()
        if not _homeless(project, hosts):
            return
        if not any(host.is_unknown for host in hosts):
            break
    assigned = assign(project, hosts, supervisors.silent_hosts(project))
    for host in sorted(hosts, key=lambda host: host.name):
        if names := [name for name in assigned if assigned[name] is host]:
            say(f"Placing {', '.join(names)} on {host.name}{reason}")
            manager.label(host.id, {place_label(project, name): secrets.token_hex(4) for name in names})


def unplace(manager: Manager, project: ComposeProject, names: Collection[str] | None) -> set[str]:
    """Forget where these services, or all, have their volumes. Returns those that had one."""
    prefix, forgotten = place_label(project, ""), set[str]()
    for host in manager.hosts():
        placed = [label.removeprefix(prefix) for label in host.labels if label.startswith(prefix)]
        if leaving := [name for name in placed if names is None or name in names]:
            manager.label(host.id, {prefix + name: None for name in leaving})
            forgotten.update(leaving)
    return forgotten


def homes(manager: Manager, supervisors: Supervisors, project: ComposeProject) -> Mapping[str, str]:
    """Where services are or would be placed, with the reason."""
    hosts, names = manager.hosts(), [service.name for service in project.services]
    reasons = {name: f"{host.name} has its volume" for name in names if (host := host_of(project, name, hosts))}
    assigned = assign(project, hosts, supervisors.silent_hosts(project)) if len(reasons) < len(names) else {}
    return reasons | {name: f"{host.name} has the fewest {project.service(name).role}s" for name, host in assigned.items()}


def _homeless(project: ComposeProject, hosts: Sequence[Host]) -> list[Service]:
    return [service for service in project.services if host_of(project, service.name, hosts) is None]
