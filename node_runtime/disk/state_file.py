"""The state file: a node's term, its vote and the cluster's initial members.

The file has two identical slots, so one damaged slot loses nothing. They are written and fsynced one after the other (invariant
1). After a crash between the two writes, the newer slot counts. Without an intact slot, the node refuses to start, because it
could vote twice in a term (invariant 28).
"""

import struct
import zlib
from typing import NamedTuple

from node_runtime.disk.storage import Storage, check_not_replaced, create_durably, disk_errors, open_file, write_all
from node_runtime.errors import LOST_JOURNAL_HINT, JournalError, NewerFormatError
from node_runtime.protocol.layout import STATE_NAME
from node_runtime.protocol.messages import MAX_NODES, HardState

SLOT_BYTES = 4096  # so that the two slots are in different sectors on any common disk
STATE_VERSION = 2
COMPACTED_VERSION = 3  # the same layout; locks out older nodes, which would mistake a compacted journal for a damaged one

_MAGIC = b"VSST"
# magic, version, node, tag, identity, sequence, term, vote (-1: none), recovering, members (a bit each)
_SLOT = struct.Struct("<4sHH8s16sQQi?Q")
_SLOT_V1 = struct.Struct("<4sHH8s16sQQi?")  # version 1 had no members
VERSION_FIELD = slice(4, 6)  # where the version number is in state files and segments, in every format
_CRC = struct.Struct("<I")


class Slot(NamedTuple):
    sequence: int
    identity: bytes
    state: HardState
    members: frozenset[int] | None  # None in version 1, which had none
    is_compacted: bool = False


