"""Sends lines to a swarm whose supervisors run votesync 0.5.0 or older.

Such a supervisor cannot forward a connection to its node. It can only run a command, and return the output afterwards.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from typing import Any

from node_runtime.client.session import Message
from node_runtime.load.replies import SendFailure
from node_runtime.load.sender import LineBatch, SendJob
from votesync_cli.advice import format_command
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import CommandFailed, EnvironmentFault, VotesyncError
from votesync_cli.progress import print_progress

UNKNOWN_NUMBER = -1  # the sequence number of a message for which the remote client chooses the number
_MIN_LINES_PER_SECOND = 50  # a remote client that sends more slowly is given up
_STARTUP_SECONDS = 10.0


class CommandRoute:
    """Sends each batch by running `client send` in the container of a node."""

    def __init__(
        self, engine: Engine, project: ComposeProject, choose_nodes: Callable[[], list[Service]], job: SendJob
    ) -> None:
        self._engine = engine
        self._project = project
        self._choose_nodes = choose_nodes
        self._timeout = job.timeout
        self._session = job.session
        # The sequence number of the next message. It is None if other writers may use the session: the client then chooses it.
        self._first = 1 if job.is_new else job.first

    def deliver(self, batch: LineBatch) -> SendFailure | None:
        """Append the messages of a batch, as `Route.deliver` describes.

        If the remote client fails, another client sends the batch from the container of the next node. That happens only if the
        sequence numbers of the messages are known, because otherwise the messages could be written twice.

        Raises: EnvironmentFault if the client's disk is full; CommandFailed or TimedOut if the last client fails too.
        """
        messages = batch.messages
        if not messages:
            return None
        nodes = self._choose_nodes()
        for index, message in enumerate(messages):
            message.session = self._session
            message.seq = UNKNOWN_NUMBER if self._first is None else self._first + index
        *earlier, last = nodes[:1] if self._first is None else nodes
        for node in earlier:
            try:
                return self._run_client(node, nodes, messages)
            except VotesyncError as error:
                print_progress(f"{error.message} Trying another node.")
        return self._run_client(last, nodes, messages)

    def close(self) -> None:
        """Do nothing, because the client of each batch has already exited."""

    def _run_client(self, node: Service, nodes: Sequence[Service], messages: Sequence[Message]) -> SendFailure | None:
        command = ["python", "-m", "node_runtime", "client", "send", f"--session={self._session}", f"--timeout={self._timeout}"]
        command += [f"--time={messages[0].time}", *(f"--node={other.id}={other.client_address}" for other in nodes)]
        if self._first is not None:
            command.append(f"--first={self._first}")
        data = "".join(f"{message.text}\n" for message in messages).encode()
        timeout = self._timeout + _STARTUP_SECONDS + len(messages) / _MIN_LINES_PER_SECOND
        finished = self._engine.run_command(self._project, node.name, command, data, timeout)
        replies = [json.loads(line) for line in finished.stdout.split(b"\n")[:-1]]  # a client that dies may leave half a line
        for message, reply in zip(messages, replies, strict=False):
            if not reply.get("ok"):
                return _read_failure(reply)
            message.session = reply["session"]
            message.seq = reply["seq"]
            message.round = reply.get("round")
            message.offset = reply.get("offset")
            message.node = reply.get("node", node.id)
        if len(replies) < len(messages):
            reason = finished.stderr.decode(errors="replace").strip().splitlines() or [f"exit code {finished.code}"]
            raise CommandFailed(f"The client next to {node.display_name} failed: {reason[-1]}.", f"See {format_command('ps')}.")
        self._session = messages[-1].session
        if self._first is not None:
            self._first += len(messages)
        return None


def _read_failure(reply: dict[str, Any]) -> SendFailure:
    """Return why a line was not acknowledged. Raises: EnvironmentFault or CommandFailed if the client itself has failed."""
    match reply:
        case {"event": "failed", "error": reason, "file": str(file)}:
            raise EnvironmentFault(f"Cannot write {file}: {reason}.", "Free some disk space and try again.")
        case {"event": "failed", "error": reason}:
            raise CommandFailed(f"Cannot send: {reason}.", f"See {format_command('status')}.")
    return SendFailure(reply["session"], reply["code"], reply["error"], reply.get("pending"), reply["retry"])
