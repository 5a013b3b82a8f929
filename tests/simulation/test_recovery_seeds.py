"""Recoveries in the middle of the random faults of many seeds."""

from collections import Counter

import pytest

from tests.simulation.recovery import draw_plan, run_with_recovery


@pytest.mark.long
def test_recoveries_of_many_seeds_meet_every_source_of_messages():
    sources = Counter()
    for seed in range(8, 160):
        salvage = run_with_recovery(draw_plan(seed))
        sources.update(file=salvage.from_file, undecided=salvage.undecided, compacted=salvage.log.base.index)
    assert all(sources[name] for name in ("file", "undecided", "compacted")), sources
