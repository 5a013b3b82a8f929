"""Reads the lines to send: as they arrive, in batches where possible, converted to UTF-8."""

import codecs
import os
import re
import sys
import time
from collections.abc import Iterator, Sequence

from node_runtime import platform
from node_runtime.load.lines import LineSplitter
from votesync_cli.errors import UsageError
from votesync_cli.operations.sending.stop_signals import StopRequest
from votesync_cli.output.progress import print_progress
from votesync_cli.support import system
from votesync_cli.support.decoding import KEEP_INVALID, name_encoding

COLLECT_SECONDS = 0.02  # how long a line waits for further ones to be sent with
# No more is read once a batch has this size, so that all that was read can be sent in the seconds after a signal.
MAX_BATCH_LINES = 10_000
_MAX_BATCH_BYTES = 4 << 20
_READ_BYTES = 1 << 16
_SIGNAL_POLL_SECONDS = 0.1
_LINE_END_SECONDS = 0.5  # how long, after a signal, the end of a line that has begun may take
_MARK_BYTES = 3  # of the longest byte order mark
# The lone surrogates that do not stand for an undecodable byte. A program can pass them, and so can a command line on Windows.
_OTHER_SURROGATE = re.compile("[\ud800-\udc7f\udd00-\udfff]")


class ArgumentLines:
    """The lines that were given as arguments, as one batch."""

    encoding = "utf-8"
    is_stream = False
    has_ended = True
    has_partial_line = False

    def __init__(self, lines: Sequence[str]) -> None:
        self._lines = lines

    def __iter__(self) -> Iterator[bytes]:
        text = "".join(f"{line}\n" for line in self._lines)
        yield _OTHER_SURROGATE.sub("\udcff", text).encode(errors="surrogateescape")


class StreamLines:
    """The lines of a file descriptor, in batches, until it ends or `stop` is requested. A missing final line feed is added.

    Raises: UsageError for an unknown encoding.
    """

    is_stream = True

    def __init__(self, source: int, encoding: str | None, stop: StopRequest) -> None:
        self.has_ended = False
        self._source = source
        self._stop = stop
        self._transcoder = Transcoder(encoding)
        self._splitter = LineSplitter()

    @property
    def encoding(self) -> str:
        """The encoding of the input: as declared, or by its byte order mark."""
        return self._transcoder.encoding

    @property
    def has_partial_line(self) -> bool:
        """Whether the beginning of a line was read, and not passed on."""
        return bool(self._splitter.rest) or self._transcoder.has_partial_character

    def __iter__(self) -> Iterator[bytes]:
        """Yield the batches. Raises: UsageError if the input as a whole cannot be in its encoding."""
        while not self.has_ended and self._stop.signal is None:
            if batch := self._read_batch():
                yield batch
        if last_line := self._read_to_line_end():
            yield last_line

    def _read_batch(self) -> bytes:
        """Return the next lines, together with those that follow them at once; nothing if none comes soon."""
        if not platform.IS_POSIX and os.isatty(self._source):  # a console of Windows cannot be polled
            with self._stop.interruptible():
                data = system.read_input(self._source, _READ_BYTES)
            return self._take(data)
        if not platform.is_readable(self._source, _SIGNAL_POLL_SECONDS):
            return b""
        deadline = time.monotonic() + COLLECT_SECONDS
        batch = bytearray()
        line_count = 0
        while self._stop.signal is None:
            lines = self._take(os.read(self._source, _READ_BYTES))
            batch += lines
            line_count += lines.count(b"\n")
            if line_count >= MAX_BATCH_LINES or len(batch) >= _MAX_BATCH_BYTES or not self._is_readable_by(deadline):
                break
        return bytes(batch)

    def _read_to_line_end(self) -> bytes:
        """Complete the line that has begun, and read no further, so that the next reader of the input starts with a line."""
        deadline = time.monotonic() + _LINE_END_SECONDS
        while self.has_partial_line and self._is_readable_by(deadline):
            if line := self._take(os.read(self._source, 1)):
                return line
        return b""

    def _take(self, data: bytes) -> bytes:
        """Return the lines that these bytes complete. No bytes mean the end of the input."""
        if data:
            return self._splitter.split(self._transcoder.to_utf8(data))
        self.has_ended = True
        if self._stop.signal is not None:
            return b""  # the signal may have ended the producer too, in the middle of a line
        return self._splitter.split(self._transcoder.to_utf8(b"", final=True)) + self._splitter.finish()

    def _is_readable_by(self, deadline: float) -> bool:
        seconds = deadline - time.monotonic()
        return not self.has_ended and seconds > 0 and platform.is_readable(self._source, seconds)


InputLines = ArgumentLines | StreamLines


def open_input_lines(lines: list[str] | None, encoding: str | None, stop: StopRequest) -> InputLines:
    """Return the lines given as arguments, or else those of standard input.

    Raises: UsageError for an unknown encoding.
    """
    if lines and lines != ["-"]:
        return ArgumentLines(lines)
    if sys.stdin.isatty():
        print_progress(f"Type your lines; each is sent when you press Enter. Press {system.EOF_KEYS} to finish.")
    return StreamLines(sys.stdin.fileno(), encoding, stop)


class Transcoder:
    """Converts input, in pieces of any size, to UTF-8 without a byte order mark. Lines that are not valid stay invalid.

    Raises: UsageError for an unknown encoding.
    """

    def __init__(self, encoding: str | None) -> None:
        try:
            "a".encode(encoding or "utf-8")  # rejects codecs that are not for text, such as base64
        except LookupError:
            raise UsageError(
                f"There is no encoding {encoding!r}.", "For example: --encoding cp1252, latin-1 or utf-16."
            ) from None
        self.encoding = encoding or "utf-8"
        self._is_declared = encoding is not None
        self._decoder: codecs.IncrementalDecoder | None = None  # UTF-8 needs none
        self._start: bytes | None = b""  # the first bytes, while they may still become a byte order mark
        self._is_first = True

    @property
    def has_partial_character(self) -> bool:
        """Whether bytes are held back until more come."""
        return bool(self._start or (self._decoder is not None and self._decoder.getstate()[0]))

    def to_utf8(self, data: bytes, *, final: bool = False) -> bytes:
        """Convert the next piece. Raises: UsageError if the encoding needs a byte order mark that the input lacks."""
        if self._start is not None:
            data = self._start = self._start + data
            if not final and len(data) < _MARK_BYTES and not data.endswith(b"\n"):
                return b""
            self._choose_decoder(data)
        if self._decoder is not None:
            try:
                data = self._decoder.decode(data, final).encode(errors="surrogatepass")
            except UnicodeError:
                raise UsageError(f"The input is not {self.encoding}.", "Name the right one with --encoding.") from None
        if data and self._is_first:
            data = data.removeprefix(codecs.BOM_UTF8)
            self._is_first = False
        return data

    def _choose_decoder(self, start: bytes) -> None:
        self._start = None
        if not self._is_declared:
            self.encoding = name_encoding(start) or "utf-8"
        if codecs.lookup(self.encoding).name == "utf-8":
            self.encoding = "utf-8"
        else:
            self._decoder = codecs.getincrementaldecoder(self.encoding)(KEEP_INVALID)
