"""Asks a custom node for its status as a client would. This is for projects in which no `links` service asks for it."""

import contextlib
import socket
from collections.abc import Callable
from typing import Any, NamedTuple

from node_runtime.protocol.status import StatusProbe
from node_runtime.protocol.text_lines import COMMITTED, SLEEP
from votesync_cli.cluster.engines.open_ports import OpenPorts, PortWait
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.jsonlines import parse_json_object

REDIRECTS = "it sends its clients on to another node"
SPEAKS_TEXT = "it speaks the text protocol: add `x-votesync: {node_protocol: text}` to the compose file"
_MAX_REPLY_BYTES = 1 << 20

Connect = Callable[[], socket.socket]


class StatusAnswer(NamedTuple):
    """An answer to `status`, and what votesync has found out besides.

    `redirects` is True if the node sends its clients on to another one. `port_wait` says how `up` waits for a node that is
    unhealthy because of its ports. `ports` are the sockets of a starting node that was only looked at.
    """

    status: dict[str, Any]
    redirects: bool = False
    port_wait: PortWait = "required"
    ports: OpenPorts | None = None


def probe_status(connect: Connect, timeout: float) -> StatusAnswer:
    """Return the node's own status, with `healthy` and `why` added.

    Raises: whatever `connect` raises.
    """
    probe = StatusProbe(SPEAKS_TEXT)
    while probe.request is not None:
        probe.take_reply(_ask(connect, probe.request, timeout))
    return StatusAnswer(probe.status | {"why": REDIRECTS} if probe.redirects else probe.status, probe.redirects)


def _ask(connect: Connect, request: bytes, timeout: float) -> dict[str, Any] | None:
    """Send a request on a new connection. Return the reply as `StatusProbe.take_reply` takes it."""
    received = b""
    with contextlib.closing(connect()) as connection:
        try:
            connection.settimeout(timeout)
            connection.sendall(request)
            while b"\n" not in received and len(received) < _MAX_REPLY_BYTES and (data := connection.recv(65536)):
                received += data
                if received.startswith((COMMITTED, SLEEP)):
                    return None
        except TimeoutError:
            log_suppressed_error()
            return {"error": f"it does not answer a client within {timeout:g} s"}
        except OSError as error:
            return {"error": f"its connection to a client has failed: {error.strerror or error}"}
    if not received:
        return {"error": "it closes a client's connection without an answer"}
    return parse_json_object(received.partition(b"\n")[0]) or {"error": "its reply to a client is not a JSON object"}
