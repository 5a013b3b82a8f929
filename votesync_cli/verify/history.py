"""Clients' histories as compact columns: what each session sent, when, through which nodes, and what was acknowledged.

Any client may have written them (docs/PROTOCOL.md). Memory: 26 bytes a message, and its text and 8 bytes more where texts are
not the messages' numbers. A client writes `invoke` before it sends, so a message without one was not sent.
"""

from __future__ import annotations

import contextlib
import re
from array import array
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import accumulate
from math import isfinite
from pathlib import Path
from typing import Annotated, Any

import msgspec

from node_runtime.protocol.config import HISTORY_VERSION
from node_runtime.protocol.messages import MAX_NODES
from votesync_cli.errors import check_format
from votesync_cli.jsonlines import json_object
from votesync_cli.verify.findings import number_in
from votesync_cli.verify.verdict import Place

NEVER = 2**63 - 1  # no acknowledgement, or one from an unrelated clock
_MOST_GAP = 1_000_000  # numbers of a session that somebody else may have used
_OBJECT = re.compile(rb'\{\s*"\w+"\s*:')

_Int64 = Annotated[int, msgspec.Meta(ge=-NEVER, le=NEVER)]


class _Invoke(msgspec.Struct, tag_field="event", tag="invoke", gc=False):
    session: str
    seq: int
    time: _Int64
    text: str
    node: Annotated[int, msgspec.Meta(ge=0, lt=MAX_NODES)]
    mono: _Int64


class _Ok(msgspec.Struct, tag_field="event", tag="ok", gc=False):
    session: str
    seq: int
    mono: _Int64


_decode = msgspec.json.Decoder(_Invoke | _Ok).decode  # nearly all lines are one of these


@dataclass(frozen=True, slots=True)
class SentMessage:
    """A message as its client sent it."""

    time: int
    text: bytes


@dataclass(slots=True)
class Version:
    """One of several different messages that were sent under one number, and what its client was told."""

    sent: SentMessage
    acked: bool = False
    failed: bool = False


