"""`chaos` announces a stall only if the cluster has something to write, or could write nothing."""

import json

import pytest

from votesync_cli.chaos.stalls import StallDetector
from votesync_cli.evidence.votelog.events import LogReader


def watch(*, sent_at=999, down=(), steps_down=None):
    """Return the news of three nodes, led by node 0, that write at 100 and at 110. Their faults begin at 104."""
    detector = StallDetector(3, 0, 100)
    news = []
    for now in (quarter / 4 for quarter in range(400, 441)):
        if now == 104 and steps_down is not None:
            event = {"ts": now, "mono": 1, "node": steps_down, "event": "step_down", "term": 2, "reason": "no majority"}
            detector.apply(LogReader().read(json.dumps(event)))
        wait = max(0, now - sent_at)
        news.append(detector.update(now, now // 10 * 10, down if now >= 104 else (), lambda wait=wait: wait))
    return list(filter(None, news))


@pytest.mark.parametrize("state", [{}, {"sent_at": 109.5}, {"down": [2]}, {"steps_down": 1}], ids=str)
def test_a_pause_between_two_messages_is_no_stall(state):
    assert watch(**state) == []


@pytest.mark.parametrize("state", [{"sent_at": 104}, {"down": [0]}, {"down": [1, 2]}, {"steps_down": 0}], ids=str)
def test_a_stall_counts_from_the_beginning_of_the_wait(state):
    assert watch(**state) == [(105, "has not grown for 1 s"), (110, "is written again, after 6.0 s")]
