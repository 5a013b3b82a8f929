"""Assembles the longest log that the surviving journals and copies of the file support (invariant 110).

The log consists of the decided rounds of the most up-to-date journal, then its undecided rounds as far as the file does not
contradict them, then the blocks that only the file has. Those were decided, since nothing is written before it is decided.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol

from node_runtime.core.log import ORIGIN, Log
from node_runtime.core.rounds import build_round
from node_runtime.disk.checkpoint_files import CheckpointFile, CheckpointFiles
from node_runtime.errors import SharedFileError
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import Policy, Round
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.recovery.old_file import OldFile, longest_continuation, parse_messages, read_verified_range
from node_runtime.recovery.survivors import Survivor


class LogSink(Protocol):
    """Receives the salvaged log. These defaults discard it, for a report that changes nothing."""

    def write_file(self, offset: int, data: bytes) -> None:
        """Receive the next bytes of the file."""
        return

    def start_at(self, base: Checkpoint, sessions: Iterable[bytes]) -> None:
        """Receive the checkpoint with which a compacted log begins."""
        return

    def add_round(self, round_: Round) -> None:
        """Receive the next round."""
        return


class DiscardingSink(LogSink):
    """A sink that keeps nothing."""


class Salvage:
    """The salvaged log, and where its messages come from. Only its newest rounds are in memory."""

    def __init__(self, files: Sequence[OldFile], sink: LogSink) -> None:
        self._files = files
        self._sink = sink
        self.log = Log(lambda _first, _size: ())
        self.undecided = 0  # messages that are kept although it is unknown whether they were decided
        self.overruled = 0  # undecided messages that are dropped because the file has others at their offset
        self.from_file = 0  # messages that no surviving journal has
        self.damaged: list[range] = []  # compacted bytes that match their hash in no copy

    def run(self, survivor: Survivor | None, policy: Policy) -> None:
        """Read the most up-to-date journal, if there is one, and then the rest of the file.

        Raises: SharedFileError if no copy has the bytes that a compacted journal has deleted; JournalError, OSError.
        """
        undecided: list[Round] = []
        last_decided = ORIGIN
        if survivor is not None:
            checkpoints = survivor.journal.load_checkpoints()
            if checkpoints.base is not None:
                self._start_at(checkpoints, checkpoints.base)
            undecided = survivor.journal.read_rounds(checkpoints, self.add)
            last_decided = survivor.last_decided
        file = longest_continuation(self._files, last_decided)
        self._add_undecided(undecided, file)
        if file is not None:
            self._add_from_file(file, policy)

    def add(self, round_: Round) -> None:
        """Append a round, which counts as decided from now on."""
        self.log.replay_frame(round_.index - 1, [round_], round_.index)
        self._sink.write_file(round_.offset, file_bytes_of(round_))
        self._sink.add_round(round_)

    def _start_at(self, checkpoints: CheckpointFiles, base: CheckpointFile) -> None:
        for file_range in base.checkpoint.hashed_ranges():
            data, is_intact = read_verified_range(self._files, file_range)
            if len(data) < file_range.end - file_range.start:
                raise SharedFileError(
                    f"the journals are compacted up to byte {base.round.end:,}, and no copy of the file goes beyond byte"
                    f" {file_range.start + len(data):,}"
                )
            if not is_intact:
                self.damaged.append(range(file_range.start, file_range.end))
            self._sink.write_file(file_range.start, data)
        self.log.reset_to_checkpoint(base.checkpoint, checkpoints.read_sessions(base), base.round)
        self._sink.start_at(base.checkpoint, checkpoints.read_sessions(base))

    def _add_undecided(self, rounds: Sequence[Round], file: OldFile | None) -> None:
        """Keep undecided rounds unless the file contradicts them: the lost nodes may have acknowledged them."""
        for position, round_ in enumerate(rounds):
            if file is not None and file.contradicts(round_):
                self.overruled = sum(later.count for later in rounds[position:])
                return
            if file is None or round_.offset >= file.size:
                self.undecided += round_.count
            self.add(round_)

    def _add_from_file(self, file: OldFile, policy: Policy) -> None:
        log = self.log
        while messages := parse_messages(file.read_round(log.last.end), log.sessions.last_seq):
            round_ = build_round(log.last, max(log.last.term, 1), policy, messages)
            is_complete = file.read(round_.offset, round_.size) == file_bytes_of(round_)
            self.from_file += round_.count
            self.add(round_)
            if not is_complete:
                return
