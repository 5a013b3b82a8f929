"""Normalizes a copy of a shared file that Windows, an editor or mail has changed: its encoding, line ends and whitespace.

Only copies are normalized, and the report says so. A project's own file is checked byte for byte.
"""

from __future__ import annotations

import codecs
import contextlib
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from node_runtime.protocol.blocks import SEPARATOR

_CHUNK = 1024 * 1024
_TRIMMED_HEADER = re.compile(rb"(?m)^Container \d{1,2}$")
_TRIMMED_LINE = re.compile(rb"(?m)^(?:Container \d{1,2}|Mensagem: client [\w.:-]+ time: \d+ - message:)$")
_UTF16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


@contextlib.contextmanager
def normalized_file(file: Path) -> Iterator[tuple[Path, tuple[str, ...]]]:
    """Yield the file, or a temporary normalized copy of it, and a description of each thing that was normalized.

    A pipe can be read only once, so it is always copied. Raises: OSError.
    """
    if file.is_file() and not _needs_normalizing(file):
        yield file, ()
        return
    with file.open("rb") as source, tempfile.NamedTemporaryFile(prefix="votesync-verify-") as target:
        differences = _write_normalized(source, target)  # type: ignore[arg-type]  # it has all methods of a BinaryIO
        target.flush()
        yield Path(target.name), differences


def _needs_normalizing(file: Path) -> bool:
    with file.open("rb") as stream:
        start = stream.read(_CHUNK)
        stream.seek(max(0, file.stat().st_size - len(SEPARATOR)))
        end = stream.read()
    has_changed_start = (
        start.startswith((codecs.BOM_UTF8, *_UTF16)) or b"\r\n" in start or _TRIMMED_HEADER.search(start) is not None
    )
    return has_changed_start or end.endswith((b"\n\n", SEPARATOR[:-1]))


def _write_normalized(source: BinaryIO, target: BinaryIO) -> tuple[str, ...]:
    """Copy `source` to `target` in the form that nodes write. Return what was different."""
    differences: dict[str, None] = {}  # used as an ordered set
    rest = trailing_newlines = b""
    for chunk in _read_as_utf8(source, differences):
        lines, newline, rest = (rest + chunk).rpartition(b"\n")
        text = trailing_newlines + _normalize_lines(lines + newline, differences)
        content = text.rstrip(b"\n")
        target.write(content)
        trailing_newlines = text[len(content) :]  # held back, since they may be empty lines at the end
    if len(trailing_newlines) > 1 and not rest:
        differences["empty lines at its end"] = None
        trailing_newlines = b"\n"
    if rest == SEPARATOR[:-1]:
        differences["no newline at its end"] = None
        rest = SEPARATOR
    target.write(trailing_newlines + rest)
    return tuple(differences)


def _normalize_lines(lines: bytes, differences: dict[str, None]) -> bytes:
    if b"\r\n" in lines:
        differences["Windows line ends"] = None
        lines = lines.replace(b"\r\n", b"\n")
    if _TRIMMED_HEADER.search(lines) is not None:
        differences["no trailing spaces"] = None
        lines = _TRIMMED_LINE.sub(rb"\g<0> ", lines)
    return lines


def _read_as_utf8(source: BinaryIO, differences: dict[str, None]) -> Iterator[bytes]:
    start = source.read(_CHUNK)
    decoder = None
    if start.startswith(_UTF16):
        differences["UTF-16"] = None
        decoder = codecs.getincrementaldecoder("utf-16")("replace")
    elif start.startswith(codecs.BOM_UTF8):
        differences["a byte order mark"] = None
        start = start.removeprefix(codecs.BOM_UTF8)
    chunk = start
    while chunk:
        yield chunk if decoder is None else decoder.decode(chunk).encode()
        chunk = source.read(_CHUNK)
