"""The node's term, its vote and the members of its cluster on disk: two equal slots, so that one damaged slot loses nothing.

The slots are written and synced one after the other (rule 1); a crash between them leaves the newer and the older
state, and the newer one counts. A file without one good slot stops the node (rule 28).
"""

from __future__ import annotations

import struct
import zlib
from typing import NamedTuple

from node_runtime.disk.storage import Storage, check_in_place, create_durably, disk_errors, opened, write_all
from node_runtime.errors import JournalError, NewerFormatError
from node_runtime.protocol.messages import MAX_NODES, HardState

STATE_NAME = "state"
SLOT_BYTES = 4096  # a sector of its own for each slot on every disk in use
STATE_VERSION = 2
COMPACTED_VERSION = 3  # the same bytes; older nodes would take a journal without its first segments for a damaged one

_MAGIC = b"VSST"
# magic, version, node, tag, identity, sequence, term, vote (-1: none), recovering, members (a bit each)
_SLOT = struct.Struct("<4sHH8s16sQQi?Q")
_SLOT_1 = struct.Struct("<4sHH8s16sQQi?")  # version 1 had no members
VERSION = slice(4, 6)  # where the state file and the segments have it, in every version
_CRC = struct.Struct("<I")


class _Slot(NamedTuple):
    sequence: int
    identity: bytes
    state: HardState
    members: frozenset[int] | None  # None in version 1, which had none
    is_compacted: bool = False


class StateFile:
    """The open state file; `state` is what is durable in it, `identity` names this journal and no other.

    `members` are the first members of the cluster, with this one only if it is one of them with this journal. So they are none
    where the only one was replaced.
    """

    def __init__(self, storage: Storage, path: str, tag: bytes, node: int, handle: int, slot: _Slot) -> None:
        self._storage = storage
        self._path = path
        self._tag = tag
        self._node = node
        self._handle = handle
        self._sequence = slot.sequence
        self._inode = storage.inode(path)
        self._latest = b""
        self.identity = slot.identity
        self.state = slot.state
        self.members = slot.members or frozenset()
        self.is_compacted = slot.is_compacted

    @classmethod
    def create(cls, storage: Storage, data_dir: str, tag: bytes, node: int, members: frozenset[int]) -> StateFile:
        """Make the file of a node that has never voted.

        Raises: DiskError.
        """
        path = f"{data_dir}/{STATE_NAME}"
        slot = _Slot(1, storage.nonce(), HardState(), members)
        with disk_errors(path):
            handle = create_durably(storage, data_dir, STATE_NAME, _encode(slot, tag, node) * 2)
        return cls(storage, path, tag, node, handle, slot)

    @classmethod
    def load(cls, storage: Storage, data_dir: str, tag: bytes, node: int, members: frozenset[int]) -> StateFile | None:
        """Read the file, None where there is none; writes both slots again, so a damaged or unsure one is mended.

        `members` are stored where none are known yet, before this node votes for the first time (rule 64).

        Raises: JournalError where it is damaged, or another cluster's or node's (rules 27, 28); DiskError.
        """
        path = f"{data_dir}/{STATE_NAME}"
        with disk_errors(path):
            info = storage.info_at(path)
            if info is None or info.size == 0:
                return None
            handle = storage.open(path)
            halves = [storage.pread(handle, SLOT_BYTES, place) for place in (0, SLOT_BYTES)]
        try:
            slots = [slot for slot in (_decode(half, path, tag, node) for half in halves) if slot is not None]
            if not slots:
                raise JournalError(
                    f"{path} is damaged in both copies, so this node no longer knows its vote. Restore it from a copy"
                    " made while the node was down, or start over with `votesync up --fresh`."
                )
            slot = max(slots, key=lambda slot: slot.sequence)
            file = cls(storage, path, tag, node, handle, slot._replace(members=members) if slot.members is None else slot)
            file.save(file.state)
            with disk_errors(path):
                storage.fsync_dir(data_dir)  # whoever made the file may have died before its name was durable
        except BaseException:
            storage.close(handle)
            raise
        return file

    def save(self, state: HardState) -> None:
        """Make `state` durable in both slots.

        Raises: JournalGone, DiskError.
        """
        assert state.term >= self.state.term, f"the term would fall from {self.state.term} to {state.term} (rule 5)"
        self._sequence += 1
        slot = _encode(_Slot(self._sequence, self.identity, state, self.members, self.is_compacted), self._tag, self._node)
        with disk_errors(self._path):
            for place in (0, SLOT_BYTES):
                write_all(self._storage, self._handle, slot, place)
                self._storage.fdatasync(self._handle)
        self._latest = slot
        self.check_in_place()
        self.state = state

    def check_in_place(self) -> None:
        """Check that nobody has removed or replaced the file.

        Raises: JournalGone, DiskError.
        """
        with disk_errors(self._path):
            check_in_place(self._storage, self._path, self._inode, self._latest, 0)

    def restore(self) -> bool:
        """Write both slots again if one of them is damaged. Returns whether that was necessary.

        Raises: JournalGone, DiskError.
        """
        with disk_errors(self._path):
            slots = [self._storage.pread(self._handle, len(self._latest), place) for place in (0, SLOT_BYTES)]
        if slots == [self._latest, self._latest]:
            return False
        self.save(self.state)
        return True

    def check_members(self, members: frozenset[int]) -> None:
        """Compare the first members with those that the node is told (rule 64).

        Raises: JournalError where the cluster has other members.
        """
        if self.members and self.members not in (members, members - {self._node}):
            raise JournalError(
                f"PEERS lists the nodes {_names(members)}, but this journal belongs to a cluster of the nodes"
                f" {_names(self.members)} (rule 64). Addresses may change, members may not: list the same nodes in PEERS, or"
                " start over with `votesync up --fresh`."
            )

    def leave_members(self) -> None:
        """This journal takes the place of a lost one, and is none of the first members (rule 76).

        Raises: DiskError.
        """
        self.members -= {self._node}
        self.save(self.state)

    def note_compaction(self) -> None:
        """Keep older versions of votesync from opening this journal, before it loses its first rounds (rule 96).

        Raises: DiskError.
        """
        if not self.is_compacted:
            self.is_compacted = True
            self.save(self.state)

    def close(self) -> None:
        """Give the handle back."""
        self._storage.close(self._handle)


