"""What runs in place of a node whose file another cluster writes: it tells everybody who asks why (invariant 119).

It opens neither the journal nor the peer port, so it decides nothing that it could write later. It does not take over when
the other cluster stops, because that cluster would then find its file changed.
"""

import asyncio
import os
from collections.abc import Callable
from typing import Any

from node_runtime.core.health import UNAVAILABLE
from node_runtime.disk.data_dir import lock_data_dir
from node_runtime.disk.storage import OsStorage, disk_errors
from node_runtime.net.admin import AdminServer
from node_runtime.net.clients.gateway import Gateway
from node_runtime.net.clients.interfaces import Replies
from node_runtime.output_lock import REFUSING
from node_runtime.protocol.client_lines import ok_line
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.messages import RoundMessage

WHY = "another cluster was writing the same output.txt when this node started: stop one of the two, and restart the other"

_METRICS = "# TYPE votesync_healthy gauge\n# HELP votesync_healthy /health says why not.\nvotesync_healthy 0\n# EOF\n"


class RefusingNode:
    """The `GatewayBackend` and the `AdminBackend` of a node that refuses its file, with the two servers that call it."""

    def __init__(self, config: NodeConfig) -> None:
        """Raises: JournalError if another process has the journal too, whose admin socket this one must not take; DiskError."""
        with disk_errors(config.data_dir):
            lock_data_dir(OsStorage(), config.data_dir)
        self.cluster = config.cluster
        self.cluster_id = config.cluster_id
        self._node = config.node
        self._gateway = Gateway(config, self)
        self._admin = AdminServer(config, self)

    async def start(self) -> None:
        """Open the client port and the admin socket.

        Raises: OSError.
        """
        self._admin.start()
        await self._gateway.start()

    async def close(self, reason: str) -> None:
        """Close them."""
        await self._gateway.close()
        self._admin.close()

    def health(self) -> tuple[bool, str]:
        """Return that the node is not healthy, and why."""
        return False, WHY

    def outage_reason(self) -> str:
        """Return why no request succeeds."""
        return WHY

    def status(self) -> dict[str, Any]:
        """Return those fields of a status that do not come from the journal."""
        identity = {"node": self._node, "cluster": self.cluster, "version": 1, "pid": os.getpid()}
        return {**identity, "role": REFUSING, "leader": None, "healthy": False, "why": WHY, "faults": []}

    def status_line(self) -> str:
        """Return `status` encoded for clients."""
        return ok_line({**self.status(), "cluster_id": self.cluster_id})

    def metrics(self) -> str:
        """Return the one metric that is known."""
        return _METRICS

    def members(self, request: dict[str, Any]) -> dict[str, Any]:
        """Refuse a request of the operator."""
        return {"ok": False, "error": f"{WHY}."}

    fault = members

    def submit(self, messages: list[RoundMessage], client: Replies) -> None:
        """Refuse messages."""
        for message in messages:
            self._answer_soon(client.failed, message.session, message.seq, UNAVAILABLE, WHY, True)

    def ask_last_seq(self, session: str, answer: Callable[[int | None], None]) -> None:
        """Answer that nothing is confirmed."""
        self._answer_soon(answer, None)

    def ask_log_end(self, answer: Callable[[int | None], None]) -> None:
        """Answer that nothing is confirmed."""
        self._answer_soon(answer, None)

    def _answer_soon(self, answer: Callable[..., None], *arguments: object) -> None:
        """Answer after the gateway has finished with the request, as a step of the core does."""
        loop = asyncio.get_running_loop()
        loop.call_soon(answer, *arguments)
        loop.call_soon(self._gateway.flush)

    def log_end(self) -> int:
        """Return that no byte of the file is known to be this cluster's."""
        return 0

    def read_log(self, start: int, size: int) -> bytes:
        """Return none of the other cluster's bytes."""
        return b""

    def can_take(self, *, has_pending: bool = False) -> bool:
        """Let the gateway read every request, so that each gets its answer."""
        return True

    def queue_length(self) -> int:
        """Return that nothing is queued."""
        return 0

    def has_leader(self) -> bool:
        """Return that there is no leader."""
        return False

    def leader_id(self) -> None:
        """Return no leader."""

    def on_refused(self, port: str, reason: str) -> None:
        """Count nothing: there is no vote log."""
