"""The local engine: the services of the compose file as processes on loopback.

What runs outlives the program that started it (`lifecycle`), is recognized for certain (`processes`) and is recorded before
and after each step (`state`), so that `down` ends exactly what `up` started, whatever happened in between. Everything lies
under `.votesync/local/<project>/`: `state.json`, a log for each service, and the exit codes.

`restart:` of the compose file has no effect: a node that was killed stays down until `start`.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from node_runtime.net import control
from node_runtime.net.kept_faults import FAULTS
from votesync_cli.engines.base import Engine, Finished, LogLine, Observed, Sieve, already_exists, no_response
from votesync_cli.engines.local import logs, services
from votesync_cli.engines.local.lifecycle import Lifecycle, as_user
from votesync_cli.engines.local.ports import Reservations, rewriter
from votesync_cli.engines.local.state import Damaged, LocalState, Ports, Record, load_state, save_state
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut
from votesync_cli.progress import say
from votesync_cli.project.project_files import locked, make_directory, user_of
from votesync_cli.project.services import ComposeProject, Service
from votesync_cli.project.spec import LOOPBACK

_LOCK_WAIT = 10.0  # seconds that a verb waits for another one to finish its step
_HEALTH_TIMEOUT = 1.0  # seconds; a healthy node answers in a few milliseconds


class LocalEngine(Engine):
    """`Engine` for processes on loopback. It keeps the ports that it chose reserved until `close`."""

    name = "local"

    def __init__(self) -> None:
        self._reservations = Reservations()

    def close(self) -> None:
        """Release the reserved ports; running services keep theirs."""
        self._reservations.release()

    def prepare(self, project: ComposeProject) -> None:
        """Choose the ports.

        Raises: EnvironmentFault where a published port is taken.
        """
        if any(not service.command for service in project.services):
            raise EnvironmentFault(
                "An image runs only on Docker.", 'Use --engine docker, or --node "COMMAND" to run a program.'
            )
        if project.exposed is not None:
            say(f"The local engine listens on {LOOPBACK} only, so other machines cannot connect. Docker's can let them.")
        with self._changing(project) as lifecycle:
            previous = lifecycle.state.ports if lifecycle.state.records else {}
            lifecycle.state.ports = self._assigned(project, previous)
            save_state(_place(project), lifecycle.state)
            if moved := services.moved_ports(project, previous, lifecycle.state.ports):
                say(moved)

    def create(self, project: ComposeProject, service: Service) -> None:
        with self._changing(project) as lifecycle:
            if service.name in lifecycle.state.records:
                raise already_exists(service.name)
            if any(node.name not in lifecycle.state.ports for node in project.nodes):
                lifecycle.state.ports = self._assigned(project, lifecycle.state.ports)
            record = Record(
                service=service.name,
                role=service.role,
                id=service.id,
                config_hash=service.config_hash,
                environment=services.environment(service, lifecycle.state.ports),
                command=services.command(service.command, rewriter(lifecycle.state.ports), is_foreign=service.is_foreign),
                directory=str(service.host_path(service.working_dir) or "") if service.working_dir else "",
                spawn=os.urandom(8).hex(),
                started_at=time.time(),
                start_period=service.healthcheck.start_period if service.healthcheck else None,
                user=user_of(service),
            )
            for kept in service.data_dir.glob(f"{FAULTS}*") if service.data_dir is not None else ():
                kept.unlink(missing_ok=True)  # of a service that was removed
            lifecycle.begin(record, self._held_ports(project, lifecycle.state, service.name))

    def start(self, project: ComposeProject, name: str) -> None:
        """Start a service again with the environment and ports it had; nothing happens if it is running.

        Raises: CommandFailed where it is paused or unknown, EnvironmentFault where one of its ports was taken meanwhile.
        """
        with self._changing(project) as lifecycle:
            record = lifecycle.record(name)
            if lifecycle.look(name).own is not None:
                lifecycle.need(name, "running")
            else:
                record = dataclasses.replace(record, user=_user(project, record))
                lifecycle.begin_again(record, self._held_ports(project, lifecycle.state, name))

    def stop(self, project: ComposeProject, name: str, timeout: float = 10.0) -> None:
        """SIGTERM, then SIGKILL after `timeout` seconds; a paused service is woken for it."""
        lifecycle = self._lifecycle(project)
        if lifecycle.state.records:  # without a usable record, a service that has ended meanwhile is not known any more
            lifecycle.record(name)
        lifecycle.end(name, timeout)

    def kill(self, project: ComposeProject, name: str) -> None:
        lifecycle = self._lifecycle(project)
        if lifecycle.look(name).own is None:
            lifecycle.need(name, "running")
        lifecycle.end(name, 0.0)

    def pause(self, project: ComposeProject, name: str) -> None:
        self._lifecycle(project).leave(name, "running", signal.SIGSTOP)

    def unpause(self, project: ComposeProject, name: str) -> None:
        self._lifecycle(project).leave(name, "paused", signal.SIGCONT)

    def remove(self, project: ComposeProject, name: str) -> None:
        """End a service and forget it: its record, its log, its exit code. Its data stays."""
        place = _place(project)
        with self._locked(project):
            lifecycle = self._lifecycle(project)
            lifecycle.end(name)
            if (record := lifecycle.state.records.pop(name, None)) is not None:
                save_state(place, lifecycle.state)
                if data_dir := record.environment.get("DATA_DIR"):  # a node that was killed has left its socket
                    shutil.rmtree(control.own_place(data_dir), ignore_errors=True)
            for left in (place / f"{name}.log", *place.glob(f"{name}.*.exit")):
                left.unlink(missing_ok=True)

    def teardown(self, project: ComposeProject) -> Sequence[str]:
        """End all services that are left and remove the engine's files."""
        place = _place(project)
        removed = self._lifecycle(project).names()
        if removed or place.is_dir():
            with self._locked(project):
                for name in removed:
                    self._lifecycle(project).end(name)
                shutil.rmtree(place)
            removed.append(str(place))
            with contextlib.suppress(OSError):  # other projects of this directory are in there
                place.parent.rmdir()
        self.close()
        return removed

    def observe(self, project: ComposeProject) -> Sequence[Observed]:
        """All services that were started and not removed; without a usable state file, those that still run."""
        lifecycle = self._lifecycle(project)
        names = lifecycle.names()
        with ThreadPoolExecutor(len(names) or 1) as pool:  # each node may take a while to say whether it is healthy
            return list(pool.map(lambda name: _observed(project, lifecycle, name), names))

    def logs(
        self, project: ComposeProject, names: Sequence[str], *, follow: bool, since: float | None, sieve: Sieve | None = None
    ) -> Iterator[LogLine]:
        def running() -> bool:
            lifecycle = self._lifecycle(project)
            return any(lifecycle.look(name).own is not None for name in names)

        paths = {name: _place(project) / f"{name}.log" for name in names}
        return logs.read(paths, since, running if follow else None, sieve)

    def last_lines(self, project: ComposeProject, name: str, count: int) -> Sequence[str]:
        return logs.end_of(_place(project) / f"{name}.log", count)

    def raw_log(self, project: ComposeProject, name: str) -> Iterator[bytes]:
        with contextlib.suppress(FileNotFoundError), (_place(project) / f"{name}.log").open("rb") as stream:
            yield from logs.pieces(stream, 1 << 20)

    def run(
        self, project: ComposeProject, name: str, command: Sequence[str], stdin: bytes = b"", timeout: float = 10.0
    ) -> Finished:
        """A process beside the service, with its environment; `<service>:<port>` in the command means that service."""
        lifecycle = self._lifecycle(project, strict=True)
        record = lifecycle.record(name)
        lifecycle.need(name, "running")
        words = services.command(command, rewriter(lifecycle.state.ports))
        how = as_user(_user(project, record))
        try:
            done = subprocess.run(
                words, input=stdin, capture_output=True, timeout=timeout, env=record.environment, cwd=_place(project), **how
            )
        except subprocess.TimeoutExpired:
            message = f"{words[0]} for {name} did not finish within {timeout:g} seconds."
            raise TimedOut(message, "Allow more time with --timeout.") from None
        except PermissionError:
            message = f"Cannot run a command for {name}: it belongs to another user."
            raise EnvironmentFault(message, "Run the command as the user who ran `votesync up`.") from None
        except OSError as error:
            raise CommandFailed(f"Cannot run {words[0]}: {error.strerror}.", "Check the spelling of the command.") from None
        return Finished(done.returncode, done.stdout, done.stderr)

    def admin(self, project: ComposeProject, name: str, request: dict[str, object], timeout: float = 5.0) -> dict[str, object]:
        lifecycle = self._lifecycle(project, strict=True)
        record = lifecycle.record(name)
        lifecycle.need(name, "running")
        if "add" in request:  # it names a node's address
            request = json.loads(rewriter(lifecycle.state.ports)(json.dumps(request)))
        try:
            return control.ask(record.environment["DATA_DIR"], request, timeout)
        except TimeoutError:
            raise no_response(name, timeout, "See `votesync ps` and the log of the node.") from None
        except (KeyError, OSError, ValueError) as error:
            message = f"{name} does not respond: {getattr(error, 'strerror', None) or error}."
            raise CommandFailed(message, "It may still be starting. See `votesync ps` and the log of the node.") from None

    def _assigned(self, project: ComposeProject, previous: Ports) -> Ports:
        take = partial(self._reservations.take, str(_place(project)), avoid_time_wait=project.links is not None)
        return services.assign_ports(project.services, previous, take)

    def _held_ports(self, project: ComposeProject, recorded: LocalState, name: str) -> list[int]:
        """The reservations of the project's ports, as descriptors for a service to keep while it runs.

        Raises: EnvironmentFault where a port that the service had has been taken meanwhile.
        """
        for port in recorded.ports.get(name, {}).values():
            if not self._reservations.take(str(_place(project)), port):
                raise EnvironmentFault(
                    f"Port {port} of {name} is now in use by another program.",
                    "Stop that program, or run `votesync down` and `votesync up` to get new ports.",
                )
        held = self._reservations.held
        return [held[port] for ports in recorded.ports.values() for port in ports.values() if port in held]

    def _lifecycle(self, project: ComposeProject, *, strict: bool = False) -> Lifecycle:
        """The project's services. A damaged state file counts as empty, unless `strict`: then Damaged is raised."""
        place = _place(project)
        try:
            return Lifecycle(place, load_state(place))
        except Damaged:
            if strict:
                raise
            return Lifecycle(place, LocalState(str(place)))

    @contextlib.contextmanager
    def _changing(self, project: ComposeProject) -> Iterator[Lifecycle]:
        """The project's services, locked so that no other program changes them meanwhile.

        Raises: Damaged, EnvironmentFault where another program holds them too long.
        """
        with self._locked(project):
            lifecycle = self._lifecycle(project, strict=True)
            if lifecycle.state.directory != str(_place(project)) and not any(
                lifecycle.look(name).own for name in lifecycle.names()
            ):
                lifecycle.state.directory = str(_place(project))  # the project was moved while nothing of it ran
            yield lifecycle

    def _locked(self, project: ComposeProject) -> contextlib.AbstractContextManager[None]:
        place = _place(project)
        # Supervisors write there, so it belongs to whom the services run as; a broken compose file names nobody.
        make_directory(place, user_of(project.services[0]) if project.services else None)
        return locked(place / "state.lock", _LOCK_WAIT, f"Another votesync is changing project {project.name}")