def read_slot(storage: Storage, data_dir: str, tag: bytes, node: int) -> _Slot | None:
    """Read the state file without changing it. Returns None if both slots are damaged.

    Raises: JournalError if it belongs to another cluster or node; OSError.
    """
    path = f"{data_dir}/{STATE_NAME}"
    with opened(storage, path) as handle:
        slots = [_decode(storage.pread(handle, SLOT_BYTES, offset), path, tag, node) for offset in (0, SLOT_BYTES)]
    return max(filter(None, slots), key=lambda slot: slot.sequence, default=None)


def _encode(slot: _Slot, tag: bytes, node: int) -> bytes:
    vote = -1 if slot.state.voted_for is None else slot.state.voted_for
    members = sum([1 << member for member in slot.members or ()])
    version = COMPACTED_VERSION if slot.is_compacted else STATE_VERSION
    head = _SLOT.pack(
        _MAGIC, version, node, tag, slot.identity, slot.sequence, slot.state.term, vote, slot.state.recovering, members
    )
    return (head + _CRC.pack(zlib.crc32(head))).ljust(SLOT_BYTES, b"\0")


def _decode(half: bytes, path: str, tag: bytes, node: int) -> _Slot | None:
    """The slot, None where it is damaged.

    Raises: JournalError where it is sound but not this node's.
    """
    if len(half) < _SLOT.size + _CRC.size:
        return None
    check_version(path, half, _MAGIC, (STATE_VERSION, COMPACTED_VERSION), _SLOT.size)
    form = _SLOT_1 if int.from_bytes(half[VERSION], "little") == 1 else _SLOT
    head = half[: form.size]
    magic, version, of_node, of_tag, identity, sequence, term, vote, recovering, *more = form.unpack(head)
    if magic != _MAGIC or _CRC.unpack_from(half, form.size)[0] != zlib.crc32(head):
        return None
    if version not in (1, STATE_VERSION, COMPACTED_VERSION):
        return None
    check_owner(path, (of_tag, of_node), (tag, node))
    members = frozenset(node for node in range(MAX_NODES) if more[0] >> node & 1) if more else None
    return _Slot(
        sequence, identity, HardState(term, None if vote < 0 else vote, recovering), members, version == COMPACTED_VERSION
    )


def _names(members: frozenset[int]) -> str:
    return ", ".join(map(str, sorted(members)))


def check_version(path: str, data: bytes, magic: bytes, own: tuple[int, ...], size: int) -> None:
    """Look at a version before the checksum, whose place may be another one in later versions.

    `size` is where the checksum is in the `own` ones: if it is right with one of them, only the number is damaged.

    Raises: NewerFormatError.
    """
    if not data.startswith(magic) or int.from_bytes(data[VERSION], "little") <= max(own):
        return
    as_own = [data[: VERSION.start] + version.to_bytes(2, "little") + data[VERSION.stop : size] for version in own]
    if _CRC.unpack_from(data, size)[0] not in map(zlib.crc32, as_own):
        raise NewerFormatError(path)


def check_owner(path: str, stored: tuple[bytes, int], own: tuple[bytes, int]) -> None:
    """Compare (cluster tag, node) of a file with this node's.

    Raises: JournalError (rule 27).
    """
    if stored[0] != own[0]:
        raise JournalError(
            f"{path} belongs to another cluster. Give this node its own DATA_DIR, or set CLUSTER back to the old name."
            f" If the journal is from before `votesync recover`, run `votesync replace {own[1]}`."
        )
    if stored[1] != own[1]:
        raise JournalError(f"{path} belongs to node {stored[1]}, but this is node {own[1]}. Give each node its own DATA_DIR.")
