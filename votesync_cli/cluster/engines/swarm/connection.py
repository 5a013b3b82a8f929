"""The operator's connection to the supervisor of a service on another host (docs/internals/node-protocols.md)."""

import contextlib
import json
import socket
import ssl
from collections.abc import Iterator
from typing import Any, NamedTuple

from node_runtime.tls import peer_identity
from votesync_cli.cluster.engines.base import no_response_error, not_listening_error
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut
from votesync_cli.output.advice import format_command, format_retry

CONNECT_TIMEOUT = 2.0
_REPLY_MARGIN = 5.0  # seconds that a reply may take beyond the timeout of the request


class NotListening(EnvironmentFault):
    """The host answers, but nothing listens on the supervisor's port."""


class SupervisorReply(NamedTuple):
    """A supervisor's reply: the JSON header, and the bytes that follow it."""

    header: dict[str, Any]
    body: bytes


class SupervisorConnection:
    """A connection to a supervisor, for one request at a time. `title` names the service and its host in errors."""

    def __init__(self, connection: socket.socket, title: str) -> None:
        self._connection = connection
        self._stream = connection.makefile("rb")
        self._title = title
        self.key = peer_identity(connection).key.hex() if isinstance(connection, ssl.SSLSocket) else ""  # its fingerprint

    def ask(self, op: str, body: bytes = b"", timeout: float = 5.0, **request: object) -> SupervisorReply:
        """Send a request and wait for its reply; `timeout` is how many seconds the supervisor may work on it.

        Raises: CommandFailed if it is refused, TimedOut, EnvironmentFault if the connection is lost.
        """
        line = json.dumps({"op": op, "timeout": timeout, **request, "body": len(body)}).encode()
        try:
            self._connection.settimeout(timeout + _REPLY_MARGIN)
            self._connection.sendall(line + b"\n" + body)
            header = json.loads(self._stream.readline())
            data = self._stream.read(header["body"])
            if len(data) < header["body"]:
                raise ValueError("the reply is incomplete")
        except TimeoutError:
            raise no_response_error(self._title, timeout, _advise_doctor()) from None
        except (OSError, ValueError) as error:
            raise EnvironmentFault(f"The connection to {self._title} was lost ({error}).", _advise_doctor()) from None
        if header.get("ok") is not True:
            raise self._refusal_error(header, timeout)
        return SupervisorReply(header, data)

    def connect_to_node(self) -> socket.socket:
        """Return this connection's socket, which from now on leads to the client port of the supervisor's node.

        Raises: what `ask` raises.
        """
        self.ask("connect")
        self._stream.close()  # or it would keep the socket open
        self._connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self._connection

    def _refusal_error(self, header: dict[str, Any], timeout: float) -> CommandFailed | TimedOut:
        if header.get("kind") == "TimeoutError":
            return no_response_error(self._title, timeout)
        if header.get("kind") == "ConnectionRefusedError":
            return not_listening_error(self._title)
        return CommandFailed(f"{self._title} refused: {header.get('error')}.", f"See {format_command('ps')}.")


@contextlib.contextmanager
def connect_supervisor(
    address: str, port: int, title: str, context: ssl.SSLContext | None, expected: tuple[str, int] | None = None
) -> Iterator[SupervisorConnection]:
    """Connect to a supervisor, with TLS if there is a `context`. `expected` is the role and id of its service.

    Raises: EnvironmentFault if it cannot be reached, or has the certificate of another service.
    """
    with contextlib.ExitStack() as stack:
        try:
            sock = stack.enter_context(socket.create_connection((address, port), CONNECT_TIMEOUT))
            sock.settimeout(_REPLY_MARGIN)
            if context is not None:
                sock = stack.enter_context(context.wrap_socket(sock))
        except ssl.SSLCertVerificationError as error:
            raise EnvironmentFault(
                f"{title} and this machine do not trust each other ({error}).",
                f"Restore its .votesync/tls. If that is lost: {format_command('down')}, then {format_retry()}.",
            ) from None
        except OSError as error:
            problem = f"{title} cannot be reached at {address}:{port} ({error.strerror or error})."
            error_class = NotListening if isinstance(error, ConnectionRefusedError) else EnvironmentFault
            raise error_class(problem, f"Is the host up? {_advise_doctor()}") from None
        if isinstance(sock, ssl.SSLSocket) and expected not in {None, peer_identity(sock)[1:3]}:
            raise EnvironmentFault(f"At {address}:{port}, a service other than {title} answers.", _advise_doctor())
        yield SupervisorConnection(sock, title)


def _advise_doctor() -> str:
    return f"{format_command('doctor --engine swarm')} shows which hosts and ports cannot be reached."
