"""Mutants of invariants 110 to 112: the recovery of a cluster that has lost its majority."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

SALVAGE = "recovery/salvage.py"
SURVIVORS = "recovery/survivors.py"
REBUILD = "recovery/rebuild.py"
OLD_FILE = "recovery/old_file.py"
TESTS = ("tests/simulation/test_recovery.py",)

MUTANTS = (
    Mutant("the shortest journal is recovered", "110", SURVIVORS, "return max(readable,", "return min(readable,", TESTS),
    Mutant(
        "a recovery drops what only the file has",
        "110",
        SALVAGE,
        "        if file is not None:\n",
        "        if False:\n",
        TESTS,
    ),
    Mutant("a recovery drops undecided rounds", "110", SALVAGE, "self._add_undecided(undecided, file)", "pass", TESTS),
    Mutant("an undecided round overrules the file", "110", SALVAGE, "file.contradicts(round_)", "False", TESTS),
    Mutant("messages from the file restart their session", "110", OLD_FILE, "last_seq(session) + counts", "counts", TESTS),
    Mutant(
        "compacted bytes are taken from any copy",
        "110",
        OLD_FILE,
        "hashlib.sha256(data).digest() == file_range.sha256",
        "data",
        TESTS,
    ),
    Mutant(
        "a recovered cluster keeps its tag",
        "111",
        "protocol/config.py",
        '}" if self.generation else',
        '}" if False else',
        TESTS,
    ),
    Mutant("a recovered cluster keeps its old members", "111", REBUILD, "in membership_steps(old, new):", "in [old]:", TESTS),
    Mutant(
        "a recovery exchanges a voter in one step",
        "111",
        REBUILD,
        "if voters.pop(member.node_id, None) is not None:",
        "if False:",
        TESTS,
    ),
    Mutant(
        "a bare majority is recovered",
        "112",
        SURVIVORS,
        "len(self.able_to_vote) >= majority(",
        "len(self.able_to_vote) > majority(",
        TESTS,
    ),
    Mutant(
        "a damaged journal counts as a vote", "112", SURVIVORS, " or scan.classify_tail(end) is TailState.CORRUPT", "", TESTS
    ),
    Mutant("an empty journal counts as the lost one", "112", SURVIVORS, "member.journal == survivor.identity", "True", TESTS),
)
