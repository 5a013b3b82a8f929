"""Mutants of invariants 110 to 112 and 115 to 117: recoveries, and the law that no repair destroys data."""

from tests.mutants.mutant import Mutant

SALVAGE = "recovery/salvage.py"
SURVIVORS = "recovery/survivors.py"
REBUILD = "recovery/rebuild.py"
OLD_FILE = "recovery/old_file.py"
SOURCES = "recovery/sources.py"
EVIDENCE = "recovery/evidence.py"
FILE = "disk/shared_file.py"
EXPORT = "recovery/export.py"
BACKUPS = ("tests/component/node/recovery/test_export.py", "tests/component/cli/commands/test_backup.py")
MISTAKES = ("tests/simulation/test_mistakes.py",)
FILE_TESTS = ("tests/component/node/disk/test_shared_file.py",)
TESTS = ("tests/simulation/test_recovery.py",)

MUTANTS = (
    Mutant("the shortest journal is recovered", "110", SURVIVORS, "return max(complete,", "return min(readable,", TESTS),
    Mutant(
        "a recovery drops what only the file has",
        "110",
        SALVAGE,
        "self._add_from_file(policy)",
        "pass",
        TESTS,
    ),
    Mutant(
        "a recovery drops undecided rounds",
        "110",
        SALVAGE,
        "self._add_undecided(journal.read_rounds(checkpoints, self.add))",
        "journal.read_rounds(checkpoints, self.add)",
        TESTS,
    ),
    Mutant(
        "an undecided round overrules the file",
        "110",
        SALVAGE,
        "self.evidence.contradicts(round_.offset, file_bytes_of(round_))",
        "False",
        TESTS,
    ),
    Mutant("messages from the file restart their session", "110", OLD_FILE, "last_seq(session) + counts", "counts", TESTS),
    Mutant(
        "compacted bytes are taken from any copy",
        "110",
        SOURCES,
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
        "recovery/quorum.py",
        "len(self.able_to_vote) >= majority(",
        "len(self.able_to_vote) > majority(",
        TESTS,
    ),
    Mutant(
        "a damaged journal counts as a vote", "112", SURVIVORS, " or scan.classify_tail(end) is TailState.CORRUPT", "", TESTS
    ),
    Mutant("an empty journal counts as the lost one", "112", SURVIVORS, "member.journal == survivor.identity", "True", TESTS),
    Mutant("a write keeps nothing", "115", FILE, "self._keep_differing_chunks(start, [data])", "pass", FILE_TESTS),
    Mutant("a repair keeps nothing", "115", FILE, "self._keep_differing_chunks(start, chunks)", "pass", MISTAKES),
    Mutant("a cut keeps nothing", "115", FILE, "self._keep(size, end)", "pass", FILE_TESTS),
    Mutant("a kept message is cut in two", "115", FILE, "self._find_end_of_block(lost[-1][-1])", "lost[-1].stop", FILE_TESTS),
    Mutant("a node with an older journal leads", "116", "core/election.py", "if core.is_behind_file:", "if False:", MISTAKES),
    Mutant("a follower cuts its newer copy", "116", "effects.py", "elif state.is_behind_file:", "elif False:", MISTAKES),
    Mutant(
        "a node follows a leader that lacks decided rounds",
        "116",
        "effects.py",
        "if output.lost_rounds:",
        "if False:",
        MISTAKES,
    ),
    Mutant("a newer file is not recovered", "116", SURVIVORS, "candidate.last.end, file.size) >= 0", "0, 0) >= 0", MISTAKES),
    Mutant(
        "the first copy overrules the others",
        "117",
        EVIDENCE,
        "if all(map(longest.startswith, versions)):",
        "if True:",
        MISTAKES,
    ),
    Mutant("a backup ends with the shortest journal", "110", EXPORT, "[majority(len(quorum.voters)) - 1]", "[0]", BACKUPS),
    Mutant("a backup is older than the file", "116", EXPORT, "last.end, file.size) >= 0", "0, 0) >= 0", BACKUPS),
    Mutant("a recovery ignores hashes", "117", EVIDENCE, "self._proven.append(self._hashes)", "pass", MISTAKES),
    Mutant("a disagreement is not reported", "117", EVIDENCE, "self.disagreements.append(disagreement)", "pass", MISTAKES),
)
