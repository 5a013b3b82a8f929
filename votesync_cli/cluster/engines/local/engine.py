"""The local engine: runs the services of the compose file as processes on loopback.

The processes outlive the program that started them (`lifecycle`), are identified by a marker (`processes`), and are recorded
before and after each step (`state`). So `down` stops exactly what `up` started, whatever happened in between. All files are
under `.votesync/local/<project>/`: `state.json`, a log for each service, and the exit codes.

`restart:` in the compose file has no effect: a killed node stays down until `start`.
"""

import contextlib
import dataclasses
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from node_runtime.file_system import is_inside, is_same_path, remove_tree
from node_runtime.net import admin_client
from node_runtime.net.faults.store import FAULTS_FILE
from votesync_cli.cluster.engines import log_files
from votesync_cli.cluster.engines.base import (
    Creation,
    Engine,
    ExecResult,
    LineFilter,
    LogLine,
    Processes,
    ServiceState,
    already_exists_error,
    no_response_error,
)
from votesync_cli.cluster.engines.kept_logs import find_kept_log, read_log_file
from votesync_cli.cluster.engines.local import services
from votesync_cli.cluster.engines.local.lifecycle import Lifecycle, as_user
from votesync_cli.cluster.engines.local.links import separate_links
from votesync_cli.cluster.engines.local.listening import read_process_ports
from votesync_cli.cluster.engines.local.ports import (
    PortReservations,
    address_rewriter,
    check_open_file_limit,
    find_copy_on_port,
)
from votesync_cli.cluster.engines.local.processes import find_log_directory
from votesync_cli.cluster.engines.local.state import (
    DamagedStateFile,
    LocalState,
    PortMap,
    ServiceRecord,
    load_state,
    save_state,
)
from votesync_cli.cluster.engines.local.time_recording import restart_time_recorder, stop_time_recorder
from votesync_cli.cluster.engines.open_ports import OpenPorts, find_client_port, require_port_to_connect
from votesync_cli.cluster.engines.tunnels import connect_directly
from votesync_cli.cluster.project.node_kinds import names_runtime
from votesync_cli.cluster.project.project_files import chown_to_invoking_user, hold_lock, make_directory, service_user
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import LOOPBACK
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut
from votesync_cli.output.advice import format_command, format_retry
from votesync_cli.output.progress import print_note, print_progress
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.programs import run_program, start_program

_LOCK_WAIT = 10.0  # seconds that a command waits for another one to finish its step
_HEALTH_TIMEOUT = 1.0  # seconds; a healthy node answers in a few milliseconds


