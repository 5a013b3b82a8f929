"""Sends the messages that people type on the page, and publishes the state of each to all viewers."""

import json
import secrets
import threading
import time
from contextlib import closing
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from node_runtime.client.credentials import parse_access
from node_runtime.client.places import ClusterLocation
from node_runtime.file_system import file_size
from node_runtime.load.sender import Replies, Sender, SendJob
from node_runtime.protocol.blocks import SEND_SESSION_PREFIX
from votesync_cli.cluster.engines.context import open_project
from votesync_cli.errors import CommandFailed, VotesyncError
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.file_reader import FileSearch
from votesync_cli.live.hub import EventHub
from votesync_cli.live.runner import run_votesync
from votesync_cli.live.watch import LOG_DELAY, ClusterWatcher
from votesync_cli.operations.faults import start_fault
from votesync_cli.operations.sending.routes import ProjectRoute

TIMEOUT = 30.0  # seconds: long enough to explain why a message waits, and then to heal the cluster
CONNECT_TIMEOUT = 3.0  # seconds that a client may take to connect before its node is cut off
LOOK_INTERVAL = 1.0  # seconds between two searches of the file for a message that is not known to be written
MAX_WAITING = 12
MAX_LISTED = 40


@dataclass(slots=True)
class PageMessage:
    """A message from the page. `state` is waiting, acknowledged, written or failed; `node` is None if any node may take it.

    `reason` is the outcome of a message that was not confirmed, or only acknowledged. The page keeps showing such a message.
    """

    id: str
    text: str
    node: int | None
    cuts_off: bool  # the node is cut off just before it gets the message
    timestamp: int  # as the file has it, by which the page finds its line
    state: str = "waiting"
    round: int | None = None
    offset: int | None = None
    reason: str = ""


class MessageSender:
    """Publishes the latest `messages`."""

    def __init__(self, global_options: GlobalOptions, watcher: ClusterWatcher, hub: EventHub) -> None:
        self._global_options = global_options
        self._watcher = watcher
        self._hub = hub
        self._messages: list[PageMessage] = []
        self._lock = threading.Lock()

    def send(self, session: str, text: str, node: int | None, cuts_off: bool) -> dict[str, Any]:
        """Begin to send a message, in a new session if `session` is empty. Return the `id` with which its state is published.

        Raises: CommandFailed if too many messages wait.
        """
        message = PageMessage(secrets.token_hex(6), text, node, cuts_off, time.time_ns() // 1000)
        with self._lock:
            waiting_count = sum(1 for other in self._messages if other.state == "waiting")
            if waiting_count >= MAX_WAITING:
                raise CommandFailed("Too many messages are waiting.", "Try again in a moment.")
            recent = self._messages[-MAX_LISTED:]
            still_waiting = [other for other in self._messages[:-MAX_LISTED] if other.state == "waiting"]
            self._messages = [*still_waiting, *recent, message]
        self._publish()
        threading.Thread(target=self._deliver, args=(message, session), name="message", daemon=True).start()
        return {"id": message.id}

    def _deliver(self, message: PageMessage, session: str) -> None:
        """Send a message, and publish its outcome and the row of its round."""
        since = time.time()
        stamp = message.timestamp
        search = FileSearch(f" time: {stamp} - message: {message.text}\n".encode(), file_size(self._watcher.project.output))
        try:
            self._append(message, session, stamp, search)
        except VotesyncError as error:
            message.reason = f"Not confirmed. {error.message}"
        finally:
            if message.state == "waiting":
                message.state = "failed"
            self._publish()
        if message.state != "written":
            threading.Thread(target=self._await_late_write, args=(message, search), name="message", daemon=True).start()
        if message.round is None:
            return
        time.sleep(LOG_DELAY)  # otherwise the round would reach the page before the events that led to it
        rows = self._watcher.find_rows_of_message(message.round, message.text, since)
        self._hub.append("update", {"rows": rows, **self._watcher.describe_axis()})

    def _await_late_write(self, message: PageMessage, search: FileSearch) -> None:
        """Correct the outcome of a listed message if it reaches the file.

        A later leader may decide a round that has it, and a node of the user's may acknowledge before it writes.
        """
        while message in self._messages and not self._watcher.stopped.wait(LOOK_INTERVAL):
            if search.search_new_bytes(self._watcher.project.output):
                message.reason = "Not confirmed in time, but it is in the file now." if message.state == "failed" else ""
                message.state = "written"
                self._publish()
                return

    def _send_to_project(self, message: PageMessage, session: str, stamp: int) -> Replies:
        job = SendJob(
            session or SEND_SESSION_PREFIX + message.id, timeout=TIMEOUT, is_new=not session, is_recorded=bool(session)
        )
        node = None if message.node is None else str(message.node)
        with (
            open_project(self._global_options) as (engine, project),
            closing(ProjectRoute(engine, project, node, job, failover=node is None)) as route,
        ):
            return route.send(f"{message.text}\n".encode(), stamp)

    def _cut_off_and_send(self, message: PageMessage, stamp: int) -> Replies:
        """Connect to a node, cut it off, and only then send, because a node without a majority accepts no new session."""
        result = run_votesync(self._global_options, ["access", "--here", "--json"])
        if result.returncode:
            raise CommandFailed(result.stderr.strip().partition("\n")[0], "")
        access_json = json.loads(result.stdout)
        access = parse_access(access_json)
        nodes = [entry for entry in access.nodes if entry[0] == message.node]
        if not nodes:
            raise CommandFailed(f"Node {message.node} has no address on this machine.", "")
        history = Path(access_json["history"]) if "history" in access_json else None
        job = SendJob(SEND_SESSION_PREFIX + message.id, timeout=TIMEOUT, is_new=True)
        with closing(Sender(job, ClusterLocation(access._replace(nodes=tuple(nodes)), None, history))) as sender:
            sender.connect(CONNECT_TIMEOUT)
            start_fault(self._global_options, ["partition", str(message.node)])
            return sender.send(f"{message.text}\n".encode(), stamp)

    def _append(self, message: PageMessage, session: str, stamp: int, search: FileSearch) -> None:
        replies = self._cut_off_and_send(message, stamp) if message.cuts_off else self._send_to_project(message, session, stamp)
        reply = replies[0] if replies else {}
        project = self._watcher.project
        if reply.get("ok") and not (project.node_kind.is_built_in or search.search_new_bytes(project.output)):
            message.reason = "The node has acknowledged it, but it has not been found in the file so far."
            message.state = "acknowledged"
        elif reply.get("ok"):
            message.round = reply.get("round")
            message.offset = reply.get("offset")
            message.state = "written"
        elif reply.get("retry", True):
            cause = ": its node had no majority" if reply.get("code") == "no_quorum" else ""
            message.reason = f"Not confirmed in time{cause}. It is not sent again, but it may still be written."
        else:
            message.reason = f"Not written: {reply.get('error')}."

    def _publish(self) -> None:
        with self._lock:
            self._hub.publish("messages", [asdict(message) for message in self._messages])
