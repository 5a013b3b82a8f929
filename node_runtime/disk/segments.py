"""Appends frames to a journal's segments, which are files of a fixed size: one write and one fdatasync for each frame.

After that, the watermark names the frame as promised, so that a replay can tell a torn write from damage.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from node_runtime import platform
from node_runtime.disk.data_dir import JOURNAL_DIR, PROMISED_NAME, holds_segments
from node_runtime.disk.frames import (
    FRAME_HEAD,
    PROMISED_BYTES,
    SEGMENT_HEADER,
    FrameReader,
    Owner,
    decode_promised,
    encode_frame,
    encode_promised,
    encode_segment_header,
    first_frame,
)
from node_runtime.disk.replay import End, segment_name
from node_runtime.disk.storage import (
    Storage,
    check_in_place,
    create_durably,
    disk_error,
    is_unreadable,
    opened,
    prepare,
    publish,
    write_all,
)
from node_runtime.errors import JournalFull
from node_runtime.protocol.messages import Round
from node_runtime.protocol.round_codec import pack_rounds

_BLOCK = 4096
_COPY = 1024 * 1024


class Segments:
    """The segments of an open journal. Every method may raise OSError."""

    def __init__(self, storage: Storage, data_dir: str, owner: Owner, segment_bytes: int) -> None:
        self._storage = storage
        self._data_dir = data_dir
        self._directory = f"{data_dir}/{JOURNAL_DIR}"
        self._owner = owner
        self._seed = owner.seed
        self._segment_bytes = -(-segment_bytes // _BLOCK) * _BLOCK
        self.last_frame = 0
        self.current, self.path, self.end = 0, self._directory, 0  # where the next frame goes
        self._inode = self._size = 0
        self._handle = self._promised = -1

    def open_promised(self) -> int | None:
        """Open the watermark; its frame number, None where it is unknown."""
        path = f"{self._data_dir}/{PROMISED_NAME}"
        new = not holds_segments(self._storage, self._directory)  # so nothing is promised, whatever a damaged file says
        if new or self._storage.info_at(path) is None:
            self._promised = create_durably(
                self._storage, self._data_dir, PROMISED_NAME, encode_promised(self._seed, 0) if new else b""
            )
        else:
            self._promised = self._storage.open(path)
        return decode_promised(self._seed, self._storage.pread(self._promised, PROMISED_BYTES, 0), path)

    def go_on(self, end: End, promised: int | None) -> None:
        """Make all frames up to `end` durable and promised; the next one is written behind them."""
        self.last_frame = end.number
        self._continue_segment(end)
        if end.segment == 0 and promised == 0:
            return  # a new journal: everything is on the disk already
        storage = self._storage
        storage.fsync_dir(self._directory)  # a process that died between rename and fsync left a name that is not durable
        write_all(storage, self._promised, encode_promised(self._seed, end.number), 0)
        storage.fdatasync(self._promised)

    def append(self, after: int, rounds: Sequence[Round], decided: int, synced: int) -> int:
        """Write the next frame, make it durable and promise it; returns its offset in the segment.

        Raises: JournalFull, JournalGone.
        """
        storage, number = self._storage, self.last_frame + 1
        frame = encode_frame(self._seed, number, decided, synced, after, len(rounds), pack_rounds(rounds))
        if len(frame) > self._size - self.end:
            self._start_segment(len(frame))
        start = self.end
        write_all(storage, self._handle, frame, start)
        storage.fdatasync(self._handle)
        check_in_place(storage, self.path, self._inode, frame, start)
        write_all(storage, self._promised, encode_promised(self._seed, number), 0)
        self.end, self.last_frame = start + len(frame), number
        return start

    @contextmanager
    def reader(self, segment: int) -> Iterator[FrameReader]:
        """A reader of the frames that a segment has by now."""
        if segment == self.current:
            yield FrameReader(self._storage, self._handle, self.end, self._seed)
            return
        with opened(self._storage, f"{self._directory}/{segment_name(segment)}") as handle:
            yield FrameReader(self._storage, handle, self._storage.info(handle).size, self._seed)

    def sync_promised(self) -> None:
        """Write the watermark again, and make it durable."""
        write_all(self._storage, self._promised, encode_promised(self._seed, self.last_frame), 0)
        self._storage.fdatasync(self._promised)

    def restore_promised(self) -> bool:
        """Write the watermark again if it is damaged. Returns whether that was necessary."""
        if self._storage.pread(self._promised, PROMISED_BYTES, 0) == encode_promised(self._seed, self.last_frame):
            return False
        self.sync_promised()
        return True

    def restore_header(self, segment: int) -> bool:
        """Write the header of a segment again if it is damaged or the segment is gone. Returns whether that was necessary.

        If the first frame is lost too, the header names frame 0. A replay then needs a patch to get past it.
        """
        storage = self._storage
        path = f"{self._directory}/{segment_name(segment)}"
        if storage.info_at(path) is None:
            storage.close(storage.open(path, create=True))
        with opened(storage, path) as handle:
            try:
                if first_frame(storage.pread(handle, SEGMENT_HEADER, 0), path, self._owner, segment) is not None:
                    return False
                frame = FrameReader(storage, handle, storage.info(handle).size, self._seed).frame_at(SEGMENT_HEADER)
            except OSError as error:
                if not is_unreadable(error):
                    raise
                return False  # the header may be sound, and the check of the rounds reports a bad sector
            first = 0 if frame is None else frame.number
            if segment == self.current and self.end == SEGMENT_HEADER:
                first = self.last_frame + 1
            write_all(storage, handle, encode_segment_header(self._owner, segment, first), 0)
            storage.fdatasync(handle)
        storage.fsync_dir(self._directory)
        return True

    def close(self) -> None:
        """Close the segment and the watermark."""
        for handle in (self._handle, self._promised):
            if handle >= 0:
                self._storage.close(handle)
        self._handle = self._promised = -1

    def _continue_segment(self, end: End) -> None:
        """Go on behind `end`; writes again what is not known to be synced (rule 24)."""
        storage = self._storage
        if end.segment == 0:
            self._start_segment(0)
            return
        self._go_to(end.segment)
        self.end = end.offset
        self._handle = storage.open(self.path)
        self._size = storage.info(self._handle).size
        if self._size < self._segment_bytes:
            storage.allocate(self._handle, self._segment_bytes)
            self._size = self._segment_bytes
        for at in range(end.first_unsure, end.offset, _COPY):
            write_all(storage, self._handle, storage.pread(self._handle, min(_COPY, end.offset - at), at), at)
        storage.fdatasync(self._handle)

    def _start_segment(self, room: int) -> None:
        """Go on in a new segment that holds a frame of `room` bytes at least (rule 26).

        Raises: JournalFull, OSError.
        """
        number = self.current + 1
        size = max(self._segment_bytes, -(-(SEGMENT_HEADER + max(room, FRAME_HEAD)) // _BLOCK) * _BLOCK)
        header = encode_segment_header(self._owner, number, self.last_frame + 1)
        try:
            handle = prepare(self._storage, self._directory, segment_name(number), size)
        except OSError as error:
            if error.errno not in platform.FULL:
                raise
            raise disk_error(self._directory, error, JournalFull) from None
        publish(self._storage, handle, self._directory, segment_name(number), header)
        if self._handle >= 0:
            self._storage.close(self._handle)
        self._handle, self.end, self._size = handle, SEGMENT_HEADER, size
        self._go_to(number)

    def _go_to(self, segment: int) -> None:
        self.current, self.path = segment, f"{self._directory}/{segment_name(segment)}"
        self._inode = self._storage.inode(self.path)
