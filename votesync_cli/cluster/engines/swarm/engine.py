"""The swarm engine: Docker Swarm places, names, starts and removes the services; their supervisors do everything else.

Swarm has no exec, kill or pause on another host, and its logs are unordered. So each container has a small parent process that
answers the operator (`node_runtime/supervisor/service.py`), also while its node is dead or paused.
"""

import contextlib
import os
import secrets
import shutil
import socket
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from votesync_cli.cluster.engines import log_files
from votesync_cli.cluster.engines.base import (
    EXITED_STATES,
    Engine,
    ExecResult,
    LineFilter,
    LogLine,
    RemoteHosts,
    ServiceState,
    already_exists_error,
)
from votesync_cli.cluster.engines.kept_logs import read_log_file
from votesync_cli.cluster.engines.polling import query_in_parallel
from votesync_cli.cluster.engines.swarm import labels, mirror, placement, preflight, recovery
from votesync_cli.cluster.engines.swarm.create import (
    CODE_PATH,
    SECRETS_DIR,
    MountedFile,
    Placement,
    hash_settings,
    service_request,
    zipped_code,
)
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.erasure import ErasureGuard
from votesync_cli.cluster.engines.swarm.first_start import JOURNAL_LOST, FirstStarts
from votesync_cli.cluster.engines.swarm.logs import keep_logs_in_sync, log_copy_path, sync_logs
from votesync_cli.cluster.engines.swarm.manager import HEARTBEAT_VARIABLE, SwarmManager
from votesync_cli.cluster.engines.swarm.old_volumes import advise_on_unsaved_files, describe_old_volumes
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors, local_directory
from votesync_cli.cluster.engines.swarm.volumes import VolumeReader
from votesync_cli.cluster.engines.tunnels import start_tunnel
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.journal_place import SwarmFacts
from votesync_cli.cluster.project.node_kinds import is_runtime_command
from votesync_cli.cluster.project.recovery import generation_of
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import node_service_name
from votesync_cli.errors import CommandFailed, EnvironmentFault, VotesyncError
from votesync_cli.output.advice import ProjectFlags, advise_on_lost_majority, format_command, format_retry
from votesync_cli.output.progress import print_note, print_warning
from votesync_cli.result import plural
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.majority import count_minority, is_majority

_LOG_TAIL_BYTES = 64 * 1024  # how much of the end of a log `last_lines` reads
_CLIENT_PORT_OFFSET = 100  # between the supervisor ports of node 0 and client 0
_HOST_DOWN = "its host {} is down, or cut off from the swarm."


