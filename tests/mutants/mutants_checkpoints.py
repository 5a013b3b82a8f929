"""Mutants of checkpoints and compaction."""

from tests.mutants.mutant import Mutant


def noticed_by(name):
    return (f"tests/simulation/test_checkpoints.py::test_{name}",)


MUTANTS = (
    Mutant(
        "undecided rounds get into a checkpoint",
        "91",
        "checkpoints/creation.py",
        "min(core.upto.answered, core.upto.persisted)",
        "core.upto.persisted",
        noticed_by("invariant_91_nothing_undecided_gets_into_a_checkpoint"),
    ),
    Mutant(
        "idle sessions are left out of a checkpoint",
        "91",
        "checkpoints/creation.py",
        "() if previous is None else _read_verified_sessions(context, previous)",
        "()",
        noticed_by("invariant_91_a_start_reads_only_the_last_segments_and_knows_every_session"),
    ),
    Mutant(
        "a checkpoint is not fsynced",
        "92",
        "disk/checkpoint_files.py",
        "                self._storage.fdatasync(handle)\n",
        "",
        noticed_by("invariant_92_a_node_may_die_at_every_write_of_a_transfer_a_checkpoint_and_a_compaction"),
    ),
    Mutant(
        "a damaged checkpoint is used",
        "92",
        "disk/checkpoint_files.py",
        " or storage.pread(handle, SEAL_BYTES, end) != seal(hasher)",
        "",
        noticed_by("invariant_92_a_damaged_checkpoint_costs_time_and_nothing_else"),
    ),
    Mutant(
        "the segment of the base is deleted",
        "92",
        "disk/journal.py",
        "self._oldest_segment >= self._first_needed_segment",
        "self._oldest_segment > self._first_needed_segment",
        noticed_by("invariant_92_a_damaged_checkpoint_costs_time_and_nothing_else"),
    ),
    Mutant(
        "rounds are forgotten before the copy is fsynced",
        "93",
        "core/compaction.py",
        "min(core.upto.synced, core.upto.copied,",
        "min(core.upto.copied,",
        noticed_by("invariant_93_the_journal_stays_small"),
    ),
    Mutant(
        "fetched bytes are written unchecked",
        "94",
        "checkpoints/fetching.py",
        "            if is_correct:\n",
        "            if True:\n",
        noticed_by("invariant_94_what_one_node_cannot_deliver_comes_from_another"),
    ),
    Mutant(
        "a checkpoint replaces rounds that were voted for",
        "95",
        "core/compaction.py",
        " and find_matching_round(core, index, digest) is None",
        "",
        noticed_by("invariant_95_a_checkpoint_never_replaces_a_log_that_has_its_round"),
    ),
    Mutant(
        "the old part of a copy is never checked",
        "97",
        "checkpoints/fetching.py",
        "if hasher.digest() != file_range.sha256:",
        "if False:",
        noticed_by("invariant_97_the_old_part_of_a_copy_is_repaired_from_the_other_copies"),
    ),
    Mutant(
        "any text is acknowledged under an old number",
        "98",
        "checkpoints/lookup.py",
        "frozenset(cursor.unmatched)",
        "frozenset()",
        noticed_by("invariant_98_old_messages_are_compared_with_the_file"),
    ),
)