def _user(project: ComposeProject, record: Record) -> tuple[int, int] | None:
    """Whom a service runs as; what its user started runs as that user under `sudo`, too."""
    return record.user or next((user_of(one) for one in project.services if one.name == record.service), None)


def _place(project: ComposeProject) -> Path:
    return (project.state_dir / "local" / project.name).resolve()


def _observed(project: ComposeProject, lifecycle: Lifecycle, name: str) -> Observed:
    record = lifecycle.state.records.get(name)
    if record is None:  # its state file is damaged or gone: it runs, and the compose file says what it should be
        wanted = next((service for service in project.services if service.name == name), None)
        role, number = (wanted.role, wanted.id) if wanted is not None else ("node", -1)
        life = lifecycle.look(name)
        return Observed(name, role, number, life.state, pid=life.own.pid if life.own else None, is_recorded=False)
    life = lifecycle.settled(name)
    return Observed(
        service=name,
        role=record.role,
        id=record.id,
        state=life.state,
        health=_health(record) if life.state == "running" and record.start_period is not None else "",
        config_hash=record.config_hash,
        pid=life.own.pid if life.own else None,
        exit_code=life.exit_code,
        client_address=f"{LOOPBACK}:{record.environment['PORT']}" if record.role == "node" else None,
    )


def _health(record: Record) -> str:
    with contextlib.suppress(OSError, ValueError):
        if control.ask(record.environment["DATA_DIR"], {"op": "health"}, _HEALTH_TIMEOUT).get("healthy") is True:
            return "healthy"
    return "starting" if time.time() - record.started_at < (record.start_period or 0.0) else "unhealthy"
