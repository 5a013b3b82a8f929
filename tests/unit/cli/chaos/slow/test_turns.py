"""What the slow test takes for a turn, and which turns it holds."""

import itertools
from typing import NamedTuple

import pytest

from votesync_cli.chaos.slow.accesses import Arrived, Done
from votesync_cli.chaos.slow.machine import BeginDelay, Progress, Release, SlowTest
from votesync_cli.chaos.slow.plan import SlowPlan, draw_delays
from votesync_cli.verify.result.stored_facts import TurnCount

REWRITE = "{0} read; {0} empty; {0} write"


class Played(NamedTuple):
    test: SlowTest
    delays: list[BeginDelay]
    seconds: float


def play(turns, *, nodes="abc", seed=1, seconds=60, lines=1, gap=0.1, expected=0, starts_nodes=True):
    """Play turns of `NODE OPERATION` or seconds, joined by "; ", until the test is over. Each turn adds so many `lines`."""
    test = SlowTest(nodes, SlowPlan(len(nodes), draw_delays(seed, len(nodes)), starts_nodes), seconds, expected)
    numbers = itertools.count(1)
    actions = []
    progress = Progress()
    now = 0.0

    def wait(duration):
        nonlocal now
        now += duration
        actions.extend(test.handle_event(now, progress))

    for turn in turns:
        wait(gap)
        if test.is_over:
            break
        for step in turn.split("; "):
            if " " not in step:
                wait(float(step))
                continue
            call = Arrived(next(numbers), *step.split(), now)
            actions.extend(test.handle_event(now, call))
            while Release(call.call) not in actions:
                wait(0.05)
            now += 0.001
            text = b"" if call.operation in ("empty", "resize") else b"1"
            size = len(text) if call.operation in ("read", "write", "append") else None
            actions.extend(test.handle_event(now, Done(call.call, call.node, call.operation, now, 0, size, text)))
        progress = progress._replace(messages=progress.messages + lines, changed_at=now)
    return Played(test, [action for action in actions if isinstance(action, BeginDelay)], now)


def list_long_holds(played):
    return [delay.node for delay in played.delays if delay.kind == "write" and delay.seconds > 5]


@pytest.mark.parametrize(
    ("turns", "counts"),
    [
        pytest.param([REWRITE.format("a")] * 3, {"a": 3}, id="a node reads and rewrites"),
        pytest.param(["a read; a write; a resize"] * 3, {"a": 3}, id="in place"),
        pytest.param(["a read; a replace", "a replace", "a empty; a replace"], {"a": 3}, id="by a rename"),
        pytest.param(["a append", "b empty; b write; b write; b write"], {"a": 1, "b": 1}, id="a long value has three writes"),
        pytest.param(["a append", "b empty; 1; b read; b write"], {"a": 1, "b": 1}, id="work after the emptying"),
        pytest.param(["a read; a empty; 0.05; a append"] * 3, {"a": 3}, id="a rewrite in append mode"),
        pytest.param(["a empty", "b empty", "a append", "b append"], {"a": 1, "b": 1}, id="all empty the file at their start"),
    ],
)
@pytest.mark.parametrize("gap", [0, 0.5])
def test_the_calls_show_each_turn_however_soon_it_follows(turns, counts, gap):
    test = play(turns, gap=gap).test
    assert test.turns == counts
    assert test.turn_counter.summarize(has_seen_all=True).is_complete


@pytest.mark.parametrize(("turn", "count"), [("a append; a append", 1), ("a append; 0.5; a append", 2)])
def test_two_appends_of_one_node_are_told_apart_only_by_a_guess(turn, count):
    test = play([turn]).test
    assert test.turns == {"a": count}
    assert not test.turn_counter.summarize(has_seen_all=True).is_complete


@pytest.mark.parametrize(
    ("turns", "count"),
    [
        pytest.param(["a empty; a write", REWRITE.format("b")], TurnCount(2, True, True), id="a counter without a file"),
        pytest.param(["a write", "b write", REWRITE.format("b")], TurnCount(1, True, True), id="all set a counter up"),
        pytest.param(["a replace", "b replace"] * 2, TurnCount(4, True, False), id="each writes its status"),
        pytest.param([*["a replace", "b replace"] * 2, "a read"], TurnCount(4, True, False), id="one prints the end"),
        pytest.param(["a write", "b append"], TurnCount(1, False, True), id="a header"),
    ],
)
def test_the_first_content_of_a_rewritten_file_is_a_turn_like_any_other(turns, count):
    assert play(turns).test.turn_counter.summarize(has_seen_all=True) == count


