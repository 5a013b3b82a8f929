"""Ends a `send` to nodes that turn out to speak a protocol of their own, before its retries do more harm.

It sends nothing itself, so a node that speaks votesync's protocol gets no further request.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from functools import partial

from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import CommandFailed
from votesync_cli.printed_errors import find_error

_TEXT_HINT = "Let the project's clients send the messages."
_HINT = (
    "Let your own clients send the messages. If the nodes do speak it (docs/reference/node-contract.md), add"
    " `x-votesync: {node_protocol: json}` at the top of the compose file."
)
_QUOTED_BYTES = 60
_KEPT_BYTES = 4096


def require_json_protocol(project: ComposeProject) -> None:
    """Refuse nodes that have neither ID and PEERS nor a declaration of JSON. Raises: CommandFailed, UsageError.

    Other nodes are tried even if they are declared to speak text, because they may speak both protocols.
    """
    if project.node_protocol == "text" and project.has_assumed_roles:
        raise CommandFailed("The nodes speak the text protocol, so they would write the requests into the file.", _TEXT_HINT)
    project.require_protocol()


class _WatchedSocket(socket.socket):
    """A socket that keeps the start of what it receives, and shows that to `on_answer`."""

    on_answer: Callable[[bytes], None]
    received = b""

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        data = super().recv(size, flags)
        if data and len(self.received) < _KEPT_BYTES:
            self.received += data
            self.on_answer(self.received)
        return data


class ProtocolWatch:
    """Looks for proof of another protocol, until a node has answered in ours.

    The proof is another answer from every node, or a new error that has ended a thread or the process of two. A single node
    may just be broken, unless the project says that it `speaks_text`.
    """

    def __init__(
        self,
        read_last_lines: Callable[[Service], Sequence[str]],
        has_exited: Callable[[Service], bool],
        node_count: int,
        *,
        speaks_text: bool,
    ) -> None:
        self.has_answer = False
        self._read_last_lines = read_last_lines
        self._has_exited = has_exited
        self._needed_nodes = 1 if speaks_text else node_count
        self._hint = f"The node may have written the request into the file. {_TEXT_HINT}" if speaks_text else _HINT
        self._asked: dict[str, tuple[Service, Sequence[str]]] = {}  # with the end of its log before the first request
        self._other_answers: dict[str, bytes] = {}

    def connect(self, node: Service, open_socket: Callable[[], socket.socket]) -> socket.socket:
        """Return a connection to a node, unless it has already failed on a request.

        Raises: CommandFailed with the proof, also from the socket's `recv`; OSError.
        """
        if self.has_answer:
            return open_socket()
        if node.name in self.check_logs() or node.name in self._other_answers:
            raise ConnectionRefusedError(f"{node.name} has not understood the first request")
        before = self._read_last_lines(node)
        plain = open_socket()
        self._asked.setdefault(node.name, (node, before))
        watched = _WatchedSocket(plain.family, plain.type, plain.proto, plain.detach())
        watched.on_answer = partial(self._check_answer, node)
        return watched

    def check_logs(self) -> dict[str, str]:
        """Return the errors that nodes have printed since their first request. Raises: CommandFailed if they are proof."""
        errors = {}
        for node, before in () if self.has_answer else list(self._asked.values()):
            error = find_error(list_new_lines(before, self._read_last_lines(node)), has_exited=True)
            if error is not None and not error.is_harmless and (error.is_uncaught or self._has_exited(node)):
                errors[node.name] = error.message
        if len(errors) >= min(2, self._needed_nodes):
            problem = "The nodes do not seem to speak votesync's protocol. They printed an error instead of an answer:"
            raise CommandFailed(problem + "".join(f"\n  {name} | {message}" for name, message in errors.items()), self._hint)
        return errors

    def _check_answer(self, node: Service, received: bytes) -> None:
        self.has_answer |= b'"ok"' in received
        may_continue = received.lstrip()[:1] in (b"", b"{") and not received.rstrip().endswith(b"}")
        if self.has_answer or may_continue:
            return
        self._other_answers[node.name] = received
        if len(self._other_answers) >= self._needed_nodes:
            answer = received[:_QUOTED_BYTES].decode(errors="replace").strip()
            raise CommandFailed(f"The nodes do not speak votesync's protocol: {node.name} answered {answer!r}.", self._hint)


def list_new_lines(before: Sequence[str], after: Sequence[str]) -> Sequence[str]:
    """Return the lines that were added between two readings of the end of a log."""
    for overlap in range(min(len(before), len(after)), 0, -1):
        if list(before[-overlap:]) == list(after[:overlap]):
            return after[overlap:]
    return after
