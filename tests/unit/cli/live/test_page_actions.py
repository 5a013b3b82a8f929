"""Which nodes "Split the cluster" cuts off."""

from itertools import combinations

import pytest

from votesync_cli.live.page_actions import choose_minority


@pytest.mark.parametrize("count", range(3, 8))
def test_the_other_side_keeps_a_running_majority_whenever_that_is_possible(count):
    quorum = count // 2 + 1
    for size in range(quorum + 1, count + 1):
        for running in map(set, combinations(range(count), size)):
            for leader in (None, *running):
                minority = choose_minority(range(count), running, leader)
                assert len(running.difference(minority)) == quorum
                assert leader in (None, *minority)


@pytest.mark.parametrize(
    ("running", "leader", "minority"), [({0, 1, 2, 3, 4}, 4, [0, 4]), ({1, 2, 3}, 2, [2]), (set(), None, [0])]
)
def test_at_least_one_node_is_cut_off_with_its_neighbors(running, leader, minority):
    assert choose_minority(range(5), running, leader) == minority
