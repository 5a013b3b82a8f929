"""The order of the stream follows the logs, not clocks or arrival; what is held back, and for how long."""

from random import Random

from hypothesis import example, given, settings
from hypothesis import strategies as st

from node_runtime.protocol.votelog import encode
from tests.support.run_builders import EPOCH, FakeCluster
from tests.support.vote_logs import labels, only_rounds, read_stream
from votesync_cli.evidence.votelog.events import ClusterEvent
from votesync_cli.evidence.votelog.rounds import StreamItem
from votesync_cli.evidence.votelog.stream import VoteStream


def feed(stream: VoteStream, events, now: float = 0.0) -> None:
    for event in events:
        stream.add_line(encode(event), now)


def test_events_are_placed_between_rounds_regardless_of_clocks():
    maker = FakeCluster(5, skew=(0.0, 90.0, -90.0, 3600.0, 0.0))
    maker.run_overlapping_rounds(2)
    maker.kill(0)
    maker.elect(1)
    maker.run_overlapping_rounds(2)
    shown = {"r2:written", "r3:written", "election@1", "leader@1", "follow@4", "r5:written", "r6:written"}
    order = [name for name in labels(read_stream(maker)) if name in shown][1:]  # the first is an old term's
    assert order == ["r2:written", "r3:written", "election@1", "election@1", "leader@1", "follow@4", "r5:written", "r6:written"]
    lost = [place for place, name in enumerate(labels(read_stream(maker))) if name.startswith("peer_down")]
    assert labels(read_stream(maker)).index("r3:written") < min(lost)
    assert max(lost) < labels(read_stream(maker)).index("leader@1")


def test_a_node_that_returns_in_an_old_term_is_placed_by_its_clock():
    maker = FakeCluster()
    maker.run_overlapping_rounds()
    maker.kill(0)
    maker.elect(1)
    maker.now += 5_000_000
    maker.start(0)
    order = labels(read_stream(maker))
    assert order.index("leader@1") < len(order) - 1 - order[::-1].index("start@0")


def test_times_are_correct_although_the_leaders_clock_is_skewed():
    maker = FakeCluster(3)
    with maker.clock_ahead(0, left_ms=5000):
        middle = maker.now
        maker.run_overlapping_rounds(2)
    maker.run_overlapping_rounds(2)
    assert all(EPOCH < item.ts <= maker.ts for item in read_stream(maker))
    begun_late = VoteStream(range(3))  # within the skew: nothing tells of it but its end
    feed(begun_late, [event for event in maker.merged_events() if event["mono"] > middle])
    assert EPOCH < begun_late.close()[-1].ts <= maker.ts


def act(maker: FakeCluster, action: str, node: int) -> None:
    """One step of a story; what cannot happen now does nothing."""
    node %= maker.nodes
    well = maker.leader in maker.alive and 2 * len(maker.alive) > maker.nodes
    followers = sorted(maker.alive - {maker.leader})
    if action == "burst" and well:
        maker.run_overlapping_rounds(1 + node)
    elif action == "refuse" and well and len(followers) >= maker.nodes // 2 + 1:
        maker.run_overlapping_rounds(1, no={followers[0]})
    elif action == "stall" and well:
        maker.run_overlapping_rounds(1, stalls=node)
    elif action == "elect" and followers and 2 * len(maker.alive) > maker.nodes:
        maker.elect(followers[node % len(followers)])
    elif action == "vain" and well and followers:
        maker.propose_lost_rounds(1 + node)
        maker.elect(followers[node % len(followers)])
    elif action == "die" and well and 2 * (len(maker.alive) - 1) > maker.nodes:
        maker.kill_leader_mid_round(decided=node % 2 == 0)
        maker.elect(min(maker.alive))
    elif action == "kill" and node in maker.alive and node != maker.leader and 2 * (len(maker.alive) - 1) > maker.nodes:
        maker.kill(node)
    elif action == "restart" and node not in maker.alive:
        maker.start(node)


STORIES = st.lists(
    st.tuples(st.sampled_from(["burst", "refuse", "stall", "elect", "vain", "die", "kill", "restart"]), st.integers(0, 4)),
    max_size=14,
)


