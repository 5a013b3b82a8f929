"""All displays take the same `peer_down` events for the loss of a node, and none takes a closed link for one."""

import pytest

from tests.support.pages import page_data
from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.votelog.downtimes import FOREVER
from votesync_cli.evidence.votelog.events import LogReader
from votesync_cli.evidence.votelog.fault_history import build_fault_history
from votesync_cli.evidence.votelog.vote_stats import find_leadership_periods
from votesync_cli.live.feed import MAX_WAIT, RoundFeed
from votesync_cli.views.report.event_rows import event_rows

SECOND = 1_000_000
REPORTED_AT = 10 * SECOND
END = 15 * SECOND


def lose(maker):
    maker.log_event(1, "peer_down", peer=0, reason="connection lost")


def close(maker):
    maker.log_event(1, "peer_down", peer=0, reason="another journal", closed=True)


def lose_and_connect(maker):
    lose(maker)
    maker.log_event(1, "peer_up", after=20_000, peer=0)


def lose_after_removal(maker):
    maker.log_event(3, "peer_down", peer=0, reason="connection lost")


def make_run(report):
    """Return an idle cluster that has removed node 3. Node 0 leads and has a fault, and `report` logs something about it."""
    maker = FakeCluster(4)
    maker.log_event(0, "members", after=SECOND, round=2, voters=[0, 1, 2], learners=[])
    maker.log_event(0, "fault", fault="delay", detail={"kind": "delay", "from": [0], "to": [1], "amount": 5})
    maker.now = REPORTED_AT
    report(maker)
    maker.log_event(2, "checkpoint", at=END, last=1, position=0, digest="")
    return maker


REPORTS = [(lose, REPORTED_AT), (close, END), (lose_and_connect, END), (lose_after_removal, END)]


@pytest.mark.parametrize(("report", "alive_until"), REPORTS)
def test_the_downtime_the_fault_and_the_leadership_agree_on_when_a_node_was_lost(report, alive_until):
    recording = make_run(report).recording()
    history = build_fault_history(recording)
    down_since = [downtime.start for downtime in history.downtimes]
    assert down_since == ([] if alive_until == END else [alive_until])
    assert [period.end for period in history.faults] == [FOREVER if alive_until == END else alive_until]
    assert [period.end for period in find_leadership_periods(recording.events, history)] == [alive_until]


@pytest.mark.parametrize(("report", "alive_until"), REPORTS)
def test_the_live_page_dates_a_crash_by_the_same_loss(report, alive_until):
    maker = make_run(report)
    feed = RoundFeed(lambda *_: [], range(4))
    reader = LogReader()
    for node in maker.logs:
        for line in maker.log_lines(node):
            feed.add_event(reader.read(line))
    feed.record_processes({0: "down"}, END, maker.ts + (END - maker.now) / 1e6, 0)
    frames = feed.take_update(MAX_WAIT).states.frames
    down_since = next(frame.t for frame in frames if frame.content["nodes"][0]["process"] == "down")
    assert feed.origin + down_since == alive_until


@pytest.mark.parametrize(("report", "is_silent"), [(lose, True), (close, False), (lose_after_removal, False)])
def test_the_page_calls_only_a_lost_node_silent(report, is_silent):
    captions = [moment.text for moment in page_data(make_run(report))["states"]["moments"]]
    assert ("The leader, node 0, is silent, and may be down." in captions) == is_silent


def test_a_closed_link_is_no_news():
    events = make_run(close).recording().events
    (closed,) = [event for event in events if event.kind == "peer_down"]
    assert closed.fill(closed.sentence) == "node 1 closed the link to node 0: another journal"
    assert "peer_down" not in [row.kind for row in event_rows(events)]
