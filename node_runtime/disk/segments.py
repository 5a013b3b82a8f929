"""Appends frames to a journal's segments, which are preallocated files. Each frame takes one write and one fdatasync.

The frame's number is then written to the watermark (the file `promised`), so that a replay can tell a torn write from damage.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from node_runtime import platform
from node_runtime.disk.data_dir import JOURNAL_DIR, WATERMARK_NAME, has_segments
from node_runtime.disk.frames import (
    FRAME_HEADER_BYTES,
    SEGMENT_HEADER_BYTES,
    WATERMARK_BYTES,
    FrameReader,
    JournalOwner,
    decode_watermark,
    encode_frame,
    encode_segment_header,
    encode_watermark,
    read_first_frame_number,
)
from node_runtime.disk.replay import JournalEnd, segment_name
from node_runtime.disk.storage import (
    Storage,
    check_not_replaced,
    create_durably,
    create_temp_file,
    disk_error,
    is_unreadable,
    open_file,
    publish_temp_file,
    write_all,
)
from node_runtime.errors import JournalFull
from node_runtime.protocol.messages import Round
from node_runtime.protocol.round_codec import pack_rounds

_BLOCK_BYTES = 4096
_COPY_BYTES = 1024 * 1024


class Segments:
    """The segments of an open journal. Every method may raise OSError."""

    def __init__(self, storage: Storage, data_dir: str, owner: JournalOwner, segment_bytes: int) -> None:
        self._storage = storage
        self._data_dir = data_dir
        self._directory = f"{data_dir}/{JOURNAL_DIR}"
        self._owner = owner
        self._seed = owner.checksum_seed
        self._segment_bytes = _round_up_to_block(segment_bytes)
        self.last_frame = 0
        self._watermark_handle = -1

        # The segment that is being written.
        self.current = 0
        self.path = self._directory
        self.end = 0  # the offset of the next frame
        self._inode = 0
        self._size = 0
        self._handle = -1

    def open_watermark(self) -> int | None:
        """Open the watermark. Return its frame number, or None if that is unknown."""
        path = f"{self._data_dir}/{WATERMARK_NAME}"
        if not has_segments(self._storage, self._directory):
            # Without segments, no frame was acknowledged, so an old or damaged watermark does not matter.
            self._watermark_handle = create_durably(
                self._storage, self._data_dir, WATERMARK_NAME, encode_watermark(self._seed, 0)
            )
        elif self._storage.stat(path) is None:
            self._watermark_handle = create_durably(self._storage, self._data_dir, WATERMARK_NAME, b"")  # empty means unknown
        else:
            self._watermark_handle = self._storage.open(path)
        return decode_watermark(self._seed, self._storage.pread(self._watermark_handle, WATERMARK_BYTES, 0), path)

    def resume_at(self, end: JournalEnd, watermark: int | None) -> None:
        """Prepare to append after `end`. Fsync all frames up to there, and move the watermark to the last of them."""
        self.last_frame = end.frame_number
        self._continue_segment(end)
        if end.segment == 0 and watermark == 0:
            return  # a new journal: everything is on the disk already
        storage = self._storage
        storage.fsync_dir(self._directory)  # the previous process may have crashed between a rename and its fsync
        write_all(storage, self._watermark_handle, encode_watermark(self._seed, end.frame_number), 0)
        storage.fdatasync(self._watermark_handle)

    def append(self, after: int, rounds: Sequence[Round], decided: int, synced: int) -> int:
        """Write and fsync the next frame, then advance the watermark. Return the frame's offset in the segment.

        Raises: JournalFull, JournalGone.
        """
        storage = self._storage
        number = self.last_frame + 1
        frame = encode_frame(self._seed, number, decided, synced, after, len(rounds), pack_rounds(rounds))
        if len(frame) > self._size - self.end:
            self._start_segment(len(frame))
        start = self.end
        write_all(storage, self._handle, frame, start)
        storage.fdatasync(self._handle)
        check_not_replaced(storage, self.path, self._inode, frame, start)
        write_all(storage, self._watermark_handle, encode_watermark(self._seed, number), 0)
        self.end = start + len(frame)
        self.last_frame = number
        return start

    @contextmanager
    def open_reader(self, segment: int) -> Iterator[FrameReader]:
        """Open a reader for the frames that a segment has so far."""
        if segment == self.current:
            yield FrameReader(self._storage, self._handle, self.end, self._seed)
            return
        with open_file(self._storage, f"{self._directory}/{segment_name(segment)}") as handle:
            yield FrameReader(self._storage, handle, self._storage.fstat(handle).size, self._seed)

    def sync_watermark(self) -> None:
        """Rewrite and fsync the watermark."""
        write_all(self._storage, self._watermark_handle, encode_watermark(self._seed, self.last_frame), 0)
        self._storage.fdatasync(self._watermark_handle)

    def repair_watermark(self) -> bool:
        """Rewrite the watermark if it is damaged. Return whether it was."""
        if self._storage.pread(self._watermark_handle, WATERMARK_BYTES, 0) == encode_watermark(self._seed, self.last_frame):
            return False
        self.sync_watermark()
        return True

    def repair_header(self, segment: int) -> bool:
        """Rewrite the header of a segment if it is damaged or the segment is missing. Return whether it was.

        If the first frame is lost too, the header names frame 0. A replay then needs a patch to get past it.
        """
        storage = self._storage
        path = f"{self._directory}/{segment_name(segment)}"
        if storage.stat(path) is None:
            storage.close(storage.open(path, create=True))
        with open_file(storage, path) as handle:
            try:
                if (
                    read_first_frame_number(storage.pread(handle, SEGMENT_HEADER_BYTES, 0), path, self._owner, segment)
                    is not None
                ):
                    return False
                frame = FrameReader(storage, handle, storage.fstat(handle).size, self._seed).frame_at(SEGMENT_HEADER_BYTES)
            except OSError as error:
                if not is_unreadable(error):
                    raise
                return False  # the header may be intact, and the check of the rounds reports a bad sector
            first = 0 if frame is None else frame.number
            if segment == self.current and self.end == SEGMENT_HEADER_BYTES:
                first = self.last_frame + 1
            write_all(storage, handle, encode_segment_header(self._owner, segment, first), 0)
            storage.fdatasync(handle)
        storage.fsync_dir(self._directory)
        return True

    def close(self) -> None:
        """Close the segment and the watermark."""
        for handle in (self._handle, self._watermark_handle):
            if handle >= 0:
                self._storage.close(handle)
        self._handle = -1
        self._watermark_handle = -1

    def _continue_segment(self, end: JournalEnd) -> None:
        """Open the segment of `end` for appending.

        Frames that are not known to be fsynced are rewritten: after a failed fsync, they may exist only in the page cache
        (invariant 24).
        """
        storage = self._storage
        if end.segment == 0:
            self._start_segment(0)
            return
        self._set_current(end.segment)
        self.end = end.offset
        self._handle = storage.open(self.path)
        self._size = storage.fstat(self._handle).size
        if self._size < self._segment_bytes:
            storage.allocate(self._handle, self._segment_bytes)
            self._size = self._segment_bytes
        for offset in range(end.unsynced_offset, end.offset, _COPY_BYTES):
            data = storage.pread(self._handle, min(_COPY_BYTES, end.offset - offset), offset)
            write_all(storage, self._handle, data, offset)
        storage.fdatasync(self._handle)

    def _start_segment(self, frame_bytes: int) -> None:
        """Durably create the next segment, large enough for a frame of `frame_bytes` (invariant 26).

        Raises: JournalFull, OSError.
        """
        number = self.current + 1
        min_size = _round_up_to_block(SEGMENT_HEADER_BYTES + max(frame_bytes, FRAME_HEADER_BYTES))
        size = max(self._segment_bytes, min_size)
        header = encode_segment_header(self._owner, number, self.last_frame + 1)
        try:
            handle = create_temp_file(self._storage, self._directory, segment_name(number), size)
        except OSError as error:
            if error.errno not in platform.DISK_FULL_ERRORS:
                raise
            raise disk_error(self._directory, error, JournalFull) from None
        publish_temp_file(self._storage, handle, self._directory, segment_name(number), header)
        if self._handle >= 0:
            self._storage.close(self._handle)
        self._handle = handle
        self.end = SEGMENT_HEADER_BYTES
        self._size = size
        self._set_current(number)

    def _set_current(self, segment: int) -> None:
        self.current = segment
        self.path = f"{self._directory}/{segment_name(segment)}"
        self._inode = self._storage.inode(self.path)


def _round_up_to_block(size: int) -> int:
    return (size + _BLOCK_BYTES - 1) // _BLOCK_BYTES * _BLOCK_BYTES
