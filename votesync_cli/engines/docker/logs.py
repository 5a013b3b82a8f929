"""Container logs: what was written so far, in order of time, then new lines until all containers have ended.

Following a log through the Docker Engine has three traps. A stream can end while its container still runs, or stay open
after the container has ended. It does not resume when the container is started again. And a line over 16 KiB comes in
pieces, each with a timestamp. So this checks regularly which containers run, reopens or closes streams, joins pieces, and
returns no line twice. Podman's times have whole seconds, so it takes more than the time to know a line again.
"""

from __future__ import annotations

import contextlib
import heapq
import queue
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from votesync_cli.engines.base import LogLine
from votesync_cli.engines.docker import labels
from votesync_cli.engines.docker.sdk_errors import translated
from votesync_cli.errors import VotesyncError

if TYPE_CHECKING:
    from docker.api.client import APIClient

QUEUE_LINES = 10_000  # lines read but not consumed yet; with more, the readers wait
LOOK = 0.5  # seconds between two checks which containers run
GRACE = 3.0  # seconds to wait for a container that ended to be started again, as `restart` does
REOPEN = 0.2  # seconds before a stream that ended too early is reopened
_PIECE = 256 * 1024


class Stamped(NamedTuple):
    """One whole line, and when it was written in Unix nanoseconds."""

    at: int
    line: str


class Source(NamedTuple):
    """A container to read from."""

    service: str
    container: str


def nanoseconds(text: str) -> int:
    """An RFC 3339 time of the engine, in Unix nanoseconds.

    Raises: ValueError.
    """
    match = re.fullmatch(r"([\d-]+T[\d:]+)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)", text)
    if match is None:
        raise ValueError(text)
    whole = datetime.fromisoformat(match[1] + match[3].replace("Z", "+00:00"))
    return int(whole.timestamp()) * 1_000_000_000 + int((match[2] or "0").ljust(9, "0"))


