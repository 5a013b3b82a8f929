"""One session of a program that writes a log: a client that follows its cluster, and the history that `verify` reads."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import re
import secrets
import sys
import time
from collections import deque
from pathlib import Path
from typing import Any

from node_runtime.client.background import inherited, log_record
from node_runtime.client.client import Client
from node_runtime.client.history import History
from node_runtime.client.link import Link
from node_runtime.client.places import Locator

WINDOW = 1024  # messages in flight
MOST_BYTES = 64 * 1024 * 1024  # of the finished histories of one program; one that is being written may have a quarter
IN_USE_S = 600.0  # an unfinished history is left alone for so long after its last line
SEARCH_S = (1.0, 16.0)  # between two searches for a cluster that does not answer: at first, and at most


class SessionWriter(Client):
    """A client that outlives `votesync down` and `up`. Without a `session`, it makes up a new one."""

    def __init__(self, locator: Locator, session: str | None, *, keeps_history: bool) -> None:
        name = session or f"{_program()}-{secrets.token_hex(4)}"
        super().__init__([], name, window=WINDOW, last_seq=None if session else 0)
        self._locator = locator
        self._keeps_history = keeps_history
        self._pid, self._loop = os.getpid(), asyncio.get_running_loop()
        # The histories that share a budget: of all runs of this program, or of all forks of a named session.
        self._family = re.sub(r"\.\d+$", "", session) + ".[0-9]*.jsonl" if session else f"{_program()}-????????.jsonl"
        self._aim()

    @property
    def is_broken(self) -> bool:
        """Whether it has stopped for good, for example because a node refused it."""
        return self._broken is not None

    @property
    def has_long_history(self) -> bool:
        """Whether a new writer should take over, with a new history."""
        return self._history is not None and self._history.size >= MOST_BYTES // 4

    async def start(self) -> None:
        """Begin the session; one that was named may have been used before, so the nodes are asked for its last number."""
        while not self._tasks:
            try:
                async with asyncio.timeout(SEARCH_S[1]):
                    await super().start()
            except TimeoutError:
                await self._search()
        self._begin_history(self.last_seq + 1)
        self._tasks.append(asyncio.create_task(self._follow_cluster()))
        self._tasks[-1].add_done_callback(self._task_ended)

    def let_go(self) -> None:
        """End a session that nobody has closed: from any thread, in a forked process, or after its event loop has ended."""
        if self._pid != os.getpid():
            inherited.append(self)
            return
        try:
            self._loop.call_soon_threadsafe(self.stop)
        except RuntimeError:  # the loop is closed, and the connection with it
            self._end_history()

    def _end_history(self) -> int:
        unknown = super()._end_history()
        if self._history is not None:
            self._history.done(self.acked, unknown, 0, complete=not unknown)
            self._history.close()
            self._history = None
        return unknown

    def heard(self, link: Link, reply: dict[str, Any]) -> None:
        """The history has an acknowledgement before the program, which may end at once."""
        super().heard(link, reply)
        if self._history is not None:
            self._history.flush()

    def linked(self, link: Link, last_seq: int = 0) -> None:
        """A log that lacks acknowledged messages is another one (`up --fresh`, a backup): go on where it ends."""
        missing = self.last_seq - self.pending - last_seq
        if missing > 0 and not self.is_broken:
            log_record(
                logging.WARNING, "the log was replaced: %d acknowledged messages of %s are not in it", missing, self.session
            )
            self._unsent = deque(item._replace(seq=item.seq - missing) for item in (*self._sent, *self._unsent))
            self._sent.clear()
            self._last_seq, self._invoked = self.last_seq - missing, last_seq
            self._begin_history(last_seq + 1)
        super().linked(link, last_seq)

    def _aim(self) -> None:
        """Use the nodes of the cluster's current place; sessions spread over them."""
        access = self._locator.place().access
        own = int.from_bytes(self.session.encode(), "big") % len(access.nodes)
        self._nodes = [*access.nodes[own:], *access.nodes[:own]]
        self._cluster, self._credentials = access.cluster, access.credentials

    async def _search(self) -> None:
        await asyncio.to_thread(self._locator.refresh)
        self._aim()

    async def _follow_cluster(self) -> None:
        """While messages wait and no node answers, look whether the cluster has other addresses now."""
        pause = SEARCH_S[0]
        while True:
            last_post = self._time
            await asyncio.sleep(pause)
            if self.is_connected:
                pause = SEARCH_S[0]
            elif self.pending or self._time != last_post:  # a call that has timed out meanwhile counts, too
                await self._search()
                pause = min(2 * pause, SEARCH_S[1])

    def _begin_history(self, first: int) -> None:
        if self._history is not None:
            self._history.close()
        self._history, directory = None, self._locator.place().history
        if not self._keeps_history or directory is None:
            return
        path = directory / f"{self.session}.jsonl"
        try:
            if path.exists() and path.stat().st_size >= MOST_BYTES // 4:
                path.unlink()
            self._history = _ExpendableHistory(path, self.session)
            self._history.begin(first, None)
            make_room(directory, self._family)
        except OSError as error:
            log_record(logging.WARNING, "cannot keep a history for `votesync verify`: %s", error)


class _ExpendableHistory(History):
    """A history that never holds its program up. If it cannot be written it is removed: half of it would mislead `verify`."""

    patience_s = 0.0
    _is_abandoned = False

    def flush(self) -> None:
        if self._is_abandoned:
            self._lines.clear()
            return
        try:
            super().flush()
        except OSError as error:
            self._is_abandoned = True
            log_record(logging.WARNING, "cannot keep a history for `votesync verify`: %s", error)
            with contextlib.suppress(OSError):  # the warning has named the file
                self._path.unlink()


def _program() -> str:
    """The name of this program, as far as a session can have it."""
    name = re.sub(r"[^A-Za-z0-9_]", "", Path(sys.argv[0] if sys.argv else "").stem)[:24]
    return name or "python"


def make_room(directory: Path, pattern: str, *, spared: float = IN_USE_S) -> None:
    """Remove the oldest of these histories if they are too long, but not the newest, nor unfinished ones of `spared` seconds.

    Raises: OSError.
    """
    with contextlib.suppress(FileNotFoundError):  # another process is making room
        histories = [(path.stat(), path) for path in directory.glob(pattern)]
        size = sum(status.st_size for status, _ in histories)
        for status, path in sorted(histories, key=lambda history: history[0].st_mtime)[:-1]:
            if size > MOST_BYTES and (time.time() - status.st_mtime >= spared or _is_finished(path, status.st_size)):
                path.unlink()
                size -= status.st_size


def _is_finished(path: Path, size: int) -> bool:
    with path.open("rb") as stream:
        stream.seek(max(0, size - 512))
        return stream.read().rstrip().rpartition(b"\n")[2].startswith(b'{"event":"done"')
