"""The plots of the report: round ticks for any data, gaps, texts that do not overlap, nothing beyond the axes."""

import re
from dataclasses import replace
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.run_builders import sample_run
from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.evidence.votelog.incidents import FaultSpan, list_incidents
from votesync_cli.evidence.votelog.recording import ChaosFault
from votesync_cli.evidence.votelog.vote_stats import LeadershipPeriod
from votesync_cli.views.report.chart import DOT, Chart, duration_scale, linear_scale, row_scale
from votesync_cli.views.report.plots import draw_report_plots


@pytest.mark.parametrize(
    ("high", "unit", "ticks"),
    [
        (0, 1, ["0", "1"]),
        (3, 1, ["0", "1", "2", "3"]),
        (450, 1, ["0", "100", "200", "300", "400"]),
        (12_345, 1, ["0", "5,000", "10,000"]),
        (340, 1000, ["0", "0.1", "0.2", "0.3"]),
        (1_700_000, 1_000_000, ["0", "0.5", "1", "1.5"]),
    ],
)
def test_linear_axes_have_round_ticks(high, unit, ticks):
    assert list(linear_scale(high, 5, unit).ticks.values()) == ticks


@pytest.mark.parametrize(
    ("values", "ticks"),
    [
        ([0], ["1µs", "2µs"]),
        ([1000], ["1ms", "2ms"]),
        ([3100, 18_000], ["2ms", "5ms", "10ms", "20ms"]),
        ([900, 1_300_000], ["1ms", "10ms", "100ms", "1s"]),
    ],
)
def test_axes_for_durations_have_round_ticks(values, ticks):
    assert list(duration_scale(values, 6).ticks.values()) == ticks


@given(st.lists(st.integers(0, 10**10), min_size=1), st.integers(6, 16))
def test_durations_of_any_size_lie_within_their_axis(values, most):
    axis = duration_scale(values, most)
    assert axis.low <= max(1, min(values))
    assert max(values) < axis.high
    assert len(axis.ticks) >= 2
    places = [axis.position_of(value) for value in sorted(values)]
    assert places == sorted(places)
    assert 0 <= places[0] <= places[-1] <= 1


def test_a_line_has_a_gap_where_there_is_no_data():
    chart = Chart(180, 100, linear_scale(10, 5), linear_scale(10, 5), "")
    chart.draw_line("p50", [(0, 0), (5, 5), None, (10, 10)], DOT)
    assert '<path class="p50 line" d="M64.0 110.0L114.0 60.0M164.0 10.0">' in chart.to_svg("", "")


@given(st.lists(st.tuples(st.integers(0, 1000), st.text("abc", min_size=1, max_size=30)), max_size=20))
def test_notes_do_not_overlap_and_fit_the_chart(notes):
    chart = Chart(380, 100, linear_scale(1000, 1), row_scale(["row"]), "", above=2)
    chart.draw_notes((value, text, "fault") for value, text in sorted(notes))
    texts = re.findall(r'<text x="([\d.-]+)" y="(\d+)" class="fault">(\w+)<', chart.to_svg("", ""))
    assert bool(texts) == bool(notes)
    for row in {y for _, y, _ in texts}:
        ends = [(float(x), float(x) + 6.4 * len(text)) for x, y, text in texts if y == row]
        assert all(start >= 0 and end <= 380.1 for start, end in ends)
        assert all(end < start for (_, end), (start, _) in pairwise(ends))


def test_names_are_escaped():
    chart = Chart(380, 100, linear_scale(1, 1), row_scale(["<b>"]), "a & b")
    chart.draw_bar("leads", 0, 1, '"<i>"', 0)
    drawn = chart.to_svg('"<u>"', "<s>")
    assert not re.search(r"<[buis]>", drawn)
    assert 'aria-label="&quot;&lt;u&gt;&quot;. &lt;s&gt;"' in drawn


def test_leaders_and_faults_before_and_after_the_plotted_time_are_left_out(tmp_path):
    model, late = sample_run().report(tmp_path), 10**9
    assert "leads term" in draw_report_plots(model)["lanes"].wide
    model.fault_spans = [FaultSpan(start, start + 1, "cut", (0,), (), "cut 0 -> 1", "healed") for start in (-9, late)]
    model.votes = replace(
        model.votes, leaderships=[LeadershipPeriod(0, 1, -9, -1, ""), LeadershipPeriod(1, 2, late, late + 1, "")]
    )
    for plot in draw_report_plots(model).values():
        drawn = plot.wide.partition("</desc>")[2]
        assert not re.search("cut 0|term", drawn)


def test_a_plot_without_times_of_messages_does_not_deny_the_messages(tmp_path):
    model = sample_run().report(tmp_path)
    model.fault_spans = [FaultSpan(0, 1, "cut", (0,), (), "cut 0 -> 1", "healed")]
    model.curves.rate = []
    assert draw_report_plots(model)["rate"].alt.startswith("No vote log or history shows when a message was written.")


def test_delays_have_a_lane_for_each_service_and_an_unknown_rate_has_no_axis(tmp_path):
    model = sample_run().report(tmp_path)
    model.names = NodeNames({node: f"peer{node + 1}" for node in range(5)})
    start = model.curves.grid.start
    titles = "hold a read of peer1", "hold a write of peer2"
    delays = [ChaosFault("slow", start + step, start + step + 1, (step % 2,), titles[step % 2]) for step in range(6)]
    model.fault_spans = [incident.span for incident in list_incidents([], [], delays, model.names)]
    model.votes = replace(model.votes, leaderships=[])
    model.curves.rate = []
    drawn = draw_report_plots(model)["rate"].wide
    assert re.findall('text-anchor="end">([^<]*)', drawn) == ["peer1", "peer2", "peer3", "peer4", "peer5"]
    bars = re.findall(r'hold a (\w+ of \w+),[^<]*</title><rect class="fault" x="[\d.]+" y="(\d+)', drawn)
    assert bars == [("read of peer1", "2")] * 3 + [("write of peer2", "22")] * 3
