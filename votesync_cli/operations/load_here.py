"""Runs the load generator of `bench` on this machine, for nodes whose containers do not have votesync."""

import contextlib
import os
import socket
import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence

from node_runtime import platform
from node_runtime.net.splice import splice_sockets
from votesync_cli.cluster.engines.base import Engine, ExecResult
from votesync_cli.cluster.project.services import ComposeProject, Service
from votesync_cli.cluster.project.spec import LOOPBACK
from votesync_cli.errors import TimedOut, VotesyncError
from votesync_cli.output.advice import format_command
from votesync_cli.output.progress import print_progress
from votesync_cli.support.programs import run_program


@contextlib.contextmanager
def forward_to_node(engine: Engine, project: ComposeProject, node: Service) -> Iterator[str]:
    """Yield an address on loopback whose connections the engine passes on to the client port of a node."""

    class Forwarder(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            self.request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            try:
                with engine.connect_to_node(project, node) as far:
                    splice_sockets(self.request, far)
            except VotesyncError as error:  # the client sees its connection end, and tries the next node
                print_progress(error.message)

    class Server(socketserver.ThreadingTCPServer):
        daemon_threads = True
        request_queue_size = socket.SOMAXCONN

    with Server((LOOPBACK, 0), Forwarder) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), name="forward", daemon=True).start()
        try:
            yield f"{LOOPBACK}:{server.server_address[1]}"
        finally:
            server.shutdown()


def run_load_generator(project: ComposeProject, command: Sequence[str], timeout: float) -> ExecResult:
    """Run a command that begins with `python`, with this interpreter and the project's shared directory.

    Raises: TimedOut.
    """
    environment = {**os.environ, "PYTHONPATH": platform.python_path(), "SHARED_DIR": str(project.shared_dir)}
    try:
        done = run_program([sys.executable, "-P", *command[1:]], env=environment, capture_output=True, timeout=timeout)
    except subprocess.TimeoutExpired:
        message = f"The load generator did not finish within {timeout:g} seconds."
        raise TimedOut(message, f"See {format_command('status')}.") from None
    return ExecResult(done.returncode, done.stdout, done.stderr)