class SessionHistory:
    """The messages of one session; `index` 0 is the message with the number `first`. Times and clocks are in microseconds."""

    def __init__(self, name: bytes, first: int) -> None:
        self.name = name
        self.first = first
        self.times = array("q")
        self.nodes = array("B")
        self.invoked = array("q")
        self.acked = array("q")
        self.failed: set[int] = set()
        self.late: set[int] = set()  # acknowledged after the file was measured
        self.versions: dict[int, list[Version]] = {}  # of numbers with several; the last one is what an answer is about
        self.holes: set[int] = set()  # numbers that the history passes over
        self.elsewhere: set[int] = set()  # those of them that a batch began behind: somebody else used the session
        self.resends: list[tuple[int, int, int]] = []  # first index, last index, node
        self.boots: list[tuple[int, str]] = []  # index from which on `invoked` is of this boot's clock
        self.zeros: list[tuple[int, int]] = []  # the same, with the Unix microseconds at the zero of that clock
        self.is_open = True  # more may have been sent than the history tells
        self._begun = first
        self._blob = bytearray()
        self._ends: array[int] | None = None  # None as long as each text is its number
        self._places: dict[tuple[int, bytes], list[int]] | None = None

    def __len__(self) -> int:
        return len(self.times)

    def texts(self, start: int, end: int) -> Iterable[bytes]:
        """The texts of messages [start, end)."""
        if self._ends is None:
            return map(b"%d".__mod__, range(self.first + start, self.first + end))
        ends = self._ends
        return (bytes(self._blob[ends[place] : ends[place + 1]]) for place in range(start, end))

    def is_counting(self) -> bool:
        """Whether the client's texts count its messages, so that those in the file have to, as well."""
        if self._ends is None:
            return True
        numbers = (number_in(text) for text in self.texts(0, len(self)))
        firsts = {None if number is None else number - index for index, number in enumerate(numbers) if index not in self.holes}
        is_whole = self.first == 1 and not self.holes
        return firsts <= {self.first} or (is_whole and len(firsts) == 1 and None not in firsts)

    def sent(self, index: int) -> SentMessage:
        """One message."""
        return SentMessage(self.times[index], next(iter(self.texts(index, index + 1))))

    def is_sent(self, index: int, sent: SentMessage) -> bool:
        """Whether this was ever sent under the number."""
        return self.sent(index) == sent or any(version.sent == sent for version in self.versions.get(index, ()))

    def nodes_of(self, index: int) -> set[int]:
        """All nodes that the message was sent to."""
        return {self.nodes[index], *(node for first, last, node in self.resends if first <= index <= last)}

    def boot_of(self, index: int) -> str:
        """The boot of the clock that `invoked` was read from."""
        return next((boot for start, boot in reversed(self.boots) if start <= index), "")

    def find(self, time: int, text: bytes) -> list[int]:
        """The messages with this time and text. Memory: as many entries as there are messages, from the first call on."""
        if self._places is None:
            self._places = {}
            for index, (sent, body) in enumerate(zip(self.times, self.texts(0, len(self)), strict=True)):
                if index not in self.holes:
                    self._places.setdefault((sent, body), []).append(index)
            for index, versions in self.versions.items():
                for version in versions:
                    places = self._places.setdefault((version.sent.time, version.sent.text), [])
                    places += [index] if index not in places else []
        return self._places.get((time, text), [])

    # --- filling ---

    def begin(self, first: int, boot: str, zero: int | None = None) -> None:
        """A batch starts or continues; `zero`: Unix microseconds at the zero of its clock, None if unknown."""
        self.is_open = True
        self._begun = first
        if not self.boots or self.boots[-1][1] != boot:
            self.boots.append((len(self), boot))
            if zero is not None:
                self.zeros.append((len(self), zero))

    def end(self) -> None:
        """The client is done. If it began behind the last known message and sent nothing, those in between stay unknown."""
        self.is_open = self._begun > self.first + len(self)

    def invoke(self, event: _Invoke) -> None:
        """A message is sent. Its number may have been used before, for the same message or another one."""
        text, gap = event.text.encode(), event.seq - self.first - len(self.times)
        if gap > _MOST_GAP:
            return
        self.is_open = True
        if gap < 0:
            self._invoke_again(event.seq - self.first, SentMessage(event.time, text), event.node)
            return
        if gap:
            self._pass_over(gap, elsewhere=event.seq == self._begun)
        self._append(event.time, text, event.node, event.mono)

    def _invoke_again(self, index: int, sent: SentMessage, node: int) -> None:
        if index in self.holes:
            self.elsewhere.add(index)
        if index in self.holes or index < 0:
            return
        self.resends.append((index, index, node))
        versions = self.versions.get(index)
        if versions is None:
            if self.sent(index) == sent:
                return
            versions = [Version(self.sent(index), self.was_acked(index), index in self.failed)]
            self.failed.discard(index)
        latest = next((version for version in versions if version.sent == sent), Version(sent))
        self.versions[index] = [*(version for version in versions if version is not latest), latest]

    def ok(self, index: int, mono: int, is_late: bool) -> None:
        """A message is acknowledged. The clock of another boot than that of its sending says nothing about the time."""
        if not 0 <= index < len(self.acked):
            return
        if is_late and not self.was_acked(index):
            self.late.add(index)
        self.failed.discard(index)
        if index in self.versions:
            self.versions[index][-1].acked = True
        since, boot = self.boots[-1]
        if index < since and boot != self.boot_of(index):
            mono = NEVER - 1
        if mono < self.acked[index]:
            self.acked[index] = mono

    def fail(self, index: int) -> None:
        """Refused for ever."""
        if index in self.versions:
            self.versions[index][-1].failed = True
        else:
            self.failed.add(index)

    def was_acked(self, index: int) -> bool:
        """Whether the client was told that the message is in the file."""
        return self.acked[index] != NEVER

    def _pass_over(self, count: int, *, elsewhere: bool) -> None:
        start = len(self)
        self.holes.update(range(start, start + count))
        if elsewhere:
            self.elsewhere.update(range(start, start + count))
        for _ in range(count):
            self._append(-1, b"", 0, 0)

    def _append(self, time: int, text: bytes, node: int, mono: int) -> None:
        if self._ends is None and text != b"%d" % (self.first + len(self.times)):
            numbers = list(self.texts(0, len(self)))
            self._blob, self._ends = bytearray().join(numbers), array("Q", accumulate(map(len, numbers), initial=0))
        if self._ends is not None:
            self._blob += text
            self._ends.append(len(self._blob))
        self.times.append(time)
        self.nodes.append(node)
        self.invoked.append(mono)
        self.acked.append(NEVER)


