"""Assembles the longest log that the surviving journals and copies of the file support (invariant 110).

The log has three parts:

1. The decided rounds of the most up-to-date journal.
2. The undecided rounds of that journal, up to the first round that the file contradicts.
3. The blocks that only the file or other journals have. A block in the file was decided, because nodes write nothing else.

Where the journals and the copies of the file disagree, the module `evidence` chooses between them.
"""

from collections.abc import Iterable, Sequence
from typing import Protocol

from node_runtime.core.log import Log
from node_runtime.core.rounds import build_round
from node_runtime.disk.checkpoint_files import CheckpointFile, CheckpointFiles
from node_runtime.errors import SharedFileError
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.messages import Policy, Round
from node_runtime.protocol.round_codec import file_bytes_of
from node_runtime.recovery.evidence import Basis, FileSources, FindSent, Version
from node_runtime.recovery.old_file import OldFile, parse_messages
from node_runtime.recovery.saved_file import SavedFile
from node_runtime.recovery.sources import read_verified_range
from node_runtime.recovery.survivors import Survivor, most_up_to_date


class LogSink(Protocol):
    """Receives the salvaged log. The default methods discard the log, which is enough to report what could be recovered."""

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
    """Builds the salvaged log, and counts where its messages come from. Only the newest rounds of the log are in memory."""

    def __init__(
        self, survivors: Sequence[Survivor], files: Sequence[OldFile], sink: LogSink, find_sent: FindSent | None = None
    ) -> None:
        self._survivor = most_up_to_date(survivors)
        self._files = files
        self.saved = next((file for file in files if isinstance(file, SavedFile)), None)  # if a backup is being restored
        self._sink = sink
        newest_first = sorted(survivors, key=lambda survivor: survivor.rank, reverse=True)
        self.evidence = FileSources(files, [survivor.journal for survivor in newest_first], find_sent)
        self.log = Log(lambda _first, _size: ())
        self.undecided = 0  # messages that are kept although it is unknown whether they were decided
        self.overruled = 0  # undecided messages that are dropped because the file has other messages at their offset
        self.from_file = 0  # messages that the most up-to-date journal lacks
        # The ranges of the file that no journal contains, and for which no copy of the file matches the checkpoint's hash.
        self.damaged: list[range] = []

    def run(self, policy: Policy) -> None:
        """Read the most up-to-date journal, if there is one, and then the rest of the file.

        Raises: SharedFileError if no copy has the bytes that a compacted journal has deleted; JournalError, OSError.
        """
        if self._survivor is not None:
            journal = self._survivor.journal
            checkpoints = journal.load_checkpoints()
            if checkpoints.base is not None:
                self._start_at(checkpoints, checkpoints.base)
            self._add_undecided(journal.read_rounds(checkpoints, self.add))
        elif self.saved is not None and self.saved.checkpoint:
            self._start_at(*self.saved.load_checkpoint())
        self._add_from_file(policy)

    def add(self, round_: Round, chosen: Version | None = None) -> None:
        """Append a round to the salvaged log. The round counts as decided from now on.

        For a round that was rebuilt from blocks, `chosen` has the bytes that were used and the reason to trust them. For a
        round that was read from the most up-to-date journal, `chosen` is None, because the journal's checksum proves its bytes.
        """
        data = file_bytes_of(round_)
        if data:
            self.evidence.compare(round_.offset, chosen or Version(data, Basis.CHECKSUM))
        self.log.replay_frame(round_.index - 1, [round_], round_.index)
        self._sink.write_file(round_.offset, data)
        self._sink.add_round(round_)

    def _start_at(self, checkpoints: CheckpointFiles, base: CheckpointFile) -> None:
        """Begin the log at the checkpoint of a compacted journal. The bytes before it come from the copies of the file."""
        for file_range in base.checkpoint.hashed_ranges():
            data, is_intact = read_verified_range(self._files, file_range)
            if len(data) < file_range.end - file_range.start:
                raise SharedFileError(
                    f"the journals are compacted up to byte {base.round.end:,}, and no copy of the file goes beyond byte"
                    f" {file_range.start + len(data):,}"
                )
            if not is_intact:
                self.damaged.append(range(file_range.start, file_range.end))
            self.evidence.compare(file_range.start, Version(data, Basis.CHECKSUM if is_intact else Basis.GUESS))
            self._sink.write_file(file_range.start, data)
        self.log.reset_to_checkpoint(base.checkpoint, checkpoints.read_sessions(base), base.round)
        self._sink.start_at(base.checkpoint, checkpoints.read_sessions(base))

    def _add_undecided(self, rounds: Sequence[Round]) -> None:
        """Append undecided rounds, up to the first round that the file contradicts.

        They are kept because the lost nodes may have decided them, and may have acknowledged their messages to clients.
        """
        for position, round_ in enumerate(rounds):
            if round_.size and self.evidence.contradicts(round_.offset, file_bytes_of(round_)):
                self.overruled = sum(later.count for later in rounds[position:])
                return
            if not self.evidence.read_round(round_.offset).data:
                self.undecided += round_.count
            self.add(round_)

    def _add_from_file(self, policy: Policy) -> None:
        """Rebuild rounds from the blocks that follow the end of the log, until no further valid block is found."""
        log = self.log
        text_blocks = iter(self.saved.text_blocks if self.saved else ())
        text_block = next(text_blocks, None)
        while True:
            chosen = self.evidence.read_round(log.last.end)
            positions = set()
            while text_block is not None and text_block < log.last.end + len(chosen.data):
                positions.add(text_block - log.last.end)
                text_block = next(text_blocks, None)
            messages = parse_messages(chosen.data, log.sessions.last_seq, positions)
            if not messages:
                return
            failed = self.evidence.failed_hash
            if failed and chosen.basis is not Basis.CHECKSUM and failed not in self.damaged:
                self.damaged.append(failed)
            round_ = build_round(log.last, max(log.last.term, 1), policy, messages)
            self.from_file += round_.count
            if chosen.data != file_bytes_of(round_):  # the file ends in this round, or is damaged
                self.add(round_, Version(file_bytes_of(round_).removesuffix(SEPARATOR), chosen.basis))
                return
            self.add(round_, chosen)