class LocalEngine(Engine, Processes):
    """`Engine` for processes on loopback. It keeps the ports that it chose reserved until `close`."""

    name = "local"
    is_loopback_only = True

    def __init__(self) -> None:
        self.processes = self
        self._reservations = PortReservations()

    def close(self) -> None:
        """Release the reserved ports; running services keep theirs."""
        self._reservations.release()

    def check_start(self, project: ComposeProject) -> None:
        services.require_declared_paths(project)
        Engine.check_start(self, project)
        if any(not service.command for service in project.services):
            raise EnvironmentFault(
                "An image runs only on Docker.", 'Use --engine docker, or --node "COMMAND" to run a program.'
            )

    def prepare(self, project: ComposeProject) -> None:
        """Choose the ports.

        Raises: EnvironmentFault if a published port is taken.
        """
        if project.exposed_services:
            print_progress(
                f"The local engine listens on {LOOPBACK} only, so other machines cannot connect. Use --engine docker for that."
            )
        with self._locked_lifecycle(project) as lifecycle:
            previous = self._keep_ports(project, lifecycle)
            self._assign_ports(project, lifecycle.state, previous)
            save_state(_engine_dir(project), lifecycle.state)
            if moved := services.describe_moved_ports(project, previous, lifecycle.state.ports):
                print_note(moved)
            check_open_file_limit(lifecycle.state.ports)

    def create(self, project: ComposeProject, service: Service) -> None:
        with self._locked_lifecycle(project) as lifecycle:
            if service.name in lifecycle.state.records:
                raise already_exists_error(service.name)
            if any(node.name not in lifecycle.state.ports for node in project.nodes):
                self._assign_ports(project, lifecycle.state, lifecycle.state.ports)
            directory = service.host_path(service.working_dir) if service.working_dir else None
            if directory is None and not project.node_kind.has_admin_socket:  # the files that its image would have
                directory = service.build.context if service.build else project.directory
            record = ServiceRecord(
                service=service.name,
                role=service.role,
                id=service.id,
                config_hash=service.config_hash,
                environment=services.local_environment(project, separate_links(project, service), lifecycle.state.ports),
                command=services.local_command(
                    service.command, address_rewriter(lifecycle.state.ports), needs_votesync=names_runtime(service.command)
                ),
                directory=str(directory or ""),
                spawn=os.urandom(8).hex(),
                started_at=time.time(),
                start_period=service.healthcheck.start_period if service.healthcheck else None,
                user=service_user(service),
            )
            if service.runs_votesync and service.data_dir is not None:
                for fault_file in service.data_dir.glob(f"{FAULTS_FILE}*"):  # left by a service that was removed
                    fault_file.unlink(missing_ok=True)
            record = services.add_engine_dir(project, record, _engine_dir(project))
            lifecycle.start(record, self._reserve_ports(project, lifecycle, service.name))
            _record_line_times(project, lifecycle.state, record)

    def start(self, project: ComposeProject, name: str) -> None:
        """Start a service again with the environment and ports it had; nothing happens if it is running.

        Raises: CommandFailed if it is paused or unknown, EnvironmentFault if one of its ports was taken meanwhile.
        """
        with self._locked_lifecycle(project) as lifecycle:
            record = lifecycle.get_record(name)
            if lifecycle.inspect(name).main is not None:
                lifecycle.require_state(name, "running")
            else:
                record = dataclasses.replace(services.replace_missing_votesync(record), user=_user_for(project, record))
                record = services.add_engine_dir(project, record, _engine_dir(project))  # the record may lack it
                lifecycle.restart(record, self._reserve_ports(project, lifecycle, name))
                _record_line_times(project, lifecycle.state, record)

    def stop(self, project: ComposeProject, name: str, timeout: float = 10.0) -> None:
        """Send SIGTERM, then SIGKILL after `timeout` seconds. A paused service is resumed for that."""
        lifecycle = self._load_lifecycle(project)
        if lifecycle.state.records:  # without a usable record, a service that has already exited is unknown
            lifecycle.get_record(name)
        lifecycle.stop(name, timeout)

    def kill(self, project: ComposeProject, name: str) -> None:
        lifecycle = self._load_lifecycle(project)
        if lifecycle.inspect(name).main is None:
            lifecycle.require_state(name, "running")
        lifecycle.stop(name, 0.0)

    def pause(self, project: ComposeProject, name: str) -> None:
        self._load_lifecycle(project).change_state(name, "running", signal.SIGSTOP)

    def unpause(self, project: ComposeProject, name: str) -> None:
        self._load_lifecycle(project).change_state(name, "paused", signal.SIGCONT)

    def remove(self, project: ComposeProject, name: str) -> None:
        """Stop a service and delete its record, log and exit code. Its data is kept."""
        directory = _engine_dir(project)
        with self._hold_state_lock(project):
            lifecycle = self._load_lifecycle(project)
            lifecycle.stop(name)
            if (record := lifecycle.state.records.pop(name, None)) is not None:
                if all(service.name != name for service in project.services):
                    lifecycle.state.ports.pop(name, None)
                save_state(directory, lifecycle.state)
                if data_dir := record.environment.get("DATA_DIR"):  # a node that was killed has left its socket
                    shutil.rmtree(admin_client.socket_directory(data_dir), ignore_errors=True)
            for path in (
                directory / f"{name}.log",
                directory / f"{name}.times",
                directory / f"{name}.offset",
                *directory.glob(f"{name}.*.exit"),
            ):
                path.unlink(missing_ok=True)

    def teardown(self, project: ComposeProject) -> Sequence[str]:
        """Stop all remaining services and remove the engine's files."""
        directory = _engine_dir(project)
        removed = self._load_lifecycle(project).service_names()
        if removed or directory.is_dir():
            with self._hold_state_lock(project):
                for name in removed:
                    self._load_lifecycle(project).stop(name)
                for role in "node", "client":
                    stop_time_recorder(directory, role)
                remove_tree(directory)
            removed.append(str(directory))
            # On NFS, the open lock file has kept the directory until now. Its parent may still contain other projects.
            for emptied in (directory, directory.parent):
                with suppress_and_log(OSError):
                    emptied.rmdir()
        self.close()
        return removed

    def observe(self, project: ComposeProject) -> Sequence[ServiceState]:
        """Return all services that were started and not removed; without a usable state file, those that still run."""
        lifecycle = self._load_lifecycle(project)
        names = lifecycle.service_names()
        with ThreadPoolExecutor(len(names) or 1) as pool:  # each node may take a while to say whether it is healthy
            return list(pool.map(lambda name: _observe_service(project, lifecycle, name), names))

    def observe_with_ports(self, project: ComposeProject) -> Sequence[ServiceState]:
        return [self._find_address(project, state) for state in self.observe(project)]

    def _find_address(self, project: ComposeProject, state: ServiceState) -> ServiceState:
        """A node that has no PORT in the compose file need not use the one that it was given."""
        ports = self.read_open_ports(project, project.service(state.service)) if state.is_address_assumed else None
        if ports is None:
            return state
        port = find_client_port(ports)
        return dataclasses.replace(state, client_address=f"{LOOPBACK}:{port}" if port else None, is_address_assumed=False)

    def read_creation(self, project: ComposeProject, name: str) -> Creation | None:
        record = self._load_lifecycle(project).state.records.get(name)
        return None if record is None else Creation(record.command, record.environment)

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
            lifecycle = self._load_lifecycle(project)
            return any(lifecycle.inspect(name).main is not None for name in names)

        paths = {name: self._find_log(project, name) for name in names}
        return log_files.read_logs(paths, since, any_running if follow else None, line_filter, on_caught_up)

    def last_lines(self, project: ComposeProject, name: str, count: int) -> Sequence[str]:
        return log_files.read_last_lines(_engine_dir(project) / f"{name}.log", count)

    def raw_log(self, project: ComposeProject, name: str) -> Iterator[bytes]:
        return read_log_file(self._find_log(project, name))

    def _find_log(self, project: ComposeProject, name: str) -> Path:
        record = self._load_lifecycle(project).state.records.get(name)
        return find_kept_log(project, name, record.environment if record else None) or _engine_dir(project) / f"{name}.log"

    def run_command(self, project: ComposeProject, name: str, command: Sequence[str], timeout: float = 10.0) -> ExecResult:
        """Run a command with the service's environment. `<service>:<port>` in it is replaced by that service's address."""
        lifecycle = self._load_lifecycle(project, strict=True)
        record = lifecycle.get_record(name)
        lifecycle.require_state(name, "running")
        argv = services.local_command(command, address_rewriter(lifecycle.state.ports))
        user_options = as_user(_user_for(project, record))
        try:
            result = run_program(
                argv,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=timeout,
                env=services.replace_missing_votesync(record).environment,
                cwd=_engine_dir(project),
                start_new_session=True,  # as in a container, Ctrl-C reaches only the caller
                **user_options,
            )
        except subprocess.TimeoutExpired:
            message = f"{argv[0]} for {name} did not finish within {timeout:g} seconds."
            raise TimedOut(message, "Allow more time with --timeout.") from None
        except PermissionError:
            message = f"Cannot run a command for {name}: it belongs to another user."
            raise EnvironmentFault(message, f"Run the command as the user who ran {format_command('up')}.") from None
        except OSError as error:
            raise CommandFailed(f"Cannot run {argv[0]}: {error.strerror}.", "Check the spelling of the command.") from None
        return ExecResult(result.returncode, result.stdout, result.stderr)

    def connect_to_node(self, project: ComposeProject, node: Service) -> socket.socket:
        lifecycle = self._load_lifecycle(project, strict=True)
        port = int(lifecycle.get_record(node.name).environment["PORT"])
        lifecycle.require_state(node.name, "running")  # otherwise the port may be another program's
        if "PORT" not in node.environment and not node.runs_votesync and (ports := self.read_open_ports(project, node)):
            port = require_port_to_connect(project, node, ports)
        return connect_directly(node.display_name, LOOPBACK, port, _HEALTH_TIMEOUT)

    def read_open_ports(self, project: ComposeProject, node: Service) -> OpenPorts | None:
        lifecycle = self._load_lifecycle(project, strict=True)
        main = lifecycle.inspect(node.name).main
        return read_process_ports(main.pid if main else None, node, lifecycle.get_record(node.name).environment)

    @contextlib.contextmanager
    def run_lease_holder(self, project: ComposeProject, program: str) -> Iterator[socket.socket]:
        if not sys.platform.startswith("linux"):
            raise CommandFailed("Only Linux can delay a write.", "")
        ours, theirs = socket.socketpair()
        command = [sys.executable, "-I", "-S", "-c", program, str(project.output)]
        with theirs:
            process = start_program(command, stdin=theirs, stdout=theirs, stderr=subprocess.DEVNULL, start_new_session=True)
        with process, ours:
            yield ours

    def admin_request(
        self, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0
    ) -> dict[str, object]:
        lifecycle = self._load_lifecycle(project, strict=True)
        record = lifecycle.get_record(name)
        lifecycle.require_state(name, "running")
        try:
            return admin_client.send_request(record.environment["DATA_DIR"], request, timeout)
        except TimeoutError:
            raise no_response_error(name, timeout, f"See {format_command('ps')} and the log of the node.") from None
        except (KeyError, OSError, ValueError) as error:
            message = f"{name} does not respond: {getattr(error, 'strerror', None) or error}."
            raise CommandFailed(
                message, f"It may still be starting. See {format_command('ps')} and the log of the node."
            ) from None

    def _keep_ports(self, project: ComposeProject, lifecycle: Lifecycle) -> PortMap:
        """Return the ports that stay as they are.

        A stopped project that was moved or copied recreates all its services, so it keeps only the ports that it can reserve.
        """
        state = lifecycle.state
        if not state.records:
            return {}
        records = [state.records[service.name] for service in project.services if service.name in state.records]
        if not all(_is_misplaced(project, record) for record in records) or _has_processes(lifecycle):
            return state.ports
        reserve = partial(self._reservations.reserve, str(_engine_dir(project)))
        kept = {}
        for name, ports in state.ports.items():
            kept[name] = {port: mapped for port, mapped in ports.items() if reserve(mapped)}
        return kept

    def _assign_ports(self, project: ComposeProject, state: LocalState, previous: PortMap) -> None:
        """Give each service its ports. A node that is no longer in the compose file keeps its own until it is removed."""
        take = partial(self._reservations.choose, str(_engine_dir(project)), avoid_time_wait=not project.node_kind.is_built_in)
        wanted = [separate_links(project, service) for service in project.services]
        assigned = services.assign_ports(wanted, previous, take, project.name if project.is_secured else "")
        state.ports = {name: ports for name, ports in previous.items() if ports and name in state.records} | assigned

    def _reserve_ports(self, project: ComposeProject, lifecycle: Lifecycle, name: str) -> list[int]:
        """Return the descriptors that reserve the project's ports. A service inherits them and keeps them while it runs.

        Raises: EnvironmentFault if another program has taken one of the service's ports, or a copy has any of the project's.
        """
        recorded = lifecycle.state
        for port in recorded.ports.get(name, {}).values():
            if not self._reservations.reserve(str(_engine_dir(project)), port):
                raise EnvironmentFault(
                    f"Port {port} of {name} is now in use by another program.",
                    f"Stop that program, or run {format_command('down')} and {format_retry()} to get new ports.",
                )
        for other in recorded.ports:
            self._reserve_idle_ports(project, lifecycle, other)
        held = self._reservations.held
        descriptors = []
        for ports in recorded.ports.values():
            descriptors += [held[port] for port in ports.values() if port in held]
        return descriptors

    def _reserve_idle_ports(self, project: ComposeProject, lifecycle: Lifecycle, name: str) -> None:
        """Reserve the ports of a service that does not run, if possible, because the other services keep dialing them.

        Raises: EnvironmentFault if they would reach a copy of the project there (invariant 123).
        """
        ports = [port for port in lifecycle.state.ports[name].values() if port not in self._reservations.held]
        if not ports or (name in lifecycle.state.records and lifecycle.inspect(name).main is not None):
            return
        for port in ports:
            is_reserved = self._reservations.reserve(str(_engine_dir(project)), port)
            if not is_reserved and (copy := find_copy_on_port(lifecycle.state, port)):
                raise EnvironmentFault(
                    f"Port {port} of {name} is now in use by another program, a node in {copy.parent.parent.parent}.",
                    f"Run {format_command('down')} and {format_retry()} to get new ports.",
                )

    def _load_lifecycle(self, project: ComposeProject, *, strict: bool = False) -> Lifecycle:
        """Load the project's services. A damaged state file counts as empty, or with `strict` raises DamagedStateFile."""
        directory = _engine_dir(project)
        try:
            return Lifecycle(directory, load_state(directory))
        except DamagedStateFile:
            if strict:
                raise
            log_suppressed_error()
            return Lifecycle(directory, LocalState(str(directory)))

    @contextlib.contextmanager
    def _locked_lifecycle(self, project: ComposeProject) -> Iterator[Lifecycle]:
        """Load the project's services, and hold the lock that keeps other programs from changing them.

        Raises: DamagedStateFile, EnvironmentFault if another program holds the lock too long.
        """
        with self._hold_state_lock(project):
            lifecycle = self._load_lifecycle(project, strict=True)
            was_moved = not is_same_path(lifecycle.state.directory, _engine_dir(project))
            if was_moved and not _has_processes(lifecycle):
                lifecycle.state.directory = str(_engine_dir(project))  # running processes have the old path in their markers
            yield lifecycle

    def _hold_state_lock(self, project: ComposeProject) -> contextlib.AbstractContextManager[None]:
        directory = _engine_dir(project)
        # Supervisors write there, so it belongs to the services' user. With a broken compose file, there are no services.
        user = service_user(project.services[0]) if project.services else None
        make_directory(directory, user)
        if user is not None:  # only its owner can enter it
            chown_to_invoking_user(project.state_dir.resolve(), user)
        return hold_lock(directory / "state.lock", _LOCK_WAIT, f"Another votesync is changing project {project.name}")


