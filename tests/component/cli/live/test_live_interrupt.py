"""The server of `live` ends quietly, also if the user presses Ctrl-C again while it shuts down."""

import signal
import socket
import subprocess
import sys

from tests.support.waiting import LIMIT

SERVER = """
import contextlib, signal, socket
from starlette.applications import Starlette
from votesync_cli.live.network import serve_page

listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
with contextlib.suppress(KeyboardInterrupt):
    serve_page(Starlette(), listener, on_exit=lambda: signal.raise_signal(signal.SIGINT))
"""


def test_a_second_ctrl_c_prints_no_traceback():
    with subprocess.Popen([sys.executable, "-c", SERVER], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as server:
        try:
            with socket.create_connection(("127.0.0.1", int(server.stdout.readline())), LIMIT) as link:
                link.sendall(b"GET / HTTP/1.0\r\n\r\n")
                assert link.makefile("rb").read().startswith(b"HTTP/1.1 404")
            server.send_signal(signal.SIGINT)
            _, errors = server.communicate(timeout=LIMIT)
        finally:
            server.kill()
    assert errors == ""
