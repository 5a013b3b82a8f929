"""The first sentences of a report: which outages and faults they name, and which of them they blame for an election."""

from itertools import permutations
from types import SimpleNamespace

import pytest

from node_runtime.protocol.faults import FaultRule, Injection
from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.votelog.downtimes import Downtime, MemberList
from votesync_cli.evidence.votelog.fault_history import FaultPeriod
from votesync_cli.evidence.votelog.incidents import find_majority_losses, list_incidents
from votesync_cli.evidence.votelog.outages import Outage, find_outages
from votesync_cli.evidence.votelog.recording import ChaosFault
from votesync_cli.evidence.votelog.vote_stats import LeadershipPeriod, NodeStats, VoteStats
from votesync_cli.views.report import tables
from votesync_cli.views.report.plots import draw_report_plots
from votesync_cli.views.report.summary import RunFacts, describe_outage, summarize_run

SECOND = 1_000_000
ALL_LINKS = ((tuple(range(5)),) * 2,)


def fault(kind, node, start, end, links=(), amount=0):
    times = int(start * SECOND), int(end * SECOND)
    if kind in ("down", "paused"):
        return Downtime(node, *times, "pause" if kind == "paused" else "")
    return FaultPeriod(FaultRule(kind, (node,), amount=amount, injection=Injection(kind, links)), *times, (node,), "healed")


def cut_off(nodes, start, end):
    return fault("cut", nodes[0], start, end, links=((tuple(nodes), tuple(sorted({*range(5)} - {*nodes}))),))


def tell(intervals, voters=range(5)):
    """The story of five nodes, of which node 0 leads until 20 s, and node 3 from 21 s. It leaves out the outages."""
    first = LeadershipPeriod(0, 1, 0, 20 * SECOND, "it stepped down")
    stats = VoteStats([], [NodeStats(node) for node in range(5)], [first, LeadershipPeriod(3, 2, 21 * SECOND, 40 * SECOND, "")])
    downtimes = [each for each in intervals if isinstance(each, Downtime)]
    incidents = list_incidents([each for each in intervals if each not in downtimes], downtimes)
    return list(summarize_run(RunFacts(0, (0, 1), stats, None, incidents, [MemberList(0, frozenset(voters))], []), None))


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
        [fault("delay", 0, 19, 40, links=ALL_LINKS, amount=900)],
        [fault("drop", 0, 2, 40, links=ALL_LINKS, amount=1), fault("rate", 0, 3, 40, links=ALL_LINKS, amount=10_000)],
        [fault("eio", 0, 16, 40)],
        [fault("paused", 0, 18, 18.1)],
        [cut_off([1, 2], 10, 19.9), cut_off([4], 19.95, 40)],
    ],
)
def test_a_fault_that_is_not_known_to_have_caused_an_election_is_not_blamed(intervals):
    story = tell(intervals)
    assert any(sentence.startswith("Node 3 took the lead at 21 s.") for sentence in story)
    assert not any("later" in sentence for sentence in story)


def test_an_election_without_a_known_cause_names_what_was_active_and_what_began_last():
    story = tell([fault("drop", 0, 2, 40, links=ALL_LINKS, amount=1), fault("eio", 0, 16, 40), fault("move", 0, 3, 4)])
    assert story[-1] == (
        "Node 3 took the lead at 21 s. Active when node 0 lost it: "
        "eio when 0 syncs the shared file, which began last, at 16 s; drop 1 % on every link."
    )


