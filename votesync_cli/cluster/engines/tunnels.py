"""Makes a plain socket that reaches a node directly, through the Docker Engine, or through a supervisor."""

import contextlib
import socket
import threading
from collections.abc import Callable

from node_runtime.net.splice import splice_sockets
from votesync_cli.errors import CommandFailed


def start_tunnel(far: socket.socket, cleanup: contextlib.ExitStack, decode: Callable[[bytes], bytes] = bytes) -> socket.socket:
    """Return a socket whose bytes a thread exchanges with `far`. It takes over `cleanup`, and runs it when either closes."""
    ours, near = socket.socketpair()
    taken_over = cleanup.pop_all()

    def copy() -> None:
        with taken_over, near:
            splice_sockets(near, far, decode)

    threading.Thread(target=copy, name="tunnel", daemon=True).start()
    return ours


def connect_directly(node_name: str, host: str, port: int, timeout: float) -> socket.socket:
    """Return a connection to a node to which this machine has a route. Raises: CommandFailed."""
    try:
        connection = socket.create_connection((host, port), timeout)
    except OSError as error:
        raise CommandFailed(f"Cannot connect to {node_name}: {error.strerror or error}.", "") from None
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection
