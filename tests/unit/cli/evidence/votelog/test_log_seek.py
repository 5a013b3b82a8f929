"""The last rounds are found from the ends of the logs, with the same result as a full read."""

from collections.abc import Sequence

import pytest

from node_runtime.protocol.votelog import Event
from tests.support.run_builders import FakeCluster
from tests.support.vote_logs import only_rounds, read_stream
from votesync_cli.evidence.votelog.rounds import RoundView
from votesync_cli.evidence.votelog.sampling import find_start_of_last_rounds

SHOWN = 20
READ = 100


def ends(maker: FakeCluster, asked: list[int], count: int) -> list[Sequence[str]]:
    """The last lines of each node, and a note of how many were wanted."""
    asked.append(count)
    return [["Traceback: no event", *maker.log_lines(node)][-count:] for node in maker.logs]


def last_rounds(maker: FakeCluster, events: Sequence[Event]) -> list[RoundView]:
    return only_rounds(read_stream(maker, events))[-SHOWN:]


def long_run(skew: Sequence[float] = ()) -> FakeCluster:
    maker = FakeCluster(5, skew=skew)
    maker.run_overlapping_rounds(400, silent=(4,))
    maker.kill(0)  # hours ago, for all that its log says
    maker.elect(1)
    for _ in range(60):
        maker.run_overlapping_rounds(5, silent=(4,))
    maker.run_overlapping_rounds(1)  # node 4 takes all that it missed at once
    return maker


@pytest.mark.parametrize("skew", [(), (0.0, -0.3, 0.2, 0.0, 0.1)])
def test_the_last_rounds_are_the_same_as_in_a_full_read(skew):
    maker = long_run(skew)
    since = find_start_of_last_rounds(READ, lambda count: ends(maker, [], count))
    assert since is not None
    near = [event for event in maker.merged_events() if event["ts"] >= since]
    assert len(near) < len(maker.merged_events()) / 3
    assert last_rounds(maker, near) == last_rounds(maker, maker.merged_events())


def test_more_of_a_log_is_read_if_the_end_has_too_few_rounds():
    maker = long_run()
    asked: list[int] = []
    for _ in range(3000):
        maker.log_event(2, "peer_up", peer=4)
    assert find_start_of_last_rounds(READ, lambda count: ends(maker, asked, count)) is not None
    assert asked == [600, 2400, 9600]


def test_a_short_log_is_read_completely():
    maker = FakeCluster(3)
    maker.run_overlapping_rounds(READ - 2)
    assert find_start_of_last_rounds(READ, lambda count: ends(maker, [], count)) is None
    assert find_start_of_last_rounds(READ, lambda _: []) is None
