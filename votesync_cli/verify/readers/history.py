"""Clients' histories as compact columns: what each session sent, when, through which nodes, and what was acknowledged.

Any client may have written them (docs/reference/file-formats.md), and any part may be missing or be read twice. So each message
has a `Proof`, which says how much its history proves. Memory: 30 bytes per message. If the texts of a session are not simply
the sequence numbers, each message also takes its text and 8 more bytes.
"""

import contextlib
import re
from array import array
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import IntEnum
from itertools import accumulate, pairwise
from math import isfinite
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import msgspec

from node_runtime.protocol.config import HISTORY_VERSION
from node_runtime.protocol.messages import MAX_NODES
from votesync_cli.errors import check_format
from votesync_cli.support.jsonlines import MAX_LINE_BYTES, parse_json_object, read_limited_lines
from votesync_cli.verify.verdict import Place

NEVER = 2**63 - 1  # no acknowledgement
UNTIMED = NEVER - 1  # an acknowledgement whose time cannot be compared with that of the sending
NO_CLOCK = 0  # the id of the clock of lines whose `begin` may be missing
_MAX_GAP = 1_000_000  # a line is ignored if its sequence number is further than this from the recorded ones
_OBJECT_START = re.compile(rb'\{\s*"\w+"\s*:')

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
    line: int = 0


_decode = msgspec.json.Decoder(_Invoke | _Ok).decode  # nearly all lines are one of these


@dataclass(frozen=True, slots=True)
class MessageContent:
    """A message as its client sent it."""

    time: int
    text: bytes


@dataclass(slots=True)
class MessageVersion:
    """One of several different messages that were sent with the same sequence number, and the answer to it."""

    sent: MessageContent
    acked: bool = False
    failed: bool = False


class Resend(NamedTuple):
    """The messages with the numbers `first` to `last` were sent again."""

    first: int
    last: int
    node: int
    mono: str  # distinguishes another attempt from a line that was read twice


class Proof(IntEnum):
    """What a history proves about the message with a certain number. Each level includes those before it."""

    NOTHING = 0  # it may be in the file or not, and somebody else may have used the number
    TEXT = 1  # its `invoke` and its `ok` are in one section, so this text is in the file under this number
    EVERY_ATTEMPT = 2  # they are numbered and of one boot, so the block has the time and the node of a recorded attempt


_NOTHING, _TEXT, _EVERY_ATTEMPT = map(int, Proof)  # for each line, where looking up a member of an enum is slow


@dataclass(slots=True, eq=False)
class Section:
    """A run of lines of one file with no known gap. If it `is_numbered`, line numbers prove that it has none."""

    clock: int  # the clock id for sessions that have no `begin` in this section
    is_numbered: bool = False


class ClockZero(NamedTuple):
    """The Unix time at which a monotonic clock showed 0, according to one `begin`. `boot` is the clock's name, or empty."""

    boot: str
    microseconds: int


