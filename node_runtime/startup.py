"""Builds a node's core from the files on its disk. The daemon and the simulator both start nodes this way."""

import random
from collections.abc import Callable, Iterable, Sequence

from node_runtime.core.consensus import Core
from node_runtime.core.log import KEPT_BYTES, ORIGIN, Log
from node_runtime.core.state import Compaction, Identity, Limits, Timing
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import PrefixCheck, SharedFile, claim_file, find_last_message
from node_runtime.disk.stop_mark import read_size_at_stop
from node_runtime.disk.storage import Storage, disk_errors, make_dir
from node_runtime.errors import ConfigError, SharedFileError
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.messages import HardState, Round
from node_runtime.protocol.round_codec import file_bytes_of


def open_node(
    config: NodeConfig,
    storage: Storage,
    ticks: Callable[[], int],
    kept_bytes: int = KEPT_BYTES,
    shared: Storage | None = None,
) -> tuple[Core, Journal, SharedFile]:
    """Replay the journal, compare the shared file with it, and create the core, with `kept_bytes` of rounds in memory.

    `shared` is the storage of the shared file, if it differs from the journal's.
    Raises: JournalError, SharedFileError, DiskError, ConfigError.
    """
    with disk_errors(config.data_dir):
        make_dir(storage, config.data_dir)
    file = SharedFile.open(shared or storage, config.shared_dir)
    prefix = PrefixCheck(file)
    log, journal = _replay(config, storage, prefix, kept_bytes)
    if log.base.index and not config.has_copy:
        raise ConfigError("FILE", "shared", "copies, since this journal is compacted and could not repair a shared file")
    marker_dir = config.marker_dir
    is_alone = config.peers.keys() == {config.node}
    on_replace = journal.mark_as_replacement
    claim_file(storage, marker_dir, file.path, config.node, journal.is_fresh, journal.identity, on_replace, is_alone)
    synced = max(log.base.index, min(journal.synced_hint, log.decided))
    copied = None
    if config.has_copy:
        copied = log.find_offset(prefix.matching_bytes)  # the rest of the copy is rewritten from the log (invariant 73)
    else:
        _check_prefix(config, prefix, log, log.round(synced).end)
    core = _make_core(config, log, journal, synced, copied, ticks)
    core.state.file.last_message = find_last_message(file.read, log.round(log.decided).end, prefix.size)
    if not config.has_copy:
        core.state.seen_size = max(prefix.size, read_size_at_stop(storage, marker_dir))
    damaged = tuple([file_range for file_range in prefix.bad_ranges if file_range.end <= log.base.end])
    core.state.compaction = Compaction(
        config.tunables.checkpoint_bytes, config.tunables.keep == "recent", journal.checkpoints.last_two, damaged
    )
    return core, journal, file


def _replay(config: NodeConfig, storage: Storage, prefix: PrefixCheck, kept_bytes: int) -> tuple[Log, Journal]:
    """Open the journal and load its rounds into a new log, comparing the shared file with them on the way."""

    # The log is needed to open the journal, so these two look up `journal` only when they are called.
    def read(first: int, max_bytes: int) -> list[Round]:
        return journal.read(first, max_bytes)

    def read_if_sound(first: int, max_bytes: int) -> list[Round]:
        return journal.read_if_intact(first, max_bytes)

    log = Log(read, kept_bytes, read_if_sound)

    def on_checkpoint(checkpoint: Checkpoint, sessions: Iterable[bytes], base: Round | None) -> None:
        log.reset_to_checkpoint(checkpoint, sessions, base or ORIGIN)
        prefix.check_checkpoint(checkpoint)

    def on_frame(after: int, rounds: Sequence[Round], decided: int) -> None:
        log.replay_frame(after, rounds, decided)
        for round_ in rounds:
            prefix.feed(round_.offset, file_bytes_of(round_))

    segment_bytes = config.tunables.segment_bytes
    journal: Journal = Journal.open(
        storage, config.data_dir, config.cluster_tag, config.node, segment_bytes, on_frame, config.peers, on_checkpoint
    )
    return log, journal


def _make_core(
    config: NodeConfig, log: Log, journal: Journal, synced: int, copied: int | None, ticks: Callable[[], int]
) -> Core:
    # This may fsync, so it comes before `ticks()`: a slow disk must not use up the first election timeout (invariant 66).
    hard_state = _initial_hard_state(journal)
    tunables = config.tunables
    return Core(
        config.node,
        config.peers,
        config.policy,
        Timing.from_config(config),
        hard_state,
        log,
        random.Random(config.seed).randint,
        ticks(),
        identity=Identity(journal.identity, journal.joined_later),
        limits=Limits(tunables.rounds_in_flight, tunables.round_messages, tunables.writer_turns),
        synced=synced,
        copied=copied,
        queue_messages=tunables.queue_messages,
    )


def _initial_hard_state(journal: Journal) -> HardState:
    """Return the term and vote to start with.

    A node with a damaged journal moves to a new term, above every term in which it may have answered (invariant 21).
    """
    hard_state = journal.state
    if hard_state.recovering:
        hard_state = HardState(hard_state.term + 1, None, True)
        journal.save_state(hard_state)
    return hard_state


def _check_prefix(config: NodeConfig, prefix: PrefixCheck, log: Log, synced_end: int) -> None:
    """Raise SharedFileError if the fsynced part of the file differs from the log: another program changed it.

    A difference after that part may be a torn write, and is repaired later.
    """
    if prefix.bad_ranges:  # a hash does not tell which byte differs, so compare the first bad range round by round
        file_range = prefix.bad_ranges[0]
        index = log.find_offset(file_range.start)
        while index < file_range.last:
            for round_ in log.batch(index + 1, KEPT_BYTES):
                prefix.feed(round_.offset, file_bytes_of(round_))
                index = round_.index
    if prefix.mismatch_at is not None and prefix.mismatch_at < synced_end:
        raise SharedFileError(
            f"output.txt in {config.shared_dir} differs from this node's journal at byte {prefix.mismatch_at}: another program"
            " changed it, or one of the two is a copy from another time."
            " Restore the original, or move the file away to have it rebuilt from the journals. If it is newer than they are,"
            " continue it with `votesync recover`."
        )