class StateFile:
    """The open state file. `state` is its durable content, and `identity` identifies the journal.

    `members` are the cluster's initial members. This node is among them only if it still has its original journal, so the set
    is empty after the only member was replaced.
    """

    def __init__(self, storage: Storage, path: str, tag: bytes, node: int, handle: int, slot: Slot) -> None:
        self._storage = storage
        self._path = path
        self._tag = tag
        self._node = node
        self._handle = handle
        self._sequence = slot.sequence
        self._inode = storage.inode(path)
        self._encoded_slot = b""
        self.identity = slot.identity
        self.state = slot.state
        self.members = slot.members or frozenset()
        self.is_compacted = slot.is_compacted

    @classmethod
    def create(cls, storage: Storage, data_dir: str, tag: bytes, node: int, members: frozenset[int]) -> StateFile:
        """Create the state file of a node that has never voted.

        Raises: DiskError.
        """
        path = f"{data_dir}/{STATE_NAME}"
        slot = Slot(1, storage.random_id(), HardState(), members)
        with disk_errors(path):
            handle = create_durably(storage, data_dir, STATE_NAME, _encode_slot(slot, tag, node) * 2)
        return cls(storage, path, tag, node, handle, slot)

    @classmethod
    def load(cls, storage: Storage, data_dir: str, tag: bytes, node: int, members: frozenset[int]) -> StateFile | None:
        """Open the state file, or return None if there is none.

        Both slots are rewritten, in case one is damaged or was never fsynced. If the file has no members yet, `members` are
        stored, before this node can vote (invariant 64).

        Raises: JournalError if the file is damaged or belongs to another cluster or node (invariants 27, 28); DiskError.
        """
        path = f"{data_dir}/{STATE_NAME}"
        with disk_errors(path):
            info = storage.stat(path)
            if info is None or info.size == 0:
                return None
            handle = storage.open(path)
            encoded_slots = [storage.pread(handle, SLOT_BYTES, offset) for offset in (0, SLOT_BYTES)]
        try:
            decoded_slots = [_decode_slot(data, path, tag, node) for data in encoded_slots]
            slots = [slot for slot in decoded_slots if slot is not None]
            if not slots:
                raise JournalError(
                    f"{path} is damaged in both copies, so this node no longer knows its vote",
                    f"Restore it from a copy made while the node was down, or {LOST_JOURNAL_HINT}.",
                )
            slot = max(slots, key=lambda slot: slot.sequence)
            if slot.members is None:
                slot = slot._replace(members=members)
            file = cls(storage, path, tag, node, handle, slot)
            file.save(file.state)
            with disk_errors(path):
                storage.fsync_dir(data_dir)  # the file's creator may have crashed before it fsynced the directory
        except BaseException:
            storage.close(handle)
            raise
        return file

    def save(self, state: HardState) -> None:
        """Write and fsync `state` in both slots.

        Raises: JournalGone, DiskError.
        """
        assert state.term >= self.state.term, f"the term would decrease from {self.state.term} to {state.term} (invariant 5)"
        self._sequence += 1
        slot = _encode_slot(Slot(self._sequence, self.identity, state, self.members, self.is_compacted), self._tag, self._node)
        with disk_errors(self._path):
            for offset in (0, SLOT_BYTES):
                write_all(self._storage, self._handle, slot, offset)
                self._storage.fdatasync(self._handle)
        self._encoded_slot = slot
        self.check_not_replaced()
        self.state = state

    def check_not_replaced(self) -> None:
        """Check that the file was not removed or replaced.

        Raises: JournalGone, DiskError.
        """
        with disk_errors(self._path):
            check_not_replaced(self._storage, self._path, self._inode, self._encoded_slot, 0)

    def repair(self) -> bool:
        """Rewrite both slots if one of them is damaged. Return whether one was.

        Raises: JournalGone, DiskError.
        """
        with disk_errors(self._path):
            slots = [self._storage.pread(self._handle, len(self._encoded_slot), offset) for offset in (0, SLOT_BYTES)]
        if slots == [self._encoded_slot, self._encoded_slot]:
            return False
        self.save(self.state)
        return True

    def check_members(self, members: frozenset[int]) -> None:
        """Check that the configured members are the stored ones. Other members would mean other majorities (invariant 64).

        Raises: JournalError if they differ.
        """
        if self.members and self.members not in (members, members - {self._node}):
            raise JournalError(
                f"PEERS lists the nodes {_format_ids(members)}, but this journal belongs to a cluster of the nodes"
                f" {_format_ids(self.members)}",
                "Addresses may change, members may not: list the same nodes in PEERS (with `up`, set --nodes),"
                " or start over with `votesync up --fresh`.",
            )

    def mark_as_replacement(self) -> None:
        """Remove this node from the initial members, because this journal replaces a lost one (invariant 76).

        Raises: DiskError.
        """
        self.members -= {self._node}
        self.save(self.state)

    def mark_compacted(self) -> None:
        """Keep older versions of votesync from opening this journal. Call this before compacting it (invariant 96).

        Raises: DiskError.
        """
        if not self.is_compacted:
            self.is_compacted = True
            self.save(self.state)

    def close(self) -> None:
        """Close the file."""
        self._storage.close(self._handle)


def read_slot(storage: Storage, data_dir: str, tag: bytes, node: int) -> Slot | None:
    """Read the state file without changing it. Return None if both slots are damaged.

    Raises: JournalError if it belongs to another cluster or node; OSError.
    """
    path = f"{data_dir}/{STATE_NAME}"
    with open_file(storage, path) as handle:
        slots = [_decode_slot(storage.pread(handle, SLOT_BYTES, offset), path, tag, node) for offset in (0, SLOT_BYTES)]
    return max(filter(None, slots), key=lambda slot: slot.sequence, default=None)


def read_initial_members(storage: Storage, data_dir: str) -> frozenset[int]:
    """Return the initial members that a state file names, whichever cluster it is of. Empty if it is damaged or names none.

    Raises: NewerFormatError, OSError.
    """
    path = f"{data_dir}/{STATE_NAME}"
    with open_file(storage, path) as handle:
        encoded_slots = [storage.pread(handle, SLOT_BYTES, offset) for offset in (0, SLOT_BYTES)]
    for data in encoded_slots:
        if len(data) >= _SLOT_V1.size:
            _, _, node, tag, *_ = _SLOT_V1.unpack_from(data)
            if slot := _decode_slot(data, path, tag, node):
                return slot.members or frozenset()
    return frozenset()


