"""Pending messages, sorting, checking and the turns of a round (invariants 16, 36, 50)."""

from dataclasses import replace
from itertools import groupby

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from node_runtime.core.log import ORIGIN, Log
from node_runtime.core.rounds import (
    PendingMessages,
    build_round,
    check_round,
    is_sorted,
    split_by_writer,
    summarize_round,
    turn_bytes,
    turns_of,
)
from node_runtime.core.sessions import SessionTable
from node_runtime.protocol.blocks import SEPARATOR
from node_runtime.protocol.messages import Policy, Round, RoundMessage, VoteResult
from node_runtime.protocol.round_codec import encode_round, file_bytes_of
from tests.support.formats import messages_of
from tests.support.node_builders import chain_rounds, make_log, make_message

NODES = st.integers(0, 4)


@st.composite
def streams(draw: st.DrawFn) -> list[RoundMessage]:
    """Messages of a few sessions, each numbered from 1, with any times, in the order in which they arrive."""
    seqs: dict[str, int] = {}
    made = []
    for session, time, node in draw(st.lists(st.tuples(st.sampled_from("abc"), st.integers(0, 5), NODES), max_size=25)):
        seqs[session] = seqs.get(session, 0) + 1
        made.append(make_message(session, seqs[session], time, node))
    return made


def drain(pool: PendingMessages, most: int) -> list[list[RoundMessage]]:
    taken = []
    while pool.count:
        taken.append(pool.take(most))
        assert taken[-1], "a pool that is not empty gives a round"
    return taken


@given(streams(), st.integers(1, 8))
def test_rounds_are_sorted_and_sessions_stay_in_order(messages, most):
    pool = PendingMessages()
    assert pool.add(messages, SessionTable()) == len(messages)
    rounds = drain(pool, most)
    table, last = SessionTable(), ORIGIN
    for taken in rounds:
        assert len(taken) <= most
        round_ = build_round(last, 1, Policy.TURNS, taken)
        assert check_round(round_, last, table) is VoteResult.YES
        assert list(messages_of(round_)) == taken, "sorting by time keeps each session's numbers ascending"
        table.apply(round_)
        last = round_
    assert sorted(message for taken in rounds for message in taken) == sorted(messages)


@given(streams(), st.integers(0, 3))
def test_invariant_36_a_split_round_is_a_valid_round_for_each_writer(messages, writer_turns):
    pool = PendingMessages()
    pool.add(messages, SessionTable())
    taken = pool.take(100)
    parts = split_by_writer(taken, writer_turns)
    assert sorted(message for part in parts for message in part) == taken
    for order in (parts, parts[::-1]):
        table, last = SessionTable(), ORIGIN
        for part in order:
            round_ = build_round(last, 1, Policy.TURNS, part)
            assert check_round(round_, last, table) is VoteResult.YES
            table.apply(round_)
            last = round_


@given(st.lists(st.tuples(NODES, st.integers(0, 99)), min_size=1), st.integers(0, 3))
def test_a_round_is_split_if_its_writers_would_alternate_too_often(keys, writer_turns):
    messages = sorted(make_message(f"s{number}", 1, time, node) for number, (node, time) in enumerate(keys))
    alternations = [node for node, _ in groupby(message.node for message in messages)]
    parts = split_by_writer(messages, writer_turns)
    if len(alternations) > writer_turns * len(set(alternations)):
        assert [{message.node for message in part} for part in parts] == [{node} for node in dict.fromkeys(alternations)]
    else:
        assert parts == [messages]


def test_a_message_with_a_smaller_time_than_the_one_before_waits_for_the_next_round():
    pool = PendingMessages()
    pool.add([make_message("a", 1, 9), make_message("a", 2, 5), make_message("b", 1, 7)], SessionTable())
    assert pool.take(10) == [make_message("b", 1, 7), make_message("a", 1, 9)]
    assert pool.take(10) == [make_message("a", 2, 5)]


def test_invariant_50_equal_times_are_ordered_by_node_then_session_then_number():
    pool = PendingMessages()
    pool.add(
        [make_message("c", 1, 3, 1), make_message("a", 1, 3, 2), make_message("b", 1, 3, 1), make_message("b", 2, 3, 1)],
        SessionTable(),
    )
    order = [(message.node, message.session, message.seq) for message in pool.take(10)]
    assert order == [(1, "b", 1), (1, "b", 2), (1, "c", 1), (2, "a", 1)]


def test_invariants_35_36_duplicates_and_messages_after_a_gap_are_left_out():
    pool, table = PendingMessages(), SessionTable()
    table.apply(chain_rounds((1, [make_message("a", 1), make_message("a", 2, 2)]))[0])
    assert pool.add([make_message("a", 1), make_message("a", 2), make_message("a", 4, 4), make_message("b", 2)], table) == 0
    assert (
        pool.add(
            [
                make_message("a", 3, 3),
                make_message("a", 3, 3, node=2),
                make_message("a", 5, 5),
                make_message("a", 4, 4),
                make_message("a", 5, 5),
            ],
            table,
        )
        == 3
    )
    assert pool.add([make_message("a", 7, 7)], table) == pool.add([make_message("a", 5, 5)], table) == 0, (
        "nor behind what waits already"
    )
    assert [message.seq for message in pool.take(10)] == [3, 4, 5]


