"""Normalizes a copy of a shared file that Windows, an editor or mail has changed: compression, encoding and whitespace.

Only copies are normalized, and the report says so. A project's own file is checked byte for byte. Memory use
does not grow with the file or its lines.
"""

import contextlib
import gzip
import io
import itertools
import re
import tempfile
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.errors import UsageError
from votesync_cli.support.decoding import convert_to_utf8, name_encoding

CR_LINE_ENDS = "CR as its line ends"
BYTE_ORDER_MARK = "a byte order mark"
_GZIP_COMPRESSION = "gzip compression"
_CHUNK = 1024 * 1024
_START_BYTES = 64  # more than the first line of a message
_SEPARATOR_LINE = SEPARATOR[:-1]
_TRIMMED_HEADER = re.compile(rb"(?m)^Container \d{1,2}$")
_TRIMMED_LINE = re.compile(rb"(?m)^(?:Container \d{1,2}|Mensagem: client [\w.:-]+ time: \d+ - message:)$")
# Only in these two kinds of lines is it certain that whitespace at the end is padding: a message may end with a space.
_PADDED_LINE = re.compile(rb"(?m)^(?:Container \d{1,2} |%b)([ \t]+)$" % _SEPARATOR_LINE)
_SPACE_AT_LINE_END = re.compile(rb"(?<![ \t])[ \t]++\n")
_BLANK_LINE = re.compile(rb"(?m)^[ \t]++$")
_GZIP = b"\x1f\x8b"
_OTHER_ARCHIVE = re.compile(rb"PK\x03\x04|BZh[1-9]1AY|\xfd7zXZ|\x28\xb5\x2f\xfd|(?s:.{257})ustar(?:\0|  \0)")
_GZIP_ERRORS = (gzip.BadGzipFile, EOFError, zlib.error)
_ENCODING_NAMES = {"utf-8": BYTE_ORDER_MARK, "utf-16le": "UTF-16", "utf-16be": "UTF-16"}


@contextlib.contextmanager
def normalized_file(file: Path) -> Iterator[tuple[Path, tuple[str, ...]]]:
    """Yield the file, or a temporary normalized copy of it, and a description of each thing that was normalized.

    A pipe can be read only once, so it is always copied. Raises: OSError; UsageError for an archive that cannot be read.
    """
    if file.is_file() and not _needs_normalizing(file):
        yield file, ()
        return
    with file.open("rb") as source, tempfile.TemporaryDirectory(prefix="votesync-verify-") as directory:
        copy = Path(directory) / "normalized"  # Windows could not open a NamedTemporaryFile a second time
        try:
            with copy.open("w+b") as target:
                differences = _write_normalized(source, target)
        except _GZIP_ERRORS as error:
            raise UsageError(f"{file} is compressed with gzip, but damaged: {error}.", "Get another copy of it.") from error
        yield copy, differences


def _needs_normalizing(file: Path) -> bool:
    with file.open("rb") as stream:
        start = stream.read(_CHUNK)
        stream.seek(max(0, file.stat().st_size - len(SEPARATOR)))
        end = stream.read()
    if start.startswith(_GZIP) or name_encoding(start[:_START_BYTES]) or _OTHER_ARCHIVE.match(start) or b"\r" in start:
        return True
    has_changed_end = end != SEPARATOR and (
        end.endswith((b"\n\n", _SEPARATOR_LINE)) or end.rstrip(b"\n").endswith((b" ", b"\t"))
    )
    return has_changed_end or any(pattern.search(start) for pattern in (_TRIMMED_HEADER, _PADDED_LINE))


def _write_normalized(source: BinaryIO, target: BinaryIO) -> tuple[str, ...]:
    """Copy `source` to `target` in the form that nodes write. Return what was different."""
    differences: dict[str, None] = {}  # used as an ordered set
    paddings: set[bytes] = set()
    rest = b""  # the beginning of a line
    newlines = 0  # held back, since they may be empty lines at the end
    for number, chunk in enumerate(_read_as_utf8(source, differences)):
        if number == 0 and _OTHER_ARCHIVE.match(chunk):
            raise UsageError(
                "The file is an archive, or is compressed with another program than gzip.",
                "Unpack it first. If it is a packed run, name it with --run.",
            )
        lines, newline, rest = (rest + chunk).rpartition(b"\n")
        text = _normalize_lines(lines + newline, paddings, differences)
        if len(rest) > _CHUNK:  # no node writes such a line, so it stays as it is
            text += rest[:-_CHUNK]
            rest = rest[-_CHUNK:]
        content = text.rstrip(b"\n")
        if content:
            _write_newlines(target, newlines)
            target.write(content)
            newlines = 0
        newlines += len(text) - len(content)
    if not rest.strip(b" \t") and len(rest) < _CHUNK and (rest or newlines > 1):
        differences["empty lines at its end"] = None
        newlines = min(newlines, 1)
        rest = b""
    if rest.rstrip(b" \t\r") == _SEPARATOR_LINE:
        differences["no newline at its end"] = None
        rest = SEPARATOR
    _write_newlines(target, newlines)
    target.write(rest)
    return tuple(differences)


