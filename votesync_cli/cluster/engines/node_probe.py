"""Asks a custom node for its status as a client would. This is for projects in which no `links` service asks for it."""

from __future__ import annotations

import contextlib
import json
import socket
from collections.abc import Callable
from typing import Any

from node_runtime.protocol.client_lines import hello_request
from node_runtime.protocol.text_lines import COMMITTED, SLEEP
from votesync_cli.jsonlines import parse_json_object

REDIRECTS = "it sends its clients on to another node"
SPEAKS_TEXT = "it speaks the text protocol: add `x-votesync: {node_protocol: text}` to the compose file"
_MAX_REPLY_BYTES = 1 << 20

Connect = Callable[[], socket.socket]


def probe_status(connect: Connect, timeout: float) -> dict[str, Any]:
    """Return the node's own status, with `healthy` and `why` added. A node without a status is healthy if it answers `hello`.

    Raises: whatever `connect` raises.
    """
    reply = _ask(connect, b'{"op":"status"}\n', timeout)
    if reply.get("speaks_text"):
        return {"ok": True, "healthy": False, "why": SPEAKS_TEXT}
    reported = reply if reply.get("ok") is True else {"ok": True}
    if "healthy" in reported:
        return {"why": "", **reported}
    reply = _ask(connect, hello_request("votesync"), timeout)
    if isinstance(reply.get("last_seq"), int):
        return {**reported, "healthy": True, "why": ""}
    if reply.get("retry") is True:
        return {**reported, "healthy": False, "why": REDIRECTS, "redirects": True}
    why = reply.get("error") or f"hello was answered with {json.dumps(reply)[:200]}"
    return {**reported, "healthy": False, "why": str(why)}


def _ask(connect: Connect, request: bytes, timeout: float) -> dict[str, Any]:
    """Send a request on a new connection. Return the reply, or an object with `error` if there is no valid one."""
    received = b""
    with contextlib.closing(connect()) as connection:
        try:
            connection.settimeout(timeout)
            connection.sendall(request)
            while b"\n" not in received and len(received) < _MAX_REPLY_BYTES and (data := connection.recv(65536)):
                received += data
                if received.startswith((COMMITTED, SLEEP)):
                    return {"error": SPEAKS_TEXT, "speaks_text": True}
        except TimeoutError:
            return {"error": f"it does not answer a client within {timeout:g} s"}
        except OSError as error:
            return {"error": f"its connection to a client has failed: {error.strerror or error}"}
    if not received:
        return {"error": "it closes a client's connection without an answer"}
    return parse_json_object(received.partition(b"\n")[0]) or {"error": "its reply to a client is not a JSON object"}
