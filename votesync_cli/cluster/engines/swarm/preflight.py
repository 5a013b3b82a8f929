"""Checks before `up` that a project can run in this swarm, and reads from the swarm what its directory lacks."""

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

from node_runtime.file_system import is_same_path
from votesync_cli.cluster.engines import cluster_id
from votesync_cli.cluster.engines.swarm import labels
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors, local_directory
from votesync_cli.cluster.project import journals, recovery
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.compose.document import ComposeDocument
from votesync_cli.cluster.project.compose.file import read_text
from votesync_cli.cluster.project.journal_place import SwarmFacts
from votesync_cli.cluster.project.path_text import decode_path, read_start_directory
from votesync_cli.cluster.project.project_files import HISTORY_DIR, write_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import node_service_name
from votesync_cli.errors import CheckFailed, EnvironmentFault
from votesync_cli.output.advice import format_command, format_retry, quote_word
from votesync_cli.output.progress import print_warning
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log


def check_swarm_project(project: ComposeProject) -> None:
    """Raise EnvironmentFault unless the compose file suits several hosts."""
    if not project.node_kind.is_built_in or not all(service.runs_votesync for service in project.services):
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


def read_records(manager: SwarmManager, project: ComposeProject, services: Iterable[SwarmService]) -> list[dict[str, str]]:
    """Return the settings of the nodes, the latest last. They come from the services, or without services from markers."""
    records = manager.read_markers(f"{labels.HAS_JOURNAL}={project.name}")
    records += manager.read_markers(f"{labels.RECORD}={project.name}")
    return records + [{labels.AUTHORITY: each.authority, **each.record} for each in services if each.role == "node"]


def inspect_hosts(manager: SwarmManager, project: ComposeProject, services: Collection[SwarmService]) -> SwarmFacts:
    """See `RemoteHosts.inspect_hosts`. Markers are read only if no node tells, since the managers may have no majority."""
    records: list[Mapping[str, str]] = [each.record for each in services if each.role == "node"]
    if not records or cluster_id.is_other_identity(project, _find_identity(records)):
        records = [*read_records(manager, project, services)]
    generations = [int(record[labels.GENERATION]) for record in records if labels.GENERATION in record]
    directories = [record[labels.DIRECTORY] for record in records if labels.DIRECTORY in record]
    former = {} if records else labels.read_host_labels(project, labels.FORMER, manager.hosts())
    discarded_generation, *discarded_from = max(former.values(), default="0").split(" ", 1)
    return SwarmFacts(
        has_journals=bool(records),
        has_services=bool(services),
        is_older=bool(generations) and max(generations) < recovery.current_generation(project),
        is_later=not is_own_generation(project, max(generations, default=0)),
        has_other_identity=bool(records) and cluster_id.is_other_identity(project, _find_identity(records)),
        other_directory=_find_other_directory(project, directories or discarded_from) if records or discarded_from else None,
        discarded_generation=int(discarded_generation),
    )


def _find_other_directory(project: ComposeProject, labeled: Iterable[str]) -> Path | None:
    """Return the last of the directories in the swarm's labels, or else that of the last start, unless it is the project's."""
    paths = [Path(decode_path(text)) for text in labeled] or [read_start_directory(project.directory) or project.directory]
    return None if any(is_same_path(path, project.directory) for path in paths) else paths[-1]


def locate_adoption_record(project: ComposeProject, generation: int) -> Path:
    """Return a file that exists if the directory has only read this generation from the swarm, and has not started it."""
    return local_directory(project).with_suffix(f".adopted-{generation}")


def is_own_generation(project: ComposeProject, generation: int) -> bool:
    """Return whether the directory has made or started this generation or a later one, and has not only heard of it."""
    if locate_adoption_record(project, generation).exists():
        return False
    if not project.nodes:
        return generation <= recovery.current_generation(project)
    recovered = [int(record.get("generation", 0)) for record in recovery.read_recoveries(project.shared_dir / HISTORY_DIR)]
    return generation <= max([*recovered, *map(recovery.generation_of, project.nodes)])


