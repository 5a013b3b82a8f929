"""How much of the file `down -v` saves from the journals: all that a majority of the voters may have had."""

import pytest

from node_runtime.recovery.survivors import LOCAL_DISK, Survivor, locate_journal
from tests.support.journal_builders import TAG, chain
from tests.support.verify_builders import good_rounds
from votesync_cli.operations.unwritten import find_acknowledged_size

ROUNDS = chain(good_rounds(4, sessions=1))


@pytest.mark.parametrize(
    ("voters", "others", "decided", "saved"),
    [
        pytest.param([3], [], 0, 3, id="a single node"),
        pytest.param([1, 2], [], 0, 1, id="one of two nodes is ahead"),
        pytest.param([3, 1, 2], [], 0, 2, id="two of three have round 2"),
        pytest.param([4, 1, 2, 3], [], 0, 2, id="only half have round 3"),
        pytest.param([4, 1, 2, 3], [], 3, 3, id="a node knows that round 3 was decided"),
        pytest.param([4, None, 2, 3], [], 0, 3, id="a lost journal may have had round 3"),
        pytest.param([4, None, None, 3], [], 0, 4, id="two lost journals may have had round 4"),
        pytest.param([None, None], [], 0, 0, id="all journals are lost"),
        pytest.param([3, 3, 3, 3], [1, 1], 0, 3, id="two learners are behind"),
        pytest.param([3, 2, 2], [3, 3], 0, 2, id="two learners are ahead"),
        pytest.param([1, None, None], [3], 0, 3, id="only a learner still has the last rounds"),
    ],
)
def test_every_round_that_a_majority_may_have_had_is_saved(voters, others, decided, saved):
    """Such a round may have been acknowledged, and `down -v` is about to delete the journals that have it.

    A number is the last round in a journal, and None a lost one. The `others` are learners or former members.
    """
    survivors = [Survivor(locate_journal(LOCAL_DISK, TAG, node, "")) for node in range(len(voters + others))]
    for survivor, last in zip(survivors, voters + others, strict=True):
        if last:
            survivor.is_readable = True
            survivor.last = ROUNDS[last - 1]
    if decided:
        survivors[0].last_decided = ROUNDS[decided - 1]
    assert find_acknowledged_size(survivors, range(len(voters))) == saved * ROUNDS[0].end
