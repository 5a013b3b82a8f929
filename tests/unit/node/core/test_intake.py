"""A node's queue: order, duplicates, gaps, answers, backpressure, timeouts (invariants 17, 35 to 37, 58, 67)."""

from collections.abc import Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.core.answers import Accepted, Answer, Refused
from node_runtime.core.intake import Intake
from node_runtime.core.log import Log
from node_runtime.core.rounds import turns_of
from node_runtime.core.search import SEARCH_PAUSE
from node_runtime.core.settlement import settle_round
from node_runtime.protocol.blocks import TimedBlock
from node_runtime.protocol.messages import MessagePosition, Round, RoundMessage
from tests.support.node_builders import chain_rounds, make_log, make_message

RETRY, TIMEOUT = 500, 5000


def intake_of(*messages: tuple[str, int], log: Log | None = None, client: str = "x", most: int = 100) -> Intake:
    """A queue that holds these messages, sent at once, each with its number for its time."""
    intake = Intake(most, make_log([]) if log is None else log, RETRY, TIMEOUT)
    assert intake.submit([make_message(session, seq, seq) for session, seq in messages], client, 0, 0) == []
    return intake


def numbers(messages: Iterable[RoundMessage]) -> list[tuple[str, int]]:
    return [(message.session, message.seq) for message in messages]


def waiting(intake: Intake) -> list[tuple[str, int]]:
    intake.forward_again(0)
    return numbers(intake.outbox)


def settle(
    intake: Intake, round_: Round, last: int | None = None, now: int = 0
) -> list[tuple[str, str, list[MessagePosition]]]:
    """What is acknowledged when this much of a round is in the file."""
    settle_round(intake, round_, round_.count if last is None else last, now)
    return [tuple(answer)[:3] for answer in answers(intake, now) if isinstance(answer, Accepted)]


def answers(intake: Intake, now: int = 0) -> list[Answer]:
    """All answers, those that the log is searched for too."""
    collected = intake.take_answers(now)
    while intake.answers.searches:
        now += SEARCH_PAUSE
        collected += intake.take_answers(now)
    return collected


def test_messages_are_forwarded_in_order_and_only_once():
    intake = intake_of(("a", 1), ("b", 1), ("a", 2))
    assert numbers(intake.outbox) == [("a", 1), ("b", 1), ("a", 2)]
    assert intake.count == 3


def test_invariant_36_messages_after_a_gap_are_returned():
    intake = intake_of(("a", 1), log=make_log(chain_rounds((1, [make_message("c", seq, seq) for seq in range(1, 8)]))))
    ahead = [make_message("a", 3), make_message("b", 2), make_message("c", 9)]
    assert intake.submit([*ahead, make_message("c", 8)], "x", 1, 0) == ahead
    for message in ahead:
        intake.refuse_gap(message, "x")
    assert intake.take_answers(0) == [
        Refused("x", "a", 3, "gap", 2),
        Refused("x", "b", 2, "gap", 1),
        Refused("x", "c", 9, "gap", 9),
    ]
    assert waiting(intake) == [("a", 1), ("c", 8)]


def test_invariant_35_a_duplicate_is_queued_once_and_every_client_is_answered():
    intake = intake_of(("a", 1), ("a", 2), client="old")
    assert intake.submit([make_message("a", 1, 1)], "new", 0, 9) == []
    assert intake.submit([make_message("a", 1, 1)], "new", 0, 9) == []
    assert (intake.count, len(intake.outbox)) == (2, 2)
    round_ = chain_rounds((1, [make_message("a", 1, 1), make_message("a", 2, 2)]))[0]
    both = [(1, 1, 0), (2, 1, len(make_message("a", 1, 1).block))]
    assert settle(intake, round_) == [("old", "a", both), ("new", "a", both[:1])]


def test_invariant_37_every_client_that_sent_a_message_hears_that_its_fate_is_unknown():
    intake = intake_of(("a", 1), client="first")
    intake.submit([make_message("a", 1, 1)], "second", 0, 0)
    assert intake.check_timeouts(TIMEOUT) == 1
    assert intake.take_answers(0) == [Refused("first", "a", 1, "no_quorum"), Refused("second", "a", 1, "no_quorum")]


