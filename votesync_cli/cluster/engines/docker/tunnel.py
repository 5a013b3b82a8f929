"""Connects to a node's client port through `docker exec`, for machines that have no route to the container.

One process in the container copies bytes for as long as the connection lasts. Its code is passed on the command line, so the
container may be of any release.
"""

import contextlib
import socket
from collections.abc import Sequence

from docker.api.client import APIClient

from votesync_cli.cluster.engines.docker.exec_stream import CHUNK_BYTES, ExecFrames, start_exec
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.tunnels import start_tunnel
from votesync_cli.cluster.project.services import Service
from votesync_cli.errors import CommandFailed
from votesync_cli.support.debug_log import suppress_and_log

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


def connect_through_exec(
    api: APIClient, container: str, node: Service, address: str, python: Sequence[str] = ("python",)
) -> socket.socket:
    """Return a socket that is connected to a node's client port, which this container reaches at `address`.

    `python` is the command that starts Python in the container.

    Raises: CommandFailed if the container does not run or the node does not listen, EnvironmentFault.
    """
    frames = ExecFrames()
    output = b""
    with translate_sdk_errors(f"connect to {node.display_name}"), contextlib.ExitStack() as cleanup:
        created = api.exec_create(container, [*python, "-I", "-S", "-c", PROGRAM, address], stdin=True)
        far = cleanup.enter_context(start_exec(api, created["Id"]))
        far.settimeout(_START_TIMEOUT)
        with suppress_and_log(BrokenPipeError):  # it has ended, and its output says why
            far.sendall(b"\n")
        while data := far.recv(CHUNK_BYTES):
            output += frames.decode(data)
            if output == b"\n":
                return start_tunnel(far, cleanup, frames.decode)
    reason = (frames.stderr or output).decode(errors="replace").strip().rpartition("\n")[2] or "the container has stopped"
    raise CommandFailed(f"Cannot connect to {node.display_name}: {reason}.", "")
