"""Normalizes a copy of a shared file that Windows, an editor or mail has changed: compression, encoding and whitespace.

Only copies are normalized, and the report says so. A project's own file is checked byte for byte.
"""

from __future__ import annotations

import codecs
import contextlib
import gzip
import io
import re
import tempfile
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.errors import UsageError

_CHUNK = 1024 * 1024
_TRIMMED_HEADER = re.compile(rb"(?m)^Container \d{1,2}$")
_TRIMMED_LINE = re.compile(rb"(?m)^(?:Container \d{1,2}|Mensagem: client [\w.:-]+ time: \d+ - message:)$")
# Only in these two kinds of lines is it certain that whitespace at the end is padding: a message may end with a space.
_PADDED_LINE = re.compile(rb"(?m)^(?:Container \d{1,2} |%b)([ \t]+)$" % SEPARATOR[:-1])
_SPACE_AT_LINE_END = re.compile(rb"(?<![ \t])[ \t]++\n")
_BLANK_LINE = re.compile(rb"(?m)^[ \t]++$")
_GZIP = b"\x1f\x8b"
_OTHER_ARCHIVE = re.compile(rb"PK\x03\x04|BZh[1-9]1AY|\xfd7zXZ|\x28\xb5\x2f\xfd|(?s:.{257})ustar(?:\0|  \0)")
_UTF16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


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
        except (gzip.BadGzipFile, EOFError, zlib.error) as error:
            raise UsageError(f"{file} is compressed with gzip, but damaged: {error}.", "Get another copy of it.") from error
        yield copy, differences


def _needs_normalizing(file: Path) -> bool:
    with file.open("rb") as stream:
        start = stream.read(_CHUNK)
        stream.seek(max(0, file.stat().st_size - len(SEPARATOR)))
        end = stream.read()
    if start.startswith((_GZIP, codecs.BOM_UTF8, *_UTF16)) or _OTHER_ARCHIVE.match(start) or b"\r" in start:
        return True
    has_changed_end = end != SEPARATOR and (
        end.endswith((b"\n\n", SEPARATOR[:-1])) or end.rstrip(b"\n").endswith((b" ", b"\t"))
    )
    return has_changed_end or any(pattern.search(start) for pattern in (_TRIMMED_HEADER, _PADDED_LINE))


def _write_normalized(source: io.BufferedReader, target: BinaryIO) -> tuple[str, ...]:
    """Copy `source` to `target` in the form that nodes write. Return what was different."""
    differences: dict[str, None] = {}  # used as an ordered set
    paddings: set[bytes] = set()
    rest = trailing_newlines = b""
    for chunk in _read_as_utf8(source, differences):
        lines, newline, rest = (rest + chunk).rpartition(b"\n")
        text = trailing_newlines + _normalize_lines(lines + newline, paddings, differences)
        content = text.rstrip(b"\n")
        target.write(content)
        trailing_newlines = text[len(content) :]  # held back, since they may be empty lines at the end
    if not rest.strip(b" \t") and (rest or len(trailing_newlines) > 1):
        differences["empty lines at its end"] = None
        trailing_newlines = trailing_newlines[:1]
        rest = b""
    if rest.rstrip(b" \t\r") == SEPARATOR[:-1]:
        differences["no newline at its end"] = None
        rest = SEPARATOR
    target.write(trailing_newlines + rest)
    return tuple(differences)


def _normalize_lines(lines: bytes, paddings: set[bytes], differences: dict[str, None]) -> bytes:
    """Return whole lines as nodes write them. `paddings` collects the whitespace that was added at the ends of lines."""
    if b"\r\n" in lines:
        differences["Windows line ends"] = None
        lines = lines.replace(b"\r\n", b"\n")
    if _TRIMMED_HEADER.search(lines) is not None:
        differences["no trailing spaces"] = None
        lines = _TRIMMED_LINE.sub(rb"\g<0> ", lines)
    paddings.update(_PADDED_LINE.findall(lines))
    if paddings:
        differences["extra whitespace at the ends of lines"] = None
        lines = _remove_padding(lines, paddings)
    return _BLANK_LINE.sub(b"", lines)


def _remove_padding(lines: bytes, paddings: set[bytes]) -> bytes:
    """Remove the padding. Only if it is the same in every line can the spaces at the end of a message be told from it."""
    ending = max(paddings) + b"\n"
    if len(paddings) == 1 and lines.count(ending) == lines.count(b"\n"):
        return lines.replace(ending, b"\n")
    return _TRIMMED_LINE.sub(rb"\g<0> ", _SPACE_AT_LINE_END.sub(b"\n", lines))


def _read_as_utf8(source: io.BufferedReader | gzip.GzipFile, differences: dict[str, None]) -> Iterator[bytes]:
    if source.peek(len(_GZIP)).startswith(_GZIP):
        differences["gzip compression"] = None
        source = gzip.GzipFile(fileobj=source)
    start = source.read(_CHUNK)
    if _OTHER_ARCHIVE.match(start):
        raise UsageError(
            "The file is an archive, or is compressed with another program than gzip.",
            "Unpack it first. For a packed run, use: votesync verify --run FILE",
        )
    decoder = None
    if start.startswith(_UTF16):
        differences["UTF-16"] = None
        decoder = codecs.getincrementaldecoder("utf-16")("replace")
    elif start.startswith(codecs.BOM_UTF8):
        differences["a byte order mark"] = None
        start = start.removeprefix(codecs.BOM_UTF8)
    has_cr_line_ends = b"\r" in start and b"\n" not in start
    if has_cr_line_ends:
        differences["CR as its line ends"] = None
    chunk = start
    while chunk:
        text = chunk if decoder is None else decoder.decode(chunk).encode()
        yield text.replace(b"\r", b"\n") if has_cr_line_ends else text
        chunk = source.read(_CHUNK)
