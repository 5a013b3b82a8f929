"""Finds the supervisors of a project's services and connects to them, also while the swarm's managers have no majority."""

import contextlib
import json
import os
import re
import socket
import ssl
import threading
import time
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from node_runtime import tls
from votesync_cli.cluster.engines.base import no_such_service_error
from votesync_cli.cluster.engines.docker.sdk_errors import DockerUnusable
from votesync_cli.cluster.engines.polling import poll_for, query_in_parallel
from votesync_cli.cluster.engines.swarm.connection import (
    CONNECT_TIMEOUT,
    NotListening,
    SupervisorConnection,
    connect_supervisor,
)
from votesync_cli.cluster.engines.swarm.deployed import SwarmService
from votesync_cli.cluster.engines.swarm.manager import SwarmManager
from votesync_cli.cluster.project.certificates import authority_of
from votesync_cli.cluster.project.project_files import write_file
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

_SERVICES = "services.json"  # the last answer of the managers
_MANAGER_TIMEOUT = 60.0  # seconds to wait for managers that are electing a leader
_SHORT_MANAGER_TIMEOUT = 3.0  # the same, if their last answer is saved locally
_START_TIMEOUT = 10.0  # seconds from the start of a container until its supervisor listens


def local_directory(project: ComposeProject) -> Path:
    """Return where this machine keeps the list of the services and the copies of their logs."""
    return project.paths.swarm / project.name


def suggest_other_manager(project: ComposeProject, error: EnvironmentFault) -> str:
    """Return the hint for a manager that does not answer. It names one on which a service of the project does."""
    if not isinstance(error, DockerUnusable):
        return error.hint
    user = "".join(re.findall(r"^ssh://([\w.-]+@)", os.environ.get("DOCKER_HOST", "")))
    address = "HOST"
    for service in _load_services(project):
        if service.is_on_manager:
            with suppress_and_log(OSError), socket.create_connection((service.address, service.port), CONNECT_TIMEOUT):
                address = service.address
                break
    return f"{error.remedy}, or use another manager: `export DOCKER_HOST=ssh://{user}{address}`."


class Supervisors:
    """Remembers where each supervisor is, and which ones did not answer."""

    def __init__(self, manager: SwarmManager) -> None:
        self._manager = manager
        self._cache: dict[str, Mapping[str, SwarmService]] = {}  # by project
        self._contexts: dict[Path, ssl.SSLContext] = {}
        self._unreachable: dict[str, tuple[float, EnvironmentFault]] = {}  # until when a service is not tried again, and why
        self._save_lock = threading.Lock()

    def list_services(self, project: ComposeProject) -> Mapping[str, SwarmService]:
        """Return the project's services in the swarm. If its managers have no majority, return their last answer.

        Raises: EnvironmentFault.
        """
        saved = _load_services(project)
        try:
            services = self._manager.list_services(project, _SHORT_MANAGER_TIMEOUT if saved else _MANAGER_TIMEOUT)
        except EnvironmentFault:
            if not saved:
                raise
            services = saved
            log_suppressed_error()
        with self._save_lock:
            if services != _load_services(project):
                write_file(local_directory(project) / _SERVICES, json.dumps(list(map(asdict, services)), indent=1) + "\n")
        self._cache[project.name] = by_name = {service.service: service for service in services}
        return by_name

    def clear_cache(self, project: ComposeProject) -> None:
        """Clear the cache, so that the next connection asks the managers. A service may have been added, removed or moved."""
        self._cache.pop(project.name, None)

    def unreachable_hosts(self, project: ComposeProject) -> set[str]:
        """Return the hosts on which none of the project's services answers. The swarm itself takes minutes to notice that."""
        services = self.list_services(project)
        answers, errors = query_in_parallel(services, lambda name: self.ask(project, name, "look", 2.0))
        return {services[name].host for name in errors} - {services[name].host for name in answers}

    def wait_for_start(self, project: ComposeProject, service: SwarmService) -> None:
        """Wait briefly for a supervisor whose container is starting, as after `up --no-wait`. Raises: VotesyncError."""
        for _ in poll_for(_START_TIMEOUT) if service.has_run and service.state != "dead" else ():
            with suppress_and_log(NotListening), self.connect(project, service.service):
                return

    def ask(self, project: ComposeProject, name: str, op: str, timeout: float = 10.0, **request: object) -> dict[str, Any]:
        """Send a single request, and return the header of its reply."""
        with self.connect(project, name) as link:
            return link.ask(op, b"", timeout, **request).header

    @contextlib.contextmanager
    def connect(self, project: ComposeProject, name: str) -> Iterator[SupervisorConnection]:
        """Connect to a service's supervisor for the duration of the block.

        Raises: CommandFailed if there is no such service, EnvironmentFault if it cannot be reached.
        """
        cached = self._cache.get(project.name, {})
        service = cached[name] if name in cached else self.list_services(project).get(name)
        if service is None:
            raise no_such_service_error(project, name)
        if not service.address:
            raise EnvironmentFault(f"No host has the label of {name}.", "Was its host removed? See `docker node ls`.")
        retry_at, last_error = self._unreachable.get(service.display_name, (0.0, None))
        if last_error is not None and time.monotonic() < retry_at:
            raise last_error  # a host that is down costs one attempt per command, not one per request
        started = time.monotonic()
        with contextlib.ExitStack() as stack:
            try:
                context = self._tls_context(project)
                expected = service.role, service.id
                link = stack.enter_context(
                    connect_supervisor(service.address, service.port, service.display_name, context, expected)
                )
            except EnvironmentFault as error:
                # Back off for twice as long as the attempt took, so a closed port, which fails at once, is retried soon.
                now = time.monotonic()
                self._unreachable[service.display_name] = now + 2 * (now - started), error
                raise
            yield link

    def _tls_context(self, project: ComposeProject) -> ssl.SSLContext:
        if project.state_dir not in self._contexts:
            keys = authority_of(project).operator_certificate()
            self._contexts[project.state_dir] = tls.client_context(keys.ca, keys)
        return self._contexts[project.state_dir]


def _load_services(project: ComposeProject) -> list[SwarmService]:
    with suppress_and_log(OSError, ValueError, TypeError):
        return [SwarmService(**row) for row in json.loads((local_directory(project) / _SERVICES).read_bytes())]
    return []