class Histories:
    """All sessions of all history files."""

    def __init__(self) -> None:
        self.sessions: dict[bytes, SessionHistory] = {}
        self.files: list[str] = []
        self.boots: set[str] = set()

    def read_file(self, path: Path, measured: int = NEVER) -> None:
        """Add one file. What is acknowledged behind its first `measured` bytes is late.

        Raises: OSError.
        """
        self.files.append(str(path))
        with path.open("rb") as stream:
            for line in stream:
                measured -= len(line)
                try:
                    self._take(_decode(line), measured < 0)
                except (msgspec.DecodeError, UnicodeError, RecursionError):
                    with contextlib.suppress(msgspec.ValidationError, UnicodeError, OverflowError):  # no client writes this
                        self._take_other(event_on(line), measured < 0)

    def lines_about(self, session: bytes, seq: int, sent: SentMessage) -> tuple[Place, ...]:
        """The lines that say that a message was sent and that it was acknowledged, found by reading the files again."""
        places: list[Place] = []
        is_meant = False
        for name in self.files:
            with Path(name).open("rb") as stream:
                for number, line in enumerate(stream, 1):
                    event = event_on(line) if b"%d" % seq in line else {}
                    if (event.get("session"), event.get("seq")) != (session.decode(), seq):
                        continue
                    if event.get("event") == "invoke":
                        is_meant = (event.get("time"), event.get("text")) == (sent.time, sent.text.decode())
                    if is_meant and event.get("event") == ("ok" if places else "invoke"):
                        places.append(Place(number, line.decode(errors="replace").strip(), Path(name).name))
                        if len(places) == 2:
                            return tuple(places)
        return tuple(places)

    def _take(self, event: _Invoke | _Ok, is_late: bool) -> None:
        session = self.sessions.get(event.session.encode())
        if isinstance(event, _Invoke):
            (self._begin(event.session, event.seq, {}) if session is None else session).invoke(event)
        elif session is not None:
            session.ok(event.seq - session.first, event.mono, is_late)

    def _take_other(self, event: dict[str, Any], is_late: bool) -> None:
        """A rare event, or one on a damaged line."""
        if event.get("event") == "begin":
            check_format(f"History {self.files[-1]}", event.get("version"), HISTORY_VERSION)
        if not isinstance(name := event.get("session"), str):
            return
        session = self.sessions.get(name.encode())
        match event:
            case {"event": "begin", "from": int(first)}:
                self._begin(name, first, event)
            case {"event": "invoke" | "ok"}:
                self._take(msgspec.convert(event, _Invoke | _Ok), is_late)
            case {"event": "resend", "from": int(first), "to": int(last), "node": int(node)} if session is not None:
                session.resends.append((first - session.first, last - session.first, node))
            case {"event": "fail", "seq": int(seq)} if session is not None:
                session.fail(seq - session.first)
            case {"event": "done"} if session is not None:
                session.end()

    def _begin(self, name: str, first: int, event: dict[str, Any]) -> SessionHistory:
        """A clock without a name is compared with no clock of another file."""
        boot, ts, mono = str(event.get("boot") or self.files[-1]), event.get("ts"), event.get("mono")
        zero = int(ts * 1e6) - mono if isinstance(ts, int | float) and isfinite(ts) and isinstance(mono, int) else None
        session = self.sessions.setdefault(name.encode(), SessionHistory(name.encode(), first))
        session.begin(first, boot, zero)
        self.boots.add(boot)
        return session


def event_on(line: bytes) -> dict[str, Any]:
    """The object on a line; where a killed client left half a line, the next event may stand right behind it."""
    event = json_object(line)
    if not event and (starts := [match.start() for match in _OBJECT.finditer(line)]):
        event = json_object(line[starts[-1] :])
    return event


def read_histories(paths: Iterable[Path], measured: Mapping[Path, int] | None = None) -> Histories:
    """Read history files in the order of time, for a session may go on in another file.

    `measured` are the files' sizes before output.txt was measured: what was acknowledged later need not stand in it.
    Raises: OSError.
    """
    histories = Histories()
    for path in sorted(paths, key=_beginning):
        size = NEVER if measured is None else measured.get(path, 0)
        if size != NEVER and size > path.stat().st_size:
            size = 0  # its client has cut off the older half meanwhile, so any acknowledgement may be late
        histories.read_file(path, size)
    return histories


def _beginning(path: Path) -> tuple[float, int]:
    """When a history begins, and with which number."""
    with path.open("rb") as stream:
        event = event_on(stream.readline())
    ts, first = event.get("ts"), event.get("from", event.get("seq"))
    return (ts if isinstance(ts, int | float) and isfinite(ts) else 0.0, first if isinstance(first, int) else 0)