class Bookmark:
    """How far a log was read: when its last line was written, and all that was written at that time."""

    def __init__(self, since: float | None = None) -> None:
        self._since = since or 0.0
        self._at = 0
        self._seen: Counter[int] = Counter()  # hashes of lines

    @property
    def since(self) -> float:
        """From when on to read, in Unix seconds: a bit too early, since a float has microseconds."""
        return max(self._since, (self._at // 1000 - 1) / 1e6)

    def pass_by(self, line: Stamped) -> None:
        """Note a line that was read."""
        if line.at != self._at:
            self._at = line.at
            self._seen.clear()
        self._seen[hash(line.line)] += 1

    def unread(self, lines: Iterable[Stamped]) -> Iterator[Stamped]:
        """Those that were not read before. Only the beginning is filtered, so that none is lost if the clock is set back."""
        last, seen, is_new = self._at, self._seen.copy(), False
        for line in lines:
            if not is_new and (line.at < last or (line.at == last and seen[hash(line.line)])):
                seen[hash(line.line)] -= line.at == last
                continue
            is_new = True
            self.pass_by(line)
            yield line


def whole_lines(frames: Iterable[bytes]) -> Iterator[Stamped]:
    """Join the engine's frames to lines.

    A frame is `<timestamp> <text>`, and ends with a newline if it is a line's last piece. All pieces of a line have the same
    timestamp.
    """
    pieces: list[bytes] = []
    at = 0
    for frame in frames:
        stamp, _, text = frame.partition(b" ")
        try:
            at = nanoseconds(stamp.decode("ascii", "replace"))
        except ValueError:
            text = frame
        pieces.append(text.removesuffix(b"\n"))
        if not frame.endswith(b"\n"):
            continue
        line, pieces = b"".join(pieces).decode("utf-8", "replace"), []
        yield Stamped(at, line)
    if pieces:
        yield Stamped(at, b"".join(pieces).decode("utf-8", "replace"))


def history(api: APIClient, sources: Sequence[Source], since: float | None) -> Iterator[tuple[Source, Stamped]]:
    """All that these containers wrote until now, merged by time, in constant memory.

    Raises: EnvironmentFault.
    """

    def one(source: Source) -> Iterator[tuple[int, int, Source, Stamped]]:
        try:
            with translated(f"read the log of {source.service}"), _opened(api, source, follow=False, since=since) as stream:
                for number, stamped in enumerate(whole_lines(stream)):
                    yield stamped.at, number, source, stamped
        except _Gone:
            return

    for _, _, source, stamped in heapq.merge(*(one(source) for source in sources)):
        yield source, stamped


def last_lines(api: APIClient, source: Source, count: int) -> list[str]:
    """The last lines of a container. The engine reads its log from the end for that.

    Raises: EnvironmentFault.
    """
    try:
        what = f"read the log of {source.service}"
        with translated(what), _opened(api, source, follow=False, since=None, tail=count) as stream:
            return [stamped.line for stamped in whole_lines(stream)]
    except _Gone:
        return []


def raw_log(api: APIClient, source: Source) -> Iterator[bytes]:
    """All that a container wrote, without timestamps. The SDK's own reader returns single lines and is ten times slower.

    Raises: EnvironmentFault.
    """
    url = f"{api.base_url}/v{api.api_version}/containers/{source.container}/logs"
    asked = {"stdout": 1, "stderr": 1}
    what = f"read the log of {source.service}"
    with translated(what), api.get(url, params=asked, stream=True, timeout=api.timeout) as answer:
        answer.raise_for_status()
        yield from unframed(answer.iter_content(_PIECE))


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


class LogFollower:
    """Follows the logs of a project's containers, each in a separate thread. Call `lines`, nothing else.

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

    def lines(self, since: float | None) -> Iterator[LogLine]:
        """What was written since, then what comes, until all containers have ended and none is started again.

        Raises: EnvironmentFault.
        """
        sources = self._find()
        self._read_to = {source: Bookmark(since) for source in sources}
        give_up = 0.0
        try:
            for source, stamped in history(self._api, list(sources), since):
                self._read_to[source].pass_by(stamped)
                yield LogLine(source.service, stamped.line, stamped.at / 1e9)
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
        until = time.monotonic() + LOOK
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
                self._drain(source, follow=is_running)
                if not is_running:
                    return
                self._stop.wait(REOPEN)
        except _Gone:
            return
        except VotesyncError as error:
            self._put(error)

    def _drain(self, source: Source, *, follow: bool) -> None:
        read_to = self._read_to[source]
        what = f"read the log of {source.service}"
        with translated(what), _opened(self._api, source, follow=follow, since=read_to.since) as stream:
            if follow:
                self._streams[source] = stream
            for at, line in read_to.unread(whole_lines(stream)):
                self._put(LogLine(source.service, line, at / 1e9))
                if self._stop.is_set():
                    return

    def _put(self, item: LogLine | VotesyncError) -> None:
        """Queue a line; waits while nobody consumes any."""
        while not self._stop.is_set():
            with contextlib.suppress(queue.Full):
                self._queue.put(item, timeout=0.25)
                return


class _Gone(Exception):
    """The container does not exist any more."""


@contextlib.contextmanager
def _opened(
    api: APIClient, source: Source, *, follow: bool, since: float | None, tail: int | Literal["all"] = "all"
) -> Iterator[Any]:
    from docker.errors import APIError, NotFound

    try:
        stream = api.logs(source.container, stream=True, follow=follow, timestamps=True, since=since or None, tail=tail)
    except NotFound:
        raise _Gone from None
    except APIError as error:
        if error.status_code == 409:  # it is being removed
            raise _Gone from None
        raise
    try:
        yield stream
    finally:
        _close(stream)


def _close(stream: Any) -> None:
    """Close a stream of the SDK from any thread; one that has ended has no socket left."""
    if stream is not None:
        with contextlib.suppress(OSError, AttributeError, ValueError):
            stream.close()


def labelled_service(summary: Mapping[str, Any]) -> str:
    """The service of a container, from the engine's list."""
    return str((summary.get("Labels") or {}).get(labels.SERVICE, ""))
