"""The statistics of a report, on simple values and compared with naive algorithms."""

import math
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from votesync_cli.views import stats
from votesync_cli.views.stats import (
    Bucket,
    TimeGrid,
    compute_distribution,
    count_inversions,
    jain_index,
    log_histogram,
    make_time_grid,
    quantile,
)


@pytest.mark.parametrize(("share", "value"), [(0.5, 50), (0.99, 99), (0.991, 100), (1.0, 100), (0.01, 1), (0.001, 1)])
def test_a_quantile_is_a_nearest_rank_quantile(share, value):
    assert quantile(range(1, 101), share) == value


def test_few_values_have_quantiles_and_an_empty_list_has_none():
    assert quantile([7], 0.99) == 7
    assert quantile([1, 9], 0.5) == 1
    assert compute_distribution([3, 1, 2]) == (3, 2, 3, 3)
    assert compute_distribution([]) is None


@given(st.lists(st.integers(0, 10**9), min_size=1), st.floats(0.001, 1))
def test_a_quantile_splits_the_values_at_its_share(values, share):
    middle = quantile(sorted(values), share)
    assert middle is not None
    assert sum(value <= middle for value in values) >= math.ceil(share * len(values) - 1e-6)
    assert sum(value < middle for value in values) < share * len(values) + 1e-6


@given(st.integers(-(10**12), 10**12), st.integers(0, 10**12))
def test_the_time_axis_is_covered_by_a_few_round_intervals(start, span):
    cut = make_time_grid(start, start + span)
    assert 1 <= cut.parts <= stats.MAX_INTERVALS
    assert str(cut.width).rstrip("0") in {"1", "2", "5"}
    assert cut.index_of(start) == 0
    assert cut.start_of(cut.index_of(start + span)) <= start + span < cut.start_of(cut.parts)


def test_values_belong_to_the_interval_of_their_time():
    cut = TimeGrid(100, 10, 3)
    assert cut.group_values([(100, 1), (109, 2), (110, 4), (129, 8), (500, 16)]) == [[1, 2], [4], [8, 16]]
    assert list(map(compute_distribution, cut.group_values([(101, 5), (102, 9), (125, 1)]))) == [
        (2, 5, 9, 9),
        None,
        (1, 1, 1, 1),
    ]


def test_the_buckets_of_a_histogram_are_adjacent_and_contain_every_value():
    assert log_histogram([]) == []
    assert log_histogram([1000]) == [Bucket(1000, 1334, 1)]
    buckets = log_histogram([0, 1, 1, 999, 1000])
    assert (buckets[0].lower, buckets[-1].upper) == (0, 1334)
    assert [bucket.samples for bucket in buckets if bucket.samples] == [1, 2, 1, 1]


@given(st.lists(st.integers(0, 10**8), min_size=1))
def test_no_value_is_missing_from_a_histogram(values):
    buckets = log_histogram(sorted(values))
    assert sum(bucket.samples for bucket in buckets) == len(values)
    assert all(a.upper == b.lower for a, b in pairwise(buckets))
    assert len(buckets) <= 70


@given(st.lists(st.integers(0, 20)))
def test_inversions_are_counted_like_the_naive_algorithm_does(values):
    slow = sum(values[i] > later for i in range(len(values)) for later in values[i + 1 :])
    assert count_inversions(values) == slow


def test_evenness_is_one_for_equal_values_and_lowest_if_one_has_everything():
    assert jain_index([5, 5, 5, 5]) == 1
    assert jain_index([8, 0, 0, 0]) == pytest.approx(0.25)
    assert jain_index([0, 0]) == 1
    assert jain_index([]) is None