class SessionHistory:
    """The messages of one session, as columns. Index 0 is the message with the sequence number `first`.

    Times are in microseconds.
    """

    def __init__(self, name: bytes, first: int) -> None:
        self.name = name
        self.first = first
        self.times = array("q")  # the time that is written in the block
        self.nodes = array("B")  # the node that the message was first sent to
        self.invoked = array("q")  # when it was sent, by the client's monotonic clock
        self.acked = array("q")  # when it was acknowledged, or NEVER or UNTIMED
        self.clocks = array("i")  # the id of the clock of `invoked`; negative for a clock without a name
        self.proofs = bytearray()  # a `Proof` for each message
        self.failed: set[int] = set()  # indexes of refused messages
        self.late: set[int] = set()  # indexes of messages that were acknowledged after the file was measured
        self.versions: dict[int, list[MessageVersion]] = {}  # by index, if there are several; an answer refers to the last one
        self.holes: set[int] = set()  # indexes without an `invoke`
        self.resends: set[Resend] = set()
        self.clock_zeros: list[tuple[int, ClockZero]] = []  # each with the first index that uses its clock
        self.highest_acked = 0  # the file must have at least this many blocks of the session
        self.is_exclusive = False  # no other client writes under this name
        self._last_seq_at_done: int | None = None
        self._batch_start = first  # the highest `from` of any `begin`
        self._last_begin_ts = 0.0  # Unix seconds; distinguishes a new batch from an old `begin` that was read twice
        self.done_at = 0.0  # when its client last finished, in Unix seconds
        self._clock = NO_CLOCK
        self._section: Section | None = None
        self._section_start = 0  # the messages from this index on were invoked in the current section
        self._invoked_again: set[int] = set()  # earlier indexes that were also invoked in the current section
        self._text_bytes = bytearray()  # all texts, concatenated
        self._text_ends: array[int] | None = None  # offsets in `_text_bytes`; None while each text is its sequence number
        self._hole_texts: dict[int, bytes] = {}  # the texts of holes that were filled later
        self._indexes_by_content: dict[tuple[int, bytes], list[int]] | None = None  # built by the first `find`

    def __len__(self) -> int:
        return len(self.times)

    @property
    def last(self) -> int:
        """The number of the last recorded message."""
        return self.first + len(self) - 1

    @property
    def may_continue(self) -> bool:
        """Whether its client may have sent more after the last recorded message."""
        if self._last_seq_at_done is None or self._last_begin_ts > self.done_at > 0:
            return True
        return max(self._batch_start - 1, self.last, self.highest_acked) > self._last_seq_at_done

    def texts(self, start: int, end: int) -> Iterable[bytes]:
        """Return the texts of the messages with the indexes `start` to `end` (exclusive)."""
        if self._text_ends is None:
            return map(b"%d".__mod__, range(self.first + start, self.first + end))
        ends = self._text_ends
        base = ends[start]
        part = bytes(self._text_bytes[base : ends[end]])
        texts = [part[begin - base : stop - base] for begin, stop in pairwise(ends[start : end + 1])]
        return map(self._hole_texts.get, range(start, end), texts, strict=False) if self._hole_texts else texts

    def sent(self, index: int) -> MessageContent:
        """Return the time and text of a message."""
        return MessageContent(self.times[index], next(iter(self.texts(index, index + 1))))

    def is_sent(self, index: int, sent: MessageContent) -> bool:
        """Return True if this message was ever sent with the sequence number at `index`."""
        return self.sent(index) == sent or any(version.sent == sent for version in self.versions.get(index, ()))

    def acknowledged(self, index: int) -> MessageContent:
        """Return the message that was acknowledged under a number."""
        return next((version.sent for version in self.versions.get(index, ()) if version.acked), self.sent(index))

    def nodes_of(self, index: int) -> set[int]:
        """Return all nodes that a message was sent to."""
        seq = self.first + index
        return {self.nodes[index], *(resend.node for resend in self.resends if resend.first <= seq <= resend.last)}

    def find(self, time: int, text: bytes) -> list[int]:
        """Return the indexes of the messages with this time and text. The first call builds an index of all messages."""
        if self._indexes_by_content is None:
            self._indexes_by_content = self._index_by_content()
        return self._indexes_by_content.get((time, text), [])

    def _index_by_content(self) -> dict[tuple[int, bytes], list[int]]:
        by_content: dict[tuple[int, bytes], list[int]] = {}
        for index, content in enumerate(zip(self.times, self.texts(0, len(self)), strict=True)):
            if index not in self.holes:
                by_content.setdefault(content, []).append(index)
        for index, versions in self.versions.items():
            for version in versions:
                indexes = by_content.setdefault((version.sent.time, version.sent.text), [])
                if index not in indexes:
                    indexes.append(index)
        return by_content

    def sent_at(self, index: int) -> int | None:
        """Return when a message was first sent, in Unix microseconds, if a `begin` before it has a Unix time."""
        zeros = [zero.microseconds for first_index, zero in self.clock_zeros if first_index <= index]
        moment = zeros[-1] + self.invoked[index] if zeros else 0
        return moment if 10**15 < moment < 10**16 else None

    def was_acked(self, index: int) -> bool:
        """Return True if the client was told that the message is in the file."""
        return self.acked[index] != NEVER

    # --- adding events ---

    def enter_section(self, section: Section) -> None:
        """Note that the next line is in another section. An answer refers only to an `invoke` of its own section."""
        if section.clock == NO_CLOCK:  # one of the missing lines may be a `begin` after a reboot
            for index in reversed(range(self._section_start, len(self))):
                if self.was_acked(index):
                    break
                self.clocks[index] = NO_CLOCK
        self._section = section
        self._section_start = len(self)
        self._invoked_again.clear()
        self._clock = section.clock

    def on_begin(self, first: int, clock: int, zero: ClockZero | None, ts: float) -> None:
        """Record that a batch starts or continues."""
        self._batch_start = max(self._batch_start, first)
        self._last_begin_ts = max(self._last_begin_ts, ts)
        is_same_clock = self.clock_zeros and self.clocks and self.clocks[-1] == clock
        if zero is not None and not is_same_clock:
            self.clock_zeros.append((len(self), zero))
        self._clock = clock

    def on_done(self, ts: float) -> None:
        """Record that the client sent no more than the known messages, unless lines are missing after the last one."""
        if self._section is not None and (self._section.clock != NO_CLOCK or self._is_in_section(len(self) - 1)):
            self._last_seq_at_done = self.last
            self.done_at = max(self.done_at, ts)

    def on_invoke(self, event: _Invoke) -> None:
        """Record that a message was sent. Its number may have been used before, for the same message or another one."""
        gap = event.seq - self.first - len(self.times)
        if gap:
            if event.seq < 1 or gap > _MAX_GAP or self.first - event.seq > _MAX_GAP:
                return
            if gap < 0:
                self._invoke_again(event)
                return
            self._append_holes(gap)
        self._append(event.time, event.text.encode(), event.node, event.mono)

    def _invoke_again(self, event: _Invoke) -> None:
        """Record an `invoke` whose number is not above the last one: a hole, a resend, a repeated line or another message."""
        if event.seq < self.first:
            self._prepend_holes(self.first - event.seq)
        index = event.seq - self.first
        sent = MessageContent(event.time, event.text.encode())
        self._invoked_again.add(index)
        if index in self.holes:
            self._fill_hole(index, sent, event)
            return
        if event.node != self.nodes[index] or event.mono != self.invoked[index]:
            self.resends.add(Resend(event.seq, event.seq, event.node, str(event.mono)))
        if event.mono == self.invoked[index]:  # the same line once more, maybe with its `begin` this time
            self.clocks[index] = max(self.clocks[index], self._clock, key=_rank_clock)
        elif self.clocks[index] != self._clock:
            self.clocks[index] = NO_CLOCK
        self.invoked[index] = min(self.invoked[index], event.mono)
        self._add_version(index, sent)

    def _add_version(self, index: int, sent: MessageContent) -> None:
        """Make `sent` the latest version of a number, unless it is the only message that was sent with it."""
        versions = self.versions.get(index)
        if versions is None:
            if self.sent(index) == sent:
                return
            versions = [MessageVersion(self.sent(index), acked=self.proofs[index] > Proof.NOTHING, failed=index in self.failed)]
            self.failed.discard(index)
        latest = next((version for version in versions if version.sent == sent), MessageVersion(sent))
        self.versions[index] = [*(version for version in versions if version is not latest), latest]

    def on_ok(self, seq: int, mono: int, is_late: bool) -> None:
        """Record an acknowledgement. Its time is kept only if it is from the same clock as the `invoke`."""
        index = seq - self.first
        if not is_late and seq > self.highest_acked:
            self.highest_acked = seq
        if not 0 <= index < len(self.acked) or index in self.holes:
            return
        if not is_late:
            self.late.discard(index)
        elif not self.was_acked(index):
            self.late.add(index)
        if self._is_in_section(index):
            is_numbered = self._section is not None and self._section.is_numbered
            # A power cut may have erased an attempt, and the next `begin` then numbers the lines without a gap.
            is_same_boot = self.clocks[index] == self._clock
            proof = _EVERY_ATTEMPT if is_numbered and is_same_boot else _TEXT
            if proof > self.proofs[index]:
                self.proofs[index] = proof
            self.failed.discard(index)
            if index in self.versions:
                self.versions[index][-1].acked = True
        else:
            mono = UNTIMED
        if self.clocks[index] != self._clock or self._clock == NO_CLOCK:
            mono = UNTIMED
        if mono < self.acked[index]:
            self.acked[index] = mono

    def on_fail(self, seq: int) -> None:
        """Record that a message was permanently refused."""
        index = seq - self.first
        if not 0 <= index < len(self) or index in self.holes or not self._is_in_section(index):
            return
        if index in self.versions:
            self.versions[index][-1].failed = True
        elif not self.proofs[index]:
            self.failed.add(index)

    def _is_in_section(self, index: int) -> bool:
        return index >= self._section_start or index in self._invoked_again

    def _append(self, time: int, text: bytes, node: int, mono: int) -> None:
        if self._text_ends is None and text != b"%d" % (self.first + len(self.times)):
            self._store_texts()
        if self._text_ends is not None:
            self._text_bytes += text
            self._text_ends.append(len(self._text_bytes))
        self.times.append(time)
        self.nodes.append(node)
        self.invoked.append(mono)
        self.acked.append(NEVER)
        self.clocks.append(self._clock)
        self.proofs.append(_NOTHING)

    def _store_texts(self) -> None:
        """Start to store the texts, because one differs from its sequence number."""
        texts = [b"" if index in self.holes else text for index, text in enumerate(self.texts(0, len(self)))]
        self._text_bytes = bytearray().join(texts)
        self._text_ends = array("Q", accumulate(map(len, texts), initial=0))

    def _append_holes(self, count: int) -> None:
        self.holes.update(range(len(self), len(self) + count))
        self._insert_holes(len(self), count)

    def _prepend_holes(self, count: int) -> None:
        """Make room before the first message, for a part of the history that is read after a later one."""
        self._insert_holes(0, count)
        self.first -= count
        self._section_start += count
        self.holes = {*range(count), *(index + count for index in self.holes)}
        self.failed = {index + count for index in self.failed}
        self.late = {index + count for index in self.late}
        self._invoked_again = {index + count for index in self._invoked_again}
        self.versions = {index + count: versions for index, versions in self.versions.items()}
        self._hole_texts = {index + count: text for index, text in self._hole_texts.items()}
        self.clock_zeros = [(index + count if index else 0, zero) for index, zero in self.clock_zeros]

    def _insert_holes(self, index: int, count: int) -> None:
        defaults = [(self.times, -1), (self.nodes, 0), (self.invoked, 0), (self.acked, NEVER), (self.clocks, NO_CLOCK)]
        for column, value in defaults:
            column[index:index] = array(column.typecode, [value]) * count
        self.proofs[index:index] = bytes(count)
        if self._text_ends is not None:
            self._text_ends[index:index] = array("Q", [self._text_ends[index]]) * count

    def _fill_hole(self, index: int, sent: MessageContent, event: _Invoke) -> None:
        if self._text_ends is None and sent.text != b"%d" % event.seq:
            self._store_texts()
        if self._text_ends is not None:
            self._hole_texts[index] = sent.text
        self.holes.remove(index)
        self.times[index] = sent.time
        self.nodes[index] = event.node
        self.invoked[index] = event.mono
        self.clocks[index] = self._clock


