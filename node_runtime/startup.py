"""How a node gets from what is on its disk to a core; the daemon and the simulator start alike."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Sequence

from node_runtime.core.consensus import Core
from node_runtime.core.log import KEPT_BYTES, ORIGIN, Log
from node_runtime.core.state import Compaction, Limits, Seat, Timing
from node_runtime.disk.journal import Journal
from node_runtime.disk.shared_file import MARK_DIR, PrefixCheck, SharedFile, claim
from node_runtime.disk.storage import Storage, disk_errors, make_dir
from node_runtime.errors import ConfigError, SharedFileError
from node_runtime.protocol.checkpoint import Checkpoint
from node_runtime.protocol.config import NodeConfig
from node_runtime.protocol.messages import HardState, Round
from node_runtime.protocol.round_codec import rendered


def open_node(
    config: NodeConfig,
    storage: Storage,
    ticks: Callable[[], int],
    kept_bytes: int = KEPT_BYTES,
    shared: Storage | None = None,
) -> tuple[Core, Journal, SharedFile]:
    """Replay the journal, compare the shared file with it, and create the core, with `kept_bytes` of rounds in memory.

    `shared` is the disk of the shared file, if it is another one.
    Raises: JournalError, SharedFileError, DiskError, ConfigError.
    """
    with disk_errors(config.data_dir):
        make_dir(storage, config.data_dir)
    file = SharedFile.open(shared or storage, config.shared_dir)
    prefix = PrefixCheck(file)
    log, journal = _replay(config, storage, prefix, kept_bytes)
    if log.base.index and not config.has_copy:
        raise ConfigError("FILE", "shared", "copies, since this journal is compacted and could not repair a shared file")
    marks = f"{config.marks_dir or f'{config.shared_dir}/{MARK_DIR}'}/{config.cluster}"
    claim(storage, marks, file.path, config.node, journal.fresh, journal.identity, journal.leave_members)
    synced, copied = max(log.base.index, min(journal.synced_hint, log.decided)), None
    if config.has_copy:
        copied = log.find_offset(prefix.good_until)  # the rest is written again (rule 73)
    else:
        _check_prefix(config, prefix, log, log.round(synced).end)
    core = _make_core(config, log, journal, synced, copied, ticks)
    damaged = tuple([stretch for stretch in prefix.wrong if stretch.end <= log.base.end])
    core.state.compaction = Compaction(
        config.tunables.checkpoint_bytes, config.keep == "recent", journal.checkpoints.last_two, damaged
    )
    return core, journal, file


def _replay(config: NodeConfig, storage: Storage, prefix: PrefixCheck, kept_bytes: int) -> tuple[Log, Journal]:
    log = Log(lambda first, most: journal.read(first, most), kept_bytes, lambda first, most: journal.read_if_sound(first, most))

    def on_checkpoint(checkpoint: Checkpoint, sessions: Iterable[bytes], base: Round | None) -> None:
        log.start_at(checkpoint, sessions, base or ORIGIN)
        prefix.begin(checkpoint)

    def on_frame(after: int, rounds: Sequence[Round], decided: int) -> None:
        log.restore(after, rounds, decided)
        for round_ in rounds:
            prefix.feed(round_.offset, rendered(round_))

    segment_bytes = config.tunables.segment_bytes
    journal: Journal = Journal.open(
        storage, config.data_dir, config.cluster_tag, config.node, segment_bytes, on_frame, config.peers, on_checkpoint
    )
    return log, journal


def _make_core(
    config: NodeConfig, log: Log, journal: Journal, synced: int, copied: int | None, ticks: Callable[[], int]
) -> Core:
    hard = _standing(journal)  # the last that the disk has to do, so the first timer starts after it (rule 66)
    tunables = config.tunables
    return Core(
        config.node,
        config.peers,
        config.policy,
        Timing.of(config),
        hard,
        log,
        random.Random(config.seed).randint,
        ticks(),
        seat=Seat(journal.identity, journal.is_new),
        limits=Limits(tunables.rounds_in_flight, tunables.round_messages, tunables.writer_turns),
        synced=synced,
        copied=copied,
        queue_messages=tunables.queue_messages,
    )


def _standing(journal: Journal) -> HardState:
    """Term and vote; a damaged journal starts in a term of its own, above all in which it may have answered (rule 21)."""
    hard = journal.state
    if hard.recovering:
        hard = HardState(hard.term + 1, None, True)
        journal.save_state(hard)
    return hard


def _check_prefix(config: NodeConfig, prefix: PrefixCheck, log: Log, synced_end: int) -> None:
    """A difference in fsynced bytes means foreign changes; a torn write after them is repaired later."""
    for stretch in prefix.wrong[:1]:  # a hash does not tell at which byte
        index = log.find_offset(stretch.start)
        while index < stretch.last:
            for round_ in log.batch(index + 1, KEPT_BYTES):
                prefix.feed(round_.offset, rendered(round_))
                index = round_.index
    if prefix.mismatch_at is not None and prefix.mismatch_at < synced_end:
        raise SharedFileError(
            f"output.txt in {config.shared_dir} differs from this node's journal at byte {prefix.mismatch_at}: another program"
            " changed it, or one of the two is a copy from another time."
            " Restore the original, move the file away to have it rebuilt, or run `votesync up --fresh` to start over."
        )
