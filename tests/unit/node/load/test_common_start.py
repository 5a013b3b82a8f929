"""Clients compute the moment at which they begin from the same list of arrivals."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node_runtime.load.common_start import NOTICE_S, PATIENCE_S, Arrival, find_start_time, parse_arrivals


def start_times(*rows):
    """When each of three clients begins, for (client, time) in the order of arrival."""
    arrivals = [Arrival(client, 3, time) for client, time in rows]
    return [find_start_time(arrivals, own) for own in arrivals]


def test_all_begin_shortly_after_the_last_has_arrived():
    assert start_times((0, 10), (2, 15), (1, 20)) == [20 + NOTICE_S] * 3


def test_a_client_that_never_starts_holds_up_the_others_briefly():
    assert start_times((0, 10), (2, 11)) == [11 + PATIENCE_S] * 2


def test_a_client_that_comes_too_late_changes_nothing_for_the_others():
    assert start_times((0, 10), (2, 11), (1, 30)) == [11 + PATIENCE_S] * 2 + [30 + PATIENCE_S]


def test_the_next_batch_does_not_count_the_arrivals_of_the_last_one():
    assert start_times((0, 1), (1, 1), (2, 1), (1, 2), (0, 3), (2, 4)) == [1 + NOTICE_S] * 3 + [4 + NOTICE_S] * 3


def test_a_client_that_is_restarted_counts_once():
    assert start_times((0, 1), (0, 2), (1, 3)) == [3 + PATIENCE_S] * 3


def test_arrivals_before_a_reboot_do_not_count():
    assert start_times((0, 9000), (1, 9000), (2, 20))[-1] == 20 + PATIENCE_S


def test_a_client_whose_line_is_gone_begins_at_once():
    assert find_start_time([], Arrival(0, 3, 5.0)) == 5.0


@pytest.mark.parametrize("line", [b"", b"1 3", b"1 3 1 3 7\n", b"\0\0\0\n", b"\xff 3 7\n"])
def test_a_damaged_line_is_skipped(line):
    assert parse_arrivals([line, b"2 3 1500000\n"]) == [Arrival(2, 3, 1.5)]


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(1, 9)), min_size=1, max_size=12))
def test_nobody_begins_before_it_arrives_or_waits_longer_than_the_patience_for_the_next(steps):
    times = [sum(pause for _, pause in steps[: index + 1]) for index in range(len(steps))]
    starts = start_times(*zip((client for client, _ in steps), times, strict=True))
    for arrived, start in zip(times, starts, strict=True):
        assert start > arrived
        assert any(0 < start - time <= PATIENCE_S for time in times)