def _has_processes(lifecycle: Lifecycle) -> bool:
    return any(lifecycle.inspect(name).main for name in lifecycle.service_names())


def _record_line_times(project: ComposeProject, state: LocalState, started: ServiceRecord) -> None:
    """Have it recorded when a program of the user's prints, unless the links do that."""
    if not (project.node_kind.has_admin_socket or names_runtime(started.command)):
        restart_time_recorder(_engine_dir(project), state, started.role, started.user)


def _user_for(project: ComposeProject, record: ServiceRecord) -> tuple[int, int] | None:
    """Return the user that a service runs as. Under `sudo`, a service that was started without it keeps its user."""
    return record.user or next((service_user(service) for service in project.services if service.name == record.service), None)


def _engine_dir(project: ComposeProject) -> Path:
    return (project.paths.local / project.name).resolve()


def _observe_service(project: ComposeProject, lifecycle: Lifecycle, name: str) -> ServiceState:
    record = lifecycle.state.records.get(name)
    if record is None:
        return _observe_unrecorded(project, lifecycle, name)
    current = lifecycle.inspect_settled(name)
    health = ""
    # The `healthcheck` of a user's program is not run, since it is written for a container.
    can_be_asked = project.node_kind.has_admin_socket and "DATA_DIR" in record.environment
    if current.state == "running" and record.start_period is not None and can_be_asked:
        health = _query_health(record)
    pid = current.main.pid if current.main else None
    port = int(record.environment["PORT"]) if record.role == "node" else None
    is_assumed = any(node.name == name and "PORT" not in node.environment and not node.runs_votesync for node in project.nodes)
    has_lost_port = pid is None and port is not None and find_copy_on_port(lifecycle.state, port) is not None
    return ServiceState(
        service=name,
        role=record.role,
        id=record.id,
        state=current.state,
        health=health,
        config_hash=record.config_hash,
        pid=pid,
        exit_code=current.exit_code,
        client_address=None if port is None or has_lost_port else f"{LOOPBACK}:{port}",
        is_address_assumed=is_assumed,
        has_lost_port=has_lost_port,
        is_misplaced=_is_misplaced(project, record) or (pid is not None and _logs_to_other_project(project, pid)),
        cluster_id=record.environment.get("CLUSTER_ID"),
        started_at=record.started_at,
        log_offset=lifecycle.read_log_offset(name),
        ended_at=lifecycle.find_exit_time(record) if current.state == "exited" else None,
    )


