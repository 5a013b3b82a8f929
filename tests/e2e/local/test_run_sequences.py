"""The laws of `tests/support/run_sequences.py`, for the built-in node."""

import pytest

from tests.support.run_sequences import BuiltInSequence, generate_steps

GENERATED = [pytest.param(generate_steps(seed, 8, without=["compose"]), marks=pytest.mark.long) for seed in range(4)]


@pytest.mark.parametrize("steps", ["up kill down edit-file up send", "up kill down up compose-down", *GENERATED])
def test_every_display_agrees_with_who_wrote_what(make_cluster, steps):
    cluster = make_cluster("runs", 3)
    BuiltInSequence(cluster.directory, "local", **cluster.variables).play(steps)