def test_a_call_that_fails_is_no_turn():
    test = play(["a append"]).test
    test.handle_event(9.0, Arrived(9, "b", "empty", 9.0))
    test.handle_event(9.0, Done(9, "b", None, 9.0))
    assert test.turns == {"a": 1}


def test_the_plan_is_the_same_however_many_lines_a_turn_writes():
    turns = [REWRITE.format(node) for node in "abc" * 12]
    assert play(turns, lines=9).delays == play(turns, lines=1).delays == play(turns, lines=0).delays


def test_a_node_that_appends_without_any_gap_does_not_keep_the_test_running():
    assert play(["a append"] * 20_000, gap=0.01, seconds=600).seconds < 150


def test_a_file_that_grows_without_a_call_gets_the_planned_pauses():
    played = play(["a open", *["0.1"] * 400], seconds=600)
    assert {delay.node for delay in played.delays if delay.kind == "pause"} == {"a", "b", "c"}


@pytest.mark.parametrize("nodes", ["ab", "abc", "abcde"])
def test_two_nodes_of_a_short_ring_get_a_long_hold_since_one_may_be_the_only_one_with_a_timeout(nodes):
    for seed in range(20):
        played = play([f"{node} append" for node in nodes * 2], nodes=nodes, seed=seed)
        assert len(set(list_long_holds(played))) == 2


def test_the_seed_chooses_the_nodes_for_the_long_holds():
    turns = [f"{node} append" for node in "abcd" * 2]
    assert len({frozenset(list_long_holds(play(turns, nodes="abcd", seed=seed))) for seed in range(40)}) == 6


@pytest.mark.parametrize(("seconds", "count"), [(600, 6), (60, 4), (20, 2)])
def test_further_long_holds_take_only_the_first_half_of_the_time(seconds, count):
    played = play([f"{node} append" for node in "abcd" * 6], nodes="abcd", seconds=seconds)
    assert len(list_long_holds(played)) == count


@pytest.mark.parametrize("starts_nodes", [True, False])
def test_a_node_that_writes_only_once_is_held_whenever_it_comes(starts_nodes):
    for place in range(30):
        turns = [f"{node} append" for node in "ab" * 15]
        turns.insert(place, "c append")
        assert play(turns, seconds=600, starts_nodes=starts_nodes).test.tested["c"] == 1


def test_the_turns_during_a_pause_are_counted_and_so_are_the_expected_ones_after_the_plan():
    turns = [REWRITE.format(node) for node in "ab" * 400]
    assert play(turns, nodes="ab", seconds=600).test.turns.total() < 700
    assert play(turns, nodes="ab", seconds=150, expected=800).test.turns.total() == 800


@pytest.mark.parametrize(
    ("turn", "lines", "expected"),
    [
        pytest.param(REWRITE, 0, 400, id="a counter"),
        pytest.param("{0} append; 0.1; {0} append", 1, 400, id="two writes a line"),
    ],
)
def test_after_its_time_the_test_holds_nobody_and_waits_for_the_rest(turn, lines, expected):
    turns = [turn.format(node) for node in "ab" * 200]
    played = play(turns, nodes="ab", seconds=10, lines=lines, expected=expected)
    assert not played.test.is_over
    assert played.delays == play(turns, nodes="ab", seconds=10, lines=lines).delays
    played.test.handle_event(played.seconds + 16, Progress(changed_at=played.seconds))
    assert played.test.is_over


def test_nodes_that_write_more_than_expected_do_not_keep_the_test_running():
    played = play([REWRITE.format(node) for node in "ab" * 200], nodes="ab", seconds=10, expected=50)
    assert played.test.turns.total() == 51


def test_a_silence_that_lasts_beyond_the_time_limit_is_watched_to_its_end():
    test = play(["a append"], seconds=10).test
    test.handle_event(11.0, Progress(changed_at=2.2))
    assert not test.is_over
    test.handle_event(18.0, Progress(changed_at=2.2))
    assert test.is_over
    assert test.has_file_stopped


def test_a_read_of_a_health_check_begins_no_turn():
    test = play(["a append"]).test
    at = test.history.last_change.at
    for event in Arrived(8, "a", "read", at, tree=1), Done(8, "a", "read", at, tree=1), Arrived(9, "a", "append", at):
        test.handle_event(at, event)
    assert test.turns == {"a": 1}


def test_a_hold_of_an_earlier_turn_is_forgotten():
    test = play(["a append", "b append"], seconds=10).test
    test.handle_event(20.0, Arrived(9, "a", "append", 20.0))
    assert list(test.history.last_held) == ["b"]
