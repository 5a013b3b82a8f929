"""The default timeouts of large clusters."""

import pytest

from node_runtime.protocol.config import Tunables, scale_timeouts


@pytest.mark.parametrize(
    ("members", "expected"), [(1, (400, 800, 80)), (16, (400, 800, 80)), (32, (1200, 2400, 240)), (64, (2800, 5600, 240))]
)
def test_the_default_timeouts_grow_above_16_members(members, expected):
    scaled = scale_timeouts(Tunables(round_window_ms=3), members)
    assert (scaled.election_min_ms, scaled.election_max_ms, scaled.heartbeat_ms) == expected
    assert scaled.round_window_ms == 3


@pytest.mark.parametrize("name", ["election_min_ms", "election_max_ms", "heartbeat_ms", "turn_timeout_ms"])
def test_timeouts_that_the_user_has_chosen_stay_as_they_are(name):
    chosen = Tunables(**{name: getattr(Tunables(), name) + 1})
    assert scale_timeouts(chosen, 64) == chosen
