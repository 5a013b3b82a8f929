"""Reads the messages of a round out of the shared file while it grows, and counts its lines."""

import io
from dataclasses import replace
from pathlib import Path

from node_runtime.protocol.block_parser import split_incomplete_block
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.evidence.reading.file_cursor import FileCursor
from votesync_cli.evidence.votelog.blocks import FileRound, parse_file_rounds
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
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
    """Reads the shared file once from start to end. Rounds have to be requested in their order.

    `has_started_over` tells whether the last call of `read_new_rounds` found that the file had been overwritten or removed.
    """

    def __init__(self, path: Path) -> None:
        self._cursor = FileCursor(path)
        self._open_round = b""  # what was read after the last separator
        self._round_count = 0
        self.has_started_over = False

    def has_lost_rounds(self) -> bool:
        """Return whether the file was overwritten, emptied or removed after a whole round had been read."""
        with suppress_and_log(OSError):
            return self._round_count > 0 and self._cursor.has_lost_bytes()
        return False

    def read_new_rounds(self) -> list[FileRound]:
        """Return the rounds that were closed since the last call, and the one that is open. For nodes without vote logs."""
        try:
            data, self.has_started_over = self._cursor.read_new_bytes(_CHUNK_SIZE - len(self._open_round))
        except OSError:  # a container may keep its files private
            log_suppressed_error()
            self.has_started_over = False
            return []
        if self.has_started_over:
            self._open_round = b""
            self._round_count = 0
        data = self._open_round + data
        text, rest = split_incomplete_block(data)
        line_count = self._cursor.line_count - data.count(b"\n")
        rounds = [self._renumber(round_, line_count) for round_ in parse_file_rounds(io.BytesIO(text))]
        self._open_round = text.rpartition(SEPARATOR)[2] + rest
        self._round_count += sum(round_.end is not None for round_ in rounds)
        return rounds

    def read_messages(self, start: int, end: int, keep: str | None = None, *, is_whole: bool = False) -> list[ShownMessage]:
        """Return the messages between two offsets, if the file has them yet. For the options, see `list_shown_messages`."""
        cursor = self._cursor
        if start < cursor.offset:
            cursor.rewind()
        try:
            while cursor.offset < start:
                if not cursor.read_new_bytes(min(_CHUNK_SIZE, start - cursor.offset)).data:
                    return []
            with cursor.path.open("rb") as stream:
                stream.seek(start)
                text = stream.read(end - start if keep or is_whole else min(end - start, MAX_ROUND_BYTES))
        except OSError:  # a copy that is being rebuilt
            log_suppressed_error()
            return []
        round_ = next(parse_file_rounds(io.BytesIO(text)), None)
        if round_ is not None:
            return list_shown_messages(self._renumber(round_, cursor.line_count), keep, is_whole=is_whole)
        return []

    def _renumber(self, round_: FileRound, line_count: int) -> FileRound:
        """Return a round of the chunk after `line_count` lines, with its ordinal and line numbers counted in the whole file."""
        blocks = tuple(replace(block, line=block.line + line_count) for block in round_.blocks)
        return replace(round_, ordinal=round_.ordinal + self._round_count, blocks=blocks)
