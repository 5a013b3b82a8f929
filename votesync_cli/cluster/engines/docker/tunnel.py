"""Connects to a node's client port through `docker exec`, for machines that have no route to the container.

One process in the container copies bytes for as long as the connection lasts. Its code is passed on the command line, so the
container may be of any release.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from typing import Any

from docker.api.client import APIClient

from votesync_cli.cluster.engines.docker.connection import NAMED_PIPE
from votesync_cli.cluster.engines.docker.execute import shut_down
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.tunnels import start_tunnel
from votesync_cli.cluster.project.services import Service
from votesync_cli.errors import CommandFailed, VotesyncError

_CHUNK = 64 * 1024
_HEADER_BYTES = 8  # of a frame: the stream, three zeros, and the length
_STDOUT = 1
_START_TIMEOUT = 30.0  # seconds
# It prints nothing before it has read a byte: the SDK would lose output that arrives together with the HTTP header.
PROGRAM = """
import os, socket, sys, threading
os.read(0, 1)
host, _, port = sys.argv[1].rpartition(":")
node = socket.create_connection((host, int(port)))
node.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
def copy(read, write):
    try:
        for data in iter(lambda: read(65536), b""):
            write(data)
    finally:
        os._exit(0)
def show(data):
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()
show(b"\\n")
threading.Thread(target=copy, args=(node.recv, show)).start()
copy(lambda size: os.read(0, size), node.sendall)
"""


class ExecFrames:
    """Takes apart the output of `docker exec`, in pieces of any size. `output_end` keeps the last bytes of both streams."""

    def __init__(self) -> None:
        self.output_end = b""
        self._rest = b""

    def decode(self, data: bytes) -> bytes:
        """Return the standard output in the frames that `data` completes."""
        self._rest += data
        output = b""
        while len(self._rest) >= (end := _HEADER_BYTES + int.from_bytes(self._rest[4:_HEADER_BYTES])):
            payload = self._rest[_HEADER_BYTES:end]
            if self._rest[0] == _STDOUT:
                output += payload
            self.output_end = (self.output_end + payload[-500:])[-500:]
            self._rest = self._rest[end:]
        return output


def connect_through_exec(api: APIClient, container: str, node: Service) -> socket.socket:
    """Return a socket that is connected to the client port of the node in this container.

    Raises: CommandFailed if the container does not run or the node does not listen, EnvironmentFault.
    """
    frames = ExecFrames()
    with translate_sdk_errors(f"connect to {node.display_name}"), contextlib.ExitStack() as cleanup:
        created = api.exec_create(container, ["python", "-I", "-S", "-c", PROGRAM, node.client_address], stdin=True)
        connection: Any = api.exec_start(created["Id"], socket=True)
        far = getattr(connection, "_sock", connection)
        cleanup.callback(connection.close)
        cleanup.callback(shut_down, far)
        if api.base_url == NAMED_PIPE:
            far = cleanup.enter_context(adapt_pipe(far))
        far.settimeout(_START_TIMEOUT)
        with contextlib.suppress(BrokenPipeError):  # it has ended, and its output says why
            far.sendall(b"\n")
        while data := far.recv(_CHUNK):
            if frames.decode(data) == b"\n":
                return start_tunnel(far, cleanup, frames.decode)
    reason = frames.output_end.decode(errors="replace").strip().rpartition("\n")[2] or "the container has stopped"
    raise CommandFailed(f"Cannot connect to {node.display_name} in its container: {reason}.", "")


def adapt_pipe(pipe: Any) -> socket.socket:
    """Return a socket for the named pipe of Docker Desktop on Windows, which a selector cannot wait for."""
    ours, near = socket.socketpair()
    pipe.settimeout(None)

    def copy(source: Any, target: Any) -> None:
        buffer = bytearray(_CHUNK)
        with contextlib.suppress(VotesyncError), translate_sdk_errors("copy"):  # the other side sees the connection end
            # The SDK opens the pipe for overlapped I/O. Its `recv_into` uses that, but its `recv` does not, and so cannot
            # reliably wait while another thread writes.
            while size := source.recv_into(buffer):
                target.sendall(bytes(buffer[:size]))
        shut_down(near)
        near.close()

    for ends in (pipe, near), (near, pipe):
        threading.Thread(target=copy, args=ends, name="tunnel-pipe", daemon=True).start()
    return ours