class Histories:
    """All sessions of all history files."""

    def __init__(self) -> None:
        self.sessions: dict[bytes, SessionHistory] = {}
        self.files: list[str] = []
        self._clock_ids: dict[str, int] = {}  # the id of each clock that has a name
        self._section = Section(NO_CLOCK)
        self._entered: dict[str, SessionHistory] = {}  # by name: the sessions that have a line in the current section
        self._line = 0  # the number that the current line has if none is missing since the last numbered one
        self._is_trimmed = False  # the client recorded that it removed the lines before the next numbered one

    def read_file(self, path: Path, measured: int = NEVER) -> None:
        """Add one file. Acknowledgements after its first `measured` bytes count as late.

        Raises: OSError.
        """
        self.files.append(str(path))
        self._begin_section(-len(self.files))
        self._line = 0
        self._is_trimmed = False
        with path.open("rb") as stream:
            for line in read_limited_lines(stream):
                measured -= len(line)
                self._line += len(line) < MAX_LINE_BYTES  # a line counts with its last piece
                try:
                    self._add_event(_decode(line), measured < 0)
                except msgspec.DecodeError, UnicodeError, RecursionError:
                    with contextlib.suppress(msgspec.ValidationError, UnicodeError, OverflowError):  # no client writes this
                        self._add_rare_event(line, measured < 0)

    def find_message_lines(self, session: bytes, seq: int, sent: MessageContent) -> tuple[Place, ...]:
        """Read the files again, and return the `invoke` line and the `ok` line of a message."""
        places: list[Place] = []
        is_same_message = False
        for name in self.files:
            with Path(name).open("rb") as stream:
                for number, line in enumerate(read_limited_lines(stream), 1):
                    event = parse_event(line) if b"%d" % seq in line else {}
                    if (event.get("session"), event.get("seq")) != (session.decode(), seq):
                        continue
                    if event.get("event") == "invoke":
                        is_same_message = (event.get("time"), event.get("text")) == (sent.time, sent.text.decode())
                    wanted_event = "ok" if places else "invoke"
                    if is_same_message and event.get("event") == wanted_event:
                        places.append(Place(number, line.decode(errors="replace").strip(), Path(name).name))
                        if len(places) == 2:
                            return tuple(places)
        return tuple(places)

    def _add_event(self, event: _Invoke | _Ok, is_late: bool) -> None:
        if isinstance(event, _Invoke):
            self._enter_session(event.session, event.seq).on_invoke(event)
        else:
            self._check_line_number(event.line)
            self._enter_session(event.session, event.seq + 1).on_ok(event.seq, event.mono, is_late)

    def _add_rare_event(self, line: bytes, is_late: bool) -> None:
        """Add an event that the fast decoder rejected: one of another kind, or one on a damaged line."""
        event = parse_event(line)
        if not line.strip():
            self._line -= 1
        if event.get("event") == "begin":
            check_format(f"History {self.files[-1]}", event.get("version"), HISTORY_VERSION)
        name = event.get("session")
        if not isinstance(name, str):
            return
        match event:
            case {"event": "begin", "from": int(first)}:
                self._check_line_number(event.get("line"))
                self._begin(name, first, event)
                self._is_trimmed = "batch_from" in event
            case {"event": "invoke" | "ok"}:
                self._add_event(msgspec.convert(event, _Invoke | _Ok), is_late)
            case {"event": "resend", "from": int(first), "to": int(last), "node": int(node)}:
                self._enter_session(name, last + 1).resends.add(Resend(first, last, node, str(event.get("mono"))))
            case {"event": "fail", "seq": int(seq)}:
                self._check_line_number(event.get("line"))
                self._enter_session(name, seq + 1).on_fail(seq)
            case {"event": "done"} if name.encode() in self.sessions:
                self._check_line_number(event.get("line"))
                self._enter_session(name, 1).on_done(_read_ts(event))

    def _check_line_number(self, number: object) -> None:
        """Start a new section if a line's own number shows that lines before it are missing."""
        if not number or not isinstance(number, int):
            self._section.is_numbered = False
            return
        if number != self._line and not self._is_trimmed:
            self._begin_section(NO_CLOCK)
        self._line = number
        self._is_trimmed = False
        self._section.is_numbered = True

    def _enter_session(self, name: str, first: int) -> SessionHistory:
        """Return the history of a session, ready for the current line. A new one starts with the number `first`."""
        session = self._entered.get(name)
        if session is None:
            key = name.encode()
            if key not in self.sessions:
                self.sessions[key] = SessionHistory(key, max(1, first))
            session = self._entered[name] = self.sessions[key]
            session.enter_section(self._section)
        return session

    def _begin_section(self, clock: int) -> None:
        self._section = Section(clock)
        self._entered.clear()

    def _begin(self, name: str, first: int, event: dict[str, Any]) -> None:
        """Add a `begin` event."""
        clock = -len(self.files)  # a clock without a name gets an id that no other file has
        if boot := event.get("boot"):
            clock = self._clock_ids.setdefault(str(boot), len(self._clock_ids) + 1)
        ts = event.get("ts")
        mono = event.get("mono")
        zero = None
        if isinstance(ts, int | float) and isfinite(ts) and isinstance(mono, int):
            zero = ClockZero(str(boot or ""), int(ts * 1e6) - mono)
        session = self._enter_session(name, first)
        session.on_begin(first, clock, zero, _read_ts(event))
        session.is_exclusive |= event.get("exclusive") is True and self._section.is_numbered


