"""A minimal Docker Engine on a real UNIX socket: it gives the answers that a test defines, and records the requests."""

import json
import re
import shutil
import socket
import socketserver
import struct
import tempfile
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import unquote

from votesync_cli.cluster.engines.docker.create import Isolation
from votesync_cli.cluster.engines.docker.engine import DockerEngine


class Exchange(BaseHTTPRequestHandler):
    """One request; a test's answer calls `say`, `fail` or `stream`."""

    protocol_version = "HTTP/1.1"

    def handle_any(self):
        """Find the answer for this request."""
        self.path = re.sub(r"^/v[\d.]+", "", unquote(self.path))
        self.body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        fake = self.server.fake
        with fake.lock:
            fake.asked.append(f"{self.command} {self.path}")
            answers = [answer for method, pattern, answer in fake.routes if method == self.command and pattern.match(self.path)]
        if not answers:
            self.fail(404, f"page not found: {self.path}")
            return
        answers[-1](self)

    do_GET = do_POST = do_DELETE = handle_any  # the names are the base class's

    def say(self, value, status=200):
        """Answer with JSON."""
        data = b"" if status == 204 else json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def fail(self, status, message):
        """Answer with an error, as the engine does."""
        self.say({"message": message}, status)

    def hang_up(self):
        """Cut the connection without an answer."""
        self.close_connection = True
        self.connection.shutdown(socket.SHUT_RDWR)

    def stream(self, chunks):
        """Answer with chunks, each sent immediately, until there are no more or the client disconnects."""
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        try:
            self.wfile.flush()
            for chunk in chunks:
                self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
                self.wfile.flush()
            self.wfile.write(b"0\r\n\r\n")
        except OSError:
            self.close_connection = True

    def log_message(self, format, *args):
        """Suppress the log on stderr."""


class _Server(socketserver.ThreadingMixIn, socketserver.UnixStreamServer):
    daemon_threads = True
    block_on_close = False

    def get_request(self):
        connection, _ = super().get_request()
        return connection, ("docker", 0)

    def handle_error(self, request, client_address):
        """A client that hangs up in the middle is part of the tests."""


class FakeDocker:
    """Use as a context manager; `engine()` is a DockerEngine that talks to it."""

    def __init__(self):
        self.lock = threading.Lock()
        self.asked = []
        self.routes = []
        self.directory = Path(tempfile.mkdtemp(prefix="vs-docker-"))  # short: a socket's path has 107 bytes at most
        self.on("GET", "/version", {"ApiVersion": "1.41", "MinAPIVersion": "1.12"})
        self.on("GET", "/info", {"ServerVersion": "20.10.24", "SecurityOptions": [], "OperatingSystem": "Debian"})
        self.on("GET", "/containers/json", [])
        self.on("GET", "/networks", [])

    @property
    def host(self):
        """The value for DOCKER_HOST."""
        return f"unix://{self.directory}/docker.sock"

    def on(self, method, pattern, answer):
        """Set the answer to a request; a value that is not callable is sent as JSON."""
        reply = answer if callable(answer) else lambda exchange: exchange.say(answer)
        with self.lock:
            self.routes.append((method, re.compile(pattern + r"(\?|$)"), reply))

    def engine(self):
        """Return an engine that uses this socket."""
        import docker

        return DockerEngine(docker.APIClient(base_url=self.host, version="1.41"), Isolation(), shares_kernel=True)

    def __enter__(self):
        self._server = _Server(str(self.directory / "docker.sock"), Exchange)
        self._server.fake = self
        threading.Thread(target=self._server.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()
        shutil.rmtree(self.directory)


def frame(text, stream=1):
    """Return a chunk of a log as the engine sends it."""
    data = text.encode()
    return struct.pack(">BxxxL", stream, len(data)) + data


def stamp(second, nano=0):
    """Return an engine timestamp, `second` seconds into a fixed hour of 2026."""
    return f"2026-11-23T23:{second // 60:02}:{second % 60:02}.{nano:09}Z"
