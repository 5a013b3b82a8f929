"""One read of the log, without I/O: which node to ask, when to give up on it, and when to use the local file instead.

Only custom nodes have such a file. That of built-in nodes is read through them, because they check it (invariant 113).

`Read.run` is a generator. It yields actions; a driver (`read_blocking`, `read_async`) executes each one and sends back the
result. The result of an action on a connection may be an error.
"""

import json
import logging
import ssl
from collections.abc import Callable, Generator
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path
from typing import Any

from node_runtime.client.credentials import Access, Credentials
from node_runtime.client.places import ClusterLocation
from node_runtime.client.session import UNIDENTIFIED_NODE, names_cluster
from node_runtime.errors import Timeout
from node_runtime.protocol.client_lines import hello_request
from node_runtime.protocol.config import Address
from votesync.entries import ReadDenied, ReadUnavailable
from votesync.read_cursor import Cursor
from votesync.reports import log_record

MAX_REPLY = 256 * 1024  # bytes of a line from a node
NODE_TIMEOUT_S = 3.0  # a node that is silent for this long is given up; nodes send to following readers every second
LOCAL_FALLBACK_S = 1.0  # how long each node may take to answer if the file is on this machine
POLL_S = 0.05  # between two reads of a local file that is followed
_MAX_PATIENCE_S = 30.0
_FOLLOW_LOCAL_S = 2.0  # how long the local file is followed before the nodes are tried again
_FOLLOW_LOCAL_AFTER_REFUSAL_S = 60.0
_REPAIR_S = 5.0  # running nodes repair a file that was truncated within this time
_PAUSES_S = (0.02, 0.05, 0.1, 0.2, 0.5)  # after all nodes have failed once, twice, …
_MIN_LOCATE_PAUSE_S = 1.0  # between two searches for the cluster, each of which may start a process
_MAX_LOCATE_PAUSE_S = 15.0


@dataclass(frozen=True, slots=True)
class Locate:
    """Return the `ClusterLocation`; with `again`, look for it once more."""

    again: bool


@dataclass(frozen=True, slots=True)
class Connect:
    """Connect to a node and send the request."""

    address: Address
    credentials: Credentials
    request: bytes
    timeout: float


@dataclass(frozen=True, slots=True)
class Receive:
    """Return the next bytes from the node; none if it has closed the connection."""

    timeout: float


@dataclass(frozen=True, slots=True)
class Disconnect:
    """Close the connection, if there is one."""


@dataclass(frozen=True, slots=True)
class ReadFile:
    """Return the next lines of the local file, or of its furthest copy."""

    path: Path
    offset: int