@settings(max_examples=100, deadline=None)
@given(
    story=STORIES,
    size=st.sampled_from([3, 5]),
    skew=st.lists(st.sampled_from([0.0, 0.001, -0.5, 7200.0]), max_size=5),
    order=st.randoms(use_true_random=False),
)
@example(story=[("vain", 2), ("elect", 0), ("refuse", 0), ("die", 0)], size=5, skew=[], order=Random(0))
def test_any_interleaving_of_the_logs_gives_the_same_stream(story, size, skew, order):
    maker = FakeCluster(size, skew=skew)
    for action, node in story:
        act(maker, action, node)
    expected = read_stream(maker)
    left = {node: list(reversed(log)) for node, log in maker.logs.items()}
    stream = VoteStream(range(size))
    out: list[StreamItem] = []
    while left:
        node = order.choice(sorted(left))
        for _ in range(order.randint(1, 12)):
            if left[node]:
                stream.add_line(encode(left[node].pop()))
        if not left[node]:
            stream.mark_silent(node)
            del left[node]
        out += stream.take_ready()
    assert labels(out + stream.close()) == labels(expected)
    assert out + stream.close() == expected[: len(out)]
    numbers = [view.round for view in only_rounds(expected)]
    assert numbers == sorted(numbers)
    for each in range(size):
        own = [item.to_json() for item in expected if isinstance(item, ClusterEvent) and item.node == each]
        names = {event["event"] for event in own}
        logged = [event for event in maker.logs[each] if event["event"] in names]
        assert [event["ts"] for event in own] == [event["ts"] for event in logged], "a node's own order is kept"


def test_the_stream_waits_for_a_dead_node_only_once():
    maker = FakeCluster(3)
    maker.run_overlapping_rounds()
    maker.kill(2)
    maker.run_overlapping_rounds(3)
    stream = VoteStream(range(3))
    feed(stream, maker.merged_events(), now=10.0)
    assert [view.round for view in only_rounds(stream.take_ready(now=10.1))] == [2]
    assert [view.round for view in only_rounds(stream.take_ready(now=10.31))] == [3, 4, 5]
    more = len(maker.merged_events())
    maker.run_overlapping_rounds()
    feed(stream, maker.merged_events()[more:], now=11.0)
    assert [view.round for view in only_rounds(stream.take_ready(now=11.0))] == [6]


def test_an_event_of_an_idle_cluster_is_not_held_back():
    maker = FakeCluster(3)
    stream = VoteStream(range(3))
    feed(stream, maker.merged_events(), now=1.0)
    assert stream.take_ready(now=1.2) == []
    assert "leader@0" in labels(stream.take_ready(now=1.3))


def test_memory_is_bounded_if_a_log_never_arrives():
    maker = FakeCluster(3)
    maker.logs[2].clear()
    stream = VoteStream(range(3), max_buffered=50)
    out: list[StreamItem] = []
    for batches in range(1, 41):
        before = len(maker.merged_events())
        maker.run_overlapping_rounds(5, silent={2})
        feed(stream, maker.merged_events()[before:])
        out += stream.take_ready()
        assert len(only_rounds(out)) >= 5 * batches - 50
    assert [view.round for view in only_rounds(out + stream.close())] == list(range(2, 202))


def test_the_stream_does_not_wait_for_a_node_known_to_be_down():
    maker = FakeCluster(3)
    maker.kill(2)
    maker.run_overlapping_rounds()
    stream = VoteStream(range(3))
    feed(stream, maker.merged_events())
    assert only_rounds(stream.take_ready()) == []
    stream.mark_silent(2)
    assert [view.round for view in only_rounds(stream.take_ready())] == [2]


def test_a_recreated_cluster_starts_again_at_round_one():
    old, new = FakeCluster(3), FakeCluster(3)
    old.run_overlapping_rounds(4)
    new.run_overlapping_rounds(2)
    out = read_stream(old, [*old.merged_events(), *new.merged_events()])
    assert [view.round for view in only_rounds(out)] == [2, 3, 4, 5, 2, 3]


def test_logs_that_start_late_show_no_round_without_its_proposal():
    maker = FakeCluster(3)
    maker.run_overlapping_rounds(3)
    events = maker.merged_events()
    decided = next(place for place, event in enumerate(events) if event["event"] == "decided")
    cut = read_stream(maker, events[decided + 1 :])
    assert [view.round for view in only_rounds(cut)] == [3, 4]
