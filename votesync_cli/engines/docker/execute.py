"""Runs commands inside a container, with input, a deadline and separate outputs, and queries a node's admin socket.

Where containers share our kernel, a question goes straight to the node's socket, through the root directory of its process:
that takes milliseconds. Otherwise a command in the container asks, and the three processes and the Python that this starts
can take seconds.
"""

from __future__ import annotations

import contextlib
import json
import socket
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

from docker.api.client import APIClient
from docker.utils.socket import frames_iter

from node_runtime.net import control
from votesync_cli.engines.base import Finished, no_response
from votesync_cli.engines.docker.connection import NAMED_PIPE
from votesync_cli.engines.docker.sdk_errors import translated
from votesync_cli.engines.polling import ticks
from votesync_cli.errors import CommandFailed, EnvironmentFault, TimedOut
from votesync_cli.jsonlines import json_object


def ask_directly(pid: int, data_dir: str, name: str, request: dict[str, object], timeout: float) -> dict[str, object] | None:
    """The node's answer, or None where its socket cannot be reached from here (another kernel, another user).

    `pid` is the container's first process, `data_dir` what the node calls its directory.
    Raises: TimedOut where the node has the question and does not answer.
    """
    try:
        return control.ask(data_dir, request, timeout, f"/proc/{pid}/root")
    except TimeoutError:
        raise no_response(name, timeout) from None
    except (OSError, ValueError):
        return None


def ask_inside(run: Callable[[Sequence[str]], Finished], name: str, request: dict[str, object]) -> dict[str, object]:
    """The node's answer through a command in its container.

    Raises: CommandFailed where the node does not answer, and whatever `run` raises.
    """
    done = run(["python", "-m", "node_runtime", "ctl", json.dumps(request)])
    if answer := json_object(b"".join(done.stdout.splitlines()[-1:])):
        return answer
    reason = " ".join((done.stderr or done.stdout).decode("utf-8", "replace").split()[-40:]) or f"exit code {done.code}"
    raise CommandFailed(f"{name} does not respond: {reason}.", "See `votesync ps`.")


def run_in(api: APIClient, container: str, service: str, command: Sequence[str], stdin: bytes, timeout: float) -> Finished:
    """`docker exec -i`. The engine cannot end a command, so one that is late is left alone, with its input closed.

    The named pipe of Docker Desktop on Windows cannot be closed in one direction, so `head` ends the input there.

    Raises: TimedOut, CommandFailed where the container does not run, EnvironmentFault.
    """
    outputs = {1: bytearray(), 2: bytearray()}
    with translated(f"run a command in {service}"):
        is_pipe = api.base_url == NAMED_PIPE
        words = ["/bin/sh", "-c", 'head -c "$0" | "$@"', str(len(stdin)), *command] if is_pipe and stdin else list(command)
        made = api.exec_create(container, words, stdin=bool(stdin), stdout=True, stderr=True)
        connection: Any = api.exec_start(made["Id"], socket=True)
        link: socket.socket = getattr(connection, "_sock", connection)
        deadline = time.monotonic() + timeout
        alarm = threading.Timer(timeout, _shut, [link])
        try:
            alarm.start()
            if stdin:
                threading.Thread(target=_feed, args=(link, stdin, is_pipe), name="docker-exec-stdin", daemon=True).start()
            for stream, data in frames_iter(link, tty=False):  # type: ignore[no-untyped-call]  # nor do the stubs
                outputs[stream] += data
        except OSError:  # on Windows, reading fails once `_shut` was called
            if time.monotonic() < deadline:
                raise
        finally:
            alarm.cancel()
            _shut(link)
            connection.close()
        if time.monotonic() >= deadline:
            what = f"`{' '.join(command[:5])}` in {service}"
            raise TimedOut(
                f"{what} did not finish within {timeout:g} seconds.",
                "See `votesync status`, or allow more time with --timeout.",
            )
        return Finished(_exit_code(api, str(made["Id"]), deadline), bytes(outputs[1]), bytes(outputs[2]))


def _feed(link: socket.socket, data: bytes, is_pipe: bool) -> None:
    """Write the input and end it. A command that ends first closes the connection; then nobody wants the rest."""
    with contextlib.suppress(OSError):
        link.sendall(data)
        if not is_pipe:
            link.shutdown(socket.SHUT_WR)


def _shut(link: socket.socket) -> None:
    with contextlib.suppress(OSError, RuntimeError):  # RuntimeError: a named pipe that is closed already
        link.shutdown(socket.SHUT_RDWR)


def _exit_code(api: APIClient, identity: str, deadline: float) -> int:
    """The exit code; the engine may need a moment after the end of the output to know it."""
    for _ in ticks(deadline - time.monotonic(), 0.01):
        state: dict[str, Any] = api.exec_inspect(identity)
        if not state.get("Running") and state.get("ExitCode") is not None:
            return int(state["ExitCode"])
    raise EnvironmentFault("A command closed its output but did not exit.", "See `votesync status`.")
