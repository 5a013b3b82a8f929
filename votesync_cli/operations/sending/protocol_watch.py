"""Tells the user of `send` if the nodes seem to speak a protocol of their own.

It sends nothing itself, so a node that speaks votesync's protocol gets no further request.
"""

import socket
from collections.abc import Callable, Sequence
from functools import partial

from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.errors import CommandFailed
from votesync_cli.evidence.votelog.node_output import escape_for_terminal
from votesync_cli.output.progress import print_warning
from votesync_cli.support.printed_errors import find_error

_TEXT_HINT = "Let the project's clients send the messages."
_RETRY_NOTE = (
    "Still trying. If they do not speak votesync's protocol (docs/reference/node-contract.md), let your own clients send the"
    " messages."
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
    """Warns once if there are signs of another protocol, until a node has answered in ours.

    The signs are another answer from every node, or a new error in the logs of two. They prove nothing: nodes that speak our
    protocol may do the same until they have a leader, and then accept the retry. So only the first answer of a node that is
    declared to speak text ends the `send`, because each retry would be written into the file.
    """

    def __init__(self, read_last_lines: Callable[[Service], Sequence[str]], node_count: int, *, speaks_text: bool) -> None:
        self.has_answer = False
        self._read_last_lines = read_last_lines
        self._node_count = node_count
        self._speaks_text = speaks_text
        self._has_warned = False
        self._asked: dict[str, tuple[Service, Sequence[str]]] = {}  # with the end of its log before the first request
        self._other_answers: set[str] = set()  # the names of the nodes that gave one

    def connect(self, node: Service, open_socket: Callable[[], socket.socket]) -> socket.socket:
        """Return a connection to a node.

        Raises: OSError; CommandFailed from the socket's `recv`.
        """
        if self.has_answer:
            return open_socket()
        self.check_logs()
        if node.name not in self._asked:
            self._asked[node.name] = (node, self._read_last_lines(node))
        plain = open_socket()
        watched = _WatchedSocket(plain.family, plain.type, plain.proto, plain.detach())
        watched.on_answer = partial(self._check_answer, node)
        return watched

    def check_logs(self) -> None:
        """Warn of the errors that nodes have printed since their first request."""
        if self.has_answer or self._has_warned:
            return
        quotes = []
        for node, before in list(self._asked.values()):
            error = find_error(list_new_lines(before, self._read_last_lines(node)), has_exited=True)
            if error is not None and not error.is_harmless:
                quotes.append(f"\n  {node.name} | {escape_for_terminal(error.message)}")
        if len(quotes) >= min(2, self._node_count):
            self._warn(f"They printed an error instead of an answer:{''.join(quotes)}")

    def _check_answer(self, node: Service, received: bytes) -> None:
        self.has_answer |= b'"ok"' in received
        may_continue = received.lstrip()[:1] in (b"", b"{") and not received.rstrip().endswith(b"}")
        if self.has_answer or may_continue:
            return
        answer = f"{node.name} answered {received[:_QUOTED_BYTES].decode(errors='replace').strip()!r}."
        if self._speaks_text:
            hint = f"The node may have written the request into the file. {_TEXT_HINT}"
            raise CommandFailed(f"The nodes do not speak votesync's protocol: {answer}", hint)
        self._other_answers.add(node.name)
        if len(self._other_answers) >= self._node_count:
            self._warn(answer)

    def _warn(self, sign: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            print_warning(f"The nodes may speak a protocol of their own. {sign}\n{_RETRY_NOTE}")


def list_new_lines(before: Sequence[str], after: Sequence[str]) -> Sequence[str]:
    """Return the lines that were added between two readings of the end of a log."""
    for overlap in range(min(len(before), len(after)), 0, -1):
        if list(before[-overlap:]) == list(after[:overlap]):
            return after[overlap:]
    return after
