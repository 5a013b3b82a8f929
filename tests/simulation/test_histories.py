"""What real clusters have died of happens again, and they live on."""

import pytest

from tests.simulation.histories import HISTORIES, plan
from tests.simulation.runner import run_plan
from tests.simulation.shrink import explain


@pytest.mark.parametrize("history", HISTORIES)
def test_a_history(history):
    for seed in range(5):
        result = run_plan(plan(seed, history))
        if result.broken:
            pytest.fail("\n".join(explain(result, 0)), pytrace=False)