def _write_newlines(target: BinaryIO, count: int) -> None:
    for done in range(0, count, _CHUNK):
        target.write(b"\n" * min(_CHUNK, count - done))


def _normalize_lines(lines: bytes, paddings: set[bytes], differences: dict[str, None]) -> bytes:
    """Return whole lines as nodes write them. `paddings` collects the whitespace that was added at the ends of lines."""
    if b"\r\n" in lines:
        differences["Windows line ends"] = None
        lines = lines.replace(b"\r\n", b"\n")
    has_blocks = b"Container " in lines or _SEPARATOR_LINE in lines  # the patterns are slow on millions of short lines
    if has_blocks and _TRIMMED_HEADER.search(lines) is not None:
        differences["no trailing spaces"] = None
        lines = _TRIMMED_LINE.sub(rb"\g<0> ", lines)
    if has_blocks and len(paddings) < 2:  # it only matters whether there are several
        paddings.update(_PADDED_LINE.findall(lines))
    if paddings:
        differences["extra whitespace at the ends of lines"] = None
        lines = _remove_padding(lines, paddings)
    return _BLANK_LINE.sub(b"", lines) if b" \n" in lines or b"\t\n" in lines else lines


def _remove_padding(lines: bytes, paddings: set[bytes]) -> bytes:
    """Remove the padding. Only if it is the same in every line can the spaces at the end of a message be told from it."""
    ending = max(paddings) + b"\n"
    if len(paddings) == 1 and lines.count(ending) == lines.count(b"\n"):
        return lines.replace(ending, b"\n")
    return _TRIMMED_LINE.sub(rb"\g<0> ", _SPACE_AT_LINE_END.sub(b"\n", lines))


def find_saved_form(file: BinaryIO) -> str:
    """Return with what a file was saved, such as "UTF-16", if its first bytes show that it is no plain text. Otherwise ""."""
    if not file.seekable():
        return ""
    file.seek(0)
    start = file.read(_START_BYTES)
    if start.startswith(_GZIP):
        return _GZIP_COMPRESSION
    encoding = _ENCODING_NAMES.get(name_encoding(start), "")
    has_cr_line_ends = b"\rMensagem:" in start
    return CR_LINE_ENDS if has_cr_line_ends else encoding


def decode_text(source: BinaryIO, target: BinaryIO, max_size: int) -> tuple[str, ...]:
    """Write a file that is compressed, or has another encoding or CR line ends, as plain UTF-8. Return what was different.

    Return nothing for any other file, and if the result is not the text of a shared file. Raises: OSError.
    """
    differences: dict[str, None] = {}
    source.seek(0)
    try:
        for chunk in _read_as_utf8(source, differences):
            is_text = target.tell() or b"Mensagem:" in chunk
            if not differences or not is_text or target.tell() > max_size:
                return ()
            target.write(chunk)
    except _GZIP_ERRORS:  # then it is compared as it is
        return ()
    return tuple(differences)


def _read_as_utf8(source: BinaryIO, differences: dict[str, None]) -> Iterator[bytes]:
    """Yield the text in chunks, and add to `differences` what had to be converted."""
    stream: BinaryIO | gzip.GzipFile = source
    if isinstance(source, io.BufferedReader) and source.peek(len(_GZIP)).startswith(_GZIP):
        differences[_GZIP_COMPRESSION] = None
        stream = gzip.GzipFile(fileobj=source)
    chunks, encoding = convert_to_utf8(iter(lambda: stream.read(_CHUNK), b""))
    if encoding:
        differences[_ENCODING_NAMES[encoding]] = None
    first = next(chunks, b"")
    has_cr_line_ends = first.count(b"\r") > 2 * first.count(b"\n")
    if has_cr_line_ends:
        differences[CR_LINE_ENDS] = None
    for chunk in filter(None, itertools.chain([first], chunks)):
        yield chunk.replace(b"\r", b"\n") if has_cr_line_ends else chunk
