"""Reads container logs: the existing lines in order of time, then new lines until all containers have exited.

Following a log through the Docker Engine has four pitfalls. A stream can end while its container still runs, or stay open after
the container has exited. It does not resume when the container is started again. A line over 16 KiB arrives in chunks, each
with a timestamp. And when the log is rotated, the first lines of the new file can arrive twice. So this module regularly checks
which containers run, reopens or closes streams, joins chunks, and drops duplicates. Podman's timestamps have whole seconds, so
the time alone does not identify a line.
"""

import contextlib
import heapq
import math
import queue
import struct
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from datetime import datetime
from io import BufferedReader
from itertools import chain, islice
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple

from docker.api.client import APIClient
from docker.errors import create_api_error_from_http_exception
from docker.types import CancellableStream
from requests import HTTPError, Response
from requests.exceptions import ChunkedEncodingError

from votesync_cli.cluster.engines.base import LineFilter, LogLine
from votesync_cli.cluster.engines.docker.containers import Summary
from votesync_cli.cluster.engines.docker.labels import labelled_service
from votesync_cli.cluster.engines.docker.sdk_errors import GONE_STATUSES, translate_sdk_errors
from votesync_cli.cluster.engines.log_files import lines_from_chunks, read_logs
from votesync_cli.cluster.project.project_files import file_error
from votesync_cli.errors import VotesyncError
from votesync_cli.output.progress import print_warning
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log

QUEUE_LINES = 10_000  # lines read but not consumed yet; with more, the readers wait
_CHECK_INTERVAL = 0.5  # seconds between two checks which containers run
RESTART_GRACE = 3.0  # seconds to wait for a container that ended to be started again, as `restart` does
_REOPEN_DELAY = 0.2  # seconds before a stream that ended too early is reopened
_CHUNK_BYTES = 256 * 1024
_SMALL_BLOCK_BYTES = 4096
_READ_PAUSE = 0.001  # seconds, in which the engine does not fill the buffer of a socket
_FRAME_HEADER = struct.Struct(">II")  # a byte for stdout or stderr and three zeros; the size
_BY_TIME = attrgetter("ts")
_FIRST_TAIL = 1000  # lines from the end at which the search for a time begins
_MAX_TAIL = 5_000_000  # more lines than a log keeps by default
_TAIL_TIMEOUT = 1.0  # seconds for the last line; a busy engine that takes longer only loses the shortcut
_RECENT_LINES = 20_000  # how many lines of a stream are remembered to detect duplicates


class LogSource(NamedTuple):
    """A container to read from. `has_terminal` is None if it has not been inspected."""

    service: str
    container: str
    has_terminal: bool | None = None

    @classmethod
    def of(cls, summary: Summary) -> LogSource:
        """Return the source for a container that `ContainerFinder` has found."""
        inspected = summary.get("Inspected")
        return cls(labelled_service(summary), summary["Id"], bool(inspected["Config"].get("Tty")) if inspected else None)


class LogPosition:
    """How far a log was read: the time of the last line, and the hashes of all lines with that time."""

    def __init__(self, since: float | None = None) -> None:
        self._since = since or 0.0
        self._last_time = 0.0
        self._seen: Counter[int] = Counter()  # hashes of lines

    @property
    def since(self) -> float | None:
        """The time to resume reading from, in Unix seconds. It is slightly early, because timestamps are rounded."""
        return max(self._since, self._last_time - 2e-6) or None

    def unread(self, lines: Iterable[LogLine]) -> Iterator[LogLine]:
        """Yield the lines that were not read before. Only the start is filtered, so none is lost if the clock is set back."""
        last_time = self._last_time
        seen = self._seen.copy()
        is_new = False
        for line in lines:
            if not is_new:
                if line.ts < last_time:
                    continue
                if line.ts == last_time and seen[hash(line.line)]:
                    seen[hash(line.line)] -= 1
                    continue
                is_new = True
            if line.ts != self._last_time:
                self._last_time = line.ts
                self._seen.clear()
            self._seen[hash(line.line)] += 1
            yield line


def skip_duplicates(lines: Iterable[LogLine]) -> Iterator[LogLine]:
    """Skip the lines that Docker 20.10 sends again after a rotation. They have their old time and their old text."""
    recent: deque[int] = deque(maxlen=_RECENT_LINES)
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


def lines_from_frames(service: str, frames: Iterable[bytes]) -> Iterator[LogLine]:
    """Join the engine's frames to lines.

    A frame is `<timestamp> <text>`, and ends with a newline if it is a line's last chunk. All chunks of a line have the same
    timestamp.
    """
    line = b""
    ts = 0.0
    for frame in frames:
        stamp, _, text = frame.partition(b" ")
        try:
            ts = datetime.fromisoformat(stamp.decode()).timestamp()
        except ValueError:
            log_suppressed_error()
            text = frame
        line += text
        if line.endswith(b"\n"):
            yield LogLine(service, line[:-1].decode(errors="replace"), ts)
            line = b""
    if line:
        yield LogLine(service, line.decode(errors="replace"), ts)


