"""Reads the shared file as its readers do, while the nodes write: it has to grow, and to hold what was answered."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from pathlib import Path

from votesync_cli.lab.grade.promises import LOSS, PREFIX
from votesync_cli.lab.grade.trial import Sight, TrialMessage


class FileReader:
    """`sights` is what it saw that must not be; `looks` how often it found new text. For several threads."""

    def __init__(self, path: Path) -> None:
        self.sights: list[Sight] = []
        self.looks = 0
        self._path = path
        self._seen = b""
        self._lock = threading.Lock()

    def read(self) -> bytes:
        """The whole file; nothing if there is none."""
        try:
            return self._path.read_bytes()
        except FileNotFoundError:
            return b""

    def missing(self, messages: Iterable[TrialMessage]) -> list[TrialMessage]:
        """Those of these messages that are not in the file."""
        whole_lines = set(self.read().split(b"\n")[:-1])
        return [message for message in messages if message.line.lstrip("\n").encode() not in whole_lines]

    def check_answer(self, message: TrialMessage) -> None:
        """Look for a message that has been answered right now: it has to be there already."""
        if self.missing([message]):
            what = f"message {message.seq} of client {message.session} was answered before it was in the file"
            self.sights.append(Sight(LOSS, what, (message.session, message.seq)))
        self.look()

    def look(self) -> None:
        """Compare the file with what was there before."""
        with self._lock:
            before, now = self._seen, self.read()
            self._seen = now
            self.looks += now != before
        if not now.startswith(before):
            same = next((at for at, byte in enumerate(now) if byte != before[at]), len(now))
            gone = before[same : same + 80].decode(errors="backslashreplace")
            what = f"{len(before) - same} bytes that readers had seen are gone, from byte {same} on: {gone!r}"
            self.sights.append(Sight(PREFIX, what))
