"""Lets the readers of journals and copies read the files of a node on another host, without copying them first."""

import itertools
import posixpath
from collections.abc import Callable, Mapping
from typing import cast

from node_runtime.disk.storage import FileInfo, Storage


class RemoteStorage:
    """The reading methods of `Storage`. `list_sizes()` and `read(path, offset, minimum)` ask the host, or raise OSError."""

    def __init__(self, list_sizes: Callable[[], Mapping[str, int]], read: Callable[[str, int, int], bytes]) -> None:
        self._list_sizes = list_sizes
        self._read = read
        self._handles = itertools.count()
        self._paths: dict[int, str] = {}
        self._buffer = (-1, 0, b"")  # the handle, the offset and the bytes of the last answer, which may be megabytes

    def as_storage(self) -> Storage:
        """Return this object as a `Storage`, for code that only reads."""
        return cast(Storage, self)

    def open(self, path: str, *, create: bool = False) -> int:
        """Return a handle. A missing file is noticed when it is read."""
        assert not create, "another host's files are only read"
        handle = next(self._handles)
        self._paths[handle] = path
        return handle

    def close(self, handle: int) -> None:
        """Forget a handle."""
        del self._paths[handle]
        self._buffer = (-1, 0, b"")

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """Return `size` bytes, or fewer at the end of the file."""
        owner, start, data = self._buffer
        if owner != handle or not start <= offset <= start + len(data) - size:
            start = offset
            data = self._read(self._paths[handle], offset, size)
            self._buffer = handle, start, data
        return data[offset - start : offset - start + size]

    def fstat(self, handle: int) -> FileInfo:
        """Return the present size of an open file."""
        info = self.stat(self._paths[handle])
        if info is None:
            raise FileNotFoundError(f"{self._paths[handle]} is gone")
        return info

    def stat(self, path: str) -> FileInfo | None:
        """Return the present size of a file, or None if there is no such file."""
        size = self._list_sizes().get(path)
        return None if size is None else FileInfo(size, (0, 0), 1)

    def listdir(self, path: str) -> list[str]:
        """Return the sorted names of the files in a directory."""
        return sorted(posixpath.basename(name) for name in self._list_sizes() if posixpath.dirname(name) == path)
