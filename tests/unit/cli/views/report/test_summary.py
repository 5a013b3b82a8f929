"""The first sentences of a report: which faults they name, and which of them they blame for an election."""

from itertools import permutations

import pytest

from node_runtime.protocol.faults import FaultRule, Injection
from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.votelog.fault_intervals import FaultInterval
from votesync_cli.evidence.votelog.recording import ManualAction
from votesync_cli.views.report import tables
from votesync_cli.views.report.incidents import add_manual_actions, group_incidents
from votesync_cli.views.report.summary import summarize_run
from votesync_cli.views.report.vote_stats import CONNECTION_LOST, LeadershipPeriod, NodeStats, VoteStats

SECOND = 1_000_000
ALL_LINKS = ((tuple(range(5)),) * 2,)


def fault(kind, node, start, end, links=(), amount=0):
    rule = None if kind in ("down", "paused") else FaultRule(kind, amount=amount, injection=Injection(kind, links))
    return FaultInterval(node, int(start * SECOND), int(end * SECOND), kind, "", rule)


def cut_off(nodes, start, end):
    return fault("cut", nodes[0], start, end, links=((tuple(nodes), tuple(sorted({*range(5)} - {*nodes}))),))


def kill(node, at):
    return int(at * SECOND), ManualAction(0, 0.0, "kill", f"cluster_sync_{node + 1}")


def tell(intervals, actions=(), why="it stepped down"):
    """The story of five nodes, of which node 0 leads until 20 s, and node 3 from 21 s."""
    leaderships = [LeadershipPeriod(0, 1, 0, 20 * SECOND, why), LeadershipPeriod(3, 2, 21 * SECOND, 40 * SECOND, "")]
    stats = VoteStats(nodes=[NodeStats(node) for node in range(5)], leaderships=leaderships)
    incidents = group_incidents(add_manual_actions(intervals, actions, 40 * SECOND))
    return list(summarize_run(0, (0, 1), stats, None, incidents, None))


@pytest.mark.parametrize(
    "intervals",
    [
        [fault("delay", 0, 2, 3, links=ALL_LINKS, amount=900)],
        [fault("delay", 0, 2, 40, links=ALL_LINKS, amount=5)],
        [fault("dup", 0, 2, 40, links=ALL_LINKS, amount=50)],
        [fault("skew", 0, 19, 40), fault("move", 0, 19, 40), fault("hold", 0, 19, 40), fault("eio", 1, 19, 40)],
        [fault("paused", 0, 5, 6)],
        [cut_off([1, 2], 19, 40)],
        [fault("down", 1, 18, 40), fault("down", 2, 19, 40), fault("down", 4, 2, 10)],
        [cut_off([0], 20.5, 40)],
    ],
    ids=["healed", "short delay", "duplicates", "local faults", "old pause", "minority", "a majority runs", "too late"],
)
def test_a_fault_that_cannot_have_caused_an_election_is_not_blamed(intervals):
    story = tell(intervals)
    assert "Node 3 took the lead at 21 s." in story
    assert not any("later" in sentence for sentence in story)


@pytest.mark.parametrize(
    ("intervals", "blamed"),
    [
        ([cut_off([0, 1], 19, 40)], "The links from 0,1 to 2,3,4 were cut at 19 s, and node 3 led 2 s later."),
        (
            [fault("delay", 0, 19, 40, links=ALL_LINKS, amount=900)],
            "The links from 0,1,2,3,4 to 0,1,2,3,4 were slow (900 ms) at 19 s, and",
        ),
        ([fault("paused", 0, 19, 30), cut_off([4], 19.5, 40)], "Node 0 was paused at 19 s, and"),
        ([fault("paused", 0, 18, 18.1), fault("down", 0, 20, 40)], "Node 0 was down at 20 s, and"),
        ([fault("eio", 0, 16, 40)], "The disk of node 0 failed at 16 s, and"),
        (
            [fault("down", 1, 2, 40), fault("paused", 2, 9, 40), cut_off([4], 19, 21)],
            "The links from 4 to 0,1,2,3 were cut at 19 s, and",
        ),
        ([fault("down", node, 19, 20.5) for node in (1, 2, 4)], "Nodes 1, 2 and 4 were down at 19 s, and"),
    ],
)
def test_an_election_is_blamed_on_what_stopped_the_leader_or_took_its_majority(intervals, blamed):
    (sentence,) = [sentence for sentence in tell(intervals) if "node 3 led" in sentence.lower()]
    assert sentence.startswith(blamed)


def test_each_kill_is_told_once_whether_or_not_the_other_nodes_noticed_it():
    noticed = fault("down", 0, 20, 25)
    unnoticed = fault("down", 1, 1, 32)  # from its last event
    assert tell([noticed, unnoticed], [kill(4, 9), kill(0, 20.3), kill(1, 30)], why=CONNECTION_LOST) == [
        "Node 4 was killed at 9 s.",
        "Node 0 was killed at 20 s, and node 3 led 1 s later.",
        "Node 1 was killed at 30 s.",
    ]


def test_a_killed_node_counts_as_a_fault_and_a_partition_has_sides(tmp_path):
    maker = FakeCluster()
    maker.round(0)
    maker.kill(4)
    for node in range(4):
        for sources, targets in permutations([[0, 1], [2, 3, 4]]):
            maker.log_event(node, "fault", fault="cut", detail={"kind": "cut", "from": sources, "to": targets})
    maker.elect(2)
    maker.round(2)
    model = maker.report(tmp_path)
    assert "A partition separated nodes 0 and 1 from nodes 2, 3 and 4 at 0 s, and node 2 led 0 s later." in model.story
    assert [span.describe(5) for span in model.fault_spans] == ["node 4 down", "partition 0,1 / 2,3,4"]
    assert ("faults", "2", "1 down, 1 partition") in tables.list_facts(model)
