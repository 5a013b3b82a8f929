"""Under any schedule of faults, outages and changes of members, all displays say what was active, when, and how often."""

import re
from collections import Counter
from datetime import UTC, datetime

import pytest

from node_runtime.protocol.events import EVENT_TYPES, ClusterEvent
from node_runtime.text_log import Narrator
from tests.simulation.fault_schedules import END, NODES, STEP_US, VERSIONS, Run
from tests.support.cli import votesync
from tests.support.pages import page_data
from tests.support.run_builders import EPOCH, FakeCluster
from votesync_cli.chaos.inject import fault_table
from votesync_cli.cluster.engines.base import NodeStatus
from votesync_cli.commands.status import status_table
from votesync_cli.evidence.votelog.fault_history import build_fault_history
from votesync_cli.evidence.votelog.stream import VoteStream
from votesync_cli.evidence.votelog.text import spell_out_symbols
from votesync_cli.views.report import tables
from votesync_cli.views.timeline.diagram import draw_timeline
from votesync_cli.views.timeline.svg import render_svg
from votesync_cli.views.timeline.text import spoken
from votesync_cli.views.top import text as top
from votesync_cli.views.top.snapshot import RoundMeter, build_snapshot


def normalize(text):
    """Drop the time left and the term, and spell out the symbols, as `--plain` does."""
    return spell_out_symbols(re.sub(r", ends in [\d.]+ \w+|  \[term.*", "", text))


def read_news(timed_lines):
    """Read (microseconds, line) pairs as a user does, in the form of `list_news`."""
    kinds = {"fault injected": "fault", "fault healed": "heal", "fault expired": "heal", "lost node": "peer_down"}
    news = []
    for us, line in timed_lines:
        if match := re.search(rf"({'|'.join(kinds)})( again)?:? ([^:]*)", normalize(line)):
            subject, *replaced = re.split(r"; it replaces | and (?=cut|partition)", match[3])
            if replaced:
                subject += f"; it replaces {' and '.join(sorted(replaced))}"
            if match[1] == "fault expired":
                subject += " (expired)"
            news.append((round(us / STEP_US), kinds[match[1]], f"again {subject}" if match[2] else subject))
    return sorted(news)


def list_news(run, *kinds):
    return sorted((step, kind, normalize(subject)) for step, kind, subject in run.list_news() if not kinds or kind in kinds)


def add_times(lines, zone=None):
    """Yield each line that begins with a time of day, with the microseconds since the start of the run."""
    steps = {f"{datetime.fromtimestamp(EPOCH + 1 + 2 * step, zone):%T}": step for step in range(END + 1)}
    return ((steps[line[:8]] * STEP_US, line) for line in lines if line[:1].isdigit())


@pytest.fixture(scope="module", params=range(24))
def run(request):
    return Run(request.param, VERSIONS[min(2, request.param % 4)])


def test_tail_tells_each_occurrence_once_under_every_filter(run, tmp_path):
    directory = str(run.maker.write_run(tmp_path / "run"))
    for kinds in [], ["fault"], ["heal"], ["peer_down"]:
        output = votesync(tmp_path, "--plain", "tail", "--run", directory, "-n", "all", *(f"--event={kind}" for kind in kinds))
        assert read_news(add_times(output.stdout.splitlines())) == list_news(run, *kinds)


def test_top_lists_the_newest_occurrences(run):
    stream = VoteStream(NODES)
    for node in NODES:
        for line in run.maker.log_lines(node):
            stream.add_line(line)
    meter = RoundMeter()
    meter.add_items(stream.close())
    shown = read_news(add_times(top.event_lines(build_snapshot("p", (), meter, EPOCH), UTC), UTC))
    oldest = shown[0][0]  # of which it may have dropped some reports
    assert [each for each in shown if each[0] > oldest] == [each for each in list_news(run) if each[0] > oldest]


def test_the_timeline_tells_each_change_of_a_fault_once(run):
    lines = spoken(draw_timeline(run.maker.recording()))
    told = read_news((float(line.split()[1]) * 1e6, line) for line in lines if "fault" in line)
    assert told == list_news(run, "fault", "heal")


def test_the_text_log_of_a_node_tells_each_change_of_its_faults_once(run):
    if run.version != "current":
        return  # a node narrates only its own version's events
    told = []
    for event in run.maker.logs[0]:  # this node is never down
        if event["event"] == "start":
            narrator = Narrator()
        told += [(event["mono"] - 1_000_000, line) for line in narrator.narrate(event) if "fault" in line]
    own = {normalize(fault.title) for fault in run.faults if 0 in fault.nodes}
    expected = [each for each in list_news(run, "fault", "heal") if re.sub(r"^again |;.*| \(expired\)", "", each[2]) in own]
    assert read_news(told) == expected