@pytest.mark.parametrize(
    ("intervals", "blamed"),
    [
        ([cut_off([0, 1], 19, 40)], 'The fault "cut 0,1 -> 2,3,4" began at 19 s, and node 3 led 2 s later.'),
        ([fault("drop", 0, 2, 40, links=ALL_LINKS, amount=1), cut_off([0], 19, 40)], 'The fault "cut 0 -> 1,2,3,4" began'),
        ([cut_off([0], 19, 40), cut_off([0, 1], 19.5, 40)], 'The fault "cut 0 -> 1,2,3,4" began'),
        ([fault("paused", 0, 19, 30), cut_off([4], 19.5, 40)], "Node 0 was paused at 19 s, and"),
        ([fault("paused", 0, 18, 18.1), fault("down", 0, 20, 40)], "Node 0 went down at 20 s, and"),
        (
            [fault("down", 1, 2, 40), fault("paused", 2, 9, 40), cut_off([4], 19, 21)],
            'The fault "cut 4 -> 0,1,2,3" began at 19 s, and',
        ),
        ([fault("down", node, 19, 20.5) for node in (1, 2, 4)], "Nodes 1, 2 and 4 went down at 19 s, and"),
    ],
)
def test_an_election_is_blamed_on_what_stopped_the_leader_or_took_its_majority(intervals, blamed):
    (sentence,) = [sentence for sentence in tell(intervals) if "node 3 led" in sentence.lower()]
    assert sentence.startswith(blamed)


def test_an_election_after_a_fault_has_ended_names_that_end():
    (sentence,) = tell([fault("down", node, 19, 20.5) for node in (1, 2, 4)])
    assert sentence.endswith("and node 3 led 2 s later, after nodes 1, 2 and 4 started again at 20.5 s.")


def name_cause(downtimes, start, chaos=()):
    """The cause of the last outage of three nodes, which begins at `start`."""
    incidents = list_incidents([], [fault("down", *each) for each in downtimes], chaos)
    *_, loss = find_majority_losses(incidents, [MemberList(0, frozenset(range(3)))], 40 * SECOND)
    outage = Outage(start * SECOND, loss.end, False, (loss,), None, (), None, None, tuple(incidents))
    return describe_outage(outage, 0).cause


def test_a_cause_names_only_the_nodes_that_are_still_down():
    cause = name_cause([(1, 5, 10.4), (2, 5, 9), (0, 9.2, 20)], 9.2)
    assert cause == "Node 1 went down at 5 s and node 0 went down at 9.2 s, which left no majority."


def test_the_node_whose_return_ends_an_outage_is_among_its_causes():
    assert "node 0 went down at 2 s" in name_cause([(0, 2, 9.5), (1, 5, 10), (2, 5, 9)], 5).lower()


def test_a_killed_client_is_not_named_before_the_cause():
    cause = name_cause([(1, 3, 10), (2, 5, 20)], 4, [ChaosFault("client", SECOND, 9 * SECOND, (2,))])
    assert cause == "Node 1 went down at 3 s and node 2 went down at 5 s, which left no majority."


def test_a_majority_is_counted_among_the_voters_of_that_time():
    assert tell([cut_off([1, 2], 19, 40)], voters=range(4))[0].endswith("and node 3 led 2 s later.")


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
    assert "A partition 0,1 / 2,3,4 began at 0 s, and node 2 led 0 s later." in model.story
    assert [span.title for span in model.fault_spans] == ["node 4 down", "partition 0,1 / 2,3,4"]
    assert ("faults", "2", "1 down, 1 partition") in tables.list_facts(model)


# --- outages ---


def wait(maker, seconds):
    maker.now += int(seconds * SECOND)


def test_an_idle_cluster_has_no_outage(tmp_path):
    maker = FakeCluster(3)
    for _ in range(3):
        maker.round(0)
        wait(maker, 60)
    assert maker.report(tmp_path).outages == []


def test_a_message_that_waits_while_others_are_written_is_no_outage(tmp_path):
    maker = FakeCluster(3)
    waiting = maker.send(2)
    for _ in range(5):
        wait(maker, 3)
        maker.round(0)
    maker.round(waiting)
    assert maker.report(tmp_path).outages == []


def test_a_message_that_waits_behind_an_older_one_is_an_outage():
    rounds = [SimpleNamespace(start=0, end=3 * SECOND, duration_us=3 * SECOND, is_write_logged=True, messages=1)]
    outages = find_outages(VoteStats(rounds, [], []), [(8 * SECOND, 7 * SECOND)], [], [], [], 9 * SECOND)
    assert [(each.start, each.end) for each in outages] == [(0, 3 * SECOND), (3 * SECOND, 8 * SECOND)]