def _encode_slot(slot: Slot, tag: bytes, node: int) -> bytes:
    vote = -1 if slot.state.voted_for is None else slot.state.voted_for
    member_bits = sum([1 << member for member in slot.members or ()])
    version = COMPACTED_VERSION if slot.is_compacted else STATE_VERSION
    fields = _SLOT.pack(
        _MAGIC, version, node, tag, slot.identity, slot.sequence, slot.state.term, vote, slot.state.recovering, member_bits
    )
    return (fields + _CRC.pack(zlib.crc32(fields))).ljust(SLOT_BYTES, b"\0")


def _decode_slot(data: bytes, path: str, tag: bytes, node: int) -> Slot | None:
    """Decode a slot. Return None if it is damaged.

    Raises: JournalError if it is intact but belongs to another cluster or node.
    """
    if len(data) < _SLOT.size + _CRC.size:
        return None
    check_version(path, data, _MAGIC, (STATE_VERSION, COMPACTED_VERSION), _SLOT.size)
    layout = _SLOT_V1 if int.from_bytes(data[VERSION_FIELD], "little") == 1 else _SLOT
    fields = data[: layout.size]
    magic, version, stored_node, stored_tag, identity, sequence, term, vote, recovering, *newer_fields = layout.unpack(fields)
    if magic != _MAGIC or _CRC.unpack_from(data, layout.size)[0] != zlib.crc32(fields):
        return None
    if version not in (1, STATE_VERSION, COMPACTED_VERSION):
        return None
    check_owner(path, (stored_tag, stored_node), (tag, node))
    members = None
    if newer_fields:
        member_bits = newer_fields[0]
        members = frozenset(node_id for node_id in range(MAX_NODES) if member_bits & (1 << node_id))
    state = HardState(term, None if vote < 0 else vote, recovering)
    return Slot(sequence, identity, state, members, is_compacted=version == COMPACTED_VERSION)


def _format_ids(members: frozenset[int]) -> str:
    return ", ".join(map(str, sorted(members)))


def check_version(path: str, data: bytes, magic: bytes, supported: tuple[int, ...], checksum_offset: int) -> None:
    """Reject a file with a newer format. This must precede the checksum test, since a newer format may move the checksum.

    If the checksum at `checksum_offset` matches with one of the `supported` versions filled in, only the version number is
    damaged, and the file is not rejected here.

    Raises: NewerFormatError.
    """
    if not data.startswith(magic) or int.from_bytes(data[VERSION_FIELD], "little") <= max(supported):
        return
    checksum = _CRC.unpack_from(data, checksum_offset)[0]
    for version in supported:
        corrected = data[: VERSION_FIELD.start] + version.to_bytes(2, "little") + data[VERSION_FIELD.stop : checksum_offset]
        if zlib.crc32(corrected) == checksum:
            return
    raise NewerFormatError(path)


def check_owner(path: str, stored: tuple[bytes, int], expected: tuple[bytes, int]) -> None:
    """Check that the (cluster tag, node id) stored in a file is this node's.

    Raises: JournalError (invariant 27).
    """
    stored_tag, stored_node = stored
    tag, node = expected
    if stored_tag != tag:
        raise JournalError(
            f"{path} belongs to another cluster",
            "Give this node its own DATA_DIR, or set CLUSTER back to the old name."
            f" If the journal is from before a recovery, {LOST_JOURNAL_HINT}.",
        )
    if stored_node != node:
        raise JournalError(
            f"{path} belongs to node {stored_node}, but this is node {node}",
            f"Give each node its own DATA_DIR. If this node's journal is gone, {LOST_JOURNAL_HINT}.",
        )
