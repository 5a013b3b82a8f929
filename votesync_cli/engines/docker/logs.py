"""Container logs: what was written so far, in order of time, then new lines until all containers have ended.

Following a log through the Docker Engine has four traps. A stream can end while its container still runs, or stay open
after the container has ended. It does not resume when the container is started again. A line over 16 KiB comes in
pieces, each with a timestamp. And when the log is rotated, the first lines of the new file can come twice. So this checks
regularly which containers run, reopens or closes streams, joins pieces, and returns no line twice. Podman's times have whole
seconds, so it takes more than the time to know a line again.
"""

from __future__ import annotations

import contextlib
import heapq
import queue
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from typing import Any, NamedTuple

from docker.api.client import APIClient
from docker.errors import create_api_error_from_http_exception
from requests import HTTPError, Response

from votesync_cli.engines.base import LogLine
from votesync_cli.engines.docker.sdk_errors import GONE, translated
from votesync_cli.errors import VotesyncError

QUEUE_LINES = 10_000  # lines read but not consumed yet; with more, the readers wait
_LOOK = 0.5  # seconds between two checks which containers run
GRACE = 3.0  # seconds to wait for a container that ended to be started again, as `restart` does
_REOPEN = 0.2  # seconds before a stream that ended too early is reopened
_PIECE = 256 * 1024
_REMEMBERED = 20_000  # lines of a stream that are recognized if they come again


class Source(NamedTuple):
    """A container to read from."""

    service: str
    container: str


class Bookmark:
    """How far a log was read: when its last line was written, and all that was written at that time."""

    def __init__(self, since: float | None = None) -> None:
        self._since = since or 0.0
        self._at = 0.0
        self._seen: Counter[int] = Counter()  # hashes of lines

    @property
    def since(self) -> float | None:
        """From when on to read, in Unix seconds: a bit too early, since times are rounded."""
        return max(self._since, self._at - 2e-6) or None

    def unread(self, lines: Iterable[LogLine]) -> Iterator[LogLine]:
        """Those that were not read before. Only the beginning is filtered, so that none is lost if the clock is set back."""
        last, seen, is_new = self._at, self._seen.copy(), False
        for line in lines:
            if not is_new and (line.ts < last or (line.ts == last and seen[hash(line.line)])):
                seen[hash(line.line)] -= line.ts == last
                continue
            is_new = True
            if line.ts != self._at:
                self._at, self._seen = line.ts, Counter()
            self._seen[hash(line.line)] += 1
            yield line


def without_repeats(lines: Iterable[LogLine]) -> Iterator[LogLine]:
    """Skip the lines that Docker 20.10 sends again after a rotation. They have their old time and their old text."""
    recent: deque[int] = deque(maxlen=_REMEMBERED)
    previous_time = 0.0
    for line in lines:
        identity = hash((line.ts, line.line))
        # With Podman's whole seconds, equal lines may be different ones.
        may_repeat = line.ts <= previous_time and not line.ts.is_integer()
        if may_repeat and identity in recent:
            continue
        recent.appendleft(identity)
        previous_time = line.ts
        yield line


def whole_lines(service: str, frames: Iterable[bytes]) -> Iterator[LogLine]:
    """Join the engine's frames to lines.

    A frame is `<timestamp> <text>`, and ends with a newline if it is a line's last piece. All pieces of a line have the same
    timestamp.
    """
    line, ts = b"", 0.0
    for frame in frames:
        stamp, _, text = frame.partition(b" ")
        try:
            ts = datetime.fromisoformat(stamp.decode()).timestamp()
        except ValueError:
            text = frame
        line += text
        if line.endswith(b"\n"):
            yield LogLine(service, line[:-1].decode(errors="replace"), ts)
            line = b""
    if line:
        yield LogLine(service, line.decode(errors="replace"), ts)


def read_log(api: APIClient, source: Source, streams: dict[Source, Any] | None = None, **part: Any) -> Iterator[LogLine]:
    """The lines of a container, `since` a moment or the `tail` of them; none if it is gone.

    With `streams`, new lines follow, and the stream is put there for another thread to close. Raises: EnvironmentFault.
    """
    with translated(f"read the log of {source.service}", ignore=GONE):
        stream = api.logs(source.container, stream=True, follow=streams is not None, timestamps=True, **part)
        if streams is not None:
            streams[source] = stream
        try:
            lines = whole_lines(source.service, stream)
            yield from lines if streams is None else without_repeats(lines)
        finally:
            _close(stream)


def raw_log(api: APIClient, source: Source) -> Iterator[bytes]:
    """All that a container wrote, without timestamps. The SDK's own reader returns single lines and is ten times slower.

    Raises: EnvironmentFault.
    """
    url = f"{api.base_url}/v{api.api_version}/containers/{source.container}/logs"
    asked = {"stdout": 1, "stderr": 1}
    what = f"read the log of {source.service}"
    with translated(what), api.get(url, params=asked, stream=True, timeout=api.timeout) as answer:
        _check_status(answer)
        yield from unframed(answer.iter_content(_PIECE))


