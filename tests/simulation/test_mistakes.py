"""No repair destroys data, whatever an operator has restored, lost or damaged (invariants 115 to 117)."""

from collections import Counter

import pytest

from node_runtime.recovery.evidence import Basis
from tests.simulation.mistakes import NEW_MESSAGES, Aftermath, Backup, History, flip, run_mistakes

OLD = 0
NEW = 2
LOST = None


@pytest.fixture(scope="module")
def copies():
    return History(1, copies=True)


@pytest.fixture(scope="module")
def shared():
    return History(1)


@pytest.fixture(scope="module")
def hashed():
    return History(1, copies=True, checkpoint_bytes=1024)


def text_offset(history, number):
    """Return the offset of the last character of a message, where a flipped bit leaves a well-formed block."""
    block = history.blocks[number]
    return history.file.index(block) + len(block) - 2


def has_everything(history, outcome):
    return outcome.is_running and all(file.startswith(history.file) for file in outcome.files)


def disagreements(outcome):
    return [(item.start, item.basis) for item in outcome.salvage.evidence.disagreements]


@pytest.mark.parametrize("seed", range(8))
def test_invariants_115_and_116_and_117_random_mistakes_keep_the_law_of_repair(seed):
    run_mistakes(seed)


@pytest.mark.parametrize("is_eager", [False, True])
@pytest.mark.parametrize("layout", ["copies", "shared"])
def test_invariant_116_nodes_with_older_journals_stop_and_a_recovery_continues_the_file(request, layout, is_eager):
    history = request.getfixturevalue(layout)
    disks = history.restore([OLD] * 3, [NEW] * len(history.backups[0].files))
    outcome = history.continue_from(disks, is_eager=is_eager)
    assert "votesync recover" in outcome.refusals[0]
    assert outcome.salvage.from_file == 16, "no new round has taken the place of a message"
    assert has_everything(history, outcome)


@pytest.mark.parametrize("newer", range(3))
def test_invariant_116_one_newer_copy_is_enough_whoever_leads(copies, newer):
    files = [NEW if node == newer else OLD for node in range(3)]
    assert has_everything(copies, copies.continue_from(copies.restore([OLD] * 3, files)))


def test_invariant_116_a_node_with_a_newer_journal_than_the_leader_stops(copies):
    world = Aftermath(copies.plan, copies.restore([OLD, OLD, NEW], [OLD, OLD, NEW]), copies.markers)
    world.network.lose = lambda link, message: (
        2 in link and not any(node.core and node.state.is_ready_leader for node in world.nodes)
    )
    assert not world.operate(is_eager=True)
    assert "the journals of a majority are an older copy" in world.refusals[0]
    assert world.content(2) == copies.file


@pytest.mark.parametrize("older", range(3))
def test_invariant_116_one_older_journal_stops_no_node(copies, older):
    journals = [OLD if node == older else NEW for node in range(3)]
    outcome = copies.continue_from(copies.restore(journals, [NEW] * 3))
    assert (outcome.refusals, outcome.salvage, outcome.named) == ([], None, [])
    assert has_everything(copies, outcome)


def test_invariant_115_messages_that_new_rounds_overwrite_are_kept_whole(copies):
    branch = Aftermath(copies.plan, copies.restore([OLD] * 3, [OLD] * 3), copies.markers)
    assert branch.operate(is_eager=False)
    disks = copies.restore([OLD] * 3, [OLD] * 3)
    disks.journals = Backup.of(branch).journals
    disks.files[2] = copies.file
    outcome = copies.continue_from(disks)
    assert outcome.is_running
    assert not any(copies.blocks[-1] in file for file in outcome.files)


def test_invariant_115_a_repair_keeps_the_messages_of_another_history(copies):
    branch = Aftermath(copies.plan, copies.restore([OLD] * 3, [OLD] * 3), copies.markers)
    assert branch.operate(is_eager=False)
    disks = copies.restore([NEW] * 3, [NEW] * 3)
    disks.files[2] = branch.content()
    outcome = copies.continue_from(disks)
    assert (outcome.refusals, has_everything(copies, outcome)) == ([], True)
    assert outcome.named[0].count(b"client new") == NEW_MESSAGES


@pytest.mark.parametrize("odd", range(3))
def test_invariant_117_two_intact_copies_outvote_a_damaged_one(copies, odd):
    disks = copies.restore([LOST] * 3, [NEW] * 3)
    text = text_offset(copies, 2)
    header = copies.file.index(copies.blocks[9])
    disks.files[odd] = flip(flip(copies.file, text), header)
    outcome = copies.continue_from(disks)
    assert has_everything(copies, outcome)
    assert disagreements(outcome) == [(text, Basis.MAJORITY), (header, Basis.MAJORITY)]


def test_invariant_117_a_round_is_put_together_from_copies_that_are_all_damaged(copies):
    disks = copies.restore([LOST] * 3, [NEW] * 3)
    disks.files = [flip(copies.file, 30 + node) for node in range(3)]
    assert has_everything(copies, copies.continue_from(disks))


def test_invariant_117_a_tie_is_reported_as_a_guess_and_goes_to_the_well_formed_copy(copies):
    disks = copies.restore([LOST] * 3, [NEW, NEW, LOST])
    disks.files[0] = flip(copies.file, 0)
    outcome = copies.continue_from(disks)
    assert has_everything(copies, outcome)
    assert disagreements(outcome) == [(0, Basis.GUESS)]


def test_invariant_117_the_hash_in_a_checkpoint_outweighs_two_copies(hashed):
    disks = hashed.restore([NEW, LOST, LOST], [NEW] * 3)
    disks.journals[0] = {path: data for path, data in disks.journals[0].items() if not path.endswith(".log")}
    offset = text_offset(hashed, 1)
    disks.files[:2] = [flip(hashed.file, offset)] * 2
    outcome = hashed.continue_from(disks)
    assert has_everything(hashed, outcome)
    assert disagreements(outcome) == [(offset, Basis.CHECKSUM)] * 2


def test_invariant_117_frames_after_the_damage_in_a_journal_correct_the_only_file(shared):
    disks = shared.restore([NEW, LOST, LOST], [NEW])
    journal = disks.journals[0]
    segment = min(path for path in journal if path.endswith(".log"))
    journal[segment] = flip(journal[segment], journal[segment].index(shared.blocks[0]))
    offset = text_offset(shared, 12)
    disks.files[0] = flip(shared.file, offset)
    outcome = shared.continue_from(disks)
    assert has_everything(shared, outcome)
    assert disagreements(outcome) == [(offset, Basis.CHECKSUM)]


@pytest.mark.parametrize("number", [3, 7], ids=["decided", "undecided"])
def test_invariant_117_a_flipped_bit_where_the_journal_has_the_round_costs_no_later_message(shared, number):
    disks = shared.restore([OLD, LOST, LOST], [NEW])
    disks.files[0] = flip(shared.file, text_offset(shared, number))
    assert has_everything(shared, shared.continue_from(disks))


@pytest.mark.long
def test_the_mistakes_of_many_seeds_keep_the_law_and_meet_every_outcome():
    """This test comes last, so that the quick ones can notice a mutant within its time limit."""
    seen = Counter()
    for seed in range(8, 300):
        outcome = run_mistakes(seed)
        seen.update(refused=bool(outcome.refusals), started=outcome.is_running and not outcome.salvage)
        if outcome.salvage:
            seen.update(str(basis) for _, basis in disagreements(outcome))
    assert all(seen[name] for name in ("refused", "started", Basis.CHECKSUM, Basis.MAJORITY, Basis.GUESS)), seen
