"""The operator's port of a supervisor: one request after the other, each a JSON line, with bytes after it where it says so.

`{"op":…,"body":5}` and five bytes; the reply has the same form. On an address that other machines can reach it speaks TLS only,
and only to who shows an operator's certificate of this cluster.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import socket
import ssl
import threading
import time
from collections.abc import Callable
from typing import BinaryIO

from node_runtime import tls
from node_runtime.errors import ConfigError, NodeError
from node_runtime.protocol.config import Address, TlsFiles

MAX_LINE = 64 * 1024
MAX_BODY = 64 * 1024 * 1024
MAX_CONNECTIONS = 64
HANDSHAKE_SECONDS = 5.0
IDLE_SECONDS = 60.0
_PAUSE = 0.1

Reply = tuple[dict[str, object], bytes]
Answer = Callable[[dict[str, object], bytes], Reply]


class OperatorPort:
    """Has `answer` reply to each request, in a thread a connection. It holds the port at once, and accepts after `open`.

    Raises: ConfigError where it would speak plainly to other machines, OSError where the port is taken.
    """

    def __init__(self, address: Address, cluster: str, files: TlsFiles | None, answer: Answer) -> None:
        if files is None and not _is_loopback(address.host):
            raise ConfigError("TLS_KEY", None, f"set, with TLS_CA and TLS_CERT, as other machines can reach {address}")
        self._cluster = cluster
        self._context = tls.server_context(files) if files is not None else None
        self._answer = answer
        self._room = threading.BoundedSemaphore(MAX_CONNECTIONS)
        self._strangers: dict[socket.socket, None] = {}  # those that have not finished their handshake, oldest first
        self._listener = socket.socket()
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self._listener.bind((address.host, address.port))

    def open(self) -> None:
        """Begin to accept connections."""
        self._listener.listen(MAX_CONNECTIONS)
        threading.Thread(target=self._accept, name="operator port", daemon=True).start()

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:  # it has hung up, or the system lacks descriptors or memory for a moment
                time.sleep(_PAUSE)
                continue
            if not (self._room.acquire(blocking=False) or self._make_room()):
                connection.close()
                continue
            try:
                threading.Thread(target=self._serve, args=[connection], name="operator", daemon=True).start()
            except RuntimeError:  # nor can it have another thread
                self._room.release()
                connection.close()

    def _make_room(self) -> bool:
        """Give the place of a stranger to somebody else: strangers cannot keep the operator out."""
        for stranger in list(self._strangers)[:1]:
            with contextlib.suppress(OSError):  # it has just gone
                socket.socket.shutdown(stranger, socket.SHUT_RDWR)  # SSLSocket's own would confuse the thread that uses it
        return self._room.acquire(timeout=1.0)

    def _serve(self, connection: socket.socket) -> None:
        try:
            with contextlib.suppress(OSError, ValueError, NodeError), connection:  # whoever it was has to come again
                connection.settimeout(HANDSHAKE_SECONDS)
                with self._admitted(connection) as link, link.makefile("rb") as stream:
                    link.settimeout(IDLE_SECONDS)
                    while line := stream.readline(MAX_LINE):
                        link.sendall(self._reply(line, stream))
        finally:
            self._room.release()

    def _admitted(self, connection: socket.socket) -> socket.socket:
        """The connection, encrypted where it has to be.

        Raises: TlsError, OSError where it is not an operator's.
        """
        if self._context is None:
            return connection
        link = self._context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
        self._strangers[link] = None
        try:
            link.do_handshake()
            who = tls.identity(link)
            if who.role != "operator" or who.cluster != self._cluster:
                raise ssl.SSLError(f"refused a {who.role} of {who.cluster}")
        except BaseException:
            link.close()
            raise
        finally:
            del self._strangers[link]
        return link

    def _reply(self, line: bytes, stream: BinaryIO) -> bytes:
        """Raises: ValueError where the rest of the connection makes no sense any more."""
        request = json.loads(line)
        size = request.pop("body", 0) if isinstance(request, dict) else None
        if not isinstance(size, int) or not 0 <= size <= MAX_BODY:
            raise ValueError("not a request")
        body = stream.read(size)
        if len(body) < size:
            raise ValueError("the connection ended within a request")
        fields, data = self._answer(request, body)
        return json.dumps(fields | {"body": len(data)}, separators=(",", ":")).encode() + b"\n" + data


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
