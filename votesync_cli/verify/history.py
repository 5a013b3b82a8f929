"""Clients' histories as compact columns: what each session sent, when, through which nodes, and what was acknowledged.

Any client may have written them (docs/PROTOCOL.md); what `node_runtime/client/history.py` writes is read fastest. Memory: 26
bytes a message, and its text and 8 bytes more where texts are not the messages' numbers. A client writes `invoke` before it
sends, so a message without one was not sent.
"""

from __future__ import annotations

import json
import re
from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice, repeat
from math import isfinite
from operator import lt
from pathlib import Path
from typing import Any, BinaryIO

from node_runtime.protocol.config import HISTORY_VERSION
from node_runtime.protocol.messages import MAX_NODES
from votesync_cli.errors import check_format
from votesync_cli.verify.verdict import Place

NEVER = 2**63 - 1  # no acknowledgement, or one from an unrelated clock
_CHUNK = 256 * 1024
_MOST_GAP = 1_000_000  # numbers of a session that somebody else may have used
_INVOKE = re.compile(
    rb'\{"event":"invoke","session":"([\w.:-]++)","seq":(\d{1,16}+),"time":(\d{1,16}+),"text":"([^"\\\n]*+)",'
    rb'"node":(\d{1,2}+),"mono":(\d{1,18}+)\}\n'
)
_OK = re.compile(
    rb'\{"event":"ok","session":"([\w.:-]++)","seq":(\d{1,16}+),'
    rb'"round":(?:\d++|null),"offset":(?:\d++|null),"mono":(\d{1,18}+)\}\n'
)
_OBJECT = re.compile(rb'\{\s*"\w+"\s*:')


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

    def invoke(self, seqs: list[int], times: list[int], texts: list[bytes], nodes: list[int], monos: list[int]) -> None:
        """Messages that follow one another. A number may come again, with the same message or another one.

        Raises: ValueError, OverflowError for what no client writes.
        """
        if self.first + len(self) + _MOST_GAP < seqs[0] or not all(0 <= node < MAX_NODES for node in set(nodes)):
            raise ValueError("no client writes this")
        self.is_open = True
        repeated = self.first + len(self) - seqs[0]
        if repeated > 0:
            for seq, time, text, node in zip(seqs[:repeated], times, texts, nodes, strict=False):
                self._invoke_again(seq - self.first, SentMessage(time, text), node)
            if repeated < len(seqs):
                self.invoke(seqs[repeated:], times[repeated:], texts[repeated:], nodes[repeated:], monos[repeated:])
            return
        stamps, through, clocks = array("q", times), array("B", nodes), array("q", monos)  # all or nothing
        if repeated < 0:
            self._pass_over(-repeated, elsewhere=seqs[0] == self._begun)
        self._note_texts(seqs[0], texts)
        self.times.extend(stamps)
        self.nodes.extend(through)
        self.invoked.extend(clocks)
        self.acked.extend(repeat(NEVER, len(times)))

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

    def ok(self, seqs: list[int], monos: list[int], boot: str, *, late: bool = False) -> None:
        """Acknowledgements of neighbouring messages; from a clock of another boot they say nothing about time."""
        start, end = seqs[0] - self.first, seqs[-1] + 1 - self.first
        if start < 0 or end > len(self):
            kept = [seq for seq in seqs if 0 <= seq - self.first < len(self)]
            if kept:
                self.ok(kept, monos[seqs.index(kept[0]) : seqs.index(kept[-1]) + 1], boot, late=late)
            return
        if late:
            self.late.update(index for index in range(start, end) if not self.was_acked(index))
        self.failed.difference_update(range(start, end))
        for index in self.versions.keys() & range(start, end):
            self.versions[index][-1].acked = True
        if boot == self.boot_of(start) == self.boot_of(end - 1):
            self.acked[start:end] = array("q", map(min, self.acked[start:end], monos))
        else:
            for index in range(start, end):
                mono = monos[index - start] if boot == self.boot_of(index) else NEVER - 1
                self.acked[index] = min(self.acked[index], mono)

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
        self._note_texts(self.first + start, [b""] * count)
        self.times.extend(repeat(-1, count))
        self.nodes.extend(repeat(0, count))
        self.invoked.extend(repeat(0, count))
        self.acked.extend(repeat(NEVER, count))

    def _note_texts(self, first: int, texts: list[bytes]) -> None:
        if self._ends is None:
            if texts == list(map(b"%d".__mod__, range(first, first + len(texts)))):
                return
            earlier = list(self.texts(0, len(self)))
            self._ends = array("Q", [0])
            self._append_texts(earlier)
        self._append_texts(texts)

    def _append_texts(self, texts: list[bytes]) -> None:
        assert self._ends is not None
        at = len(self._blob)
        for text in texts:
            at += len(text)
            self._ends.append(at)
        self._blob += b"".join(texts)