def take_over_generation(project: ComposeProject, generation: int) -> None:
    """Make a generation the directory's own, and say so if it was another's."""
    with suppress_and_log(FileNotFoundError):
        locate_adoption_record(project, generation).unlink()
        print_warning(f"This directory has taken the cluster over, so {format_command('down -v')} here can now erase it.")


def _find_identity(records: Iterable[Mapping[str, str]]) -> str | None:
    return next((record[labels.CLUSTER_ID] for record in records if labels.CLUSTER_ID in record), None)


def restore_records(manager: SwarmManager, supervisors: Supervisors, project: ComposeProject, *, takes_over: bool) -> bool:
    """See `RemoteHosts.restore_records`."""
    nodes = [service for service in supervisors.list_services(project).values() if service.role == "node"]
    records = read_records(manager, project, nodes)
    if not records:
        return False
    recorded = journals.initial_member_count(project.state_dir)  # None unless this directory has operated a cluster
    stored = ComposeDocument((project.file.name, read_text(project.file))).settings if project.file.exists() else {}
    first = int(records[-1].get(labels.FIRST) or recorded or stored.get("first") or stored.get("nodes") or len(project.nodes))
    founders = set(map(node_service_name, range(first))) - manager.list_markers(project, labels.MEMBER_REMOVED)
    count = len(founders | manager.list_markers(project))
    has_other_cluster = bool(project.paths.list_journal_owners())  # that cluster's nodes run on this machine
    if not takes_over:
        _check_credentials(project, records, is_running=bool(nodes), is_restored=recorded is None)
        has_other_size = not has_other_cluster and first != recorded and count not in {stored.get("nodes"), len(project.nodes)}
        if has_other_size or (first == recorded and count > len(project.nodes) and not project.members_changed):
            problem = f"The cluster has {plural(count, 'node')}, which {project.file.name} does not describe."
            raise CheckFailed(problem, f"Run {format_command(f'up --nodes {count}')}.")
    if not has_other_cluster:
        cluster_id.adopt_identity(project, _find_identity(records))
    generation = max(int(records[-1].get(labels.GENERATION, 0)), recovery.current_generation(project))
    if has_other_cluster or (first, generation) == (recorded, recovery.current_generation(project)):
        return False
    if generation > recovery.current_generation(project):
        write_file(locate_adoption_record(project, generation), "")
    recovery.record_generation(project, generation)
    write_file(project.paths.members, f"{count} {first}\n")
    return True


def _check_credentials(project: ComposeProject, records: list[dict[str, str]], *, is_running: bool, is_restored: bool) -> None:
    """Check the directory against the last record. One that is in use may have new tokens, and after `down` new keys."""
    authority = authority_of(project)
    if records[-1].get(labels.AUTHORITY, "") not in {"", authority.fingerprint} and (is_running or is_restored):
        raise EnvironmentFault(
            f"A project named {project.name} is in this swarm, started from another directory or with other keys.",
            "If that is another project, give this one another name (-p NAME). Otherwise restore .votesync/tls. If that is"
            f" lost, run {format_command('down')}, then {format_retry()}: the cluster continues with new keys."
            " Without a compose file, see docs/guides/hosts.md#erasing-a-cluster.",
        )
    files = authority.token_file, authority.read_token_file
    tokens = {labels.file_name(project, file.name, file.read_bytes()) for file in files}
    used = [set(record[labels.TOKENS].split()) for record in records if labels.TOKENS in record]
    if used and not used[-1] <= tokens and (is_restored or tokens in used):
        raise CheckFailed(
            "The cluster's tokens were replaced after this copy of .votesync/tls was made.",
            f"Restore a later copy, or replace them again: run `rm -r {quote_word(authority.clients_dir)}`,"
            f" {format_command('down')} and {format_command('up')}.",
        )
