"""Reaches a Docker Engine at `ssh://…` as the docker command does: through `ssh HOST docker system dial-stdio`.

The SDK's own transport needs paramiko, logs in again for every request, ignores timeouts and the port in ~/.ssh/config, and
cannot run commands in containers or cancel a stream. Here each connection is a real socket, so all of that works as it does
for an engine on this machine.
"""

import io
import shlex
import shutil
import socket
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from typing import Any, cast
from urllib.parse import urlsplit

import requests.adapters
import urllib3
from docker.api.client import APIClient

from node_runtime import platform
from votesync_cli.cluster.engines.docker.logged_client import LoggedClient
from votesync_cli.cluster.engines.docker.sdk_errors import DockerUnusable
from votesync_cli.errors import EnvironmentFault
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.programs import start_program

BASE_URL = "http+docker://remote"  # the SDK treats only `http+docker://ssh` as a channel of paramiko
_CONNECT_TIMEOUT = 20  # seconds
_EXIT_TIMEOUT = 5.0  # seconds for ssh to exit after it has closed its output
_IDLE_CONNECTIONS = 16  # how many are kept open, since each new connection needs a login
_CHUNK = 256 * 1024
_SSH_FAILED = 255  # exit codes
_COMMAND_NOT_FOUND = 127


def connect_over_ssh(address: str, *, version: str, timeout: int) -> APIClient:
    """Return a client for the engine at an `ssh://` address. `version` is an API version that every engine knows.

    Raises: EnvironmentFault, or what the SDK raises.
    """
    adapter = _Adapter(address, ssh_command(address))
    try:
        version = _client(adapter, version, timeout).version(api_version=False)["ApiVersion"]
    except BaseException:
        adapter.close()
        raise
    return _client(adapter, version, timeout)


def _client(adapter: _Adapter, version: str, timeout: int) -> APIClient:
    api = LoggedClient("tcp://remote:2375", version=version, timeout=timeout)
    api.base_url = BASE_URL
    api.trust_env = False  # HTTP_PROXY is not meant for this
    api.mount(BASE_URL, adapter)
    return api


def ssh_command(address: str) -> list[str]:
    """Return the command whose input and output are those of the engine at `ssh://[USER@]HOST[:PORT][/SOCKET]`.

    Raises: EnvironmentFault, ValueError for a port that is not a number.
    """
    parts = urlsplit(address)
    if not parts.hostname or parts.password is not None or parts.query or parts.fragment:
        raise EnvironmentFault("The ssh:// address of the Docker Engine is invalid.", "Write it as ssh://USER@HOST[:PORT].")
    program = shutil.which("ssh")
    if program is None:
        raise EnvironmentFault(
            f"The Docker Engine at {address} needs ssh, which is not installed.", "Install OpenSSH's client."
        )
    command = [program, "-T", "-o", f"ConnectTimeout={_CONNECT_TIMEOUT}"]
    if parts.username:
        command += ["-l", parts.username]
    if parts.port:
        command += ["-p", str(parts.port)]
    docker = ["docker"]
    if parts.path.strip("/"):
        docker += ["--host", f"unix://{parts.path}"]
    return [*command, "--", parts.hostname, shlex.join([*docker, "system", "dial-stdio"])]


class _Tunnel:
    """One ssh process. `socket` leads to its input and output; closing the socket ends the process."""

    def __init__(self, command: Sequence[str]) -> None:
        # Ctrl-C reaches all processes of the terminal, and votesync still needs the connection to undo what it has begun.
        prefix = []
        if platform.IS_POSIX:
            prefix = ["/bin/sh", "-c", 'trap "" INT; exec "$@"', "sh"]
        self.exit_code: int | None = None
        self.error_message = ""
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115  # closed when the process has ended
        self._process = start_program([*prefix, *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors)
        self.socket, self._far_end = socket.socketpair()
        threading.Thread(target=self._copy_requests, name="docker-ssh-requests", daemon=True).start()
        threading.Thread(target=self._copy_answers, name="docker-ssh-answers", daemon=True).start()

    def abort(self) -> None:
        """End the process, whatever it waits for."""
        self._process.terminate()

    def _copy_requests(self) -> None:
        requests = cast("io.BufferedWriter", self._process.stdin)
        with suppress_and_log(OSError), requests:  # `_copy_answers` notices that the process has ended
            while data := self._far_end.recv(_CHUNK):
                requests.write(data)
                requests.flush()

    def _copy_answers(self) -> None:
        answers = cast("io.BufferedReader", self._process.stdout)
        with suppress_and_log(OSError), answers:  # the socket was closed
            while data := answers.read1(_CHUNK):
                self._far_end.sendall(data)
        self._await_exit()
        with suppress_and_log(OSError), self._far_end:
            self._far_end.shutdown(socket.SHUT_RDWR)

    def _await_exit(self) -> None:
        try:
            exit_code = self._process.wait(_EXIT_TIMEOUT)
        except subprocess.TimeoutExpired:
            log_suppressed_error()
            self._process.kill()
            exit_code = self._process.wait()
        with self._errors:
            self._errors.seek(0)
            lines = self._errors.read().decode(errors="replace").strip().splitlines()
        if lines:
            self.error_message = lines[-1].strip().rstrip(".")
        else:
            self.error_message = f"ssh exited with code {exit_code}"
        self.exit_code = exit_code


class _Connection(urllib3.connection.HTTPConnection):
    """An HTTP connection through a tunnel, which reports ssh's error message if the tunnel fails."""

    def __init__(self, address: str, command: Sequence[str]) -> None:
        super().__init__("localhost")
        self._address = address
        self._command = command
        self._tunnel_process: _Tunnel | None = None

    def connect(self) -> None:
        self._tunnel_process = _Tunnel(self._command)
        self._tunnel_process.socket.settimeout(self.timeout)
        self.sock = self._tunnel_process.socket

    def getresponse(self) -> Any:
        tunnel = self._tunnel_process
        assert tunnel is not None, "a request was sent"
        try:
            return super().getresponse()
        except ConnectionError:
            if tunnel.exit_code:
                raise _tunnel_error(self._address, tunnel) from None
            raise
        except TimeoutError, KeyboardInterrupt:
            tunnel.abort()  # it may wait for a password, or for a host that is gone
            raise


def _tunnel_error(address: str, tunnel: _Tunnel) -> EnvironmentFault:
    if tunnel.exit_code == _SSH_FAILED:
        hint = "Check that `ssh` logs in there with a key or an agent"
    elif tunnel.exit_code == _COMMAND_NOT_FOUND:
        hint = "Install Docker on that host"
    else:
        hint = "Check that `docker info` works on that host for that user"
    return DockerUnusable(f"Cannot connect to the Docker Engine at {address}: {tunnel.error_message}.", hint)


class _Pool(urllib3.HTTPConnectionPool):
    def __init__(self, address: str, command: Sequence[str]) -> None:
        super().__init__("localhost", maxsize=_IDLE_CONNECTIONS)
        self._address = address
        self._command = command

    def _new_conn(self) -> Any:
        return _Connection(self._address, self._command)


class _Adapter(requests.adapters.HTTPAdapter):
    """Sends all requests through one pool of tunnels."""

    def __init__(self, address: str, command: Sequence[str]) -> None:
        super().__init__()
        self._pool = _Pool(address, command)

    def get_connection(self, *_: Any, **__: Any) -> _Pool:
        return self._pool

    get_connection_with_tls_context = get_connection  # its name from requests 2.32 on

    def close(self) -> None:
        self._pool.close()
        super().close()
