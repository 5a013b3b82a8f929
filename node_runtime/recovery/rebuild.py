"""Writes a salvaged log as the journals and the file of a new cluster, whose members replace the old ones (invariant 111)."""

import hashlib
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from itertools import chain

from node_runtime.disk.checkpoint_files import FETCHED_DRAFT
from node_runtime.disk.data_dir import WATERMARK_NAME
from node_runtime.disk.journal import Journal
from node_runtime.disk.storage import Storage, open_file, write_all
from node_runtime.protocol.checkpoint import Checkpoint, encode_head, seal
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.messages import ANY_JOURNAL, HardState, Member, Round
from node_runtime.protocol.round_codec import encode_member_round
from node_runtime.recovery.evidence import FindSent
from node_runtime.recovery.old_file import OldFile
from node_runtime.recovery.salvage import LogSink, Salvage
from node_runtime.recovery.survivors import Survivor

_FRAME_BYTES = 256 * 1024  # bytes of rounds that are written and fsynced at once
_NO_JOURNAL = b"\xff" * len(ANY_JOURNAL)  # the journal identity of a placeholder member


@dataclass(frozen=True, slots=True)
class NewNode:
    """A member of the new cluster. Its journal is written to `config.data_dir`, which has to be empty.

    `address` is where its peers reach it, unless the log has one. `old_key` is the hash of its predecessor's TLS key.
    """

    storage: Storage
    config: NodeConfig
    address: str = ""
    old_key: bytes = b""


@dataclass(frozen=True, slots=True)
class RebuildResult:
    """The log of the new cluster, and the identities of its journals by node."""

    salvage: Salvage
    identities: Mapping[int, bytes]


class _JournalWriter(LogSink):
    """Writes the same rounds to all journals, and their text to one file."""

    def __init__(self, journals: Sequence[Journal], storage: Storage, handle: int) -> None:
        self._journals = journals
        self._storage = storage
        self._handle = handle
        self._rounds: list[Round] = []
        self._buffered_bytes = 0

    def write_file(self, offset: int, data: bytes) -> None:
        write_all(self._storage, self._handle, data, offset)

    def start_at(self, base: Checkpoint, sessions: Iterable[bytes]) -> None:
        head = encode_head(base, self._journals[0].checkpoints.tag)
        hasher = hashlib.sha256()
        offset = 0
        for data in chain([head], sessions):
            hasher.update(data)
            for journal in self._journals:
                journal.checkpoints.write_draft(FETCHED_DRAFT, offset, data)
            offset += len(data)
        for journal in self._journals:
            files = journal.checkpoints
            files.write_draft(FETCHED_DRAFT, offset, seal(hasher))
            draft = files.read_and_verify(f"{files.directory}/{FETCHED_DRAFT}")
            assert draft is not None, "the checkpoint was sealed just now"
            journal.install_checkpoint(draft)

    def add_round(self, round_: Round) -> None:
        self._rounds.append(round_)
        self._buffered_bytes += len(round_.encoded)
        if self._buffered_bytes >= _FRAME_BYTES:
            self.flush()

    def flush(self) -> None:
        """Append the buffered rounds as decided. The file is complete before any node starts, so they count as synced."""
        if self._rounds:
            last = self._rounds[-1].index
            for journal in self._journals:
                journal.append(self._rounds[0].index - 1, self._rounds, last, last)
        self._rounds = []
        self._buffered_bytes = 0


def rebuild(
    survivors: Sequence[Survivor],
    files: Sequence[OldFile],
    nodes: Sequence[NewNode],
    storage: Storage,
    output: str,
    find_sent: FindSent | None = None,
) -> RebuildResult:
    """Write the journals of `nodes`, and the matching file to `output`. Everything is durable on return.

    Raises: NodeError, OSError.
    """
    with ExitStack() as stack:
        journals = {node.config.node: stack.enter_context(closing(_create_journal(node))) for node in nodes}
        handle = stack.enter_context(open_file(storage, output, create=True))
        writer = _JournalWriter(list(journals.values()), storage, handle)
        salvage = Salvage(survivors, files, writer, find_sent)
        salvage.run(nodes[0].config.policy)
        identities = {node: journal.identity for node, journal in journals.items()}
        _replace_members(salvage, nodes, identities)
        writer.flush()
        storage.fdatasync(handle)
        storage.fsync_dir(os.path.dirname(output))
        for journal in journals.values():
            journal.save_state(HardState(salvage.log.last.term))
    for node in nodes:  # fsync the watermarks, or later damage could be mistaken for a torn write (invariant 21)
        with open_file(node.storage, f"{node.config.data_dir}/{WATERMARK_NAME}") as watermark:
            node.storage.fdatasync(watermark)
    return RebuildResult(salvage, identities)


def _create_journal(node: NewNode) -> Journal:
    config = node.config
    segment_bytes = config.tunables.segment_bytes
    return Journal.open(
        node.storage, config.data_dir, config.cluster_tag, config.node, segment_bytes, lambda *_: None, config.peers
    )


def _replace_members(salvage: Salvage, nodes: Sequence[NewNode], identities: Mapping[int, bytes]) -> None:
    """Append the rounds that lead from the old members to the new ones, and that expel the old keys."""
    log = salvage.log
    term = log.last.term + 1
    initial_members = tuple([Member(node_id, ANY_JOURNAL, True) for node_id in sorted(nodes[0].config.peers)])
    old = log.members or initial_members
    addresses = {member.node_id: member.address for member in old}
    new = []
    for node in nodes:
        node_id = node.config.node
        new.append(Member(node_id, identities[node_id], True, addresses.get(node_id) or node.address))
    for members in membership_steps(old, new):
        salvage.add(encode_member_round(log.last, term, members))
    keys = [node.old_key for node in nodes if node.old_key]
    if salvage.saved is not None:
        keys += sorted(salvage.saved.revoked_keys)
    for key in keys:
        salvage.add(encode_member_round(log.last, term, log.members, key))


def membership_steps(old: Sequence[Member], new: Sequence[Member]) -> Iterator[tuple[Member, ...]]:
    """Yield member lists from `old` to `new` that differ by one voter each, which later nodes verify (invariant 79)."""
    voters = {member.node_id: member for member in old if member.voter}
    if len(voters) == 1:  # a list must not be empty, so add a placeholder before the only voter leaves
        placeholder = 1 if 0 in voters else 0
        voters[placeholder] = Member(placeholder, _NO_JOURNAL, True)
        yield tuple(sorted(voters.values()))
    for member in new:
        if voters.pop(member.node_id, None) is not None:
            yield tuple(sorted(voters.values()))
        voters[member.node_id] = member
        yield tuple(sorted(voters.values()))
    for leaving in sorted(voters.keys() - {member.node_id for member in new}):
        del voters[leaving]
        yield tuple(sorted(voters.values()))
