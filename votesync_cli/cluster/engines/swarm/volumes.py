"""Reads parts of the files in a service's volume through its supervisor, and keeps no copy on this machine."""

import contextlib

from votesync_cli.cluster.engines.swarm.connection import SupervisorConnection, SupervisorReply
from votesync_cli.cluster.engines.swarm.supervisors import Supervisors
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.support.debug_log import suppress_and_log

_TIMEOUT = 30.0  # seconds


class VolumeReader:
    """Keeps its connections, since reading a journal takes many requests. Its methods may raise VotesyncError."""

    def __init__(self, supervisors: Supervisors) -> None:
        self._supervisors = supervisors
        self._stack = contextlib.ExitStack()
        self._idle: dict[tuple[str, str], SupervisorConnection] = {}  # by project and service

    def close(self) -> None:
        """Close the connections."""
        self._idle.clear()
        self._stack.close()

    def list_sizes(self, project: ComposeProject, name: str) -> dict[str, int]:
        """Return the size of each file of a service."""
        return {file: size for file, size, *_ in self._ask(project, name, "files", {}).header["files"]}

    def read_range(self, project: ComposeProject, name: str, file: str, offset: int, minimum: int) -> bytes:
        """Return at least `minimum` bytes of a file, unless it ends before. The supervisor leaves out holes and final zeros."""
        data = b""
        while len(data) < minimum:
            reply = self._ask(project, name, "read", {"file": file, "start": offset + len(data)})
            data = data.ljust(reply.header["start"] - offset, b"\0") + reply.body.ljust(reply.header["length"], b"\0")
            if not reply.header["length"]:
                break
        return data

    def _ask(self, project: ComposeProject, name: str, op: str, request: dict[str, object]) -> SupervisorReply:
        def ask(connection: SupervisorConnection) -> SupervisorReply:
            reply = connection.ask(op, b"", _TIMEOUT, **request)
            self._idle[project.name, name] = connection
            return reply

        if connection := self._idle.pop((project.name, name), None):
            with suppress_and_log(EnvironmentFault):  # the supervisor closes a connection that has been idle for long
                return ask(connection)
        return ask(self._stack.enter_context(self._supervisors.connect(project, name)))