class Histories:
    """All sessions of all history files."""

    def __init__(self) -> None:
        self.sessions: dict[bytes, SessionHistory] = {}
        self.files: list[str] = []
        self.boots: set[str] = set()
        self.unread = 0  # lines that are not events
        self._boot: dict[bytes, str] = {}
        self._is_late = False

    def read_file(self, path: Path, measured: int | None = None) -> None:
        """Add one file. What is acknowledged behind its first `measured` bytes is late.

        Raises: OSError.
        """
        self.files.append(str(path))
        with path.open("rb") as stream:
            at = 0
            for lines in _whole_lines(stream):
                cut = len(lines) if measured is None else lines.rfind(b"\n", 0, max(0, measured - at)) + 1
                self._take(lines[:cut])
                self._is_late = cut < len(lines)
                self._take(lines[cut:])
                at += len(lines)
        self._is_late = False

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

    def _take(self, lines: bytes) -> None:
        """Whole lines; `begin` lines cut them into pieces, inside which only the order of like events matters."""
        at = 0
        while (start := lines.find(b'{"event":"begin"', at)) >= 0:
            self._take_piece(lines[at:start])
            at = lines.find(b"\n", start) + 1
            self._other(lines[start:at])
        self._take_piece(lines[at:])

    def _take_piece(self, lines: bytes) -> None:
        invokes, oks = _INVOKE.findall(lines), _OK.findall(lines)
        others: list[bytes] = []
        if len(invokes) + len(oks) != lines.count(b"\n"):
            others = [line for line in lines.splitlines(keepends=True) if not (_INVOKE.fullmatch(line) or _OK.fullmatch(line))]
        sent = [(name, list(map(int, seqs)), columns) for name, (seqs, *columns) in _by_session(invokes)]
        if any(b'"invoke"' in line for line in others) or any(self._comes_again(name, seqs) for name, seqs, _ in sent):
            for line in lines.splitlines(keepends=True):  # escapes, numbers that come again: the order matters
                self._other(line)
            return
        for name, seqs, columns in sent:
            self._invoke(name, seqs, columns)
        for name, (acked, monos) in _by_session(oks):
            numbers, clocks = list(map(int, acked)), list(map(int, monos))
            for part in _stretches(numbers) if name in self.sessions else ():
                self.sessions[name].ok(numbers[part], clocks[part], self._boot[name], late=self._is_late)
        for line in others:
            self._other(line)

    def _comes_again(self, name: bytes, seqs: list[int]) -> bool:
        session = self.sessions.get(name)
        return len(set(seqs)) < len(seqs) or (session is not None and min(seqs) < session.first + len(session))

    def _invoke(self, name: bytes, numbers: list[int], columns: Sequence[tuple[bytes, ...]]) -> None:
        times, texts, nodes, monos = columns
        session, rest = self._session(name, numbers[0]), [list(map(int, column)) for column in (times, nodes, monos)]
        for part in _stretches(numbers):
            stamps, through, clocks = (column[part] for column in rest)
            try:
                session.invoke(numbers[part], stamps, list(texts[part]), through, clocks)
            except (ValueError, OverflowError):
                self.unread += len(stamps)

    def _session(self, name: bytes, first: int) -> SessionHistory:
        session = self.sessions.get(name)
        if session is None:
            session = self.sessions[name] = SessionHistory(name, first)
            self._begin(session, first, {})
        return session

    def _begin(self, session: SessionHistory, first: int, event: dict[str, Any]) -> None:
        """A clock without a name is compared with no clock of another file."""
        boot = self._boot[session.name] = str(event.get("boot") or self.files[-1])
        self.boots.add(boot)
        session.begin(first, boot, _zero(event))

    def _other(self, line: bytes) -> None:
        try:
            self._event(line)
        except (ValueError, OverflowError):
            self.unread += 1

    def _event(self, line: bytes) -> None:
        event = event_on(line)
        if event.get("event") == "begin":
            check_format(f"History {self.files[-1]}", event.get("version"), HISTORY_VERSION)
        name = event.get("session")
        if not isinstance(name, str):
            self.unread += bool(line.strip())
            return
        key = name.encode()
        match event:
            case {"event": "begin", "from": int(first)}:
                self._begin(self.sessions.setdefault(key, SessionHistory(key, first)), first, event)
            case {"event": "invoke", "seq": int(seq), "time": int(time), "text": str(text), "node": int(node), "mono": int(at)}:
                self._session(key, seq).invoke([seq], [time], [text.encode()], [node], [at])
            case {"event": "ok", "seq": int(seq), "mono": int(mono)} if key in self.sessions:
                self.sessions[key].ok([seq], [mono], self._boot[key], late=self._is_late)
            case _ if key in self.sessions:
                _note(self.sessions[key], event)
            case _:
                self.unread += 1


