"""Watches for nodes that have ended while `wait` waits for the clients."""

from __future__ import annotations

import time
from collections.abc import Sequence

from votesync_cli.advice import format_command
from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, ServiceState
from votesync_cli.cluster.engines.context import last_lines
from votesync_cli.cluster.project.project_files import file_size
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.votelog.node_output import EXCERPT_LINES, NodeOutput

SIGNAL_EXIT_CODES = {137: "was killed", 143: "was stopped"}  # exit codes that say nothing about the program itself
STALL_SECONDS = 30.0  # how long the file may stay as it is after the crash of a custom node


class StoppedNodes:
    """The nodes and links of a project that have ended, each with a sentence that says how."""

    def __init__(self, engine: Engine, project: ComposeProject) -> None:
        self._engine = engine
        self._project = project
        self._sentences: dict[tuple[str, int | None], str] = {}  # by service and exit code
        self._size = -1
        self._stalled_since = time.monotonic()

    def describe(self, services: Sequence[ServiceState]) -> list[str]:
        """Return a sentence for each of these services that has ended and is no client."""
        ended = {(each.service, each.exit_code): each for each in _list_ended(services)}
        self._sentences = {key: self._sentences.get(key) or self._describe_end(each) for key, each in ended.items()}
        return list(self._sentences.values())

    def _describe_end(self, service: ServiceState) -> str:
        name = f"Node {service.id} ({service.service})" if service.role == "node" else service.service
        if service.oom_killed:
            return f"{name} was killed for lack of memory."
        if not _has_crashed(service):
            return f"{name} {SIGNAL_EXIT_CODES.get(service.exit_code or 0, 'has stopped')}."
        lines = last_lines(self._engine, self._project, service.service, EXCERPT_LINES)
        error = NodeOutput(tuple(lines), service.exit_code).find_error()
        cause = f" after {error.message.rstrip('.')}" if error is not None else ""
        return f"{name} exited with code {service.exit_code}{cause}."

    def check_progress(self, services: Sequence[ServiceState]) -> None:
        """Check that the file still grows if a custom node has crashed. One that the user has stopped may be started again.

        Raises: CommandFailed.
        """
        crashed = [each for each in _list_ended(services) if self._project.has_custom_nodes and _has_crashed(each)]
        size = file_size(self._project.output)
        if not crashed or size != self._size:
            self._size = size
            self._stalled_since = time.monotonic()
        elif time.monotonic() - self._stalled_since > STALL_SECONDS:
            raise CommandFailed(
                " ".join([f"Nothing was written for {STALL_SECONDS:g} seconds.", *self.describe(services)]),
                f"See what the nodes printed with {format_command('tail --no-follow')}. To wait anyway, add --timeout.",
            )


def _list_ended(services: Sequence[ServiceState]) -> list[ServiceState]:
    return [service for service in services if service.role != "client" and service.state in EXITED_STATES]


def _has_crashed(service: ServiceState) -> bool:
    """Return whether a service has failed by itself."""
    return service.oom_killed or service.exit_code not in (None, 0, *SIGNAL_EXIT_CODES)
