"""Reads the shared file as its readers do, while the nodes write: it has to grow, and to hold what was answered."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from pathlib import Path

from node_runtime.protocol.blocks import native_body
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
        held = self.read()
        return [message for message in messages if _line(message.session, message.time, message.text) not in held]

    def check_answer(self, session: str, seq: int, time: int, text: str) -> None:
        """Look for a message that has been answered right now: it has to be there already."""
        if _line(session, time, text) not in self.read():
            what = f"message {seq} of client {session} was answered before it was in the file"
            self.sights.append(Sight(LOSS, what, (session, seq)))
        self.look()

    def look(self) -> None:
        """Compare the file with what was there before."""
        with self._lock:
            before, self._seen = self._seen, self.read()
            self.looks += self._seen != before
        if not self._seen.startswith(before):
            same = _common(before, self._seen)
            gone = before[same : same + 80].decode(errors="backslashreplace")
            what = f"{len(before) - same} bytes that readers had seen are gone, from byte {same} on: {gone!r}"
            self.sights.append(Sight(PREFIX, what))


def _line(session: str, time: int, text: str) -> bytes:
    return f"\nMensagem: {native_body(session, time, text)}\n".encode()


def _common(one: bytes, other: bytes) -> int:
    """How many bytes they have in common at the start."""
    pairs = enumerate(zip(one, other, strict=False))
    return next((at for at, (mine, its) in pairs if mine != its), min(len(one), len(other)))
