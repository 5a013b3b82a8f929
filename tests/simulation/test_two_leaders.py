"""Invariant 78: two leaders of different terms never change the same list of members, whatever each of them does to it."""

import pytest

from tests.simulation.runner import run_plan
from tests.simulation.shrink import explain
from tests.simulation.two_leaders import HISTORIES, plan


@pytest.mark.parametrize("history", HISTORIES)
def test_invariant_78_two_leaders_change_the_members(history):
    for seed in range(5):
        result = run_plan(plan(seed, history))
        if result.broken:
            pytest.fail("\n".join(explain(result, 0)), pytrace=False)