def test_an_outage_without_a_known_cause_says_so(tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    wait(maker, 10)
    waiting = maker.send(2)
    wait(maker, 4)
    maker.round(waiting)
    told = "No progress for 4 s, from 10 s on. No fault was active, and no node was down. It ended at 14 s."
    assert maker.report(tmp_path).story[1] == told


def test_the_longest_outages_are_told_in_the_order_of_time_with_their_cause_and_their_end(tmp_path):
    maker = FakeCluster(3)
    for seconds in (2, 3, 4, 5, 30, 6):
        maker.round(0)
        wait(maker, 10)
        maker.kill(1)
        maker.kill(2)
        wait(maker, seconds)
        maker.start(1)
        maker.start(2)
    maker.round(0)
    model = maker.report(tmp_path)
    assert model.story[2] == (
        "No progress for 30 s, from 64 s on. Nodes 1 and 2 went down at 64 s, which left no majority. "
        "It ended after node 1 started again at 94 s."
    )
    assert [model.story[index][:19] for index in (1, 3)] == ["No progress for 5 s", "No progress for 6 s"]
    assert model.story[4:6] == ("3 shorter outages took 9 s in all.", "In all, the run had 6 faults and 1 election.")
    assert len(tables.outages_table(model).table.rows) == 6
    assert "0.0" in [row[1] for row in tables.over_time_table(model).rows]


def test_an_outage_may_last_until_the_run_ends_but_the_shutdown_is_none(tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    wait(maker, 5)
    maker.log_event(0, "stop")
    maker.log_event(1, "stop", after=3 * SECOND)
    assert maker.report(tmp_path / "down").outages == []
    maker = FakeCluster(3)
    maker.round(0)
    maker.kill(0)
    maker.kill(1)
    maker.log_event(2, "stop", after=8 * SECOND)
    assert maker.report(tmp_path / "lost").story[1].endswith("which left no majority. It lasted until the end of the run.")


def test_a_late_acknowledgement_does_not_split_an_outage_and_later_causes_are_named(tmp_path):
    maker = FakeCluster(3)
    message = maker.send(0)
    maker.run_overlapping_rounds(1, [message])
    maker.kill(1)
    maker.kill(2)
    wait(maker, 2)
    maker.log_history("0", "ok", seq=1, round=maker.index, offset=0)
    wait(maker, 3)
    maker.log_event(0, "fault", fault="cut", detail={"kind": "cut", "from": [0], "to": [1]})
    wait(maker, 1)
    maker.start(1)
    wait(maker, 4)
    maker.start(2)
    maker.round(0)
    (outage,) = maker.report(tmp_path).outages
    assert outage.cause == (
        "Node 1 went down at 0 s and node 2 went down at 0 s, which left no majority. "
        'The fault "cut 0 -> 1" began at 5 s, which left none either.'
    )
    assert outage.ending == "It ended after node 2 started again at 10 s."


def test_held_timers_and_a_forced_timeout_explain_a_long_election(tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    maker.log_event(1, "fault", fault="hold", detail={"kind": "hold", "from": [1]})
    maker.kill(0)
    maker.log_event(1, "election", after=14 * SECOND, pre=True, forced=True)
    maker.elect(1)
    (outage,) = maker.report(tmp_path).outages
    assert outage.cause == "Node 0 went down at 0 s, and lost the lead. Also active: hold the election timer of 1."
    assert outage.ending == "It ended after node 1 timed out on request at 14 s and node 1 was elected at 14 s."


def test_an_outage_under_faults_that_prove_nothing_names_them_without_blame(tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    for kind in "drop", "delay":
        maker.log_event(0, "fault", after=5 * SECOND, fault=kind, detail={"kind": kind, "from": [0], "to": [1], "amount": 60})
    maker.log_event(0, "step_down", after=SECOND, reason="no majority was heard")
    maker.log_event(1, "fault", after=SECOND, fault="move", detail={"kind": "move", "from": [1]})
    wait(maker, 2)
    maker.elect(1)
    (outage,) = maker.report(tmp_path).outages
    assert outage.cause == (
        "Node 0 lost the lead (no majority was heard). "
        "Active then: delay 60 ms on 0 -> 1, which began last, at 10 s; drop 60 % on 0 -> 1. "
        "Active later: move the clients of 1, since 12 s."
    )


def stall(maker, seconds):
    waiting = maker.send(2)
    wait(maker, seconds)
    maker.round(waiting)
    wait(maker, 5)


def test_what_the_user_did_is_not_displaced_by_outages_without_a_known_cause(tmp_path):
    maker = FakeCluster(3)
    for seconds in (2, 4, 3):
        stall(maker, seconds)
    maker.kill(0)
    maker.elect(1)
    stall(maker, 2)
    maker.log_event(1, "repaired", part="file", start=0, end=100)
    assert maker.report(tmp_path).story[1:] == (
        "No progress for 4 s, from 7 s on. No fault was active, and no node was down. It ended at 11 s.",
        "Node 0 went down at 24 s, and node 1 led 0 s later.",
        "The file was incomplete, and node 1 repaired it at 31 s.",
        "3 shorter outages without a known cause took 7 s in all.",
        "Nothing was lost.",
    )


def test_many_elections_without_a_known_cause_do_not_displace_a_kill(tmp_path):
    maker = FakeCluster(3)
    for winner in (1, 0) * 3:
        maker.round(2)
        wait(maker, 2)
        maker.elect(winner)
    maker.kill(2)
    maker.round(0)
    assert maker.report(tmp_path).story[1:3] == ("Node 2 went down at 12 s.", "In all, the run had 1 fault and 7 elections.")


def test_the_repairs_of_each_part_are_one_sentence_and_lie_within_the_chart(tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    maker.log_event(0, "kept", after=10 * SECOND, start=90, end=100, file="kept.txt")
    maker.log_event(2, "repaired", after=10 * SECOND, part="file", start=0, end=90)
    maker.log_event(1, "repaired", after=10 * SECOND, part="journal", start=1, end=2)
    model = maker.report(tmp_path)
    assert model.story[1:4] == (
        "The file was damaged, and nodes 0 and 2 repaired it between 10 s and 20 s.",
        "A journal was damaged, and node 1 repaired it at 30 s.",
        "Node 0 led all the time.",
    )
    assert model.curves.grid.width * len(model.curves.rate) >= 30 * SECOND


# --- members ---


def test_a_node_is_silent_only_while_it_is_a_voter_and_its_addition_is_shown(tmp_path):
    maker = FakeCluster(4)
    maker.alive.discard(3)  # it logs its start, and never votes
    maker.logs[3][0]["joins"] = True
    for node in range(3):
        maker.logs[node][0]["nodes"] = 3

    def change_members(voters, learners):
        maker.log_event(0, "members", after=5 * SECOND, round=maker.index, voters=voters, learners=learners)
        maker.round(0)

    maker.round(0)
    change_members([0, 1, 2], [3])
    change_members([0, 1, 2, 3], [])
    change_members([0, 1, 2], [])
    model = maker.report(tmp_path)
    assert [node.silent for node in model.votes.nodes] == [0, 0, 0, 1]
    assert "Node 3 was added at 5 s." in model.story
    assert [(node, round(start / SECOND), round(end / SECOND)) for node, start, end in model.additions] == [(3, 5, 10)]
    assert ">node 3 added</text>" in draw_report_plots(model)["rate"].wide


def test_nodes_that_went_down_one_after_the_other_get_both_times():
    assert "Nodes 1 and 2 were paused between 5 s and 6.4 s." in tell([fault("paused", 1, 5, 9), fault("paused", 2, 6.4, 9)])