def test_a_client_that_restarts_at_a_lower_number_replaces_its_waiting_messages():
    decided = chain_rounds((1, [make_message("a", 1, 1), make_message("a", 2, 2)]))
    intake = Intake(100, make_log(decided, 2), RETRY, TIMEOUT)
    intake.submit([make_message("a", 3, 3)], "old", 0, 0)
    assert intake.submit([make_message("a", seq, seq) for seq in (1, 2, 3)], "new", 0, 0) == []
    assert intake.take_answers(0) == [Refused("old", "a", 3, "no_quorum")]
    assert (waiting(intake), intake.count) == ([("a", 1), ("a", 2), ("a", 3)], 3)


# --- the same number with another content (invariant 58) ---


def test_invariant_58_a_different_message_with_a_waiting_number_is_rejected():
    intake = intake_of(("a", 1), ("a", 2), client="first")
    intake.submit([make_message("a", 1, 1, text="other"), make_message("a", 2, 2)], "second", 0, 0)
    assert intake.take_answers(0) == [Refused("second", "a", 1, "conflict")]
    round_ = chain_rounds((1, [make_message("a", 1, 1), make_message("a", 2, 2)]))[0]
    assert [answer[0] for answer in settle(intake, round_)] == ["first", "second"]


def test_invariant_58_with_another_time_a_timed_message_is_a_conflict_but_only_once_its_number_is_decided():
    intake = intake_of(("a", 1), client="first")
    other = make_message("a", 1, 2)
    other = other._replace(block=TimedBlock(other.block))
    intake.submit([other], "second", 0, 0)
    assert intake.take_answers(0) == [Refused("second", "a", 1, "busy")]
    intake = Intake(100, make_log(chain_rounds((1, [make_message("a", 1, 1)])), 1), RETRY, TIMEOUT)
    intake.submit([other], "second", 1, 0)
    assert answers(intake) == [Refused("second", "a", 1, "conflict")]


def test_invariant_58_a_message_is_not_acknowledged_if_a_different_one_was_decided_with_its_number():
    intake = intake_of(("a", 1), ("a", 2), ("a", 3))
    round_ = chain_rounds(
        (1, [make_message("a", 1, 1, node=2), make_message("a", 2, 2, text="other"), make_message("a", 3, 3)])
    )[0]
    settle_round(intake, round_, 3, 0)
    kinds = [(type(answer), getattr(answer, "code", "")) for answer in intake.take_answers(0)]
    assert kinds == [(Accepted, ""), (Refused, "conflict"), (Accepted, "")], "in the order of their numbers"
    assert intake.count == 0


@pytest.mark.parametrize("spread", [1, 40])
def test_invariant_58_a_resent_window_is_acknowledged_only_if_its_content_is_the_same(spread):
    sent = [make_message("a", seq, seq) for seq in range(1, 201)]
    others = [make_message("b", seq, seq) for seq in range(1, 201)]
    rounds = chain_rounds(*((1, sent[at : at + spread] + others[at : at + spread]) for at in range(0, 200, spread)))
    intake = Intake(1000, make_log(rounds, len(rounds)), RETRY, TIMEOUT)
    again = [make_message("a", seq, seq, node=4, text="other" if seq == 100 else None) for seq in range(1, 201)]
    intake.submit(again, "x", len(rounds), 0)
    first, conflict, rest = answers(intake)
    assert conflict == Refused("x", "a", 100, "conflict")
    assert isinstance(first, Accepted)
    assert isinstance(rest, Accepted)
    assert [row[0] for row in first.rows + rest.rows] == [seq for seq in range(1, 201) if seq != 100]
    assert intake.count == 0


def test_invariant_35_the_text_decides_not_the_time_and_the_answer_names_the_place():
    """After `no_quorum`, many programs send a text again under its number with a new time."""
    rounds = chain_rounds((1, [make_message("z", 1)]), (1, [make_message("a", 1, 5, text="hello")]))
    intake = Intake(100, make_log(rounds, 2), RETRY, TIMEOUT)
    intake.submit([make_message("a", 1, 99, node=3, text="hello")], "x", 2, 0)
    assert answers(intake) == [Accepted("x", "a", [(1, 2, rounds[1].offset)], is_duplicate=True)]
    intake.submit([make_message("a", 2, 6, text="next")], "x", 2, 0)
    intake.submit([make_message("a", 2, 98, text="next")], "x", 2, 0)
    intake.submit([make_message("a", 2, 98, text="other")], "y", 2, 0)
    assert answers(intake) == [Refused("y", "a", 2, "conflict")]


