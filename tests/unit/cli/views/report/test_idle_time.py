"""The plots give their width to the times in which something happened."""

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.run_builders import FakeCluster
from votesync_cli.views.report.chart import time_scale
from votesync_cli.views.report.idle_time import find_gaps, make_grids
from votesync_cli.views.report.plots import draw_report_plots

SECOND = 1_000_000


def make_scale(seconds, limit=100):
    times = sorted(second * SECOND for second in seconds)
    gaps = find_gaps(times[0], times[-1], [(t, t) for t in times])
    return time_scale([(grid.start, grid.end) for grid in make_grids(times[0], times[-1], gaps, limit)], 10)


def test_a_busy_half_minute_after_long_pauses_gets_most_of_the_width():
    scale = make_scale([0, 100, *range(350, 381)])
    assert scale.position_of(380 * SECOND) - scale.position_of(350 * SECOND) > 0.75
    assert "360" in scale.ticks.values()


@pytest.mark.parametrize("seconds", [range(0, 3000, 30), [0, 5, 9], [*range(300), *range(320, 600)]])
def test_a_slow_client_and_a_short_pause_keep_an_even_axis(seconds):
    assert not make_scale(seconds).gaps


@given(st.sets(st.integers(0, 5000), min_size=1), st.integers(10, 100))
def test_no_event_lies_in_a_gap_and_the_axis_keeps_their_order(seconds, limit):
    scale = make_scale(seconds, limit)
    times = sorted(second * SECOND for second in seconds)
    assert not any(start <= t < end for t in times for start, end in scale.gaps)
    assert all(left < right for left, right in pairwise(map(scale.position_of, times)))
    assert scale.position_of(scale.high - 0.0001) == pytest.approx(1, abs=0.001)


def test_less_than_one_interval_is_not_cut_from_the_axis():
    (grid,) = make_grids(0, 100 * SECOND, [(41 * SECOND, 53 * SECOND)], 10)
    assert grid.width == 10 * SECOND


def test_the_chart_marks_the_gap_and_has_every_message(tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    maker.log_event(1, "repaired", after=600 * SECOND, part="journal", start=1, end=2)
    maker.round(1)
    model = maker.report(tmp_path)
    assert "599s skipped" in draw_report_plots(model)["rate"].wide
    assert [round(sum(part.rate) * part.grid.width / SECOND) for part in model.plotted] == [1, 1]
    assert "plotted" not in next(model.to_json())
