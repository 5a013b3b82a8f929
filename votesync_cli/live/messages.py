"""Sends the messages that people write on the page, and tells all viewers how each one fares."""

from __future__ import annotations

import secrets
import threading
import time
from dataclasses import asdict, dataclass

from node_runtime.protocol.blocks import TYPED
from votesync_cli.actions.sending import LineBatch, next_to_nodes
from votesync_cli.common import Common
from votesync_cli.engines.context import open_project
from votesync_cli.errors import CommandFailed, VotesyncError
from votesync_cli.live.hub import Hub
from votesync_cli.live.watch import LOG_DELAY, ClusterWatcher

TIMEOUT = 30.0  # seconds: long enough to explain why a message waits, and then to heal the cluster
MAX_WAITING = 12
MAX_LISTED = 40


@dataclass(slots=True)
class PageMessage:
    """A message from the page. `state` is waiting, written or failed; `node` is None if any node may take it."""

    id: str
    text: str
    node: int | None
    state: str = "waiting"
    round: int | None = None
    reason: str = ""


class MessageSender:
    """Publishes the latest `messages`."""

    def __init__(self, common: Common, watcher: ClusterWatcher, hub: Hub) -> None:
        self._common = common
        self._watcher = watcher
        self._hub = hub
        self._messages: list[PageMessage] = []
        self._lock = threading.Lock()

    def send(self, session: str, text: str, node: int | None) -> str:
        """Begin to send a message, in a new session if `session` is empty. Returns its id at once.

        Raises: CommandFailed if too many messages wait.
        """
        message = PageMessage(secrets.token_hex(6), text, node)
        with self._lock:
            if sum(other.state == "waiting" for other in self._messages) >= MAX_WAITING:
                raise CommandFailed("Too many messages are waiting.", "Try again in a moment.")
            recent = self._messages[-MAX_LISTED:]
            still_waiting = [other for other in self._messages[:-MAX_LISTED] if other.state == "waiting"]
            self._messages = [*still_waiting, *recent, message]
        self._publish()
        threading.Thread(target=self._deliver, args=(message, session), name="message", daemon=True).start()
        return message.id

    def _deliver(self, message: PageMessage, session: str) -> None:
        since = time.time()
        try:
            self._append(message, session)
        except VotesyncError as error:
            message.reason = f"Not confirmed. {error.message}"
        finally:
            if message.state == "waiting":
                message.state = "failed"
            self._publish()
        if message.round is not None:
            time.sleep(LOG_DELAY)  # or the round would reach the page before what led to it
            rows = self._watcher.find_rows_of_message(message.round, message.text, since)
            self._hub.append("update", {"rows": rows, **self._watcher.describe_axis()})

    def _append(self, message: PageMessage, session: str) -> None:
        first = None if session else 1
        batch = LineBatch(f"{message.text}\n".encode(), session or TYPED + message.id, first, time.time_ns() // 1000, TIMEOUT)
        node = None if message.node is None else str(message.node)
        with open_project(self._common) as (engine, project):
            replies = next_to_nodes(engine, project, node, failover=node is None)(batch)
        reply = replies[0] if replies else {}
        if reply.get("ok"):
            message.round = reply.get("round")
            message.state = "written"
        elif reply.get("retry", True):
            message.reason = "Not confirmed: no majority answered in time. It may still be written."
        else:
            message.reason = f"Not written: {reply.get('error')}."

    def _publish(self) -> None:
        with self._lock:
            self._hub.publish("messages", [asdict(message) for message in self._messages])
