"""Overtaken messages: simple cases, comparison with a naive algorithm, files with and without histories."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.run_builders import EPOCH, FakeCluster
from votesync_cli.views.report.clients import Overtaking, measure_overtaking

NAMES = ("a", "b", "c")


def measured(*rows: tuple[int, int]) -> Overtaking:
    """(client, when it was sent) in the order of the file."""
    return measure_overtaking([client for client, _ in rows], [t for _, t in rows], NAMES)


def test_no_message_is_overtaken_in_sending_order():
    fair = measured((0, 10), (1, 20), (2, 30), (0, 40))
    assert (fair.overtaken, fair.pairs, fair.by) == (0, 0, None)
    assert fair.clients["a"] == (2, 0, None)


def test_equal_times_do_not_count_as_overtaking():
    assert measured((0, 10), (1, 10), (2, 10)).overtaken == 0


def test_a_message_after_two_later_ones_is_overtaken_once_in_two_pairs():
    unfair = measured((0, 30), (1, 50), (2, 20))
    assert (unfair.messages, unfair.overtaken, unfair.pairs) == (3, 1, 2)
    assert unfair.by == (1, 30, 30, 30)  # by the later of the two: 50 - 20
    assert unfair.clients["c"] == (1, 1, (1, 30, 30, 30))
    assert unfair.clients["b"] == (1, 0, None)


def test_a_client_does_not_overtake_itself():
    assert measured((0, 50), (0, 20)).overtaken == 0
    mixed = measured((1, 30), (0, 50), (0, 20))  # the 20 of a: behind its own 50, and behind the 30 of b
    assert (mixed.overtaken, mixed.pairs) == (1, 1)
    assert mixed.by == (1, 10, 10, 10)


@given(st.lists(st.tuples(st.integers(0, 2), st.integers(0, 30))))
def test_it_agrees_with_the_naive_algorithm(rows):
    leads = [
        [later - t for other, later in rows[:place] if other != client and later > t] for place, (client, t) in enumerate(rows)
    ]
    result = measured(*rows)
    assert result.overtaken == sum(map(bool, leads))
    assert result.pairs == sum(map(len, leads))
    assert (result.by.maximum if result.by else 0) == max((max(lead) for lead in leads if lead), default=0)


# --- from files ---


@pytest.fixture
def maker():
    """Client 1 sends first, and is written a round later than client 0."""
    maker = FakeCluster()
    early, late = maker.send(1), maker.send(0)
    maker.round(late)
    maker.round(early)
    return maker


def test_sending_times_come_from_the_histories(maker, tmp_path):
    result = maker.report(tmp_path).order
    assert (result.messages, result.overtaken, result.pairs) == (2, 1, 1)
    assert result.by == (1, 1000, 1000, 1000)
    assert result.clients["1"].overtaken == 1


def test_without_histories_the_times_in_the_file_are_used(maker, tmp_path):
    maker.histories.clear()
    result = maker.report(tmp_path).order
    assert (result.overtaken, result.by) == (1, (1, 1000, 1000, 1000))


def test_a_block_that_is_in_no_history_is_counted_separately(maker, tmp_path):
    maker.file += f"Container 2 \nMensagem: client 9 time: {EPOCH * 10**6} - message: 1\n{'#' * 56}\n".encode()
    result = maker.report(tmp_path).order
    assert (result.messages, result.unplaced) == (2, 1)


def test_a_misplaced_block_is_found_by_its_time_and_text(tmp_path):
    maker = FakeCluster()
    maker.round(0)
    maker.round(0)
    lines = maker.file_lines()
    maker.file = b"".join([*lines[3:6], *lines[0:3]])
    result = maker.report(tmp_path).order
    assert (result.messages, result.unplaced, result.overtaken) == (2, 0, 0)
