"""A client's history: what it sent and the replies, as evidence for `verify` (JSON Lines).

    {"event":"begin","session","from","to","boot","mono","ts"}   a batch from..to (null: no limit); repeated after a restart
    {"event":"invoke","session","seq","time","text","node","mono"}   written before the message is sent
    {"event":"resend","session","from","to","node","mono"}   unacknowledged messages are sent again, maybe to another node
    {"event":"ok","session","seq","round","offset","mono"}   acknowledged; round and offset are null if the reply had none
    {"event":"fail","session","seq","code","mono"}   refused: it can never be in the file
    {"event":"unknown","session","seq","mono"}   the client ended without an answer, so it may be in the file (invariant 37)
    {"event":"done","session","acked","unknown","failed","complete","mono","ts"}

`mono` is CLOCK_MONOTONIC in whole microseconds, comparable between histories with the same `boot`. That of `invoke` is the
first attempt, which may be long before a node accepts the session. An `ok` may follow an `unknown` when a stopped client
resumes; the later event counts. `begin`, `ok`, `fail` and `done` also have `line`, their own line number in the file, from
which `verify` knows that no line before them is missing.
"""

import contextlib
import json
import math
import os
import time
import uuid
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from json.encoder import encode_basestring, encode_basestring_ascii
from pathlib import Path
from typing import Any

from node_runtime import platform
from node_runtime.client.history_limit import MAX_BYTES, trim_history
from node_runtime.client.real_time import monotonic, unix_time

_DISK_FULL_RETRY_S = 0.1
_NUMBERED_EVENTS = ("begin", "fail", "done")
_CHUNK = 1024 * 1024
_COMPARED_BYTES = 4096  # at the end of a copy; every line has a time in microseconds


def now_mono() -> int:
    """Return CLOCK_MONOTONIC in whole microseconds."""
    return int(monotonic() * 1e6)


def boot_id() -> str:
    """Return an id of the monotonic clock, which is the same for all processes and containers of one boot.

    If the system has no boot id, return a random one, so that this clock is not compared with any other.
    """
    return platform.boot_id() or uuid.uuid4().hex


def shared_dir(env: Mapping[str, str]) -> str | None:
    """Return the directory that all services share. With copies, SHARED_DIR is per node, but MARKS_DIR is common."""
    markers_dir = env.get("MARKS_DIR")
    return os.path.dirname(markers_dir) if markers_dir else env.get("SHARED_DIR")


