"""Undoes what Windows, editors and mail do to a copy of a shared file, so that it can be judged by what it says.

Only copies are mended, and the report says so: a project's own file is judged byte for byte.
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

_PIECE = 1024 * 1024
_HEADER = re.compile(rb"(?m)^Container \d{1,2}$")
_TRIMMED = re.compile(rb"(?m)^(?:Container \d{1,2}|Mensagem: client [\w.:-]+ time: \d+ - message:)$")
_UTF16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


@contextlib.contextmanager
def mended(file: Path) -> Iterator[tuple[Path, tuple[str, ...]]]:
    """The file, or a mended copy of it for as long as the block runs, and what is different in that.

    A pipe can be read only once, so it is always copied. Raises: OSError.
    """
    if file.is_file() and not _needs_it(file):
        yield file, ()
        return
    with file.open("rb") as source, tempfile.NamedTemporaryFile(prefix="votesync-verify-") as target:
        differences = _mend(source, target)  # type: ignore[arg-type]  # it has all methods of a BinaryIO
        target.flush()
        yield Path(target.name), differences


def _needs_it(file: Path) -> bool:
    with file.open("rb") as stream:
        start = stream.read(_PIECE)
        stream.seek(max(0, file.stat().st_size - len(SEPARATOR)))
        end = stream.read()
    is_odd = start.startswith((codecs.BOM_UTF8, *_UTF16)) or b"\r\n" in start or _HEADER.search(start) is not None
    return is_odd or end.endswith((b"\n\n", SEPARATOR[:-1]))


def _mend(source: BinaryIO, target: BinaryIO) -> tuple[str, ...]:
    """Write the text as nodes write it; returns what was different."""
    differences: dict[str, None] = {}  # in the order in which it was found
    rest = feeds = b""
    for piece in _utf8(source, differences):
        lines, feed, rest = (rest + piece).rpartition(b"\n")
        text = feeds + _plain(lines + feed, differences)
        content = text.rstrip(b"\n")
        target.write(content)
        feeds = text[len(content) :]  # empty lines, if nothing follows
    if len(feeds) > 1 and not rest:
        differences["empty lines at its end"] = None
        feeds = b"\n"
    if rest == SEPARATOR[:-1]:
        differences["no line feed at its end"] = None
        rest = SEPARATOR
    target.write(feeds + rest)
    return tuple(differences)


def _plain(lines: bytes, differences: dict[str, None]) -> bytes:
    if b"\r\n" in lines:
        differences["Windows line ends"] = None
        lines = lines.replace(b"\r\n", b"\n")
    if _HEADER.search(lines) is not None:
        differences["no spaces at the ends of its lines"] = None
        lines = _TRIMMED.sub(rb"\g<0> ", lines)
    return lines


def _utf8(source: BinaryIO, differences: dict[str, None]) -> Iterator[bytes]:
    start = source.read(_PIECE)
    decoder = None
    if start.startswith(_UTF16):
        differences["UTF-16"] = None
        decoder = codecs.getincrementaldecoder("utf-16")("replace")
    elif start.startswith(codecs.BOM_UTF8):
        differences["a byte order mark"] = None
        start = start.removeprefix(codecs.BOM_UTF8)
    piece = start
    while piece:
        yield piece if decoder is None else decoder.decode(piece).encode()
        piece = source.read(_PIECE)
