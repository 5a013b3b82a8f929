"""Under any schedule of faults, outages and changes of members, the report, the diagram and `explain` say what happened.

The schedule is the oracle.
"""

import re
from html import unescape
from itertools import groupby

import pytest

from tests.simulation.fault_schedules import END, SPARE, STEP_US, VERSIONS, Run
from votesync_cli.views.explain.lookup import explain_round
from votesync_cli.views.report.markdown import render_markdown
from votesync_cli.views.report.plots import draw_report_plots
from votesync_cli.views.timeline.diagram import DiagramScope, draw_timeline
from votesync_cli.views.timeline.svg import render_svg
from votesync_cli.views.timeline.text import list_diagram_items


@pytest.fixture(scope="module", params=range(100, 124))
def run(request):
    return Run(request.param, VERSIONS[request.param % len(VERSIONS)])


@pytest.fixture(scope="module")
def report(run, tmp_path_factory):
    return run.maker.report(tmp_path_factory.mktemp("run"))


def to_step(us):
    return round(us / STEP_US)


def list_runs(steps):
    """Return (first, after the last) for each run of consecutive steps."""
    groups = [[step for _, step in group] for _, group in groupby(enumerate(sorted(steps)), key=lambda pair: pair[1] - pair[0])]
    return [(group[0], group[-1] + 1) for group in groups]


def list_alive(run, step):
    return {status.node for status in run.statuses[step]}


def list_absences(run):
    """Return (start, end, label) for each time that a node did not run."""
    return sorted(
        (start, end, f"node {node} {'removed' if node == SPARE else 'down'}")
        for node in run.members[0]
        for start, end in list_runs(step for step in run.statuses if node not in list_alive(run, step))
    )


def has_majority(run, step):
    alive = list_alive(run, step)
    cuts = {link for fault in run.list_active(step) if fault.kind in ("cut", "partition") for link in fault.links}
    reachable = ([peer for peer in alive if not {(node, peer), (peer, node)} & cuts] for node in alive)
    return any(len(peers) > len(run.members[step]) / 2 for peers in reachable)


def list_rounds(run):
    """Return (step, number) for each round."""
    ballots = [event for event in run.maker.logs[0] if event["event"] == "ballot"]
    return [(to_step(event["mono"] - 1_000_000), event["round"]) for event in ballots]


def read_labels(svg):
    """Return the text and the baseline of each label of a bar."""
    return [(unescape(text), float(y)) for y, text in re.findall(r'<text class="label"[^>]* y="([\d.]+)">([^<]*)', svg)]


def test_the_report_tells_killed_nodes_from_removed_ones(run, report):
    spans = [(to_step(span.start), to_step(span.end), span.title) for span in report.fault_spans if span.is_about_nodes]
    assert sorted(spans) == list_absences(run)


def test_the_chart_labels_each_fault_and_outage_once(run, report):
    labels = [text for text, _ in read_labels(draw_report_plots(report)["rate"].wide)]
    durations = [label for label in labels if label.endswith(" s")]
    named = [label for label in labels if label not in (*durations, "node 0")]
    assert sorted(named) == sorted(title for _, _, title in run.list_periods() + list_absences(run))
    assert len(durations) == len(report.outages)


def test_the_outages_are_the_times_without_a_majority(run, report):
    blocked = {step for step in run.statuses if not has_majority(run, step)}
    assert {step for outage in report.outages for step in range(to_step(outage.start), to_step(outage.end))} == blocked
    assert all("which left no majority." in outage.cause for outage in report.outages)
    for start, _ in list_runs(blocked):
        first = next(outage for outage in report.outages if to_step(outage.start) == start)
        assert f"at {2 * start} s" in first.cause or run.members[start] != run.members[start - 1]
    if report.outages:
        longest = max(report.outages, key=lambda outage: outage.end - outage.start)
        assert any(sentence.endswith(f"{longest.cause} {longest.ending}") for sentence in report.story)
        starts = [float(time) for time in re.findall(r"No progress for \S+ s, from ([\d.]+) s on", " ".join(report.story))]
        assert starts == sorted(starts)


def test_the_report_has_no_words_for_the_rules_of_single_nodes(report):
    assert not re.search(
        r"(cut|delay|drop) from \d|nodes? [\d, and]+: fault (injected|healed|expired)", render_markdown(report)
    )


def test_a_diagram_shows_each_fault_once_above_the_lanes(run):
    svg = "".join(render_svg(draw_timeline(run.maker.recording()), ""))
    labels = read_labels(svg)
    assert sorted(text for text, _ in labels) == sorted(title for _, _, title in run.list_periods() + list_absences(run))
    first_lane = float(re.search(r'<path class="lane" d="M\d+ (\d+)', svg)[1])
    assert all(y < first_lane - 30 for _, y in labels)


def test_explain_and_the_text_of_a_diagram_name_the_faults_of_a_round(run):
    for step, number in list_rounds(run):
        expected = sorted(title for start, end, title in run.list_periods() if start <= step < end or step == end == END)
        assert sorted(explain_round("", number, run.maker.index_votes(), []).faults) == sorted({*expected})
        items = list_diagram_items(draw_timeline(run.maker.recording(), DiagramScope(number, number)))
        assert sorted(item.text.removeprefix("fault active since earlier: ") for item in items if item.is_shared) == expected