def _rank_clock(clock: int) -> int:
    """Return how useful a clock id is: a named clock is better than one without a name, which is better than none."""
    if clock > 0:
        return 2
    return 0 if clock == NO_CLOCK else 1


def _read_ts(event: dict[str, Any]) -> float:
    """Return the Unix time of an event, or 0 if it has none."""
    ts = event.get("ts")
    return ts if isinstance(ts, int | float) else 0.0


def parse_event(line: bytes) -> dict[str, Any]:
    """Return the event on a line, or an empty dict. If a killed client left half a line, return the event after it."""
    event = parse_json_object(line)
    if not event and (starts := [match.start() for match in _OBJECT_START.finditer(line)]):
        event = parse_json_object(line[starts[-1] :])
    return event


def read_histories(paths: Iterable[Path], measured: Mapping[Path, int] | None = None) -> Histories:
    """Read history files in chronological order, because a session may continue in another file.

    `measured` are the files' sizes before output.txt was measured: what was acknowledged later need not be in it.
    Raises: OSError.
    """
    histories = Histories()
    for path in sorted(paths, key=_read_start):
        size = NEVER if measured is None else measured.get(path, 0)
        if size != NEVER and size > path.stat().st_size:
            size = 0  # its client has cut off the older half meanwhile, so any acknowledgement may be late
        histories.read_file(path, size)
    return histories


def _read_start(path: Path) -> tuple[float, int]:
    """Return the Unix time and the sequence number at which a history begins; 0 for what is unknown."""
    with path.open("rb") as stream:
        event = parse_event(stream.readline(MAX_LINE_BYTES))
    ts = _read_ts(event)
    if not isfinite(ts):
        ts = 0.0
    first = event.get("from", event.get("seq"))
    if not isinstance(first, int):
        first = 0
    return ts, first