def frames_from_terminal(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield a frame for each line of a container with a terminal (`tty: true`), whose log is one stream of bytes.

    The terminal ends lines with CRLF, and the engine repeats the timestamp inside a line that is longer than 16 KiB.
    """
    for line in lines_from_chunks(chunks):
        stamp, space, text = line.removesuffix(b"\n").removesuffix(b"\r").partition(b" ")
        yield stamp + space + text.replace(stamp + space, b"") + b"\n"


def read_log(
    api: APIClient, source: LogSource, streams: dict[LogSource, Any] | None = None, **options: Any
) -> Generator[LogLine]:
    """Yield the lines of a container, or none if it is gone. `options` are the SDK's `since` or `tail`.

    With `streams`, the log is followed, and its stream is stored there so that another thread can close it.

    Raises: EnvironmentFault.
    """
    with translate_sdk_errors(f"read the log of {source.service}", ignore=GONE_STATUSES):
        stream = _open_frames(api, source, follow=streams is not None, **options)
        if streams is not None:
            streams[source] = stream
        try:
            lines = lines_from_frames(source.service, stream)
            yield from lines if streams is None else skip_duplicates(lines)
        finally:
            _close(stream)


def read_log_since(api: APIClient, source: LogSource, since: float | None) -> Iterator[LogLine]:
    """Yield the lines of a container from a time on. Raises: EnvironmentFault.

    With `since` alone, the engine decodes the whole log to skip most of it. With `tail`, it first counts lines from the end,
    which is ten times as fast. But it does so only in an intact log, and it ends a damaged one early without an error.
    """
    newest = _find_newest_time(api, source) if since else None
    if not since or newest is None:
        yield from read_log(api, source, since=since)
        return
    reached = since
    for line in _read_end_since(api, source, since):
        reached = max(reached, line.ts)
        yield line
    if reached < newest:
        print_warning(f"Docker's log of {source.service} is damaged, so its newest lines are missing.")


def read_last_lines(api: APIClient, source: LogSource, count: int) -> list[LogLine]:
    """Return the last lines of a container. Raises: EnvironmentFault."""
    tail = "all" if _find_newest_time(api, source) is None else count
    return list(deque(read_log(api, source, tail=tail), count))


def _find_newest_time(api: APIClient, source: LogSource) -> float | None:
    """Return the time of the last line, or None if `tail` does not work. It never ends once the log's file was emptied."""
    with suppress_and_log(VotesyncError):
        return max((line.ts for line in read_log(api, source, tail=1, timeout=_TAIL_TIMEOUT)), default=None)
    return None


def _read_end_since(api: APIClient, source: LogSource, since: float) -> Iterator[LogLine]:
    """Whether the lines reach back far enough is checked after the stream has begun, as the log may grow."""

    def find_time(count: int | str) -> float:
        with contextlib.closing(read_log(api, source, tail=count)) as lines:
            return next((line.ts for line in lines), math.inf)

    count = _FIRST_TAIL if find_time("all") < since else _MAX_TAIL
    later_count, later_time = 0, math.inf
    while count < _MAX_TAIL:
        first_time = find_time(count)
        if first_time < since:
            with contextlib.closing(read_log(api, source, since=since, tail=count)) as lines:
                first = list(islice(lines, 1))
                if find_time(count) < since:
                    yield from chain(first, lines)
                    return
        # The next count is a little more than the rate of the last lines suggests, and up to eight times this one.
        rate = (count - later_count) / (later_time - first_time) if first_time < later_time < math.inf else 0
        missing = rate * (first_time - since) if rate else math.inf
        later_count, later_time = count, first_time
        count = int(min(8 * count, 1.2 * (count + max(0, missing))))
    yield from read_log(api, source, since=since)


def _open_frames(api: APIClient, source: LogSource, *, follow: bool, **options: Any) -> Any:
    """Return a stream of the frames of a log. The SDK's `logs` inspects the container again, and splits a terminal's lines."""
    has_terminal = source.has_terminal
    if has_terminal is None:
        has_terminal = bool(api.inspect_container(source.container)["Config"].get("Tty"))
    response = request_log(api, source.container, may_idle=follow and has_terminal, timestamps=1, follow=int(follow), **options)
    if has_terminal:
        return CancellableStream(frames_from_terminal(_read_until_closed(response.iter_content(_CHUNK_BYTES))), response)
    if not follow:
        return _read_frames(response)
    client: Any = api  # the SDK's reader of frames is not public. It switches the timeout off itself.
    return CancellableStream(client._multiplexed_response_stream_helper(response), response)


def _read_frames(response: Response) -> Iterator[bytes]:
    with response:
        yield from chain.from_iterable(split_frames(_read_until_closed(_read_body(response))))


def _read_until_closed(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the chunks of a response. Like the SDK's streams, it ends without an error if the connection is closed."""
    with suppress_and_log(ChunkedEncodingError):
        yield from chunks


def request_log(api: APIClient, container: str, *, may_idle: bool = False, timeout: float = 0, **options: Any) -> Response:
    """Return the response with a container's log, unread. One that `may_idle` has no timeout. Raises: what the SDK raises."""
    url = f"{api.base_url}/v{api.api_version}/containers/{container}/logs"
    patience = timeout or api.timeout
    response = api.get(url, params={"stdout": 1, "stderr": 1, **options}, stream=True, timeout=None if may_idle else patience)
    _check_status(response)
    return response


def raw_log(service: str, request: Callable[[], Response]) -> Iterator[bytes]:
    """Yield a container's whole log without timestamps. The SDK's own reader returns single lines and is ten times slower.

    Raises: EnvironmentFault.
    """
    with translate_sdk_errors(f"read the log of {service}"), request() as response:
        yield from map(b"".join, split_frames(_read_body(response)))


def _read_body(response: Response) -> Iterator[bytes]:
    if not response.raw.chunked or "Content-Encoding" in response.headers:
        return response.iter_content(_CHUNK_BYTES)
    # Each line is a chunk of its own, and urllib3 takes longer for a chunk than the checker takes for the line.
    body: Any = response.raw
    return join_http_chunks(_read_blocks(body._fp.fp))


def _read_blocks(stream: BufferedReader) -> Iterator[bytes]:
    """Yield what arrives. The engine sends each line at once, so a reader that never pauses is woken for nearly every line."""
    while block := stream.read1(_CHUNK_BYTES):
        yield block
        if len(block) < _SMALL_BLOCK_BYTES:
            time.sleep(_READ_PAUSE)


def join_http_chunks(blocks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the content of a chunked HTTP body, joined for each block. Raises: ChunkedEncodingError if it is cut off."""
    data = b""
    for block in blocks:
        data += block
        offset = 0
        chunks: list[bytes] = []
        while start := data.find(b"\n", offset) + 1:
            try:
                size = int(data[offset:start].partition(b";")[0], 16)
            except ValueError as error:
                raise ChunkedEncodingError("A chunk of the answer has no size.") from error
            if size <= 0:
                yield b"".join(chunks)
                return
            if start + size + 2 > len(data):  # CRLF follows the chunk
                break
            chunks.append(data[start : start + size])
            offset = start + size + 2
        data = data[offset:]
        yield b"".join(chunks)
    raise ChunkedEncodingError("The answer ended too early.")


def _check_status(response: Response) -> None:
    """If the response is an error, raise the SDK's exception, which contains the engine's explanation."""
    try:
        response.raise_for_status()
    except HTTPError as error:
        create_api_error_from_http_exception(error)


def split_frames(chunks: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Yield the frames that each chunk of a stream completes, without their headers.

    A container with a terminal (`tty: true`) has no frames; its output is passed on as it is.
    """
    rest = b""
    is_framed = True
    for chunk in chunks:
        data = rest + chunk
        offset = 0
        bodies = []
        while is_framed and len(data) - offset >= 8:
            stream, size = _FRAME_HEADER.unpack_from(data, offset)
            if stream & 0xFFFFFF:
                is_framed = False
                break
            end = offset + 8 + size
            if end > len(data):
                break
            bodies.append(data[offset + 8 : end])
            offset = end
        if not is_framed:
            bodies.append(data[offset:])
            offset = len(data)
        rest = data[offset:]
        yield bodies


class ContainerLogs:
    """Reads the logs of a project's containers, and follows each in a separate thread.

    `list_containers` returns the existing containers, and whether each of them runs. The services in `files` keep their log
    in that file, which is read instead.
    """

    def __init__(
        self,
        api: APIClient,
        list_containers: Callable[[], Mapping[LogSource, bool]],
        files: Mapping[str, Path] | None = None,
        line_filter: LineFilter | None = None,
    ) -> None:
        self._api = api
        self._files = files or {}
        self._line_filter = line_filter
        self._list_containers = list_containers
        self._queue: queue.Queue[LogLine | VotesyncError | None] = queue.Queue(QUEUE_LINES)  # None follows the old lines
        self._stop = threading.Event()
        self._sources: Mapping[LogSource, bool] = {}
        self._give_up = 0.0  # on the monotonic clock
        self._bookmarks: dict[LogSource, LogPosition] = {}
        self._readers: dict[LogSource, threading.Thread] = {}
        self._streams: dict[LogSource, Any] = {}  # the streams that are being followed

    def history(self, since: float | None) -> Iterator[LogLine]:
        """Return the lines written so far, merged by time, in constant memory."""
        return heapq.merge(self._read_printed(since), read_logs(self._files, since, None, self._line_filter), key=_BY_TIME)

    def _read_printed(self, since: float | None) -> Iterator[LogLine]:
        sources = [source for source in sorted(self._list_containers()) if source.service not in self._files]
        self._bookmarks = {source: LogPosition(since) for source in sources}
        return heapq.merge(*map(self._unread, self._bookmarks), key=_BY_TIME)

    def follow(self, since: float | None, on_caught_up: Callable[[], None]) -> Iterator[LogLine]:
        """Yield the lines after `since`, then new ones, until all containers have exited and none is restarted.

        `on_caught_up` is called after the lines that the logs had at first.

        Raises: EnvironmentFault.
        """
        file_reader = threading.Thread(target=self._follow_files, args=[since], name="docker-log-files", daemon=True)
        try:
            yield from self._read_printed(since)
            if self._files:
                self._sources = self._list_containers()
                file_reader.start()
            else:
                on_caught_up()
            while self._update_readers() or file_reader.is_alive() or not self._queue.empty() or self._may_write():
                if any(self._sources.values()):
                    self._give_up = time.monotonic() + RESTART_GRACE
                yield from self._receive_lines(on_caught_up)
        finally:
            self._stop.set()
            for stream in list(self._streams.values()):
                _close(stream)

    def _may_write(self) -> bool:
        """Return whether a container runs, or has ended so recently that it may be started again."""
        return not self._stop.is_set() and (any(self._sources.values()) or time.monotonic() < self._give_up)

    def _update_readers(self) -> bool:
        """Start a reader for each container that needs one, and close the streams of exited ones.

        Return whether a reader is still active.
        """
        self._sources = self._list_containers()
        for source, is_running in self._sources.items():
            if source.service in self._files:
                continue
            reader = self._readers.get(source)
            if reader is None or (is_running and not reader.is_alive()):
                self._bookmarks.setdefault(source, LogPosition())
                self._readers[source] = threading.Thread(
                    target=self._read, args=[source], name=f"docker-logs-{source.service}", daemon=True
                )
                self._readers[source].start()
        for source in self._readers:
            if not self._sources.get(source):
                _close(self._streams.pop(source, None))
        return any(reader.is_alive() for reader in self._readers.values())

    def _receive_lines(self, on_caught_up: Callable[[], None]) -> Iterator[LogLine]:
        """Yield the lines that arrive until the next check."""
        deadline = time.monotonic() + _CHECK_INTERVAL
        while (remaining := deadline - time.monotonic()) > 0:
            with contextlib.suppress(queue.Empty):
                item = self._queue.get(timeout=remaining)
                if isinstance(item, VotesyncError):
                    raise item
                if item is None:
                    on_caught_up()
                else:
                    yield item

    def _read(self, source: LogSource) -> None:
        """Follow a container's log from the last known line until it exits, then read the rest without following."""
        try:
            while not self._stop.is_set():
                is_running = self._sources.get(source, False)
                for line in self._unread(source, follow=is_running):
                    self._put(line)
                    if self._stop.is_set():
                        return
                if not is_running:
                    return
                self._stop.wait(_REOPEN_DELAY)
        except VotesyncError as error:
            self._put(error)

    def _follow_files(self, since: float | None) -> None:
        try:
            for line in read_logs(self._files, since, self._may_write, self._line_filter, lambda: self._put(None)):
                self._put(line)
                if self._stop.is_set():
                    return
        except OSError as error:
            self._put(file_error(Path(error.filename or "the vote log"), error))

    def _unread(self, source: LogSource, *, follow: bool = False) -> Iterator[LogLine]:
        bookmark = self._bookmarks[source]
        if follow:
            return bookmark.unread(read_log(self._api, source, self._streams, since=bookmark.since))
        return bookmark.unread(read_log_since(self._api, source, bookmark.since))

    def _put(self, item: LogLine | VotesyncError | None) -> None:
        """Queue a line. Block while the queue is full, unless reading has stopped."""
        while not self._stop.is_set():
            with contextlib.suppress(queue.Full):
                self._queue.put(item, timeout=0.25)
                return


def _close(stream: Any) -> None:
    """Close a stream of the SDK from any thread; one that has ended has no socket left."""
    if stream is not None:
        with suppress_and_log(OSError, AttributeError, ValueError):
            stream.close()
