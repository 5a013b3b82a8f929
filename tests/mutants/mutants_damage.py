"""Mutants of finding and repairing damage."""

from tests.mutants.mutant import Mutant


def mutant(name, invariant, file, old, new):
    """Return a mutant that the tests of its invariant should detect."""
    tests = "tests/simulation/test_health.py" if int(invariant) <= 101 else "tests/simulation/test_damage.py"
    return Mutant(name, invariant, file, old, new, (tests,))


MUTANTS = (
    mutant("a rolled-back follower is stuck", "100", "core/replication.py", "        progress.match_index = 0\n", ""),
    mutant(
        "a rolled-back follower votes for a candidate without the decided rounds",
        "101",
        "core/election.py",
        "if _lacks_decided(core, request.last_index):",
        "if False:",
    ),
    mutant(
        "a rolled-back follower stands for election",
        "101",
        "core/election.py",
        "if _lacks_decided(core, core.log.last.index):",
        "if False:",
    ),
    mutant(
        "the journal is never read in the background",
        "102",
        "checkpoints/scheduler.py",
        "            self._run_forever(self._journal_repair.scrub),\n",
        "",
    ),
    mutant(
        "fetched rounds are stored unchecked",
        "102",
        "checkpoints/journal_repair.py",
        "if previous.digest != expected:",
        "if False:",
    ),
    mutant(
        "a replay ignores patches",
        "102",
        "disk/replay.py",
        "        return self.patches.is_complete(patch)\n",
        "        return False\n",
    ),
    mutant(
        "a patch outlives the frames that it points to",
        "102",
        "disk/replay.py",
        "if patch.resume.frame > end.frame_number + 1]",
        "if False]",
    ),
    mutant(
        "a leader ends at damage that a member needs",
        "102",
        "core/replication.py",
        "core.log.round_if_intact(index) is not None for index in indexes",
        "core.log.round(index) is not None for index in indexes",
    ),
    mutant(
        "a damaged leader removes the member with the sound copy",
        "103",
        "core/members.py",
        "if node not in silent_members(core, leader) and _has_lost_data(core):",
        "if False:",
    ),
    mutant("a leader keeps a damaged round for a member", "103", "core/compaction.py", " and not peer.is_blocked", ""),
    mutant(
        "damage that cannot be repaired is not reported",
        "104",
        "checkpoints/fetching.py",
        "            self._context.report(DamageFound(damage))\n",
        "            pass\n",
    ),
    mutant("rounds are deleted without a check of the copy", "105", "core/compaction.py", "checked != base.index", "False"),
    mutant(
        "a fetched checkpoint replaces rounds without a check of the copy",
        "105",
        "checkpoints/fetching.py",
        "draft.checkpoint.hashed_ranges(checked_end)",
        "draft.checkpoint.hashed_ranges(durable_end)",
    ),
    Mutant(
        "damaged copies are not combined",
        "97",
        "checkpoints/fetching.py",
        "in guess_originals(versions):",
        "in ():",
        ("tests/simulation/test_damage.py",),
    ),
    Mutant(
        "a node acknowledges while its fsyncs fail",
        "99",
        "core/turns.py",
        "min(answerable, core.upto.synced)",
        "answerable",
        ("tests/scenarios/test_effects.py",),
    ),
    Mutant(
        "rounds that a stop left unwritten count as damage",
        "104",
        "core/file_repair.py",
        "offset < core.seen_size",
        "True",
        ("tests/simulation/test_restarts.py",),
    ),
    Mutant(
        "the size at a stop is forgotten",
        "104",
        "startup.py",
        "max(prefix.size, read_size_at_stop(storage, marker_dir))",
        "prefix.size",
        ("tests/simulation/test_restarts.py",),
    ),
)