# --- answers ---


@given(st.data())
def test_invariant_37_each_message_of_a_round_is_answered_once_with_its_offset(data):
    nodes = data.draw(st.lists(st.integers(0, 2), min_size=1, max_size=12))
    seqs = dict.fromkeys("012", 0)
    messages = []
    for time, node in enumerate(nodes):
        seqs[str(node)] += 1
        messages.append(make_message(str(node), seqs[str(node)], time, node))
    round_ = chain_rounds((1, [make_message("z", 1)]), (1, messages))[1]
    own = [message for message in messages if message.node < 2]
    intake = Intake(100, make_log([]), RETRY, TIMEOUT)
    for message in own:
        intake.submit([message], f"client {message.session}", 0, 0)
    got = []
    stops = data.draw(st.sets(st.integers(0, len(messages)))) | {len(messages)}
    for last in sorted(stops):
        for client, session, rows in settle(intake, round_, last):
            assert client == f"client {session}"
            got += [(session, *row) for row in rows]
            assert all(row[0] <= messages[last - 1].time + 1 for row in rows)
    wanted, offset = [], round_.offset
    for message in messages:
        if message.node < 2:
            wanted.append((message.session, message.seq, 2, offset))
        offset += len(message.block)
    assert sorted(got) == sorted(wanted)
    assert intake.count == 0
    assert waiting(intake) == []


def test_invariant_37_a_turn_answers_only_what_it_wrote():
    round_ = chain_rounds((1, [make_message("a", 1, 1, 0), make_message("b", 1, 2, 1), make_message("a", 2, 3, 0)]))[0]
    intake = Intake(100, make_log([]), RETRY, TIMEOUT)
    intake.submit([make_message("a", 1, 1), make_message("a", 2, 3)], "x", 0, 0)
    assert [rows for _, _, rows in settle(intake, round_, turns_of(round_)[0].stop)] == [[(1, 1, 0)]]
    assert waiting(intake) == [("a", 2)]
    assert [rows[0][0] for _, _, rows in settle(intake, round_)] == [2]


def test_what_was_in_the_file_already_is_answered_with_its_place():
    rounds = chain_rounds((1, [make_message("a", 1, 1)]), (1, [make_message("a", 2, 2)]))
    log = make_log([])
    intake = intake_of(("a", 1), ("a", 2), log=log)
    log.replay_frame(0, rounds, 2)
    assert settle(intake, rounds[1]) == [("x", "a", [(1, 1, 0)]), ("x", "a", [(2, 2, rounds[1].offset)])]


def test_settling_a_round_without_own_messages_changes_nothing():
    intake = intake_of(("a", 1))
    assert settle(intake, chain_rounds((1, [make_message("b", 1)]))[0]) == []
    assert waiting(intake) == [("a", 1)]


def test_invariant_17_the_queue_is_limited_in_bytes_too_and_its_last_quarter_is_for_others():
    intake = Intake(100_000, make_log([]), RETRY, TIMEOUT, max_bytes=1_000_000)
    large = "x" * 16_000
    seq = 0
    while intake.has_room(has_pending=True) and seq < 2500:
        seq += 1
        intake.submit([make_message("bulk", seq, seq, text=large)], "x", 0, 0)
    assert 700_000 < 16_000 * seq < 800_000
    assert intake.has_room(), "for a client without a message here"
    while intake.has_room() and seq < 2500:
        seq += 1
        intake.submit([make_message("bulk", seq, seq, text=large)], "x", 0, 0)
    assert intake.bytes < 1_020_000
    intake.check_timeouts(TIMEOUT)
    assert (intake.bytes, intake.count) == (0, 0)


