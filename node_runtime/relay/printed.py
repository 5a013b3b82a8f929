"""Records when local nodes print their lines. Their logs are plain files, which have no times; Docker's logs do."""

import asyncio
import contextlib
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from node_runtime.protocol.link_records import describe_printed_line
from node_runtime.relay.traffic import TrafficLog

POLL_S = 0.01
BURST_BYTES = 4 * 1024 * 1024  # a limit of their own, so that printed lines do not displace messages
_READ_BYTES = 16 * 1024  # of a log at a time; what a node prints faster than that is skipped


class PrintedLines:
    """Follows the logs at `paths`, from their start or from their present end."""

    def __init__(self, paths: Sequence[Path], log: TrafficLog, *, from_start: bool) -> None:
        self._log = log
        self._offsets = {path: 0 if from_start else _size_of(path) for path in paths}

    async def follow(self) -> None:
        """Record new lines until cancelled."""
        while True:
            self.record_new_lines()
            await asyncio.sleep(POLL_S)

    def record_new_lines(self) -> None:
        """Record the complete lines that were printed since the last call."""
        for path, offset in self._offsets.items():
            size = _size_of(path)
            if size != offset:
                with contextlib.suppress(OSError):  # the node was removed, or no file descriptor is left
                    self._record(path, offset if offset < size else 0, size)

    def _record(self, path: Path, offset: int, size: int) -> None:
        start = max(offset, size - _READ_BYTES)
        with path.open("rb") as file:
            file.seek(start)
            *lines, rest = file.read(size - start).split(b"\n")
        self._offsets[path] = size - len(rest)
        if start > offset:
            lines[:1] = [f"[{start - offset:,} bytes of output are not recorded]".encode()]
            self._offsets[path] = size
        for line in lines:
            self._log.add(partial(describe_printed_line, path.stem, line.decode(errors="replace")))


def _size_of(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0
