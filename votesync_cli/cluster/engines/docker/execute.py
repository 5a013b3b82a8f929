"""Runs commands inside a container, with a deadline and separate outputs, and queries a node's admin socket.

If containers share this machine's kernel, a request goes straight to the node's socket through /proc/<pid>/root, which takes
milliseconds. Otherwise a command in the container sends it. That starts three processes and Python, and can take seconds.
"""

import json
import socket
import time
from collections.abc import Sequence
from typing import Any

from docker.api.client import APIClient

from node_runtime.net import admin_client
from votesync_cli.cluster.engines.base import ExecResult, no_response_error, not_listening_error
from votesync_cli.cluster.engines.docker.exec_stream import CHUNK_BYTES, ExecFrames, start_exec
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.polling import poll_for
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut
from votesync_cli.output.advice import format_command
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.support.jsonlines import parse_json_object

_START_SECONDS = 10.0  # for Python to start in a container of a busy machine


def ask_directly(pid: int, data_dir: str, name: str, request: dict[str, object], timeout: float) -> dict[str, object] | None:
    """Send a request straight to a node's socket. Return None if that is not reachable (another kernel, another user).

    `pid` is the container's first process; `data_dir` is the node's data directory inside the container.

    Raises: TimedOut if the node does not answer in time.
    """
    try:
        return admin_client.send_request(data_dir, request, timeout, f"/proc/{pid}/root")
    except TimeoutError:
        raise no_response_error(name, timeout) from None
    except OSError, ValueError:
        log_suppressed_error()
        return None


def ask_through_exec(
    api: APIClient, container: str, name: str, request: dict[str, object], timeout: float
) -> dict[str, object]:
    """Send a request to a node through a command in its container. The command's start does not count towards `timeout`.

    Raises: CommandFailed or TimedOut if the node does not answer, and as `exec_in_container`.
    """
    command = ["python", "-m", "node_runtime", "ctl", "--timeout", str(timeout), json.dumps(request)]
    result = exec_in_container(api, container, name, command, _START_SECONDS + timeout)
    if answer := parse_json_object(b"".join(result.stdout.splitlines()[-1:])):
        error = str(answer.get("error"))
        if not error.startswith(admin_client.UNREACHABLE):
            return answer
        raise no_response_error(name, timeout) if "timed out" in error else not_listening_error(name)
    output = (result.stderr or result.stdout).decode("utf-8", "replace")
    reason = " ".join(output.split()[-40:]) or f"exit code {result.code}"
    raise CommandFailed(f"{name} does not respond: {reason}.", f"See {format_command('ps')}.")


def exec_in_container(api: APIClient, container: str, service: str, command: Sequence[str], timeout: float) -> ExecResult:
    """Run a command as `docker exec` does, without input. The engine cannot kill it, so it goes on after the timeout.

    Raises: TimedOut, CommandFailed if the container does not run, EnvironmentFault.
    """
    with translate_sdk_errors(f"run a command in {service}"):
        exec_id = str(api.exec_create(container, list(command), stdout=True, stderr=True)["Id"])
        with start_exec(api, exec_id) as sock:
            deadline = time.monotonic() + timeout
            outputs = _read_outputs(sock, deadline)
        if outputs is None:
            description = f"`{' '.join(command[:5])}` in {service}"
            raise TimedOut(
                f"{description} did not finish within {timeout:g} seconds.",
                f"See {format_command('status')}, or allow more time with --timeout.",
            )
        return ExecResult(_wait_for_exit_code(api, exec_id, deadline), *outputs)


def _read_outputs(sock: socket.socket, deadline: float) -> tuple[bytes, bytes] | None:
    """Return the standard output and the standard error of a command, or None if they have not ended by the deadline."""
    frames = ExecFrames()
    stdout = bytearray()
    with suppress_and_log(TimeoutError):
        while (remaining := deadline - time.monotonic()) > 0:
            sock.settimeout(remaining)
            data = sock.recv(CHUNK_BYTES)
            if not data:
                return bytes(stdout), bytes(frames.stderr)
            stdout += frames.decode(data)
    return None


def _wait_for_exit_code(api: APIClient, exec_id: str, deadline: float) -> int:
    """Return the exit code of a command. The engine may know it only a moment after the end of the output."""
    for _ in poll_for(deadline - time.monotonic(), 0.01):
        state: dict[str, Any] = api.exec_inspect(exec_id)
        if not state.get("Running") and state.get("ExitCode") is not None:
            return int(state["ExitCode"])
    raise EnvironmentFault("A command closed its output but did not exit.", f"See {format_command('status')}.")