def test_invariant_17_the_queue_is_full_at_its_limit_and_reopens_below_it():
    intake = intake_of(("a", 1), ("a", 2), most=2)
    assert not intake.has_room()
    settle(intake, chain_rounds((1, [make_message("a", 1, 1)]))[0])
    assert intake.has_room()


def test_invariant_37_a_message_that_expires_during_the_write_is_answered_and_counted_once():
    round_ = chain_rounds((1, [make_message("a", 1, 1, 0), make_message("b", 1, 2, 1), make_message("a", 2, 3, 0)]))[0]
    intake = intake_of(("a", 1), ("a", 2))
    settle(intake, round_, 1)
    assert intake.check_timeouts(TIMEOUT) == 1
    assert intake.take_answers(0) == [Refused("x", "a", 2, "no_quorum")]
    assert settle(intake, round_) == []
    assert intake.count == 0, "below zero, the node would think later that nobody waits, and answer nobody"


def test_invariant_37_a_duplicate_that_arrives_during_the_write_is_answered_with_the_round():
    round_ = chain_rounds(
        (1, [make_message("a", 1, 1, 0), make_message("b", 1, 2, 1), make_message("a", 2, 3, 0), make_message("b", 2, 4, 1)])
    )[0]
    intake = Intake(100, make_log([round_], 1), RETRY, TIMEOUT)
    intake.submit([make_message("a", 1, 1), make_message("a", 2, 3)], "x", 0, 0)
    settle(intake, round_, 1)
    # the client of b comes from another node, with what it was not answered there
    assert intake.submit([make_message("b", 1, 2, 4), make_message("b", 2, 4, 4), make_message("b", 3, 5, 4)], "y", 0, 0) == []
    settled = settle(intake, round_)
    assert sorted((client, row[0]) for client, _, rows in settled for row in rows) == [("x", 2), ("y", 1), ("y", 2)]
    assert waiting(intake) == [("b", 3)]
    assert intake.count == 1


# --- timeouts ---


def test_invariant_36_a_session_expires_as_a_whole():
    intake = intake_of(("a", 1), ("a", 2))
    intake.submit([make_message("a", 3, 3)], "x", 0, TIMEOUT - 1)
    intake.submit([make_message("b", 1)], "y", 0, TIMEOUT - 1)
    assert intake.check_timeouts(TIMEOUT) == 3
    assert intake.take_answers(0) == [Refused("x", "a", seq, "no_quorum") for seq in (1, 2, 3)]
    assert waiting(intake) == [("b", 1)], "what was given up is not forwarded any more"
    assert intake.submit([make_message("a", 1)], "x", 0, TIMEOUT) == [], "and may come again"


def test_invariant_67_a_message_does_not_expire_while_others_of_its_node_are_answered():
    intake = intake_of(("small", 1), ("bulk", 1), ("bulk", 2), ("late", 1))
    first, second = chain_rounds((1, [make_message("bulk", 1, 1)]), (1, [make_message("bulk", 2, 2)]))
    settle(intake, first, now=TIMEOUT - 1)
    assert intake.check_timeouts(TIMEOUT) == 0
    settle(intake, second, now=2 * TIMEOUT - 2)
    assert intake.check_timeouts(2 * TIMEOUT) == 0
    assert intake.check_timeouts(3 * TIMEOUT) == 2, "now nothing moves any more"


def test_invariant_69_unconfirmed_messages_are_forwarded_again_with_growing_intervals():
    intake = intake_of(("a", 1))
    sent = []
    for now in range(0, TIMEOUT, 50):
        if intake.outbox:
            sent.append(now - 50)
            intake.outbox = []
        intake.check_timeouts(now)
    assert sent == [-50, 500, 1000, 2000, 4000]


def test_whoever_repeats_a_message_of_another_client_hears_of_it_before_later_ones():
    intake = intake_of(("a", 1), client="first")
    intake.submit([make_message("a", 1), make_message("a", 2)], "second", 0, 0)
    acks = settle(intake, chain_rounds((1, [make_message("a", 1), make_message("a", 2)]))[0])
    assert [(client, [row[0] for row in rows]) for client, _, rows in acks] == [
        ("first", [1]),
        ("second", [1]),
        ("second", [2]),
    ]
