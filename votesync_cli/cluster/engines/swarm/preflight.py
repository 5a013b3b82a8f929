"""Checks before `up` that a project can run in this swarm."""

from __future__ import annotations

from votesync_cli.advice import format_command
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.project_files import MEMBERS_FILE
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault


def check_swarm_project(manager: SwarmManager, supervisors: Supervisors, project: ComposeProject) -> None:
    """Raise EnvironmentFault unless the compose file suits several hosts, and no other project has the same name."""
    if not project.node_kind.keeps_journals or not all(service.runs_votesync for service in project.services):
        raise EnvironmentFault(
            "Only votesync's own nodes run on several hosts.", "Use --engine docker or --engine local for this cluster."
        )
    if not project.has_copies:
        raise EnvironmentFault(
            "Nodes on several hosts cannot share one file.",
            f"Give each node a copy: {format_command('up --engine swarm --copies')}.",
        )
    hint = f"Use {format_command('up --engine swarm --listen 0.0.0.0 --no-insecure')}, and a firewall to shut others out."
    addresses = sorted({port.host for node in project.nodes for port in node.ports} - {"", "0.0.0.0", "[::]"})
    if addresses:
        raise EnvironmentFault(f"Docker Swarm publishes ports on all addresses of a host, not on {addresses[0]} only.", hint)
    if not project.is_secured:
        raise EnvironmentFault("Nodes on several hosts always use TLS and a token.", hint)
    fingerprint = authority_of(project).fingerprint
    if any(service.authority != fingerprint for service in supervisors.list_services(project).values()):
        raise EnvironmentFault(
            f"A project named {project.name} already runs in this swarm, started from another directory.",
            f"Give this one another name (-p NAME), or remove the other one: {format_command('down --engine swarm')}.",
        )
    has_run = (project.state_dir / "data" / MEMBERS_FILE).exists()  # then only the keys were lost (docs/guides/hosts.md)
    if not has_run and manager.journal_owners(project) - {fingerprint}:
        raise EnvironmentFault(
            f"A project named {project.name} has its journals in this swarm, started from another directory.",
            "Give this one another name: -p NAME.",
        )