@dataclass(frozen=True, slots=True)
class Sleep:
    """Wait."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Deliver:
    """Give the caller the next bytes of the log. While nothing arrives, it is sent periodically with no data."""

    data: bytes


Action = Locate | Connect | Receive | Disconnect | ReadFile | Sleep | Deliver
type Steps[Result] = Generator[Action, Any, Result]


class FailureCause(Enum):
    """Why a node did not serve a read."""

    SILENT = auto()  # it did not answer in time
    UNREACHABLE = auto()  # nothing listens there, the connection broke, or it is not a node
    UNAVAILABLE = auto()  # it answered that it cannot serve the read now
    DAMAGED = auto()  # it has found its file short or damaged
    TOO_OLD = auto()
    DENIED = auto()
    OTHER_CLUSTER = auto()


_REFUSALS = (FailureCause.DENIED, FailureCause.OTHER_CLUSTER, FailureCause.TOO_OLD)  # asking the same node again does not help
_PASSING = (FailureCause.DAMAGED, FailureCause.UNAVAILABLE)  # the node runs, and may serve the read later
_CAUSES = {
    "unreadable": FailureCause.DAMAGED,
    "read_denied": FailureCause.DENIED,
    "tls_required": FailureCause.DENIED,
    "wrong_cluster": FailureCause.OTHER_CLUSTER,
    # Only nodes that do not know `read` answer it with one of these.
    "bad_request": FailureCause.TOO_OLD,
    "no_token": FailureCause.TOO_OLD,
    "wrong_token": FailureCause.TOO_OLD,
}


class NodeFailed(Exception):
    """A node did not serve the read, or not to its end."""

    def __init__(self, cause: FailureCause, detail: str) -> None:
        super().__init__(detail)
        self.cause = cause


class Read:
    """Reads from `cursor` on. `first_node` is any number; different ones spread readers over the nodes."""

    def __init__(self, cursor: Cursor, *, follow: bool, timeout: float, clock: Callable[[], float], first_node: int) -> None:
        self._cursor = cursor
        self._follow = follow
        self._timeout = timeout
        self._clock = clock
        self._next_node = first_node
        self._locate_at = clock()
        self._locate_pause = _MIN_LOCATE_PAUSE_S
        self._note_progress()

    def run(self) -> Steps[None]:
        """Read to the end of the log, or follow it for ever.

        Raises: LogReplaced, ReadDenied, TimeoutError; FileNotFoundError if the nodes are too old and the file is elsewhere.
        """
        location: ClusterLocation = yield Locate(again=False)
        self._note_progress()
        while True:
            failures = yield from self._try_nodes(location)
            if not failures:
                return
            refusal = _find_refusal(failures, len(location.access.nodes))
            if refusal is not None or self._should_locate(failures):  # an access file may have a new token by now
                previous = location
                location = yield Locate(again=True)
                if _comparable(location.access) != _comparable(previous.access):
                    continue
            if location.output is not None:
                is_long_enough = yield from self._read_file(location.output, is_refused=refusal is not None)
                if is_long_enough and not self._follow:
                    return
                if is_long_enough:
                    continue
            elif refusal is not None:
                raise self._refusal_error(refusal)
            yield from self._pause(failures, self._explain(failures, location.access))

    def _note_progress(self) -> None:
        self._progress_at = self._clock()
        self._failed_passes = 0
        self._latest: dict[Address, NodeFailed] = {}  # each node's latest failure
        self._patience = NODE_TIMEOUT_S
        self._has_warned = False

    def _deliver(self, data: bytes) -> Steps[None]:
        yield Deliver(data)
        self._note_progress()  # after the yield, so that the caller's time does not count as waiting for a node

    # --- over the network ---

    def _try_nodes(self, location: ClusterLocation) -> Steps[list[NodeFailed]]:
        """Try each node once. Return why they failed, or an empty list if the read is complete."""
        nodes = location.access.nodes
        failures: list[NodeFailed] = []
        while len(failures) < len(nodes):
            _, address = nodes[self._next_node % len(nodes)]
            progress_at = self._progress_at
            try:
                yield from self._read_node(address, location.access, self._choose_patience(location))
            except NodeFailed as failure:
                if self._progress_at != progress_at:
                    failures.clear()  # those before this node served are out of date
                failures.append(NodeFailed(failure.cause, f"{address}: {failure}"))
                self._latest[address] = failures[-1]
            else:
                return []
            yield Disconnect()
            yield Deliver(b"")
            self._next_node += 1
            has_asked_most = 2 * len(failures) > len(nodes)  # one silent node does not show that the cluster is stopped
            limit = LOCAL_FALLBACK_S if self._can_use_file(location) and has_asked_most else self._time_limit()
            if self._seconds_without_progress() >= limit:
                break
        return failures or [NodeFailed(FailureCause.UNREACHABLE, "the cluster has no nodes")]

    def _can_use_file(self, location: ClusterLocation) -> bool:
        """Return True if there is a local file to fall back on, and it has not just been tried without success."""
        return location.output is not None and not self._failed_passes

    def _choose_patience(self, location: ClusterLocation) -> float:
        """Return how long to wait for a node's first answer. A short timeout still has to leave time for a second node."""
        patience = LOCAL_FALLBACK_S if self._can_use_file(location) else self._patience
        limit = self._time_limit()
        return max(0.001, min(patience, limit / 2, limit - self._seconds_without_progress()))

    def _read_node(self, address: Address, access: Access, patience: float) -> Steps[None]:
        """Read from one node until the read is complete.

        Raises: NodeFailed, LogReplaced.
        """
        credentials = access.credentials
        offset = self._cursor.start
        request = _encode_request(access, offset, follow=self._follow)
        awaits_id = credentials.nodes_tell_id and credentials.tls is None
        if awaits_id:  # a node without an identity would serve the read, and only `hello` shows that
            request = hello_request("reader", access.cluster, credentials.token) + request
        _raise_if_failed((yield Connect(address, credentials, request, patience)))
        rest = b""
        while True:
            received = _raise_if_failed((yield Receive(patience)))
            *lines, rest = (rest + received).split(b"\n")
            if not received:
                raise NodeFailed(FailureCause.UNREACHABLE, "the connection was closed")
            if len(rest) > MAX_REPLY:
                raise NodeFailed(FailureCause.UNREACHABLE, "not a votesync node")
            for line in lines:
                reply = self._decode_reply(line)
                if awaits_id:
                    # A node with another identity refuses the read itself.
                    if "cluster_id" not in reply and not names_cluster(reply, access.cluster):
                        raise NodeFailed(FailureCause.OTHER_CLUSTER, UNIDENTIFIED_NODE)
                    awaits_id = False
                    continue
                if "end" in reply:
                    self._check_end(offset)
                    if not self._follow:
                        return
                    yield from self._deliver(b"")
                    continue
                data = _extract_data(reply, offset)
                new = self._cursor.accept(offset, data)
                offset += len(data)
                if new:
                    yield from self._deliver(new)
            if lines:
                patience = max(patience, min(NODE_TIMEOUT_S, self._time_limit()))
                self._locate_pause = _MIN_LOCATE_PAUSE_S

    def _decode_reply(self, line: bytes) -> dict[str, Any]:
        """Return a successful reply.

        Raises: NodeFailed, LogReplaced.
        """
        try:
            reply = json.loads(line)
        except ValueError, RecursionError:
            reply = None
        if not isinstance(reply, dict):
            raise NodeFailed(FailureCause.UNREACHABLE, "not a votesync node")
        if reply.get("ok") is True:
            return reply
        code = str(reply.get("code"))
        if code == "bad_offset":
            raise self._cursor.mismatch_error(str(reply.get("error")))
        raise NodeFailed(_CAUSES.get(code, FailureCause.UNAVAILABLE), str(reply.get("error")).removesuffix("."))

    def _check_end(self, end: int) -> None:
        if not self._cursor.is_within(end):
            raise self._cursor.mismatch_error(f"it ends at offset {end}, before this reader's position")

    # --- from the local file ---

    def _read_file(self, path: Path, *, is_refused: bool) -> Steps[bool]:
        """Read the local file, or follow it for a while. Return False if it may lack what the reader needs.

        A file that is too short may only have lost its end, which the nodes know and repair. Running nodes that refuse to
        serve reads cannot be asked, so they get the time for a repair.
        """
        until = self._clock() + (_FOLLOW_LOCAL_AFTER_REFUSAL_S if is_refused else _FOLLOW_LOCAL_S)
        while True:
            offset = self._cursor.start
            data = yield ReadFile(path, offset)
            new = self._cursor.accept(offset, data)
            if not self._cursor.is_within(offset + len(data)):
                if is_refused and self._seconds_without_progress() >= _REPAIR_S:
                    raise self._cursor.mismatch_error(f"{path} ends before this reader's position")
                return False
            yield from self._deliver(new)
            if new:
                continue
            if not self._follow:
                return True
            yield Sleep(POLL_S)
            if self._clock() >= until:
                return True

    # --- when all nodes have failed ---

    def _seconds_without_progress(self) -> float:
        return self._clock() - self._progress_at

    def _time_limit(self) -> float:
        return float("inf") if self._follow else self._timeout

    def _should_locate(self, failures: list[NodeFailed]) -> bool:
        """Return True if it is time to check whether the cluster has moved, because none of its nodes answered."""
        if any(failure.cause in (*_PASSING, FailureCause.TOO_OLD) for failure in failures):
            return False
        if self._clock() < self._locate_at or self._seconds_without_progress() >= self._time_limit():
            return False
        self._locate_at = self._clock() + self._locate_pause
        self._locate_pause = min(2 * self._locate_pause, _MAX_LOCATE_PAUSE_S)
        return True

    def _refusal_error(self, refusal: NodeFailed) -> Exception:
        if refusal.cause is FailureCause.TOO_OLD:
            return ReadUnavailable(
                "The file is not on this machine, and the nodes do not send it. They are either your own, or too old."
            )
        if refusal.cause is FailureCause.OTHER_CLUSTER and self._cursor.position:
            return self._cursor.mismatch_error(str(refusal))
        return ReadDenied(f"Cannot read from {refusal}.")

    def _explain(self, failures: list[NodeFailed], access: Access) -> str:
        """Return why no node serves the read. A node without a majority may be silent for longer than the timeout."""
        latest = [self._latest[address] for _, address in access.nodes if address in self._latest]
        for cause in _PASSING:
            if answer := next((failure for failure in latest if failure.cause is cause), None):
                return str(answer)
        absent = sum(failure.cause is FailureCause.UNREACHABLE for failure in latest)
        if absent < len(access.nodes) <= 2 * absent:
            return f"{failures[0]}; {absent} of {len(access.nodes)} nodes cannot be reached, and a read needs a majority"
        return str(failures[0])

    def _pause(self, failures: list[NodeFailed], reason: str) -> Steps[None]:
        """Wait before the nodes are tried again. A reader that follows never gives up, but warns.

        Raises: TimeoutError.
        """
        if self._seconds_without_progress() >= self._time_limit():
            are_stopped = all(failure.cause is FailureCause.UNREACHABLE for failure in self._latest.values())
            advice = " If the nodes are stopped, run `votesync up`." if are_stopped else ""
            raise Timeout(f"No node served the read within {self._timeout:g} s ({reason}).{advice}")
        if self._follow and not self._has_warned and self._seconds_without_progress() >= min(NODE_TIMEOUT_S, self._timeout):
            self._has_warned = True
            log_record(logging.WARNING, f"no node serves the read ({reason}); still trying")
        if any(failure.cause is FailureCause.SILENT for failure in failures):  # links may be slow, as in `live`
            self._patience = min(2 * self._patience, _MAX_PATIENCE_S)
        pause = _PAUSES_S[min(self._failed_passes, len(_PAUSES_S) - 1)]
        self._failed_passes += 1
        yield Sleep(max(0.0, min(pause, self._time_limit() - self._seconds_without_progress())))