def _is_misplaced(project: ComposeProject, record: ServiceRecord) -> bool:
    """Return whether a service has none of the directories that the compose file mounts for it now."""
    mounts = [mount for service in project.services if service.name == record.service for mount in service.volumes]
    paths = [record.environment[name] for name in ("DATA_DIR", "SHARED_DIR") if name in record.environment]
    return bool(mounts and paths) and not any(is_inside(path, mount.source) for path in paths for mount in mounts)


def _logs_to_other_project(project: ComposeProject, pid: int) -> bool:
    """Return whether a process's project was moved away, and this project has taken its path. Only Linux tells that quickly."""
    directory = find_log_directory(pid) if sys.platform == "linux" else None
    return directory is not None and not is_same_path(directory, _engine_dir(project))


def _observe_unrecorded(project: ComposeProject, lifecycle: Lifecycle, name: str) -> ServiceState:
    """Return the state of a service whose record is damaged or missing. Its role and id come from the compose file."""
    current = lifecycle.inspect(name)
    pid = current.main.pid if current.main else None
    for service in project.services:
        if service.name == name:
            return ServiceState(name, service.role, service.id, current.state, pid=pid, is_recorded=False)
    return ServiceState(name, "node", -1, current.state, pid=pid, is_recorded=False)


def _query_health(record: ServiceRecord) -> str:
    with suppress_and_log(OSError, ValueError):
        if admin_client.send_request(record.environment["DATA_DIR"], {"op": "health"}, _HEALTH_TIMEOUT).get("healthy") is True:
            return "healthy"
    elapsed = time.time() - record.started_at  # negative if the clock was set back
    is_starting = 0 <= elapsed < (record.start_period or 0.0)
    return "starting" if is_starting else "unhealthy"
