"""The order of the stream follows the logs, not clocks or arrival; what is held back, and for how long."""

from random import Random

from hypothesis import example, given, settings
from hypothesis import strategies as st

from node_runtime.protocol.votelog import encode
from tests.unit.run_maker import EPOCH, RunMaker
from tests.unit.votes_reading import labels, read, rounds
from votesync_cli.votes.events import Happening
from votesync_cli.votes.rounds import Item
from votesync_cli.votes.stream import VoteStream


def feed(stream: VoteStream, events, now: float = 0.0) -> None:
    for event in events:
        stream.read(encode(event), now)


def test_events_are_placed_between_rounds_regardless_of_clocks():
    maker = RunMaker(5, skew=(0.0, 90.0, -90.0, 3600.0, 0.0))
    maker.burst(2)
    maker.kill(0)
    maker.elect(1)
    maker.burst(2)
    shown = {"r2:written", "r3:written", "election@1", "leader@1", "follow@4", "r5:written", "r6:written"}
    order = [name for name in labels(read(maker)) if name in shown][1:]  # the first is an old term's
    assert order == ["r2:written", "r3:written", "election@1", "election@1", "leader@1", "follow@4", "r5:written", "r6:written"]
    lost = [place for place, name in enumerate(labels(read(maker))) if name.startswith("peer_down")]
    assert labels(read(maker)).index("r3:written") < min(lost)
    assert max(lost) < labels(read(maker)).index("leader@1")


def test_a_node_that_returns_in_an_old_term_is_placed_by_its_clock():
    maker = RunMaker()
    maker.burst()
    maker.kill(0)
    maker.elect(1)
    maker.now += 5_000_000
    maker.start(0)
    order = labels(read(maker))
    assert order.index("leader@1") < len(order) - 1 - order[::-1].index("start@0")


def test_times_are_correct_although_the_leaders_clock_is_skewed():
    maker = RunMaker(3)
    with maker.clock_ahead(0, left_ms=5000):
        middle = maker.now
        maker.burst(2)
    maker.burst(2)
    assert all(EPOCH < item.ts <= maker.ts for item in read(maker))
    begun_late = VoteStream(range(3))  # within the skew: nothing tells of it but its end
    feed(begun_late, [event for event in maker.merged() if event["mono"] > middle])
    assert EPOCH < begun_late.close()[-1].ts <= maker.ts


def act(maker: RunMaker, action: str, node: int) -> None:
    """One step of a story; what cannot happen now does nothing."""
    node %= maker.nodes
    well = maker.leader in maker.alive and 2 * len(maker.alive) > maker.nodes
    followers = sorted(maker.alive - {maker.leader})
    if action == "burst" and well:
        maker.burst(1 + node)
    elif action == "refuse" and well and len(followers) >= maker.nodes // 2 + 1:
        maker.burst(1, no={followers[0]})
    elif action == "stall" and well:
        maker.burst(1, stalls=node)
    elif action == "elect" and followers and 2 * len(maker.alive) > maker.nodes:
        maker.elect(followers[node % len(followers)])
    elif action == "vain" and well and followers:
        maker.propose_in_vain(1 + node)
        maker.elect(followers[node % len(followers)])
    elif action == "die" and well and 2 * (len(maker.alive) - 1) > maker.nodes:
        maker.die_half_way(decided=node % 2 == 0)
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
    maker = RunMaker(size, skew=skew)
    for action, node in story:
        act(maker, action, node)
    expected = read(maker)
    left = {node: list(reversed(log)) for node, log in maker.logs.items()}
    stream = VoteStream(range(size))
    out: list[Item] = []
    while left:
        node = order.choice(sorted(left))
        for _ in range(order.randint(1, 12)):
            if left[node]:
                stream.read(encode(left[node].pop()))
        if not left[node]:
            stream.hush(node)
            del left[node]
        out += stream.take()
    assert labels(out + stream.close()) == labels(expected)
    assert out + stream.close() == expected[: len(out)]
    numbers = [view.round for view in rounds(expected)]
    assert numbers == sorted(numbers)
    for each in range(size):
        own = [item.to_json() for item in expected if isinstance(item, Happening) and item.node == each]
        names = {event["event"] for event in own}
        logged = [event for event in maker.logs[each] if event["event"] in names]
        assert [event["ts"] for event in own] == [event["ts"] for event in logged], "a node's own order is kept"


def test_the_stream_waits_for_a_dead_node_only_once():
    maker = RunMaker(3)
    maker.burst()
    maker.kill(2)
    maker.burst(3)
    stream = VoteStream(range(3), hold_back=0.3)
    feed(stream, maker.merged(), now=10.0)
    assert [view.round for view in rounds(stream.take(now=10.1))] == [2]
    assert [view.round for view in rounds(stream.take(now=10.31))] == [3, 4, 5]
    more = len(maker.merged())
    maker.burst()
    feed(stream, maker.merged()[more:], now=11.0)
    assert [view.round for view in rounds(stream.take(now=11.0))] == [6]


def test_an_event_of_an_idle_cluster_is_not_held_back():
    maker = RunMaker(3)
    stream = VoteStream(range(3), hold_back=0.3)
    feed(stream, maker.merged(), now=1.0)
    assert stream.take(now=1.2) == []
    assert "leader@0" in labels(stream.take(now=1.3))


def test_memory_is_bounded_if_a_log_never_arrives():
    maker = RunMaker(3)
    maker.logs[2].clear()
    stream = VoteStream(range(3), most=50)
    out: list[Item] = []
    for _ in range(40):
        before = len(maker.merged())
        maker.burst(5, silent={2})
        feed(stream, maker.merged()[before:])
        out += stream.take()
        assert stream.waiting <= 50
    assert [view.round for view in rounds(out + stream.close())] == list(range(2, 202))


def test_the_stream_does_not_wait_for_a_node_known_to_be_down():
    maker = RunMaker(3)
    maker.kill(2)
    maker.burst()
    stream = VoteStream(range(3))
    feed(stream, maker.merged())
    assert rounds(stream.take()) == []
    stream.hush(2)
    assert [view.round for view in rounds(stream.take())] == [2]


def test_a_recreated_cluster_starts_again_at_round_one():
    old, new = RunMaker(3), RunMaker(3)
    old.burst(4)
    new.burst(2)
    out = read(old, [*old.merged(), *new.merged()])
    assert [view.round for view in rounds(out)] == [2, 3, 4, 5, 2, 3]


def test_logs_that_start_late_show_no_round_without_its_proposal():
    maker = RunMaker(3)
    maker.burst(3)
    events = maker.merged()
    decided = next(place for place, event in enumerate(events) if event["event"] == "decided")
    cut = read(maker, events[decided + 1 :])
    assert [view.round for view in rounds(cut)] == [3, 4]
