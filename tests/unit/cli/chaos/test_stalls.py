"""`chaos` announces a stall only if the cluster has something to write, or could write nothing."""

import json

import pytest

from votesync_cli.chaos.stalls import StallDetector
from votesync_cli.evidence.votelog.events import LogReader


def watch(*, sent_at=999, down=(), steps_down=None, nodes=3, back_at=999, cut_off=()):
    """Return the news of the nodes, led by node 0, that write at 100 and at 110. Their faults begin at 104."""
    detector = StallDetector(tuple(range(nodes)), 0, 100)
    reader = LogReader()
    news = []
    for now in (quarter / 4 for quarter in range(400, 441)):
        if now == 104 and steps_down is not None:
            event = {"ts": now, "mono": 1, "node": steps_down, "event": "step_down", "term": 2, "reason": "no majority"}
            detector.apply(reader.read(json.dumps(event)))
        if cut_off and now in (104, back_at):
            others = [node for node in range(nodes) if node not in cut_off]
            rule = {"id": 1, "kind": "cut", "from": others, "to": cut_off, "injection": {"id": "a"}}
            event = {"ts": now, "mono": 1, "node": 0, "event": "fault" if now == 104 else "heal", "fault": "cut", "term": 1}
            detector.apply(reader.read(json.dumps(event | {"detail": rule})))
        wait = max(0, now - sent_at)
        news.append(detector.update(now, now // 10 * 10, down if 104 <= now < back_at else (), lambda wait=wait: wait))
    return list(filter(None, news))


@pytest.mark.parametrize("state", [{}, {"sent_at": 109.5}, {"down": [2]}, {"steps_down": 1}], ids=str)
def test_a_pause_between_two_messages_is_no_stall(state):
    assert watch(**state) == []


@pytest.mark.parametrize("state", [{"sent_at": 104}, {"down": [0]}, {"down": [1, 2]}, {"steps_down": 0}], ids=str)
def test_a_stall_counts_from_the_beginning_of_the_wait(state):
    assert watch(**state) == [(105, "has not grown for 1 s"), (110, "is written again, after 6.0 s")]


@pytest.mark.parametrize(("nodes", "down", "stalls"), [(2, [1], True), (4, [1], False), (4, [1, 2], True), (5, [1, 2], False)])
def test_half_of_the_nodes_cannot_write(nodes, down, stalls):
    assert bool(watch(nodes=nodes, down=down)) is stalls


@pytest.mark.parametrize(("sent_at", "announced_at"), [(104.5, 105), (106, 107)])
def test_a_time_without_a_leader_and_a_wait_are_one_stall_if_they_overlap(sent_at, announced_at):
    assert watch(down=[0], back_at=105, sent_at=sent_at)[0] == (announced_at, "has not grown for 1 s")


@pytest.mark.parametrize(
    ("state", "news"),
    [
        pytest.param({"cut_off": [2]}, [], id="one of three is cut off"),
        pytest.param(
            {"cut_off": [2], "down": [1]}, [(105, "has not grown for 1 s")], id="one of three is cut off and one is down"
        ),
        pytest.param({"cut_off": [2, 3], "nodes": 4}, [(105, "has not grown for 1 s")], id="two of four are cut off"),
        pytest.param({"cut_off": [2, 3], "nodes": 4, "back_at": 104.5}, [], id="the partition lasts half a second"),
    ],
)
def test_a_partition_without_a_majority_stalls_before_the_leader_notices(state, news):
    assert watch(**state)[:1] == news