def test_a_round_is_limited_in_messages_and_in_bytes():
    pool = PendingMessages()
    pool.add([make_message("a", seq, seq, text="x" * 16_000) for seq in range(1, 101)], SessionTable())
    assert [len(taken) for taken in drain(pool, 4096)] == [65, 35]
    pool.add([make_message("b", seq, seq) for seq in range(1, 11)], SessionTable())
    assert [len(taken) for taken in drain(pool, 4)] == [4, 4, 2]


def test_one_busy_session_does_not_starve_the_others():
    pool = PendingMessages()
    pool.add(
        [make_message("a", seq, seq) for seq in range(1, 101)] + [make_message("b", 1, 500), make_message("c", 1, 600)],
        SessionTable(),
    )
    assert {message.session for message in pool.take(9)} == {"a", "b", "c"}


def test_invariant_67_a_session_without_room_in_a_round_comes_first_in_the_next():
    pool = PendingMessages()
    pool.add([make_message(session, seq, seq) for session in "abcd" for seq in range(1, 9)], SessionTable())
    assert [{message.session for message in pool.take(2)} for _ in range(4)] == [{"a", "b"}, {"c", "d"}] * 2


def test_the_messages_of_each_node_are_counted():
    pool = PendingMessages()
    pool.add([make_message("a", 1, 1, 0), make_message("b", 1, 1, 2), make_message("b", 2, 2, 2)], SessionTable())
    assert pool.count_by_node == {0: 1, 2: 2}
    pool.take(1)
    pool.take(10)
    assert not any(pool.count_by_node.values())


# --- what a node checks before it votes ---


def second(last: Log, **changes: object) -> Round:
    """A round that follows `last`, spoilt in one field."""
    return replace(build_round(last.last, 1, Policy.TURNS, [make_message("a", 2, 2), make_message("b", 1, 5)]), **changes)


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({}, VoteResult.YES),
        ({"index": 3}, VoteResult.GAP),
        ({"index": 1}, VoteResult.GAP),
        ({"parent": b"?" * 16}, VoteResult.PARENT),
        ({"term": 0}, VoteResult.PARENT),
        ({"offset": 7}, VoteResult.OFFSET),
    ],
)
def test_a_follower_votes_yes_only_for_a_valid_round(changes, reason):
    log = make_log(chain_rounds((1, [make_message("a", 1)])))
    assert check_round(second(log, **changes), log.last, log.sessions) is reason


@pytest.mark.parametrize(
    "messages", [[make_message("a", 1)], [make_message("a", 3)], [make_message("b", 2)]], ids=["double", "gap", "new gap"]
)
def test_invariant_36_a_session_that_does_not_continue_gets_no_vote(messages):
    log = make_log(chain_rounds((1, [make_message("a", 1)])))
    round_ = build_round(log.last, 1, Policy.TURNS, messages)
    assert check_round(round_, log.last, log.sessions) is VoteResult.SESSION


@given(st.lists(st.tuples(st.integers(0, 3), st.integers(0, 2), st.sampled_from("ab")), max_size=6))
@example([(1, 2, "a"), (1, 1, "b")])  # equal times, the nodes out of order
@example([(1, 1, "b"), (1, 1, "a")])  # equal times and nodes, the sessions out of order
def test_invariant_50_messages_are_sorted_by_the_whole_key(keys):
    seqs = {"a": 0, "b": 0}
    messages = []
    for time, node, session in keys:
        seqs[session] += 1
        messages.append(make_message(session, seqs[session], time, node))
    round_ = encode_round(1, 1, ORIGIN.digest, Policy.TURNS, 0, messages)
    assert is_sorted(round_) == (messages == sorted(messages))
    if not is_sorted(round_):
        assert check_round(round_, ORIGIN, SessionTable()) is VoteResult.UNSORTED


# --- turns ---


@given(streams(), st.sampled_from(Policy))
def test_turns_cover_a_round_byte_by_byte(messages, policy):
    before = chain_rounds((1, [make_message("z", 1)]))[0]
    round_ = build_round(before, 1, policy, sorted(messages))
    turns = turns_of(round_)
    assert b"".join(turn_bytes(round_, turn.start, turn.end) for turn in turns) == file_bytes_of(round_)
    edges = [round_.offset, *(turn.end for turn in turns)]
    assert [turn.start for turn in turns] == edges[:-1]
    assert edges[-1] == round_.end
    assert [turn.number for turn in turns] == list(range(len(turns)))
    if policy is Policy.WINNER:
        assert [turn.writer for turn in turns] == [min(messages).node for _ in messages[:1]]
    else:
        runs = [(node, len(list(run))) for node, run in groupby(round_.nodes)]
        assert [(turn.writer, turn.stop - turn.first) for turn in turns] == runs


def test_the_last_turn_writes_the_separator():
    round_ = chain_rounds((1, [make_message("a", 1, 1, 0), make_message("b", 1, 2, 1)]))[0]
    first, last = turns_of(round_)
    assert turn_bytes(round_, first.start, first.end) == make_message("a", 1, 1, 0).block
    assert turn_bytes(round_, last.start, last.end) == make_message("b", 1, 2, 1).block + SEPARATOR


def test_a_noop_has_no_turns():
    assert turns_of(chain_rounds((1, []))[0]) == ()


def test_the_summary_has_the_count_and_the_earliest_time():
    round_ = chain_rounds((1, [make_message("a", 1, 7, 2), make_message("a", 2, 9, 2), make_message("b", 1, 8, 0)]))[0]
    assert summarize_round(round_) == {"0": [1, 8], "2": [2, 7]}
