"""The supervisor's port for the operator. Each request is a JSON line, optionally followed by a binary body.

For example, `{"op":…,"body":5}` is followed by five bytes. Replies have the same form. On an address that other machines can
reach, the port requires TLS and an operator certificate of this cluster. After the request `connect`, the connection leads to
the node's client port instead.
"""

import contextlib
import json
import socket
import ssl
import threading
import time
from collections.abc import Callable
from typing import BinaryIO

from node_runtime import tls
from node_runtime.errors import ConfigError, NodeError
from node_runtime.net.splice import splice_sockets
from node_runtime.protocol.config import Address, TlsFiles, is_loopback

MAX_LINE = 64 * 1024
MAX_BODY = 64 * 1024 * 1024
MAX_CONNECTIONS = 64
HANDSHAKE_SECONDS = 5.0
IDLE_SECONDS = 60.0
_ACCEPT_PAUSE_S = 0.1

Reply = tuple[dict[str, object], bytes]
Answer = Callable[[dict[str, object], bytes], Reply]


class OperatorPort:
    """Calls `answer` for each request, in one thread per connection. It binds the port immediately, and accepts after `open`.

    `connect` returns a connection to the node's client port.

    Raises: ConfigError if other machines could reach it without TLS, OSError if the port is in use.
    """

    def __init__(
        self, address: Address, cluster: str, files: TlsFiles | None, answer: Answer, connect: Callable[[], socket.socket]
    ) -> None:
        if files is None and not is_loopback(address.host):
            raise ConfigError("TLS_KEY", None, f"set, with TLS_CA and TLS_CERT, as other machines can reach {address}")
        self._cluster = cluster
        self._context = tls.server_context(files) if files is not None else None
        self._answer = answer
        self._connect = connect
        self._slots = threading.BoundedSemaphore(MAX_CONNECTIONS)
        self._handshaking: dict[socket.socket, None] = {}  # connections that have not finished their handshake, oldest first
        self._listener = socket.socket()
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._listener.bind((address.host, address.port))

    def open(self) -> None:
        """Start accepting connections."""
        self._listener.listen(MAX_CONNECTIONS)
        threading.Thread(target=self._accept, name="operator port", daemon=True).start()

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:  # the client is gone, or the system is temporarily out of descriptors or memory
                time.sleep(_ACCEPT_PAUSE_S)
                continue
            if not (self._slots.acquire(blocking=False) or self._free_slot()):
                connection.close()
                continue
            try:
                threading.Thread(target=self._serve, args=[connection], name="operator", daemon=True).start()
            except RuntimeError:  # the system cannot start another thread
                self._slots.release()
                connection.close()

    def _free_slot(self) -> bool:
        """Close the oldest unauthenticated connection, so that those cannot lock the operator out. Return True if a slot is
        free.
        """
        for oldest in list(self._handshaking)[:1]:
            with contextlib.suppress(OSError):  # it has just closed
                socket.socket.shutdown(oldest, socket.SHUT_RDWR)  # SSLSocket's own would confuse the thread that uses it
        return self._slots.acquire(timeout=1.0)

    def _serve(self, connection: socket.socket) -> None:
        # On any error, the client has to reconnect.
        with contextlib.suppress(OSError, ValueError, RecursionError, NodeError), connection, contextlib.ExitStack() as stack:
            try:
                connection.settimeout(HANDSHAKE_SECONDS)
                sock = stack.enter_context(self._authenticate(connection))
                node = self._answer_requests(sock)
            finally:
                self._slots.release()  # the node limits its clients itself, and they must not lock the operator out
            if node is not None:
                with node:
                    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                    sock.sendall(_encode_reply({"ok": True}, b""))
                    splice_sockets(sock, node)

    def _answer_requests(self, sock: socket.socket) -> socket.socket | None:
        """Answer until the connection ends, or until `connect` succeeds. Return the connection to the node then."""
        sock.settimeout(IDLE_SECONDS)
        with sock.makefile("rb") as stream:
            while line := stream.readline(MAX_LINE):
                request, body = _read_request(line, stream)
                if request.get("op") != "connect":
                    sock.sendall(_encode_reply(*self._answer(request, body)))
                    continue
                try:
                    return self._connect()
                except OSError as error:
                    sock.sendall(_encode_reply({"ok": False, "error": str(error), "kind": type(error).__name__}, b""))
        return None

    def _authenticate(self, connection: socket.socket) -> socket.socket:
        """Return the connection, wrapped in TLS if that is configured.

        Raises: TlsError or OSError if the other side is not an operator of this cluster.
        """
        if self._context is None:
            return connection
        tls_socket = self._context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
        self._handshaking[tls_socket] = None
        try:
            tls_socket.do_handshake()
            owner = tls.peer_identity(tls_socket)
            if owner.role != "operator" or owner.cluster != self._cluster:
                raise ssl.SSLError(f"refused a {owner.role} of {owner.cluster}")
        except BaseException:
            tls_socket.close()
            raise
        finally:
            del self._handshaking[tls_socket]
        return tls_socket


def _read_request(line: bytes, stream: BinaryIO) -> tuple[dict[str, object], bytes]:
    """Return the request in `line`, and read its body.

    Raises: ValueError if the request is malformed, after which the stream cannot be parsed any further.
    """
    request = json.loads(line)
    size = request.pop("body", 0) if isinstance(request, dict) else None
    if not isinstance(size, int) or not 0 <= size <= MAX_BODY:
        raise ValueError("not a request")
    body = stream.read(size)
    if len(body) < size:
        raise ValueError("the connection ended within a request")
    return request, body


def _encode_reply(fields: dict[str, object], data: bytes) -> bytes:
    return json.dumps(fields | {"body": len(data)}, separators=(",", ":")).encode() + b"\n" + data
