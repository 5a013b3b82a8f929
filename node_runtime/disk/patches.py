"""Patches: files with decided rounds that replace a damaged part of the journal's segments (docs/guides/backup.md#damage).

A segment cannot be repaired in place, because only this node knew how its rounds were grouped into frames. So the damaged bytes
stay, and reads and replays take the rounds from the patch. A patch has a header, frames like a segment, and an end marker.
"""

import re
import struct
import zlib
from collections.abc import Generator, Iterable, Sequence
from typing import NamedTuple

from node_runtime.disk.frames import Frame, FrameReader, JournalOwner, encode_frame
from node_runtime.disk.index import ResumePosition
from node_runtime.disk.storage import Storage, open_file, remove_if_exists, write_all
from node_runtime.protocol.messages import Digest, Round
from node_runtime.protocol.round_codec import pack_rounds

PATCH_HEADER_BYTES = 64
_DRAFT = "patch.tmp"
_MAGIC = b"VSP1"  # with the version of the format
_END_MARKER = b"VSND"  # so that a patch never ends in a zero byte: recorded runs strip trailing zeros
_FIELDS = struct.Struct("<4sQQ16sIQQ")  # magic, after, last, parent, `ResumePosition`
_CRC = struct.Struct("<I")
_NAME = re.compile(r"\d{12,}\.patch\Z")


class Patch(NamedTuple):
    """Holds the rounds from `after` + 1 to `last`. The segments continue with the frame at `resume`."""

    after: int
    last: int
    parent: Digest  # of round `after`
    resume: ResumePosition


class PatchFiles:
    """The patches of one journal. Every method may raise OSError."""

    def __init__(self, storage: Storage, directory: str, owner: JournalOwner) -> None:
        self._storage = storage
        self._directory = directory
        self._seed = owner.checksum_seed
        self.patches: list[Patch] = []
        self._last_read: tuple[Patch, Frame] | None = None  # so that reading a long patch in parts takes linear time

    def load(self) -> None:
        """Load the patches whose headers are intact."""
        self.patches = []
        for name in filter(_NAME.match, self._storage.listdir(self._directory)):
            with open_file(self._storage, f"{self._directory}/{name}") as handle:
                patch = self._decode_header(self._storage.pread(handle, PATCH_HEADER_BYTES, 0))
            if patch is not None and name == _file_name(patch):
                self.patches.append(patch)

    def containing(self, index: int) -> list[Patch]:
        """Return the patches that have this round."""
        return [patch for patch in self.patches if patch.after < index <= patch.last]

    def frames(self, patch: Patch, first_round: int) -> Generator[Frame]:
        """Yield the frames of a patch, starting with the one that holds `first_round`. Stop at the first damaged one."""
        offset = PATCH_HEADER_BYTES
        if self._last_read is not None:
            last_patch, last_frame = self._last_read
            if last_patch == patch and last_frame.after < first_round:
                offset = last_frame.start
        with open_file(self._storage, self._path(patch)) as handle:
            if self._decode_header(self._storage.pread(handle, PATCH_HEADER_BYTES, 0)) != patch:
                return
            reader = FrameReader(self._storage, handle, self._storage.fstat(handle).size, self._seed)
            for frame in reader.frames(offset):
                if frame.after + frame.round_count >= first_round:
                    self._last_read = patch, frame
                    yield frame

    def is_complete(self, patch: Patch) -> bool:
        """Return whether all rounds of a patch can be read."""
        reached = patch.after
        for frame in self.frames(patch, patch.after + 1):
            reached = frame.after + frame.round_count
        return reached == patch.last

    def write_draft(self, offset: int, rounds: Sequence[Round]) -> int:
        """Write rounds to the draft of a patch as one frame, and return the offset of the next frame."""
        frame = encode_frame(
            self._seed,
            number=0,
            decided=rounds[-1].index,
            synced=0,
            after=rounds[0].index - 1,
            round_count=len(rounds),
            payload=pack_rounds(rounds),
        )
        with open_file(self._storage, f"{self._directory}/{_DRAFT}", create=True) as handle:
            self._storage.truncate(handle, offset)
            write_all(self._storage, handle, frame + _END_MARKER, offset)
            self._storage.fdatasync(handle)
        return offset + len(frame)

    def publish(self, patch: Patch) -> None:
        """Make the draft a durable patch, and delete the patches that it replaces."""
        fields = _FIELDS.pack(_MAGIC, patch.after, patch.last, patch.parent, *patch.resume)
        with open_file(self._storage, f"{self._directory}/{_DRAFT}") as handle:
            write_all(self._storage, handle, fields + _CRC.pack(zlib.crc32(fields, self._seed)), 0)
            self._storage.fdatasync(handle)
        self._storage.rename(f"{self._directory}/{_DRAFT}", self._path(patch))
        self._storage.fsync_dir(self._directory)
        self._last_read = None
        others = [other for other in self.patches if other.after != patch.after]
        self.patches = [*others, patch]
        self.delete([other for other in others if patch.after < other.after and other.last <= patch.last])

    def delete(self, patches: Iterable[Patch]) -> None:
        """Delete patches durably."""
        for patch in patches:
            remove_if_exists(self._storage, self._path(patch))
            self._storage.fsync_dir(self._directory)
            self.patches.remove(patch)

    def mark_broken(self, patches: Iterable[Patch]) -> None:
        """Rename patches that a replay cannot reach to `.broken`: their rounds may be the last intact ones."""
        for patch in patches:
            self._storage.rename(self._path(patch), f"{self._path(patch)}.{patch.last}.broken")
            self._storage.fsync_dir(self._directory)
            self.patches.remove(patch)

    def _path(self, patch: Patch) -> str:
        return f"{self._directory}/{_file_name(patch)}"

    def _decode_header(self, header: bytes) -> Patch | None:
        """Return the patch that a header describes, or None if the header is damaged or another journal's."""
        fields = header[: _FIELDS.size]
        checksum = header[_FIELDS.size : _FIELDS.size + _CRC.size]
        if not fields.startswith(_MAGIC) or checksum != _CRC.pack(zlib.crc32(fields, self._seed)):
            return None
        _, after, last, parent, segment, offset, frame = _FIELDS.unpack(fields)
        return Patch(after, last, parent, ResumePosition(segment, offset, frame))


def _file_name(patch: Patch) -> str:
    return f"{patch.after + 1:012d}.patch"
