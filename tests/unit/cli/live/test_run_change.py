"""The page starts over for a new run, and only then."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from votesync_cli.cluster.engines.base import ServiceState
from votesync_cli.evidence.runs.store import Run
from votesync_cli.live.run_change import RunChange

BEGAN = 100


def run(started, ended=None):
    times = [datetime.fromtimestamp(time, UTC) if time else None for time in (started, ended)]
    return Run(Path(str(started)), "lab", "docker", 2, 0, started=times[0], ended=times[1])


def nodes(*starts):
    return [ServiceState(f"node{node}", "node", node, "running", started_at=start) for node, start in enumerate(starts)]


@pytest.mark.parametrize(
    ("first", "later", "has_happened"),
    [
        pytest.param(run(50), [(run(50), nodes(120, 120))], False, id="all nodes are restarted"),
        pytest.param(run(50), [(run(50, 110), [])], False, id="down"),
        pytest.param(run(50), [(run(120), nodes(121, 121))], True, id="down and up between two looks"),
        pytest.param(run(50), [(run(50, 110), []), (run(50, 110), nodes(121))], True, id="up has started a first node"),
        pytest.param(run(50), [(run(50, 110), nodes(121, 60))], False, id="up replaces the nodes one by one"),
        pytest.param(run(10, 40), [(run(55), nodes(60, 60))], True, id="up ends, which was under way at the start"),
        pytest.param(None, [(run(120), nodes(60, 60))], False, id="kill opens a run for the nodes of Compose"),
        pytest.param(None, [(run(120, 120), []), (run(130), [])], True, id="down and up after Compose"),
        pytest.param(None, [(None, []), (None, nodes(121, 121))], True, id="Compose removes and starts the nodes"),
    ],
)
def test_only_other_nodes_or_another_record_are_a_new_run(first, later, has_happened):
    change = RunChange(first, BEGAN)
    change.add_services(nodes(60, 60))
    for last_run, services in later:
        change.add_last_run(last_run)
        change.add_services(services)
    assert change.has_happened == has_happened
