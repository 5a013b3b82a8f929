"""Reads the messages of a round out of the shared file while it grows, and counts its lines."""

from __future__ import annotations

import io
from dataclasses import replace
from pathlib import Path

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.insight.timeline.page import ShownMessage, entries
from votesync_cli.votes.blocks import FileRound, rounds_in

_PIECE = 1 << 20
MOST_BYTES = 1 << 16  # of a round


class SharedText:
    """The file, read from its begin to its end once. Rounds are asked for in their order."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._position = self._lines = self._rounds = 0

    def closed(self) -> list[FileRound]:
        """The rounds that have been closed since the last call: all that is known of nodes that log no votes."""
        try:
            with self._path.open("rb") as stream:
                stream.seek(self._position)
                text, end, _ = stream.read(_PIECE).rpartition(SEPARATOR)
        except OSError:  # it appears with the first message
            return []
        rounds = [self._placed(one) for one in rounds_in(io.BytesIO(text + end))]
        self._position, self._lines = self._position + len(text + end), self._lines + (text + end).count(b"\n")
        self._rounds += len(rounds)
        return rounds

    def _placed(self, round_: FileRound) -> FileRound:
        """A round with the numbers of its lines, and its own, in the whole file."""
        blocks = tuple(replace(block, line=block.line + self._lines) for block in round_.blocks)
        return replace(round_, ordinal=round_.ordinal + self._rounds, blocks=blocks)

    def between(self, start: int, end: int, keep: str | None = None) -> list[ShownMessage]:
        """The messages between two offsets; none while they are not in this file. For `keep`, see `entries`."""
        try:
            with self._path.open("rb") as stream:
                if start < self._position:  # a file that was begun anew
                    self._position = self._lines = 0
                stream.seek(self._position)
                while self._position < start and (piece := stream.read(min(_PIECE, start - self._position))):
                    self._position, self._lines = self._position + len(piece), self._lines + piece.count(b"\n")
                text = stream.read(end - start if keep else min(end - start, MOST_BYTES)) if self._position == start else b""
        except OSError:  # a copy that is being rebuilt
            return []
        round_ = next(rounds_in(io.BytesIO(text)), None)
        return entries(self._placed(round_), keep) if round_ is not None else []