class History:
    """Appends to one history file, which it creates. A message is recorded in the file before it is sent.

    The arguments are the fields of the lines above. Each method that opens or writes the file raises OSError.
    """

    patience_s = 60.0  # how long `flush` retries while the disk is full
    max_bytes = MAX_BYTES

    def __init__(self, path: Path, session: str) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        self.session = session
        self._path = path
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND | platform.O_BINARY, 0o644)
        _drop_torn_line(self._descriptor)
        self.size = os.fstat(self._descriptor).st_size
        self._lines: list[str] = []
        self._flushed_lines = _count_lines(self._descriptor, self.size)
        self._must_flush = False
        self._trim_at = self.max_bytes

    def begin(self, first: int, last: int | None, *, exclusive: bool = False) -> None:
        """Record that a batch starts, or resumes after a restart. `exclusive` says that no other client uses the name.

        The line is fsynced: if an earlier `done` were the last line after a power cut, all later messages would look invented.
        """
        continues = first > 1 or self.size > 0
        event = {"event": "begin", "from": first, "to": last, "boot": boot_id(), "ts": unix_time()}
        if exclusive:
            event["exclusive"] = True
        self._add_event(event, now_mono())
        self.flush()
        if continues:
            with contextlib.suppress(OSError):  # a history that cannot be fsynced is no reason to send nothing
                platform.sync_data(self._descriptor)

    def invoke(self, seq: int, stamp: int, text: str, node: int, mono: int) -> None:
        """Record that a message with the time `stamp` is about to be sent. Call `flush_before_send` before sending it."""
        quote = encode_basestring_ascii if text.isascii() else encode_basestring  # the first takes half the time
        self._lines.append(
            f'{{"event":"invoke","session":"{self.session}","seq":{seq},"time":{stamp},"text":{quote(text)},'
            f'"node":{node},"mono":{mono}}}\n'
        )
        self._must_flush = True

    def resend(self, first: int, last: int, node: int, mono: int) -> None:
        """Record that the messages `first` to `last` are about to be sent again."""
        self._add_event({"event": "resend", "from": first, "to": last, "node": node}, mono)
        self._must_flush = True

    def flush_before_send(self) -> None:
        """Flush the file if a buffered line is about a message that will be sent next."""
        if self._must_flush:
            self.flush()

    def ok(self, seq: int, index: int | None, offset: int | None, mono: int) -> None:
        """Record an acknowledgement. `index` is its round."""
        round_json = "null" if index is None else index
        offset_json = "null" if offset is None else offset
        location = f'"round":{round_json},"offset":{offset_json}'
        line = self._flushed_lines + len(self._lines) + 1
        self._lines.append(f'{{"event":"ok","session":"{self.session}","seq":{seq},{location},"mono":{mono},"line":{line}}}\n')

    def fail(self, seq: int, code: str, mono: int) -> None:
        """Record that a message was permanently refused."""
        self._add_event({"event": "fail", "seq": seq, "code": code}, mono)

    def unknown(self, seq: int, mono: int) -> None:
        """Record that the client gave up on a message, which may or may not be decided."""
        self._add_event({"event": "unknown", "seq": seq}, mono)

    def done(self, acked: int, unknown: int, failed: int, *, complete: bool) -> None:
        """Record that the client ends, and flush the file. `complete` says that the whole batch is acknowledged."""
        with contextlib.suppress(OSError):  # the line then goes to the file that is open
            self._follow_path(may_complete=False)
        counts = {"acked": acked, "unknown": unknown, "failed": failed}
        self._add_event({"event": "done", **counts, "complete": complete, "ts": unix_time()}, now_mono())
        self.flush()

    def flush(self) -> None:
        """Write the buffered lines, so that they survive the process. If the disk is full, wait for up to `patience_s`."""
        lines = self._lines
        self._lines = []
        self._flushed_lines += len(lines)
        self._must_flush = False
        data = "".join(lines).encode()
        self.size += len(data)
        deadline = math.inf
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except OSError as error:
                deadline = min(deadline, monotonic() + self.patience_s)
                if error.errno not in platform.DISK_FULL_ERRORS or monotonic() >= deadline:
                    raise OSError(error.errno, error.strerror, str(self._path)) from None
                time.sleep(_DISK_FULL_RETRY_S)
        if self.size > self._trim_at:
            self._trim()

    def _follow_path(self, *, may_complete: bool) -> bool:
        """Continue in a copy that has taken the file's place, as after a move to another disk or the restore of a backup.

        Return False if the path has no such copy. One that lacks the last lines counts only with `may_complete`, and then gets
        them. For that, the caller has to know that the log still has all acknowledged messages.

        Raises: OSError.
        """
        own = os.fstat(self._descriptor)
        try:
            if os.path.samestat(own, self._path.stat()):
                return True
            copy = os.open(self._path, os.O_RDWR | os.O_APPEND | platform.O_BINARY)
        except FileNotFoundError:
            return False
        try:
            size = os.fstat(copy).st_size
            if not (size == own.st_size or (may_complete and size < own.st_size)):
                return False
            start = max(0, size - _COMPARED_BYTES)
            if platform.read_at(copy, size - start, start) != platform.read_at(self._descriptor, size - start, start):
                return False
            while data := platform.read_at(self._descriptor, _CHUNK, size):
                size += os.write(copy, data)
            self._descriptor, copy = copy, self._descriptor
        finally:
            os.close(copy)
        return True

    def _trim(self) -> None:
        """Drop the older half. If that is not possible now, try again when the file has grown by a tenth of its limit."""
        os.close(self._descriptor)
        try:
            trim_history(self._path, self.session)
        except OSError as error:
            if error.errno not in platform.DISK_FULL_ERRORS:  # `flush` waits for a full disk
                raise
        finally:
            self._descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND | platform.O_BINARY, 0o644)
        self.size = os.fstat(self._descriptor).st_size
        self._trim_at = max(self.max_bytes, self.size + self.max_bytes // 10)

    def close(self) -> None:
        """Flush the file, and close it."""
        self.flush()
        os.close(self._descriptor)

    def _add_event(self, event: dict[str, Any], mono: int) -> None:
        line = {"event": event.pop("event"), "session": self.session, **event, "mono": mono}
        if line["event"] in _NUMBERED_EVENTS:
            line["line"] = self._flushed_lines + len(self._lines) + 1
        self._lines.append(json.dumps(line, separators=(",", ":"), ensure_ascii=False) + "\n")


@dataclass(slots=True)
class SessionProgress:
    """A session's progress according to its history. `pending` maps each unacknowledged seq to (time, text)."""

    first: int = 1
    last: int = 0
    acked: int = 0
    invoked: int = 0
    complete: bool = True
    pending: dict[int, tuple[int, str]] = field(default_factory=dict)


def read_progress(lines: Iterable[bytes], session: str) -> SessionProgress:
    """Read a session's progress from a history. Lines of other sessions and incomplete lines are ignored."""
    progress = SessionProgress()
    for event in read_events(lines):
        if event.get("session") != session:
            continue
        match event:
            case {"event": "begin", "from": int(first), "to": int(last)}:
                progress.first = first
                progress.last = last
                progress.complete = False
            case {"event": "invoke", "seq": int(seq), "time": int(stamp), "text": str(text)}:
                progress.invoked = max(progress.invoked, seq)
                if seq > progress.acked:
                    progress.pending[seq] = (stamp, text)
            case {"event": "ok", "seq": int(seq)}:
                progress.acked = max(progress.acked, seq)
                progress.pending.pop(seq, None)
            case {"event": "fail", "seq": int(seq)}:
                progress.pending.pop(seq, None)
            case {"event": "done", "complete": True}:
                progress.complete = True
    return progress


def read_last_progress(path: Path, session: str, size: int = _CHUNK) -> SessionProgress:
    """Read a session's progress from the last `size` bytes of a history."""
    try:
        with path.open("rb") as lines:
            lines.seek(max(0, lines.seek(0, os.SEEK_END) - size))
            return read_progress(lines, session)
    except OSError:  # there was no earlier run, or the writer will warn that it cannot keep a history
        return SessionProgress()


def read_events(lines: Iterable[bytes]) -> Iterator[dict[str, Any]]:
    """Yield the JSON object of each line. Other lines are skipped, because a client may be killed while it writes."""
    for line in lines:
        try:
            event = json.loads(line)
        except ValueError, RecursionError:
            continue
        if isinstance(event, dict):
            yield event


def _count_lines(descriptor: int, size: int) -> int:
    return sum(platform.read_at(descriptor, _CHUNK, start).count(b"\n") for start in range(0, size, _CHUNK))


def _drop_torn_line(descriptor: int) -> None:
    """Remove an incomplete last line. Its message was not sent, because lines are written before sending."""
    size = end = os.fstat(descriptor).st_size
    while end > 0:
        start = max(0, end - 65536)
        newline = platform.read_at(descriptor, end - start, start).rfind(b"\n")
        if newline >= 0:
            end = start + newline + 1
            break
        end = start
    if end < size:
        os.ftruncate(descriptor, end)
