"""Watches for nodes that have ended while `wait` waits for the clients."""

from __future__ import annotations

from collections.abc import Sequence

from votesync_cli.cluster.engines.base import EXITED_STATES, Engine, ServiceState
from votesync_cli.cluster.engines.context import last_lines
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.evidence.votelog.node_output import NodeOutput
from votesync_cli.printed_errors import EXCERPT_LINES

SIGNAL_EXIT_CODES = {137: "was killed", 143: "was stopped"}  # exit codes that say nothing about the program itself


class StoppedNodes:
    """The nodes and links of a project that have ended, each with a sentence that says how."""

    def __init__(self, engine: Engine, project: ComposeProject) -> None:
        self._engine = engine
        self._project = project
        self._sentences: dict[tuple[str, int | None], str] = {}  # by service and exit code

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
        return f"{name} exited with code {service.exit_code}{cause}. Clients that need it wait until it is started again."


def _list_ended(services: Sequence[ServiceState]) -> list[ServiceState]:
    return [service for service in services if service.role != "client" and service.state in EXITED_STATES]


def _has_crashed(service: ServiceState) -> bool:
    """Return whether a service has failed by itself."""
    return service.oom_killed or service.exit_code not in (None, 0, *SIGNAL_EXIT_CODES)
