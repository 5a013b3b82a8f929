"""Assigns each service to a host, with the host labels that `labels` describes."""

import secrets
from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.cluster.engines.swarm.labels import FORMER, VOLUME, Host, host_of, placement_label, read_host_labels
from votesync_cli.cluster.engines.swarm.manager import ELECTION_TIMEOUT, SwarmManager
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors
from votesync_cli.cluster.project.path_text import encode_resolved_path
from votesync_cli.cluster.project.project_files import HISTORY_DIR, translate_os_errors
from votesync_cli.cluster.project.recovery import RecoveryDir, current_generation
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.uploads import find_local_journals
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress, print_warning
from votesync_cli.support.majority import count_minority


def choose_hosts(project: ComposeProject, hosts: Sequence[Host], silent: Collection[str] = ()) -> dict[str, Host]:
    """Choose a host for each service that has none: the one with the fewest services of its role.

    A node whose journal comes from this machine returns to its former host, so that it keeps its address.
    The hosts named in `silent` do not answer, and are used only if there are no others.

    Raises: EnvironmentFault.
    """
    ready = [host for host in sorted(hosts, key=lambda host: host.name) if host.is_ready]
    if not ready:
        raise EnvironmentFault("No host of the swarm is ready.", "See `docker node ls`.")
    usable = [host for host in ready if host.name not in silent] or ready
    former = {name: host_of(project, name, usable, FORMER) for name in _list_arriving_nodes(project)}
    unplaced = _unplaced_services(project, hosts)
    assigned = {service.name: host for service in unplaced if (host := former.get(service.name))}
    load: Counter[tuple[str, str]] = Counter()
    for service in project.services:
        if host := assigned.get(service.name) or host_of(project, service.name, usable):
            load[host.id, service.role] += 1
    for service in (each for each in unplaced if each.name not in assigned):
        least_loaded = min(usable, key=lambda host: load[host.id, service.role])
        assigned[service.name] = least_loaded
        load[least_loaded.id, service.role] += 1
    return assigned


def place_services(manager: SwarmManager, supervisors: Supervisors, project: ComposeProject, reason: str = "") -> None:
    """Label the hosts so that each service has one. Placed services stay. `reason` is appended to each progress line."""
    for _ in poll_for(ELECTION_TIMEOUT):  # a manager that has just been elected needs a few seconds to learn which hosts are up
        hosts = manager.hosts()
        if not _unplaced_services(project, hosts):
            return
        if not any(host.is_unknown for host in hosts):
            break
    assigned = choose_hosts(project, hosts, supervisors.unreachable_hosts(project))
    for history in project.shared_dir.glob(f"{HISTORY_DIR}/*.jsonl"):
        if history.stem in assigned:  # the history in its new volume would be copied over this one
            with translate_os_errors(history):
                history.rename(history.with_suffix(f".{secrets.token_hex(4)}.jsonl"))
    for host in sorted(hosts, key=lambda host: host.name):
        if names := [name for name in assigned if assigned[name] is host]:
            print_progress(f"Placing {', '.join(names)} on {host.name}{reason}")
            manager.label_host(host.id, {placement_label(project, name): secrets.token_hex(4) for name in names})
            new = [node for node in project.nodes if node.name in names]
            count = len(new) + sum(host_of(project, node.name, hosts) is host for node in project.nodes)
            if new and count > 1 and count > count_minority(len(project.nodes)):
                print_warning(
                    f"{host.name} has {count} of the {len(project.nodes)} nodes, so the cluster stops if it fails."
                    f" Once another host is ready, move a node there: {format_command(f'replace {new[-1].id}')}."
                )
    arriving = sorted(_list_arriving_nodes(project) & assigned.keys())
    if moved := [name for name in arriving if assigned[name] is not host_of(project, name, hosts, FORMER)]:
        print_warning(
            f"The former host of {', '.join(moved)} is unknown or unavailable. Unless the new one has the same address,"
            f" programs need a new access file: {format_command('access')}."
        )


def remove_placement(manager: SwarmManager, project: ComposeProject, names: Collection[str] | None) -> set[str]:
    """Remove the placement labels of these services, and return those that had one. For all (None), record the nodes' hosts."""
    nodes = manager.list_markers(project) if names is None else set()
    former = f"{current_generation(project)} {encode_resolved_path(project.directory)}"
    removed = set[str]()
    for host in manager.hosts():
        leaving = {name for name in read_host_labels(project, VOLUME, [host]) if names is None or name in names}
        changes = dict.fromkeys(placement_label(project, name) for name in leaving)
        for name in {*nodes, *read_host_labels(project, FORMER, [host])} if nodes else ():
            changes[placement_label(project, name, FORMER)] = former if name in leaving else None
        if changes := {key: value for key, value in changes.items() if host.labels.get(key) != value}:
            manager.label_host(host.id, changes)
        removed |= leaving
    return removed


def describe_placement(manager: SwarmManager, supervisors: Supervisors, project: ComposeProject) -> Mapping[str, str]:
    """Return where services are or would be placed, with the reason."""
    hosts = manager.hosts()
    reasons = {}
    for service in project.services:
        if host := host_of(project, service.name, hosts):
            reasons[service.name] = f"{host.name} has its volume"
    if len(reasons) < len(project.services):
        for name, host in choose_hosts(project, hosts, supervisors.unreachable_hosts(project)).items():
            reasons[name] = f"{host.name} has the fewest {project.service(name).role}s"
            if name in _list_arriving_nodes(project) and host is host_of(project, name, hosts, FORMER):
                reasons[name] = f"{host.name} is its former host"
    return reasons


def _list_arriving_nodes(project: ComposeProject) -> set[str]:
    """Return the nodes whose journals are on this machine, as after a restore or a recovery."""
    local = find_local_journals(project)
    return {node.name for node in project.nodes if node.id in local or (RecoveryDir(project).uploads / node.name).is_dir()}


def _unplaced_services(project: ComposeProject, hosts: Sequence[Host]) -> list[Service]:
    return [service for service in project.services if host_of(project, service.name, hosts) is None]
