"""The roles in a node's status, and how a custom node is asked for its status as a client would ask. Does no I/O."""

import json
from typing import Any, Literal

from node_runtime.protocol.client_lines import hello_request

RaftRole = Literal["leader", "candidate", "follower", "recovering", "refusing"]

_STATUS_REQUEST = b'{"op":"status"}\n'


class StatusProbe:
    """One inquiry at a node's client port. The caller sends each `request` on a new connection, until there is none.

    Many nodes do not implement `status`. They count as healthy if they answer `hello`. `text_reason` is given as the reason
    why a node that answers in the text protocol is not healthy.
    """

    def __init__(self, text_reason: str, *, asks_status: bool = True) -> None:
        self._text_reason = text_reason
        self.request: bytes | None = _STATUS_REQUEST if asks_status else hello_request("votesync")
        self.status: dict[str, Any] = {"ok": True}  # in the end, the node's own status with `healthy` and `why` added
        self.lacks_status = False  # it was asked for its status, and has told nothing
        self.speaks_text = False  # it has answered `status` in the text protocol
        self.redirects = False  # it sends its clients on to another node

    def take_reply(self, reply: dict[str, Any] | None) -> None:
        """Take the reply to `request`: an object with `error` if there was no valid one, or None for the text protocol."""
        if self.request == _STATUS_REQUEST:
            self._take_status(reply)
        elif reply is None:
            self._finish(self._text_reason)
        elif isinstance(reply.get("last_seq"), int):
            self._finish("")
        else:
            self.redirects = reply.get("retry") is True
            self._finish(str(reply.get("error") or f"hello was answered with {json.dumps(reply)[:200]}"))

    def _take_status(self, reply: dict[str, Any] | None) -> None:
        if reply is not None and reply.get("ok") is True:
            self.status = reply
        self.lacks_status = self.status.keys() == {"ok"}
        if reply is None:
            self.speaks_text = True
            self._finish(self._text_reason)
        elif "healthy" in self.status:
            self.status = {"why": "", **self.status}
            self.request = None
        else:
            self.request = hello_request("votesync")

    def _finish(self, problem: str) -> None:
        self.status = {**self.status, "healthy": not problem, "why": problem}
        self.request = None
