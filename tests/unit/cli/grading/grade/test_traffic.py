"""What follows from the counts of the links: the leader, whether a fault had an effect, and hints that have evidence."""

import pytest

from votesync_cli.grading.grade.traffic import Traffic, find_broadcasters


def traffic(messages=5, **counts):
    return Traffic.parse([{"from": 0, "to": 1, "messages": messages, **counts}, {"from": 1, "to": 0, "messages": 0}])


def test_the_leader_sends_to_everybody_and_a_follower_only_to_the_leader():
    counts = {(1, 0): 4, (1, 2): 3, (0, 1): 9, (2, 1): 3, (2, 0): 1}
    seen = Traffic.parse([{"from": source, "to": target, "messages": count} for (source, target), count in counts.items()])
    assert find_broadcasters(seen.messages, range(3), 2) == [1]
    assert find_broadcasters(seen.messages, range(3), 1) == [1, 2]


def test_messages_that_a_fault_could_not_touch_are_no_disturbance():
    assert traffic(dropped=1, spared=4).was_disturbed_by("drop")
    assert not traffic(spared=5).was_disturbed_by("dup")
    assert "single messages" in traffic(spared=5).explain_no_effect("dup")
    assert "hit no message" in traffic(0).explain_no_effect("reorder")


def test_a_delay_that_changes_no_order_is_no_reordering():
    assert traffic(delayed=5, overtaking=1).was_disturbed_by("reorder")
    assert not traffic(delayed=5).was_disturbed_by("reorder")
    assert "keeps its order" in traffic(delayed=5).explain_no_effect("reorder")


@pytest.mark.parametrize(
    ("seen", "hint"),
    [
        (traffic(0), "No node has sent anything"),
        (traffic(0, connections=1), "connected to each other, but sent nothing"),
        (traffic(dropped=2), "dropped 2"),
    ],
)
def test_a_hint_follows_from_the_traffic(seen, hint):
    assert hint in seen.explain_waiting()


def test_without_evidence_there_is_no_hint():
    assert not traffic().explain_waiting()


def test_different_peers_are_named_only_where_they_differ_and_the_nodes_use_them():
    assert "different addresses in PEERS" in traffic(names_own_address=True).name_address_difference(is_local=True)
    assert not traffic(names_own_address=True).name_address_difference(is_local=False)
    assert not traffic(names_own_address=False).name_address_difference(is_local=True)