class SwarmEngine(Engine, RemoteHosts):
    """`Engine` for the hosts of a Docker Swarm."""

    name = "swarm"

    def __init__(self, manager: SwarmManager) -> None:
        self.hosts = self
        self.manager = manager
        self.supervisors = Supervisors(manager)
        self.first_starts = FirstStarts(manager, self.supervisors)
        self._volumes = VolumeReader(self.supervisors)
        self._guard = ErasureGuard(manager, self.supervisors, self._volumes)
        self._created: set[str] = set()  # by this command, whose rollback may then remove the nodes that run now

    def close(self) -> None:
        """Wait until new nodes have been started, and close the connections."""
        self.first_starts.close()
        self._volumes.close()
        self.manager.close()

    # --- the project as a whole ---

    def check_start(self, project: ComposeProject) -> None:
        preflight.check_swarm_project(project)
        if project.source_dir is None:  # the source of a standalone project may be written for any Python
            self.manager.check_python(project, project.base_image or project.image)

    def prepare(self, project: ComposeProject) -> None:
        """Give each service a host, and create the network.

        Raises: EnvironmentFault.
        """
        preflight.check_swarm_project(project)
        self.restore_records(project)
        self.first_starts.mark_former_members(project)
        self.manager.set_heartbeat(project, os.environ.get(HEARTBEAT_VARIABLE, ""))
        placement.place_services(self.manager, self.supervisors, project)
        self.manager.ensure_network(project)
        for service in self.supervisors.list_services(project).values():
            if service.has_lost_host and service.state == "restarting":
                print_warning(f"{service.service} does not run: {service.problem}")
        down = [host for host in self.manager.hosts() if host.is_down]
        for node in project.nodes:
            if host := labels.host_of(project, node.name, down):  # `up` still waits, since the host may be starting
                print_warning(f"{node.name} may not start: {_HOST_DOWN.format(host.name)}")

    def has_cluster(self, project: ComposeProject) -> bool:
        """Return whether the swarm has journals with the project's name and keys. Mention those that have only one of them."""
        markers = self.manager.read_markers(labels.HAS_JOURNAL)
        owners = {marker[labels.HAS_JOURNAL]: marker.get(labels.AUTHORITY) for marker in markers}
        with_keys = [name for name, authority in owners.items() if authority == authority_of(project).fingerprint]
        if project.name not in with_keys:
            for name in with_keys or owners.keys() & {project.name}:
                command = format_command("ps", ProjectFlags(name, engine=self.name))
                print_note(f"The swarm has a cluster named {name}, which may be another directory's. See {command}.")
            return False
        swarm = self.inspect_hosts(project)
        return not (swarm.has_other_identity or swarm.is_older)

    def restore_records(self, project: ComposeProject, *, takes_over: bool = False) -> bool:
        return preflight.restore_records(self.manager, self.supervisors, project, takes_over=takes_over)

    def has_remote_journals(self, project: ComposeProject) -> bool:
        return bool(self.manager.list_markers(project))

    def inspect_hosts(self, project: ComposeProject) -> SwarmFacts:
        return preflight.inspect_hosts(self.manager, project, self.supervisors.list_services(project).values())

    def describe_placement(self, project: ComposeProject) -> Mapping[str, str]:
        return placement.describe_placement(self.manager, self.supervisors, project)

    def observe(self, project: ComposeProject) -> Sequence[ServiceState]:
        """Return all services of the project in the swarm, as their supervisors see them."""
        services = self.supervisors.list_services(project)
        states, _ = query_in_parallel(services, lambda name: self._observe_service(project, services[name]))
        nodes = [state for state in states.values() if state.role == "node"]
        for node in nodes:
            service = services[node.service]  # a dead node whose container runs has lost its journal
            if node.state == "unreachable":
                states[node.service] = replace(node, remedy=self._advise_on_down_host(project, node, nodes))
            elif node.state == "dead" and (service.has_lost_host or service.state == "running"):
                states[node.service] = replace(node, remedy=self._advise_replacement(project, node, nodes))
        return sorted(states.values(), key=lambda service: (service.role == "client", service.id))

    def _advise_on_down_host(self, project: ComposeProject, lost: ServiceState, nodes: Sequence[ServiceState]) -> str:
        """Return whether the other hosts have a majority, and both ways to continue."""
        left = len(project.nodes) - sum(node.state in {"dead", "unreachable"} for node in nodes)
        outcome = "repeat this command if it has failed by then" if self._created else "its node starts by itself"
        rest = f"is left: {left} of {plural(len(project.nodes), 'node')}. Bring the host back, and {outcome}."
        if is_majority(left, len(project.nodes)):
            return f"A majority {rest} {self._advise_replacement(project, lost, nodes)}"
        return f"No majority {rest} {advise_on_lost_majority()}"

    def _advise_replacement(self, project: ComposeProject, lost: ServiceState, nodes: Sequence[ServiceState]) -> str:
        """Return how to continue without a node's journal. A replacement needs a majority that runs."""
        if sum(node.state == "dead" for node in nodes) > count_minority(len(project.nodes)):
            return f"To continue with what is left, run {format_command('recover')}."
        has_majority = is_majority(sum(node.state == "running" for node in nodes), len(project.nodes))
        start = "" if has_majority and not self._created else f"{format_retry('up --no-wait')}, then "
        return f"To put a new node in its place, run {start}{format_command(f'replace {lost.id}')}."

    def check_discard(self, project: ComposeProject, *, starts_over: bool = False) -> None:
        self._guard.check_discard(project, starts_over=starts_over)

    def record_start(self, project: ComposeProject, *, are_nodes_ready: bool) -> None:
        for generation in set(map(generation_of, project.nodes)):
            preflight.take_over_generation(project, generation)
        try:
            if are_nodes_ready:
                self._guard.mark_running(project)
        except EnvironmentFault as error:  # the nodes need no manager
            retry = f"When the managers answer, run {format_command('up')} again."
            print_warning(f"The cluster runs, but the swarm has not recorded its start. {error.message} {retry}")

    def release_remote_files(self, project: ComposeProject, *, needs_copy: bool) -> None:
        self._guard.release_files(project, needs_copy=needs_copy)
        if needs_copy:
            self._warn_of_unsaved_files(project, f"A plain {format_command('up')} continues with them.")

    def _warn_of_unsaved_files(self, project: ComposeProject, outlook: str) -> None:
        if advice := advise_on_unsaved_files(project, self.manager.hosts(), self._guard.find_unsaved_files(project), outlook):
            print_warning(advice)

    def discard_remote_data(self, project: ComposeProject, names: Collection[str] | None = None) -> Sequence[str]:
        """Erase the files of existing services, and forget the volumes of all. They get new volumes, perhaps on other hosts.

        Nodes that are named are former members. The next node with the same id joins the existing cluster. A node is erased
        only after its output file has been copied to this machine.
        """
        for name in names or ():
            self.manager.add_marker(project, name, labels.MEMBER_REMOVED)  # first: a node with an empty journal must not vote
        existing = {
            name: each for name, each in self.supervisors.list_services(project).items() if names is None or name in names
        }
        if existing and names is None:
            self.check_discard(project)
        elif names is None:
            self._warn_of_unsaved_files(project, "No cluster will continue with them.")
        nodes = [name for name, service in existing.items() if service.role == "node"]
        saved = self._guard.save_files(project, nodes)
        not_copied = [name for name in nodes if not saved.get(name)]
        erasable = [name for name in existing if name not in not_copied]
        cleared, failed = query_in_parallel(erasable, lambda name: self._erase_data(project, name))
        hosts = self.manager.hosts()  # while their labels still name the volumes
        kept = {*not_copied, *failed} | (placement.remove_placement(self.manager, project, names) - cleared.keys())
        self.manager.remove_markers(project, names)
        if names is None:
            shutil.rmtree(self.find_history_dir(project), ignore_errors=True)
        return list(describe_old_volumes(project, hosts, kept))

    def _erase_data(self, project: ComposeProject, name: str) -> None:
        self._stop_and_fetch_histories(project, name)
        self.supervisors.ask(project, name, "clear")

    def teardown(self, project: ComposeProject) -> Sequence[str]:
        """Remove what is left in the swarm. The volumes stay on their hosts, and so do the host labels that name them."""
        removed = self.manager.teardown(project)
        shutil.rmtree(local_directory(project), ignore_errors=True)
        self.supervisors.clear_cache(project)
        return removed

    def fetch_files(self, project: ComposeProject) -> Sequence[str]:
        mirror.copy_histories(self.find_history_dir(project), project)
        errors = mirror.fetch_all(self.supervisors, project)
        return [f"The files of {name} are not up to date here: {error.message}" for name, error in errors.items()]

    def find_history_dir(self, project: ComposeProject) -> Path:
        """Return a directory that `fetch_files` copies like those of the hosts. A history must not be newer than the file."""
        return local_directory(project).with_name(f"{project.name}.history")

    def fetch_states(self, project: ComposeProject, target: Path) -> None:
        recovery.fetch_states(self.supervisors, project, target)

    def measure_remote_output(self, project: ComposeProject) -> int | None:
        names = self.supervisors.list_services(project).keys() & {node.name for node in project.nodes}
        answers, _ = query_in_parallel(names, lambda name: self._volumes.list_sizes(project, name))
        return max((sizes[mirror.REMOTE_OUTPUT] for sizes in answers.values() if mirror.REMOTE_OUTPUT in sizes), default=None)

    def list_remote_files(self, project: ComposeProject, name: str) -> Mapping[str, int]:
        return self._volumes.list_sizes(project, name)

    def read_remote_file(self, project: ComposeProject, name: str, path: str, offset: int, minimum: int) -> bytes:
        return self._volumes.read_range(project, name, path, offset, minimum)

    def read_remote_output(self, project: ComposeProject, offset: int, wait: float) -> bytes:
        """Read from the first copy that has bytes at `offset`. Any copy will do, since each is a prefix of the longest."""
        for node in project.nodes:
            with suppress_and_log(VotesyncError), self.supervisors.connect(project, node.name) as link:
                if chunk := link.ask("read", file=mirror.REMOTE_OUTPUT, start=offset, wait=wait / len(project.nodes)).body:
                    return chunk
        self.supervisors.clear_cache(project)  # a node may have moved to another host
        return b""

    # --- one service ---

    def create(self, project: ComposeProject, service: Service) -> None:
        """Create a service on the host that has its volume, or else on a host that answers.

        Raises: CommandFailed if it exists already, EnvironmentFault.
        """
        if service.name in self.supervisors.list_services(project):
            raise already_exists_error(service.name)
        placement.place_services(self.manager, self.supervisors, project, f", which has the fewest {service.role}s")
        host = labels.host_of(project, service.name, self.manager.hosts())
        if host is None:
            raise EnvironmentFault(f"No host is assigned to {service.name}.", "See `docker node ls`.")
        port = self.manager.first_port(project) + service.id
        if service.role == "client":
            port += _CLIENT_PORT_OFFSET
        label = host.labels[labels.placement_label(project, service.name)]
        location = Placement(label, port, self.manager.ensure_network(project), authority_of(project).fingerprint)
        run = secrets.token_hex(4)
        is_node = service.role == "node" and bool(service.command)
        if is_node and self._may_be_revoked(project, service):
            authority_of(project).renew(service.id)
        image = project.base_image or project.image
        request = service_request(project, service, location, self._mounted_files(project, service), image=image, run=run)
        self._created.add(service.name)
        self.manager.create(service.name, request)
        self.supervisors.clear_cache(project)
        preflight.take_over_generation(project, generation_of(service))
        if is_node and service.name not in self.manager.list_markers(project):
            self.first_starts.start_in_background(project, service.name, run)

    def _may_be_revoked(self, project: ComposeProject, node: Service) -> bool:
        """Return whether the cluster may refuse the key that this directory has for a node."""
        has_predecessor = generation_of(node) > 0 or node.name in self.manager.list_markers(project, labels.MEMBER_REMOVED)
        key = labels.file_name(project, "key.pem", Path(authority_of(project).node_certificate(node.id).key).read_bytes())
        return has_predecessor and not self.manager.read_markers(f"{labels.KEY}={key}")  # records go with the node's journal

    def start(self, project: ComposeProject, name: str) -> None:
        """Start a service that has ended; nothing happens if it is running.

        Raises: CommandFailed for a node whose journal is gone, among others.
        """
        service = self.supervisors.list_services(project).get(name)
        with self.supervisors.connect(project, name) as link:
            if link.ask("look").header["state"] != "created" or service is None or service.role != "node":
                link.ask("start", timeout=10.0)
            elif self.first_starts.has_lost_journal(project, name, link):
                hint = f"Put a new one in its place: {format_command(f'replace {service.id}')}."
                raise CommandFailed(f"{name} cannot start: {JOURNAL_LOST}.", hint)
            else:
                self.first_starts.start(project, name, link)

    def stop(self, project: ComposeProject, name: str, timeout: float = 10.0) -> None:
        """Send SIGTERM, then SIGKILL after `timeout` seconds. The container stays, so its log and files remain readable."""
        self.supervisors.ask(project, name, "stop", timeout=timeout)

    def kill(self, project: ComposeProject, name: str) -> None:
        self.supervisors.ask(project, name, "kill")

    def pause(self, project: ComposeProject, name: str) -> None:
        self.supervisors.ask(project, name, "pause")

    def unpause(self, project: ComposeProject, name: str) -> None:
        self.supervisors.ask(project, name, "unpause")

    def remove(self, project: ComposeProject, name: str) -> None:
        """Remove a service. Its process ends first, so that the next one finds the journal unlocked."""
        if service := self.supervisors.list_services(project).get(name):
            with suppress_and_log(VotesyncError):  # its host may be permanently gone
                self.supervisors.wait_for_start(project, service)
                self._stop_and_fetch_histories(project, name)
                self.first_starts.undo_start(project, name)
            if name in self.manager.list_markers(project):
                self._guard.record_file(project, service)
                self.manager.add_marker(project, name, labels.RECORD, **service.record)
            self.manager.remove(project, name)
            self.supervisors.clear_cache(project)

    def _stop_and_fetch_histories(self, project: ComposeProject, name: str) -> None:
        """Stop a service before its removal, and copy the histories that exist only in its volume."""
        self.stop(project, name, 5.0)
        with self.supervisors.connect(project, name) as link:
            # Without a valid compose file, the target directory is unknown.
            if not project.services or mirror.has_other_cluster_here(project):
                return
            for file in mirror.remote_files(link):
                if mirror.is_history(file.name):
                    mirror.fetch_file(link, file, project.shared_dir / file.name.removeprefix("shared/"))

    # --- logs and requests ---

    def logs(
        self,
        project: ComposeProject,
        names: Sequence[str],
        *,
        follow: bool,
        since: float | None,
        line_filter: LineFilter | None = None,
        on_caught_up: Callable[[], None] = lambda: None,
    ) -> Iterator[LogLine]:
        def any_running() -> bool:
            return any(service.service in names and service.state not in EXITED_STATES for service in self.observe(project))

        sync_logs(self.supervisors, project, names)
        paths = {name: log_copy_path(local_directory(project), name) for name in names}
        with keep_logs_in_sync(self.supervisors, project, names if follow else ()):
            yield from log_files.read_logs(paths, since, any_running if follow else None, line_filter, on_caught_up)

    def last_lines(self, project: ComposeProject, name: str, count: int) -> Sequence[str]:
        with self.supervisors.connect(project, name) as link:
            info = link.ask("look").header
            start = max(0, int(info["log_size"]) - _LOG_TAIL_BYTES)
            text = link.ask("read", file=info["log"], start=start).body.decode(errors="replace")
        lines = text.removesuffix("\n").split("\n") if text else []
        return lines[-count:] if count > 0 else []

    def raw_log(self, project: ComposeProject, name: str) -> Iterator[bytes]:
        """Yield a service's log. If its host cannot be reached, yield the local copy, then raise the error."""
        errors = sync_logs(self.supervisors, project, [name])
        yield from read_log_file(log_copy_path(local_directory(project), name))
        if errors:
            raise errors[name]

    def run_command(self, project: ComposeProject, name: str, command: Sequence[str], timeout: float = 10.0) -> ExecResult:
        """Run one of votesync's own programs in the container of the service."""
        if not is_runtime_command(command):
            raise CommandFailed("On other hosts, only votesync's own programs can be run.", "Use `docker exec` on the host.")
        with self.supervisors.connect(project, name) as link:
            header, output = link.ask("run", timeout=timeout, command=command[3:])
        return ExecResult(int(header["code"]), output[: header["stdout"]], output[header["stdout"] :])

    def connect_to_node(self, project: ComposeProject, node: Service) -> socket.socket:
        """Ask the node's supervisor to pass the connection on."""
        with contextlib.ExitStack() as cleanup:
            link = cleanup.enter_context(self.supervisors.connect(project, node.name))
            return start_tunnel(link.connect_to_node(), cleanup)

    def admin_request(
        self, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0
    ) -> dict[str, object]:
        """Ask the node's admin socket, through its supervisor. A removal revokes the key that the node really has."""
        if "key" in request:  # the directory's may be an older one
            removed = node_service_name(int(str(request["remove"])))
            with suppress_and_log(VotesyncError), self.supervisors.connect(project, removed) as link:
                request = request | {"key": link.key}
        answer = self.supervisors.ask(project, name, "admin", timeout=timeout, request=request)["answer"]
        assert isinstance(answer, dict)
        return answer

    def _mounted_files(self, project: ComposeProject, service: Service) -> Sequence[MountedFile]:
        """Return the node's code, and the keys of this service."""
        authority = authority_of(project)
        is_client = service.role == "client"
        keys = authority.client_certificate(service.id) if is_client else authority.node_certificate(service.id)
        files = [self.manager.ensure_file(project, "code", zipped_code(project), CODE_PATH, is_secret=False)]
        tokens = [authority.token_file] if is_client else [authority.token_file, authority.read_token_file]
        for path in (*map(Path, (keys.ca, keys.cert, keys.key)), *tokens):
            target = f"{SECRETS_DIR}/{path.name}"
            files.append(self.manager.ensure_file(project, path.name, path.read_bytes(), target, is_secret=True))
        return files

    def _observe_service(self, project: ComposeProject, service: SwarmService) -> ServiceState:
        info: Mapping[str, Any] = {}
        state = service.state
        health = ""
        problem = service.problem
        if state == "running":
            try:
                with self.supervisors.connect(project, service.service) as link:
                    info = link.ask("look").header
                    state = info["state"]
                    if state == "created" and self.first_starts.has_lost_journal(project, service.service, link):
                        info = link.ask("look").header  # ask again: its first start may have just completed
                        state = info["state"]
                        if state == "created":
                            state = "dead"
                            problem = f"{JOURNAL_LOST}."
                    if service.role == "node" and state == "running":
                        answer = link.ask("admin", timeout=2.0, request={"op": "health"}).header["answer"]
                        health = "healthy" if answer.get("healthy") is True else "unhealthy"
            except VotesyncError as error:
                health = "unhealthy"
                problem = "" if info else error.message  # only a supervisor that does not answer counts as a problem
        if service.is_host_down and not service.has_lost_host and not info:
            state = "unreachable"
            problem = _HOST_DOWN.format(service.host)
        # `config_hash` depends on the directory that the service was created from.
        hashes = {hash_settings(each): each.config_hash for each in project.services if each.name == service.service}
        return ServiceState(
            service=service.service,
            role=service.role,
            id=service.id,
            state=state,
            health=health,
            config_hash=hashes.get(service.settings_hash, service.config_hash),
            pid=info.get("pid"),
            container=service.container,
            exit_code=info.get("exit_code"),
            client_address=f"{service.address}:{service.client_port}" if service.client_port else None,
            host=service.host or None,
            problem=problem,
            cluster_id=service.record.get(labels.CLUSTER_ID),
        )
