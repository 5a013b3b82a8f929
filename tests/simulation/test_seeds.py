"""The first seeds, split over two processes; every promise is kept in each of them. `make sim` runs thousands."""

import pytest

from tests.simulation.node_disk import CALLS
from tests.simulation.plan import DEAD, KINDS, MEMBERS, OLD_DAMAGE, ROLLBACK, TIMERS
from tests.simulation.runner import run_many
from tests.simulation.shapes import SHAPES
from tests.simulation.shrink import explain

SEEDS = 150
JOBS = 2


def totals_of(seeds, *, copies=False):
    batch = run_many(seeds.start, seeds.stop, JOBS, copies=copies)
    if batch.failed:
        pytest.fail(f"{len(batch.failed)} seeds broke a promise.\n" + "\n".join(explain(batch.failed[0], 60)), pytrace=False)
    assert batch.totals.seeds == len(seeds)
    assert batch.totals.acked == batch.totals.submitted, "every client was answered in the end"
    return batch.totals


@pytest.mark.parametrize("seeds", [range(30), pytest.param(range(30, 300), marks=pytest.mark.long)], ids=["few", "many"])
def test_every_seed_keeps_every_promise_with_copies_of_the_file(seeds):
    assert {"checkpoint", "compacted", "installed"} <= set(totals_of(seeds, copies=True).happened)


def test_every_seed_keeps_every_promise_and_together_they_cover_every_fault():
    totals = totals_of(range(SEEDS))
    assert set(totals.faults) == {*KINDS, DEAD, MEMBERS, OLD_DAMAGE, ROLLBACK, TIMERS}
    assert set(totals.shapes) == set(SHAPES)
    assert set(totals.deaths) == set(CALLS), "processes died in every kind of disk call"
    assert set(totals.sizes) == set(range(1, 10))
    assert {"leader", "voted", "timeout", "repair", "no_quorum", "repaired", "rolled_back"} <= set(totals.happened)
