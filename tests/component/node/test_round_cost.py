"""A round does not become more expensive unnoticed: its Python calls are counted, which gives the same figure everywhere."""

import pytest

from benchmarks.round_cost import CALLS, calls, measure, measure_many
from node_runtime.protocol.messages import Policy


@pytest.mark.parametrize(("policy", "most"), [(Policy.TURNS, 1_190), (Policy.WINNER, 1_040)])
def test_a_round_costs_no_more_calls_than_it_did(policy, most):
    cost = calls(measure(policy, rounds=15))
    assert cost <= most, "`python -m benchmarks.round_cost` shows where they are. If you save some, please lower this ceiling"


@pytest.mark.parametrize(("policy", "most"), [(Policy.TURNS, 31), (Policy.WINNER, 27)])
def test_a_message_of_one_of_many_sessions_costs_no_more_calls_than_it_did(policy, most):
    cost = measure_many(policy, sessions=200, each=2)
    assert sum(cost[stage] for stage in CALLS) <= most, "writers that alternate within a round cost twice as much"
