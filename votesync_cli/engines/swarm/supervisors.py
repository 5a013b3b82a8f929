"""Finds the supervisors of a project's services and connects to them, also while the swarm's managers have no majority."""

from __future__ import annotations

import contextlib
import json
import ssl
import threading
import time
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from node_runtime import tls
from votesync_cli.engines.base import no_such_service
from votesync_cli.engines.polling import each
from votesync_cli.engines.swarm.deployed import Deployed
from votesync_cli.engines.swarm.link import SupervisorLink, connected
from votesync_cli.engines.swarm.manager import Manager
from votesync_cli.errors import EnvironmentFault
from votesync_cli.project.authority import authority_of
from votesync_cli.project.project_files import write_file
from votesync_cli.project.services import ComposeProject

_PATIENCE = 60.0  # seconds for managers that are electing a leader
_HASTE = 3.0  # the same, where it is known what they said last


def local_directory(project: ComposeProject) -> Path:
    """Where this machine keeps the list of the services and the copies of their logs."""
    return project.state_dir / "swarm" / project.name


class Supervisors:
    """Remembers where each supervisor is, and which ones did not answer."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._cache: dict[str, Mapping[str, Deployed]] = {}  # by project
        self._contexts: dict[Path, ssl.SSLContext] = {}
        self._silent: dict[str, tuple[float, EnvironmentFault]] = {}  # until when a service is not tried again, and why
        self._noting = threading.Lock()

    def deployed(self, project: ComposeProject) -> Mapping[str, Deployed]:
        """The project's services in the swarm; where its managers have no majority, as they were when they last had one.

        Raises: EnvironmentFault.
        """
        note = local_directory(project) / "services.json"
        before = _noted(note)
        try:
            services = self._manager.deployed(project, _HASTE if before else _PATIENCE)
        except EnvironmentFault:
            if not before:
                raise
            services = before
        with self._noting:
            if services != _noted(note):
                write_file(note, json.dumps([asdict(service) for service in services], indent=1) + "\n")
        self._cache[project.name] = by_name = {service.service: service for service in services}
        return by_name

    def forget(self, project: ComposeProject) -> None:
        """Ask the managers before the next connection: a service may have come, gone or moved."""
        self._cache.pop(project.name, None)

    def silent_hosts(self, project: ComposeProject) -> set[str]:
        """The hosts on which none of the project's services answers. The swarm itself takes minutes to notice that."""
        services = self.deployed(project)
        answers, errors = each(services, lambda name: self.ask(project, name, "look", 2.0))
        return {services[name].host for name in errors} - {services[name].host for name in answers}

    def ask(self, project: ComposeProject, name: str, op: str, timeout: float = 10.0, **request: object) -> dict[str, Any]:
        """Send a single request, and return the header of its reply."""
        with self.link(project, name) as link:
            return link.ask(op, b"", timeout, **request).header

    @contextlib.contextmanager
    def link(self, project: ComposeProject, name: str) -> Iterator[SupervisorLink]:
        """A connection to the service's supervisor.

        Raises: CommandFailed where there is no such service, EnvironmentFault where it cannot be reached.
        """
        cached = self._cache.get(project.name, {})
        service = cached[name] if name in cached else self.deployed(project).get(name)
        if service is None:
            raise no_such_service(project, name)
        if not service.address:
            raise EnvironmentFault(f"No host has the label of {name}.", "Was its host removed? See `docker node ls`.")
        until, silence = self._silent.get(service.title, (0.0, None))
        if silence is not None and time.monotonic() < until:
            raise silence  # a host that is off costs each verb one attempt, not one for every question
        began = time.monotonic()
        with contextlib.ExitStack() as stack:
            try:
                context = self._context(project)
                who = service.role, service.id
                link = stack.enter_context(connected(service.address, service.port, service.title, context, who))
            except EnvironmentFault as error:
                now = time.monotonic()
                self._silent[service.title] = now + 2 * (now - began), error  # a port that is closed answers at once
                raise
            yield link

    def _context(self, project: ComposeProject) -> ssl.SSLContext:
        if project.state_dir not in self._contexts:
            keys = authority_of(project).operator()
            self._contexts[project.state_dir] = tls.client_context(keys.ca, keys)
        return self._contexts[project.state_dir]


def _noted(note: Path) -> list[Deployed]:
    with contextlib.suppress(OSError, ValueError, TypeError):
        return [Deployed(**row) for row in json.loads(note.read_text("utf-8"))]
    return []
