"""Reads the messages of a round out of the shared file while it grows, and counts its lines."""

from __future__ import annotations

import io
from dataclasses import replace
from pathlib import Path

from node_runtime.file_system import file_size
from node_runtime.protocol.block_parser import split_incomplete_block
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.debug_log import log_suppressed_error
from votesync_cli.evidence.votelog.blocks import FileRound, parse_file_rounds
from votesync_cli.views.timeline.page import ShownMessage, list_shown_messages

_CHUNK_SIZE = 1 << 20
MAX_ROUND_BYTES = 1 << 16  # only this much of a round is read


class FileSearch:
    """Searches a growing file for a text, from the offset `start` on."""

    def __init__(self, text: bytes, start: int) -> None:
        self._text = text
        self._position = start
        self._window = b""

    def search_new_bytes(self, path: Path) -> bool:
        """Read what was added since the last call, and return whether the text has been found."""
        try:
            with path.open("rb") as stream:
                stream.seek(self._position)
                while self._text not in self._window and (chunk := stream.read(_CHUNK_SIZE)):
                    self._position += len(chunk)
                    self._window = self._window[-len(self._text) :] + chunk
        except OSError:  # the file is created with the first message
            log_suppressed_error()
            return False
        return self._text in self._window


class SharedFileReader:
    """Reads the shared file once from start to end. Rounds have to be requested in their order."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._position = 0
        self._line_count = 0  # before `_position`
        self._round_count = 0

    def has_lost_rounds(self) -> bool:
        """Return whether the file was emptied or removed after a whole round had been read."""
        return file_size(self._path) < self._position

    def read_new_rounds(self) -> list[FileRound]:
        """Return the rounds that were closed since the last call, and the one that is open. For nodes without vote logs."""
        try:
            with self._path.open("rb") as stream:
                stream.seek(self._position)
                text, _ = split_incomplete_block(stream.read(_CHUNK_SIZE))
        except OSError:  # the file is created with the first message
            log_suppressed_error()
            return []
        body, separator, _ = text.rpartition(SEPARATOR)
        rounds = [self._renumber(round_) for round_ in parse_file_rounds(io.BytesIO(text))]
        self._advance(body + separator)
        self._round_count += sum(round_.end is not None for round_ in rounds)
        return rounds

    def read_messages(self, start: int, end: int, keep: str | None = None) -> list[ShownMessage]:
        """Return the messages between two offsets, if the file has them yet. For `keep`, see `list_shown_messages`."""
        try:
            with self._path.open("rb") as stream:
                if start < self._position:  # the file was replaced by a new one
                    self._position = 0
                    self._line_count = 0
                stream.seek(self._position)
                while self._position < start:
                    chunk = stream.read(min(_CHUNK_SIZE, start - self._position))
                    if not chunk:
                        return []
                    self._advance(chunk)
                text = stream.read(end - start if keep else min(end - start, MAX_ROUND_BYTES))
        except OSError:  # a copy that is being rebuilt
            log_suppressed_error()
            return []
        round_ = next(parse_file_rounds(io.BytesIO(text)), None)
        if round_ is not None:
            return list_shown_messages(self._renumber(round_), keep)
        return []

    def _advance(self, text: bytes) -> None:
        self._position += len(text)
        self._line_count += text.count(b"\n")

    def _renumber(self, round_: FileRound) -> FileRound:
        """Return a round that was parsed from a chunk, with its ordinal and line numbers counted in the whole file."""
        blocks = tuple(replace(block, line=block.line + self._line_count) for block in round_.blocks)
        return replace(round_, ordinal=round_.ordinal + self._round_count, blocks=blocks)