def _encode_request(access: Access, offset: int, *, follow: bool) -> bytes:
    request = {"op": "read", "offset": offset, "follow": follow, "cluster": access.cluster}
    if access.credentials.cluster_id is not None:
        request["cluster_id"] = access.credentials.cluster_id
    if access.credentials.read_token is not None:
        request["read_token"] = access.credentials.read_token
    return json.dumps(request).encode() + b"\n"


def _raise_if_failed(result: Any) -> Any:
    """Return the result of an action on a connection.

    Raises: NodeFailed.
    """
    if isinstance(result, ssl.SSLCertVerificationError):
        reason = "its certificate is from another authority; get a new file from `votesync access`"
        raise NodeFailed(FailureCause.DENIED, reason)
    if isinstance(result, TimeoutError):
        raise NodeFailed(FailureCause.SILENT, "no answer")
    if isinstance(result, Exception):
        raise NodeFailed(FailureCause.UNREACHABLE, getattr(result, "strerror", None) or str(result))
    return result


def _extract_data(reply: dict[str, Any], offset: int) -> bytes:
    """Return the bytes of a reply, which has to continue at `offset`.

    Raises: NodeFailed.
    """
    text = reply.get("data")
    if not isinstance(text, str) or reply.get("offset") != offset:
        raise NodeFailed(FailureCause.UNREACHABLE, "not a votesync node")
    return text.encode(errors="replace")


def _find_refusal(failures: list[NodeFailed], node_count: int) -> NodeFailed | None:
    """Return why the cluster permanently refuses this read, if most of its nodes do."""
    refusals = [failure for failure in failures if failure.cause in _REFUSALS]
    if 2 * len(refusals) <= node_count:
        return None
    return min(refusals, key=lambda failure: _REFUSALS.index(failure.cause))


def _comparable(access: Access) -> tuple[object, ...]:
    """Return the parts of an `Access` that can be compared. Its TLS context is a new object each time."""
    return access.cluster, access.nodes, access.credentials._replace(tls=None)
