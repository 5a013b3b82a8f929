"""Mutants of finding and repairing damage."""

from __future__ import annotations

from tests.mutants.mutant import Mutant


def mutant(name, invariant, file, old, new):
    """Return a mutant that the tests of its invariant should detect."""
    tests = "tests/simulation/test_health.py" if int(invariant) <= 101 else "tests/simulation/test_damage.py"
    return Mutant(name, invariant, file, old, new, (tests,))


MUTANTS = (
    mutant(
        "a node is healthy while nothing reaches its file",
        "99",
        "core/health.py",
        "if core.upto.answered < progress.awaited_round and progress.awaited_since < cutoff:",
        "if False:",
    ),
    mutant(
        "a follower is healthy while the leader does not hear it",
        "99",
        "core/members.py",
        "if sender == core.role.leader and invite.term == core.term:",
        "if False:",
    ),
    mutant(
        "a node is healthy while its messages get lost",
        "99",
        "core/health.py",
        "if core.intake.count and core.intake.stalled_since < cutoff:",
        "if False:",
    ),
    mutant(
        "every timeout is blamed on the majority",
        "99",
        "core/health.py",
        "if problem is None or problem.code == NO_QUORUM:",
        "if True:",
    ),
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
    mutant(
        "a leader that cannot send old rounds keeps leading",
        "103",
        "core/damage.py",
        "                members.on_hand_over(core, HandOver(node))\n",
        "",
    ),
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
    mutant(
        "a client waits for ever for a damaged part of the file",
        "106",
        "checkpoints/lookup.py",
        "now - cursor.damaged_since >= _REPAIR_WAIT",
        "False",
    ),
    mutant(
        "a client waits for ever for a damaged round",
        "106",
        "core/search.py",
        "if not search.is_done and (search.index - 1) // SEGMENT == scan.segment:",
        "if False:",
    ),
    mutant(
        "a start ignores the restart point",
        "107",
        "disk/replay.py",
        "restart = files.load_restart_point(self.can_resume)",
        "restart = None",
    ),
    mutant(
        "a restart point of an older checkpoint is used",
        "107",
        "disk/checkpoint_files.py",
        "if round_map.floor != max(self.files, default=0):",
        "if False:",
    ),
    mutant(
        "checkpoints are never read in the background",
        "108",
        "checkpoints/scheduler.py",
        "            self._run_forever(self._checkpoint_repair.scrub),\n",
        "",
    ),
    mutant(
        "damage that the peers have deleted stops compaction",
        "109",
        "checkpoints/checkpoint_repair.py",
        "if not damage_ends or core.recovering:",
        "if True:",
    ),
    mutant("broken files are kept for ever", "109", "disk/journal.py", "            self._delete_old_broken_files()\n", ""),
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
)
