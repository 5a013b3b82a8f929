"""The replicated log in memory: matching, cutting, deciding, reading back (invariants 11, 12, 16, 23, 34)."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.core import log as log_module
from node_runtime.core.log import ORIGIN, Log
from node_runtime.protocol.messages import Round
from tests.support.node_builders import chain_rounds, make_log, make_message, make_noops

BIG = "x" * 16_000


def numbered(count: int, text: str | None = None) -> list[Round]:
    return chain_rounds(*((1, [make_message("a", seq, seq, text=text)]) for seq in range(1, count + 1)))


def test_an_empty_log_starts_at_the_origin():
    log = make_log([])
    assert (log.last, log.decided, log.round(0), log.batch(1, 99), log.find_offset(10)) == (ORIGIN, 0, ORIGIN, (), 0)


def test_invariant_16_only_the_next_round_is_appended():
    rounds, others = numbered(3), numbered(3, "other")
    log = make_log(rounds[:1])
    for wrong in (rounds[0], rounds[2], others[1]):
        with pytest.raises(AssertionError):
            log.append(wrong)
    log.append(rounds[1])
    assert log.last == rounds[1]


def test_invariant_12_a_decided_round_is_never_cut():
    log = make_log(numbered(4), decided=3)
    with pytest.raises(AssertionError, match="3 is decided"):
        log.truncate_after(2)
    log.truncate_after(3)
    assert log.last.index == 3


def test_invariant_34_truncating_the_log_reverts_the_sessions():
    rounds = numbered(4)
    log = make_log(rounds)
    log.truncate_after(2)
    assert log.sessions.last_seq("a") == 2
    assert log.last == rounds[1]
    log.append(rounds[2])
    assert log.sessions.last_seq("a") == 3


@given(st.integers(0, 12), st.integers(0, 12), st.integers(0, 12))
def test_a_truncated_log_equals_a_shorter_one(count, decided, keep):
    rounds = numbered(count)
    decided = min(decided, count)
    keep = max(decided, min(keep, count))
    log = make_log(rounds, decided)
    log.truncate_after(keep)
    assert log.last == make_log(rounds[:keep]).last
    assert (len(log.sessions), log.sessions.last_seq("a")) == (min(keep, 1), keep)
    assert [round_.index for round_ in log.batch(1, 1 << 30)] == list(range(1, keep + 1))


def test_the_decided_index_never_goes_back_nor_beyond_the_end():
    log = make_log(numbered(4))
    log.decide(2)
    log.decide(4)
    with pytest.raises(AssertionError):
        log.decide(3)
    with pytest.raises(AssertionError):
        log.decide(5)


def test_invariant_23_a_stored_decided_index_is_never_above_the_last_round():
    assert make_log(numbered(3), decided=9).decided == 3


def test_memory_is_bounded_and_old_rounds_come_from_the_journal():
    rounds = numbered(400, BIG)
    log = make_log(rounds)
    reads: list[int] = []
    log._read = lambda first, most: reads.append(first) or rounds[first - 1 :]
    log.decide(400)
    log.trim(401)
    assert log.round(400) == rounds[399]
    assert reads == []
    assert (log.round(3), log.round(3)) == (rounds[2], rounds[2])
    assert reads == [3, 3]
    assert sum(len(round_.encoded) for round_ in log._rounds) <= log_module.KEPT_BYTES


@pytest.mark.parametrize(("rounds_in_cache", "kept"), [(0, 1), (4, 16), (8, 20), (30, 30)])
def test_only_a_few_large_rounds_may_exceed_the_cache(rounds_in_cache, kept):
    rounds = numbered(50, BIG)
    log = Log(lambda first, most: [], kept_bytes=rounds_in_cache * len(rounds[-1].encoded))
    log.replay_frame(0, rounds, 50)
    assert sum(log.is_in_memory(round_.index) for round_ in rounds) == kept


def test_undecided_and_needed_rounds_stay_in_memory():
    rounds = numbered(400, BIG)
    log = make_log(rounds)
    log.trim(401)
    assert log._rounds[0].index == 1
    log.decide(400)
    log.trim(50)
    assert log._rounds[0].index == 50


@pytest.mark.parametrize("undecided", [0, 1, 66, 600])
def test_invariant_59_a_replayed_log_keeps_memory_flat_and_can_be_truncated_to_its_decided_part(undecided):
    rounds = numbered(1500, BIG)
    log = Log(lambda first, most: pytest.fail("the journal cannot be read while it is being replayed"))
    kept = len(rounds) - undecided
    for round_ in rounds:
        log.replay_frame(round_.index - 1, [round_], min(round_.index, kept))
    assert sum(len(round_.encoded) for round_ in log._rounds) <= max(log_module.KEPT_BYTES, (undecided + 1) * 17_000)
    log.replay_frame(kept, [], kept)
    assert log.sessions.last_seq("a") == log.last.index == kept


def test_a_batch_has_at_least_one_round_and_respects_the_limit():
    rounds = numbered(10, BIG)
    log = make_log(rounds)
    assert log.batch(4, 1) == (rounds[3],)
    assert log.batch(4, 3 * len(rounds[0].encoded)) == tuple(rounds[3:6])
    assert log.batch(11, 1 << 20) == ()


def test_a_batch_from_the_journal_ends_where_the_log_ends():
    rounds = numbered(400, BIG)
    log = make_log(rounds)
    log.decide(390)
    log.trim(391)
    log.truncate_after(395)
    assert [round_.index for round_ in log.batch(1, 1 << 30)] == list(range(1, 396))


@given(st.lists(st.booleans(), max_size=20), st.integers(0, 2000))
def test_find_offset_returns_the_last_round_that_ends_at_or_before_it(empty, offset):
    seqs = iter(range(1, 99))
    rounds = chain_rounds(*((1, [] if none else [make_message("a", next(seqs))]) for none in empty))
    found = make_log(rounds).find_offset(offset)
    assert found == max([0, *(round_.index for round_ in rounds if round_.end <= offset)])


def test_noops_take_no_space_in_the_file():
    rounds = make_noops(1, 2, 2)
    assert [round_.end for round_ in rounds] == [0, 0, 0]
    assert len({round_.digest for round_ in rounds}) == 3
