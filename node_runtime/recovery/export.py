"""Reads the file for a backup from the journals, whether their nodes run or not. Nothing here changes them.

The file has no checksums, and does not say whose a message is or which keys are revoked. The journals have all of that.

Example: three journals of one term end at rounds 5, 7 and 9. Two journals have round 7, so it may have been acknowledged. Only
one has rounds 8 and 9, so they were not, and the backup ends at round 7. If the second journal cannot be read, it might have
rounds 8 and 9 too, and the backup ends at round 9. If two journals cannot be read, there is no backup.
"""

import re
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import Protocol

from node_runtime.core.log import ORIGIN
from node_runtime.core.quorum import majority
from node_runtime.disk.checkpoint_files import SESSIONS_CHUNK, CheckpointFile, CheckpointFiles
from node_runtime.disk.shared_file import find_last_message
from node_runtime.errors import JournalError, SharedFileError
from node_runtime.protocol.block_parser import NATIVE_BLOCK_START
from node_runtime.protocol.checkpoint import HashedRange
from node_runtime.protocol.messages import Round
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.recovery.old_file import TEXT_SESSION, OldFile
from node_runtime.recovery.quorum import Quorum
from node_runtime.recovery.sources import read_verified_range
from node_runtime.recovery.survivors import OldJournal, Survivor

_TEXT_SESSIONS = re.compile(rf"t\d+-|{TEXT_SESSION}")


class ExportSink(Protocol):
    """Receives the parts of a backup. It must not raise OSError, which would be taken for a problem of a journal."""

    def write_file(self, data: bytes) -> None:
        """Receive the next bytes of the file."""

    def add_text_block(self, offset: int) -> None:
        """Receive the offset of a block that names a session, although a client of the text protocol has sent it."""

    def set_checkpoint(self, chunks: Iterable[bytes]) -> None:
        """Receive the checkpoint with which a compacted log begins. It replaces an earlier one."""


def find_last_needed_round(survivors: Sequence[Survivor], quorum: Quorum, files: Sequence[OldFile]) -> Round:
    """Return a round that no acknowledged message follows. The `files` have to be measured before the journals were read.

    In any majority, the most up-to-date journal has every decided round. The majority of the least up-to-date journals is
    used, so that the backup has as few undecided rounds as possible.

    Raises: JournalError, OSError.
    """
    if not quorum.is_reached:
        problems = "".join(f"; node {survivor.node}: {survivor.problem}" for survivor in survivors if survivor.problem)
        raise JournalError(f"{len(quorum.able_to_vote)} of {len(quorum.voters)} journals are no majority{problems}")
    voters = sorted((each for each in survivors if each.node in quorum.able_to_vote), key=lambda survivor: survivor.rank)
    last = voters[majority(len(quorum.voters)) - 1].last
    last = max(last, *(voter.last_decided for voter in voters), key=lambda round_: round_.index)
    for file in files:
        if find_last_message(file.read, last.end, file.size) >= 0:
            raise JournalError(f"{file.path} has messages that the journals lack")
    return last


class _ExportComplete(Exception):
    """Ends the reading of a journal that may still grow."""


class LogExport:
    """Passes the log up to the index of round `target` to a sink. Where one journal is damaged, the next one continues."""

    def __init__(self, target: Round, files: Sequence[OldFile], sink: ExportSink) -> None:
        self._target = target
        self._files = deque(files)
        self._sink = sink
        self._last = ORIGIN
        self.revoked_keys: set[bytes] = set()
        self.problems: dict[int, str] = {}  # why a journal could not be read to its end, by node id

    def run(self, journals: Sequence[OldJournal]) -> None:
        """Read the journals in turn, until the target is reached or no journal adds a round.

        Raises: JournalError or SharedFileError if a part of the log is intact nowhere.
        """
        while self._last.index < self._target.index:
            before = self._last
            reason = ""
            for journal in journals:
                try:
                    self._read_journal(journal)
                except _ExportComplete:
                    return
                except (JournalError, OSError) as error:  # also if compaction has just deleted a file
                    self.problems[journal.owner.node] = error.problem if isinstance(error, JournalError) else str(error)
                    reason = f" ({error})"
            if self._last is before:
                raise JournalError(f"no journal is intact after byte {before.end:,} of the file{reason}")

    def _read_journal(self, journal: OldJournal) -> None:
        checkpoints = journal.load_checkpoints()
        if checkpoints.base is not None and checkpoints.base.round.index > self._last.index:
            self._read_compacted_part(checkpoints, checkpoints.base)
        undecided = journal.read_rounds(checkpoints, self._add_round)
        if undecided and (undecided[-1].term, undecided[-1].index) >= (self._target.term, self._target.index):
            for round_ in undecided:
                self._add_round(round_)

    def _read_compacted_part(self, checkpoints: CheckpointFiles, base: CheckpointFile) -> None:
        """Take the bytes that a journal has deleted from the copies of the file, and check them against its hashes."""
        offsets = range(0, base.size, SESSIONS_CHUNK)
        self._sink.set_checkpoint(checkpoints.read(base, offset, SESSIONS_CHUNK) for offset in offsets)
        for file_range in base.checkpoint.hashed_ranges(self._last.end):
            data = self._read_from_copies(file_range)
            self._sink.write_file(data[max(0, self._last.end - file_range.start) :])
        self._advance_to(base.round)

    def _read_from_copies(self, file_range: HashedRange) -> bytes:
        reason = ""
        for _ in range(len(self._files)):
            try:
                data, is_intact = read_verified_range([self._files[0]], file_range)
                if is_intact:
                    return data
            except OSError as error:
                reason = f" ({error})"
            self._files.rotate()  # a host that is down is not asked again for the next range
        raise SharedFileError(f"no copy of the file has bytes {file_range.start:,} to {file_range.end:,} intact{reason}")

    def _add_round(self, round_: Round) -> None:
        if round_.index <= self._last.index:
            return
        if round_.parent != self._last.digest:
            raise JournalError(f"round {round_.index:,} belongs to another log")
        self._sink.write_file(file_bytes_of(round_))
        if any(map(_TEXT_SESSIONS.match, round_.sessions.names)):
            for offset in _find_text_blocks(round_):
                self._sink.add_text_block(offset)
        if round_.revoked_key:
            self.revoked_keys.add(round_.revoked_key)
        self._advance_to(round_)

    def _advance_to(self, round_: Round) -> None:
        self._last = round_
        if round_.index >= self._target.index:
            raise _ExportComplete


def _find_text_blocks(round_: Round) -> Iterator[int]:
    """Yield the offsets of the blocks that name another session than the one that has sent them."""
    position = 0
    for length, session_index in zip(round_.lengths, round_.session_indexes, strict=True):
        named = NATIVE_BLOCK_START.match(round_.encoded, round_.blocks_start + position)
        if named and named[1] != round_.sessions.names[session_index].encode():
            yield round_.offset + position
        position += length