def test_status_top_and_fault_list_name_each_active_fault_once(run):
    for step, statuses in run.statuses.items():
        expected = sorted(normalize(fault.title) for fault in run.list_active(step))
        lines = top.problem_lines(build_snapshot("p", tuple(statuses), RoundMeter(), EPOCH))
        assert sorted(normalize(line.removeprefix("fault: ")) for line in lines) == expected
        notes = "\n".join(status_table("p", statuses).page[1:])
        assert sorted(map(normalize, re.findall(r"Active fault: (.*)\.", notes))) == expected
        rows = fault_table([(status.node, rule) for status in statuses for rule in status.status["faults"]]).rows
        assert sorted(normalize(row[0]) for row in rows) == expected


def test_each_fault_has_one_period(run):
    periods = build_fault_history(run.maker.recording()).faults
    found = [(round((each.start - 1e6) / STEP_US), min(END, round((each.end - 1e6) / STEP_US)), each.title) for each in periods]
    assert sorted(found) == run.list_periods()


def test_the_bands_show_the_active_faults(run):
    page = page_data(run.maker)
    bands = [band for band in draw_timeline(run.maker.recording()).bands if band.kind != "down"]
    for step, statuses in run.statuses.items():
        t = (step + 0.5) * STEP_US
        expected = sorted(
            (node, normalize(fault.title), sorted(fault.links)) for fault in run.faults for node in fault.holders(step)
        )
        assert (
            sorted((band.lane, normalize(band.text), list(band.links)) for band in bands if band.start < t < band.end)
            == expected
        )
        lanes = [row for row in page["between"]["bands"] if row[1] < t and (row[6] or t < row[1] + row[2])]
        assert sorted((row[0], normalize(row[4]), list(row[5])) for row in lanes if row[3] != "down") == expected
        alive = [status.node for status in statuses]
        assert {row[0] for row in lanes if row[3] == "down"} == {*NODES} - {*alive}


def test_the_report_counts_and_dates_each_fault_and_outage(run, tmp_path):
    report = run.maker.report(tmp_path)
    assert read_news((row.t, row.text) for row in report.events) == list_news(run)
    spans = [span for span in report.fault_spans if not span.is_about_nodes]
    assert sorted((round(span.start / STEP_US), round(span.end / STEP_US), span.title) for span in spans) == run.list_periods()
    counts = Counter([title.split()[0] for _, _, title in run.list_periods()] + ["down"] * len(run.kills))
    (told,) = [detail for name, _, detail in tables.list_facts(report) if name == "faults"]
    assert set(told.split(", ")) == {f"{count} {kind}" for kind, count in counts.items()}


@pytest.mark.parametrize("role", ["follower", "leader"])
@pytest.mark.parametrize("link", [{"match": 7, "lag": 17}, {"match": 0, "lag": 24}, {}])
def test_status_and_top_count_the_lag_of_a_node_that_is_cut_off_from_the_leader(role, link):
    leader = {"role": "leader", "term": 2, "healthy": True, "last": 24, "decided": 24, "peers": {"1": link}}
    cut_off = {"role": role, "term": 1, "last": 7, "decided": 7, "leader_decided": 7}
    nodes = (NodeStatus("a", 0, "running", leader), NodeStatus("b", 1, "running", cut_off))
    table = status_table("p", nodes).page[0]
    assert [row[table.columns.index("lag")] for row in table.rows] == ["0", "17"]
    assert [node.lag for node in build_snapshot("p", nodes, RoundMeter(), EPOCH).nodes] == [0, 17]


@pytest.fixture
def new_event():
    class DiskSlow(ClusterEvent):
        ms: int
        phrase = "needed {e.ms} ms for its disk"

    yield DiskSlow.kind
    del EVENT_TYPES[DiskSlow.kind]


def test_a_new_event_needs_only_its_declaration(new_event, tmp_path):
    maker = FakeCluster(3)
    maker.round(0)
    for ms in 7, 7, 9:
        maker.log_event(1, new_event, after=STEP_US, ms=ms)
    sentences = [f"node 1 needed {ms} ms for its disk" for ms in (7, 7, 9)]
    directory = str(maker.write_run(tmp_path / "run"))
    assert re.findall("node 1 needed .* disk", votesync(tmp_path, "tail", "--run", directory).stdout) == sentences
    assert re.findall("✗.*(node 1 needed .* disk)", votesync(tmp_path, "timeline", "--run", directory).stdout) == sentences
    assert re.findall('class="bad shape".*needed (.) ms', "".join(render_svg(draw_timeline(maker.recording()), ""))) == [*"779"]
    assert [row.text for row in maker.report(tmp_path).events if row.severity == "bad"] == sentences
    assert page_data(maker)["eventTypes"][new_event]["severity"] == "bad"
    narrator = Narrator()
    assert [line for event in maker.logs[1][-3:] for line in narrator.narrate(event)] == sentences
