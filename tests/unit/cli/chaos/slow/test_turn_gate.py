"""The slow test stops the nodes only while it holds the call that would begin their next turn."""

import itertools

import pytest

from votesync_cli.chaos.slow.accesses import Arrived, Done
from votesync_cli.chaos.slow.turn_gate import FileState, TurnGate


def play(script, *, is_empty=False, may_overlap=False):
    """Play steps that are `NODE OPERATION` or a number of seconds. Return the gate, and the calls that it still holds.

    A released call is done at once. `empty` empties the file, and any other change fills it.
    """
    gate = TurnGate(0.0, may_overlap=may_overlap)
    now = changed_at = 0.0
    held = {}
    for number, step in zip(itertools.count(), script.split("; ")):
        if " " in step:
            held[number] = Arrived(number, *step.split(), now)
            gate.handle_event(held[number])
        else:
            now += float(step)
        while released := gate.release_calls(now, FileState(is_empty, now - changed_at)):
            for call in map(held.pop, released):
                gate.handle_event(Done(call.call, call.node, call.operation, now))
                if call.operation != "read":
                    is_empty = call.operation == "empty"
                    changed_at = now
    return gate, [f"{call.node} {call.operation}" for call in held.values()]


@pytest.mark.parametrize(
    ("script", "held"),
    [
        pytest.param("a read; a empty", ["a empty"], id="a rewrite is about to begin"),
        pytest.param("a write; 1; a write; a read; a empty", ["a empty"], id="the only writer begins again"),
        pytest.param("a write; a resize; b read; b write", ["b write"], id="the next node rewrites in place"),
        pytest.param("a append; 1; a append; b append", ["b append"], id="the next node appends"),
        pytest.param("a open; 1; a open; b open", ["b open"], id="the next node waits for the lease"),
        pytest.param("a replace", ["a replace"], id="a new file is about to be renamed"),
        pytest.param("a append; 5.1", [], id="the nodes write no more"),
    ],
)
def test_the_next_turn_shows_that_the_last_one_has_ended(script, held):
    gate, calls = play(script)
    assert calls == held
    assert gate.is_sure
    assert gate.is_ready


@pytest.mark.parametrize(
    ("script", "is_empty"),
    [
        pytest.param("14", True, id="a node works long after it has emptied the file"),
        pytest.param("a empty; a write; 1; a write", True, id="a node has removed the file, and creates it again"),
        pytest.param("a write; 4; a write", False, id="a turn has several writes"),
        pytest.param("a write; b read", False, id="another node only displays the file"),
        pytest.param("a open; a open", False, id="a turn opens the file twice"),
    ],
)
def test_a_turn_goes_on_to_its_end(script, is_empty):
    gate, held = play(script, is_empty=is_empty)
    assert held == []
    assert not gate.is_ready


def test_a_change_that_is_not_done_yet_may_still_empty_the_file():
    gate = TurnGate(0.0, may_overlap=False)
    gate.handle_event(Arrived(1, "a", "open", 0.0))
    assert gate.release_calls(0.0, FileState(False, 0.0)) == [1]
    gate.handle_event(Arrived(2, "b", "open", 0.0))
    assert gate.release_calls(0.0, FileState(False, 0.0)) == []
    assert not gate.is_ready


def test_nodes_that_do_not_wait_for_each_other_all_finish_their_rewrites():
    script = "a write; b write; a empty; 1; b write; b empty"
    gate, held = play(script, may_overlap=True)
    assert held == ["a empty", "b empty"]
    assert not gate.is_ready
    assert play(f"{script}; 5.1", may_overlap=True)[0].is_sure


@pytest.mark.parametrize(
    ("script", "is_empty"),
    [
        pytest.param("a append; 3; a append; 3; a append", False, id="only one node appends"),
        pytest.param("16", True, id="the file stays empty"),
    ],
)
def test_without_a_next_turn_the_wait_ends_in_doubt(script, is_empty):
    gate, _ = play(script, is_empty=is_empty)
    assert gate.is_ready
    assert not gate.is_sure


def test_the_wait_ends_if_the_file_changes_without_any_call():
    gate = TurnGate(0.0, may_overlap=False)
    gate.release_calls(21.0, FileState(False, 0.0))
    assert gate.is_ready
    assert not gate.is_sure


@pytest.mark.parametrize("call", ["a append", "b append", "a open", "a empty"])
def test_no_turn_begins_during_the_stop(call):
    assert play(f"6; {call}")[1] == [call]
    assert play(f"a append; 6; {call}")[1] == [call]


def test_a_hold_counts_from_its_first_call_also_after_that_node_has_ended():
    gate, _ = play("1; a empty; 1; b empty")
    gate.handle_event(Done(1, "a", None, 3.0))
    gate.release_calls(3.0, FileState(False, 3.0))
    assert gate.held_since == 1.0