def _check_status(answer: Response) -> None:
    """Raise the SDK's error for an answer that is one, which has the engine's explanation."""
    try:
        answer.raise_for_status()
    except HTTPError as error:
        create_api_error_from_http_exception(error)


def unframed(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Remove the frame headers from a stream: a byte for stdout or stderr, three zeros, four bytes for the size.

    A container with a terminal (`tty: true`) has no frames; its output is passed on as it is.
    """
    rest, is_framed = b"", True
    for piece in pieces:
        data, at, bodies = rest + piece, 0, []
        while len(data) - at >= 8 and (is_framed := is_framed and data[at + 1 : at + 4] == b"\0\0\0"):
            end = at + 8 + int.from_bytes(data[at + 4 : at + 8], "big")
            if end > len(data):
                break
            bodies.append(data[at + 8 : end])
            at = end
        if not is_framed:
            bodies, at = [*bodies, data[at:]], len(data)
        rest = data[at:]
        yield b"".join(bodies)


class ContainerLogs:
    """Reads the logs of a project's containers, and follows each in a separate thread.

    `find` lists the containers that exist, and whether each of them runs.
    """

    def __init__(self, api: APIClient, find: Callable[[], Mapping[Source, bool]]) -> None:
        self._api = api
        self._find = find
        self._queue: queue.Queue[LogLine | VotesyncError] = queue.Queue(QUEUE_LINES)
        self._stop = threading.Event()
        self._sources: Mapping[Source, bool] = {}
        self._read_to: dict[Source, Bookmark] = {}
        self._readers: dict[Source, threading.Thread] = {}
        self._streams: dict[Source, Any] = {}  # those that follow

    def history(self, since: float | None) -> Iterator[LogLine]:
        """What was written until now, merged by time, in constant memory."""
        self._read_to = {source: Bookmark(since) for source in sorted(self._find())}
        return heapq.merge(*map(self._unread, self._read_to), key=lambda line: line.ts)

    def follow(self, since: float | None) -> Iterator[LogLine]:
        """What was written since, then what comes, until all containers have ended and none is started again.

        Raises: EnvironmentFault.
        """
        give_up = 0.0
        try:
            yield from self.history(since)
            while self._look() or not self._queue.empty() or time.monotonic() < give_up:
                if any(self._sources.values()):
                    give_up = time.monotonic() + GRACE
                yield from self._arrived()
        finally:
            self._stop.set()
            for stream in list(self._streams.values()):
                _close(stream)

    def _look(self) -> bool:
        """Check which containers run, and start reading those that are not being read; returns whether any still is."""
        self._sources = self._find()
        for source, is_running in self._sources.items():
            reader = self._readers.get(source)
            if reader is None or (is_running and not reader.is_alive()):
                self._read_to.setdefault(source, Bookmark())
                self._readers[source] = threading.Thread(
                    target=self._read, args=[source], name=f"docker-logs-{source.service}", daemon=True
                )
                self._readers[source].start()
        for source in self._readers:
            if not self._sources.get(source):
                _close(self._streams.pop(source, None))
        return any(reader.is_alive() for reader in self._readers.values())

    def _arrived(self) -> Iterator[LogLine]:
        """The lines that arrive until the next check."""
        until = time.monotonic() + _LOOK
        while (left := until - time.monotonic()) > 0:
            with contextlib.suppress(queue.Empty):
                item = self._queue.get(timeout=left)
                if isinstance(item, VotesyncError):
                    raise item
                yield item

    def _read(self, source: Source) -> None:
        """Read on from the last known line until the container has ended, then read the rest without following."""
        try:
            while not self._stop.is_set():
                is_running = self._sources.get(source, False)
                for line in self._unread(source, follow=is_running):
                    self._put(line)
                    if self._stop.is_set():
                        return
                if not is_running:
                    return
                self._stop.wait(_REOPEN)
        except VotesyncError as error:
            self._put(error)

    def _unread(self, source: Source, *, follow: bool = False) -> Iterator[LogLine]:
        bookmark = self._read_to[source]
        return bookmark.unread(read_log(self._api, source, self._streams if follow else None, since=bookmark.since))

    def _put(self, item: LogLine | VotesyncError) -> None:
        """Queue a line; waits while nobody consumes any."""
        while not self._stop.is_set():
            with contextlib.suppress(queue.Full):
                self._queue.put(item, timeout=0.25)
                return


def _close(stream: Any) -> None:
    """Close a stream of the SDK from any thread; one that has ended has no socket left."""
    if stream is not None:
        with contextlib.suppress(OSError, AttributeError, ValueError):
            stream.close()
