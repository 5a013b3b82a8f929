"""Finds the damage in a tar file that Python's `tarfile` overlooks.

It takes a damaged header for the end of the archive, and stops reading before the checksum of a compressed one.
"""

import tarfile
import zlib
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import IO, Any

_CHUNK = 64 * 1024
_MAX_PADDING = 64 * 1024 * 1024  # bytes after the last member, with which `tar` fills a record
_DAMAGED = "it is damaged or incomplete"
# The key is the module with which `tarfile` reads the file. A Python may have been built without bz2 or lzma.
_DECOMPRESSORS: dict[str, Callable[[], Any]] = {
    "gzip": lambda: zlib.decompressobj(16 + zlib.MAX_WBITS),
    "bz2": lambda: import_module("bz2").BZ2Decompressor(),
    "lzma": lambda: import_module("lzma").LZMADecompressor(),
}


def check_tar(path: Path, tar: tarfile.TarFile) -> bool:
    """Check an open archive whose members have all been listed. Return whether it is known to be whole.

    Only the empty last block shows that. A cut upload lacks it, and so does an archive that was not closed.

    Raises: ValueError, OSError, or the decompressor's error.
    """
    compression = type(tar.fileobj).__module__
    tar.fileobj.seek(tar.offset)
    end_block = tar.fileobj.read(tarfile.BLOCKSIZE).rstrip(b"\r\n")  # a download may add a line break
    if any(end_block):
        raise ValueError(_DAMAGED)
    if not tar.getmembers():  # an empty archive has only zeros, and so has a failed download
        raise ValueError("it is empty or damaged")
    if compression in _DECOMPRESSORS:
        with path.open("rb") as file:
            unchecked = tar.offset + len(end_block)
            # A file may have several streams. What follows the last one, such as padding, is no part of the archive.
            while unchecked > 0:
                size = _read_stream(file, _DECOMPRESSORS[compression](), unchecked + _MAX_PADDING)
                if size is None:
                    return False
                unchecked -= size
    return bool(end_block)


def _read_stream(file: IO[bytes], decompressor: Any, limit: int) -> int | None:
    """Read one compressed stream with its checksum, and leave the file at its end.

    Return the size of its content, or None if the file ends before the stream does.
    """
    size = 0
    content = b""
    while not decompressor.eof:
        # More of the file is read only once the earlier part gives no more content. Of that part, zlib hands back the rest.
        data = getattr(decompressor, "unconsumed_tail", b"") if content else file.read(_CHUNK)
        if size > limit:
            raise ValueError(_DAMAGED)
        if not (data or content):
            return None
        content = decompressor.decompress(data, _CHUNK)
        size += len(content)
    file.seek(file.tell() - len(decompressor.unused_data))
    return size