def _by_session(rows: list[tuple[bytes, ...]]) -> Iterator[tuple[bytes, tuple[tuple[bytes, ...], ...]]]:
    """The rows of each session as columns, without the session's own."""
    present = {row[0] for row in rows}
    for name in present:
        own = rows if len(present) == 1 else [row for row in rows if row[0] == name]
        yield name, tuple(zip(*own, strict=True))[1:]


def _stretches(numbers: list[int]) -> Iterator[slice]:
    """Where the numbers ascend by one."""
    if numbers[-1] - numbers[0] == len(numbers) - 1 and all(map(lt, numbers, islice(numbers, 1, None))):
        yield slice(0, len(numbers))
        return
    start = 0
    for place in range(1, len(numbers) + 1):
        if place == len(numbers) or numbers[place] != numbers[place - 1] + 1:
            yield slice(start, place)
            start = place


def _note(session: SessionHistory, event: dict[str, Any]) -> None:
    match event:
        case {"event": "resend", "from": int(first), "to": int(last), "node": int(node)}:
            session.resends.append((first - session.first, last - session.first, node))
        case {"event": "fail", "seq": int(seq)}:
            session.fail(seq - session.first)
        case {"event": "done"}:
            session.is_open = False


def _zero(begin: dict[str, Any]) -> int | None:
    ts, mono = begin.get("ts"), begin.get("mono")
    if not isinstance(ts, int | float) or not isfinite(ts) or not isinstance(mono, int):
        return None
    return int(ts * 1e6) - mono


def event_on(line: bytes) -> dict[str, Any]:
    """The object on a line; where a killed client left half a line, the next event may stand right behind it."""
    event = _object(line)
    if event is None and (starts := [match.start() for match in _OBJECT.finditer(line)]):
        event = _object(line[starts[-1] :])
    return event or {}


def _object(text: bytes) -> dict[str, Any] | None:
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        return None
    return value if isinstance(value, dict) else None


def _whole_lines(stream: BinaryIO) -> Iterator[bytes]:
    rest = b""
    while data := stream.read(_CHUNK):
        lines = rest + data
        cut = lines.rfind(b"\n") + 1
        rest = lines[cut:]
        if cut:
            yield lines[:cut]
    if rest:
        yield rest + b"\n"


def read_histories(paths: Iterable[Path], measured: Mapping[Path, int] | None = None) -> Histories:
    """Read history files in the order of time, for a session may go on in another file.

    `measured` are the files' sizes before output.txt was measured: what was acknowledged later need not stand in it.
    Raises: OSError.
    """
    histories = Histories()
    for path in sorted(paths, key=_beginning):
        histories.read_file(path, measured.get(path, 0) if measured is not None else None)
    return histories


def _beginning(path: Path) -> tuple[float, int]:
    """When a history begins, and with which number."""
    with path.open("rb") as stream:
        event = event_on(stream.readline(_CHUNK))
    ts, first = event.get("ts"), event.get("from", event.get("seq"))
    return (ts if isinstance(ts, int | float) and isfinite(ts) else 0.0, first if isinstance(first, int) else 0)
