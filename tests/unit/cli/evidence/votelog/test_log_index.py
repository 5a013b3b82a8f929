"""The index of vote logs: some rounds are decoded without the others, and come out as they do when everything is decoded."""

import json

import pytest

from tests.support.pages import page_data
from tests.support.run_builders import FakeCluster
from votesync_cli.evidence.votelog.blocks import RoundQuery, find_round, parse_file_rounds
from votesync_cli.evidence.votelog.events import RoundEvent
from votesync_cli.evidence.votelog.fault_history import build_fault_history
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.views.explain.explanation import build_explanation
from votesync_cli.views.explain.lookup import explain_place
from votesync_cli.views.report.scan import scan_rounds
from votesync_cli.views.timeline.diagram import DiagramScope, draw_timeline
from votesync_cli.views.timeline.recorded_page import MAX_PAGE_ROUNDS, RecordedPage


@pytest.fixture(scope="module")
def maker():
    """A run of many chunks, with a node that misses rounds, a stalled turn, dead leaders and proposals that were replaced."""
    maker = FakeCluster(3)
    for cycle in range(3):
        for _ in range(120):
            maker.round(0, 1, 2)
        follower = (maker.leader + 1) % 3
        maker.run_overlapping_rounds(60, silent={follower})
        maker.round(follower, stalls=follower)
        maker.round(0, no={follower})
        maker.propose_lost_rounds(3)
        maker.elect(follower)
        maker.run_overlapping_rounds(40)
        dead = maker.leader
        maker.kill_leader_mid_round(decided=cycle == 0, logged=cycle < 2)
        maker.elect((dead + 1) % 3)
        maker.run_overlapping_rounds(30)
        maker.start(dead)
    maker.round(1)
    return maker


@pytest.fixture(scope="module")
def whole(maker):
    return maker.recording()


@pytest.fixture(scope="module", params=["by node", "by time"])
def index(request, maker):
    if request.param == "by node":
        return maker.index_votes()
    return VoteLogIndex(json.dumps(event, separators=(",", ":")) for event in maker.merged_events())


def windows_of(index, size):
    return [index.read_rounds(range(first, first + size)) for first in range(0, index.rounds.stop, size)]


def test_windows_have_the_rounds_and_statistics_of_the_whole_run(index, whole):
    windows = windows_of(index, 61)
    assert [view for window in windows for view in window.rounds] == whole.rounds
    assert scan_rounds(index.read_outline(), windows) == scan_rounds(whole, [whole])
    assert build_fault_history(index.read_outline()) == build_fault_history(whole)
    assert [number for rounds in index.split_rounds() for number in rounds if number in whole.traces] == sorted(whole.traces)


def test_a_few_rounds_cost_the_same_however_many_follow_them():
    maker = FakeCluster(3)
    counts = []
    for _ in range(2):
        maker.run_overlapping_rounds(1000)
        counts.append(len(maker.index_votes().read_rounds(range(5, 10)).events))
    assert counts[0] == counts[1]


def test_a_diagram_of_a_few_rounds_is_the_same(index, whole):
    for first in 2, 180, 226, 480, index.rounds[-1] - 3:
        scope = DiagramScope(first, first + 6)
        window = index.read_rounds(range(first, first + 7))
        assert list(draw_timeline(window, scope).to_json()) == list(draw_timeline(whole, scope).to_json())


def test_a_line_is_explained_as_with_all_evidence(index, maker, whole):
    for place in list(parse_file_rounds(maker.file_lines()))[::181]:
        answer = explain_place(
            "q", find_round(maker.file_lines(), RoundQuery(line=place.first_line)), index, maker.history_lines
        )
        block = answer.file_round.block
        sent = whole.sent[block.session, int(block.text)]
        trace = whole.traces.get(whole.rounds_by_offset.get(place.start))
        assert list(answer.to_json()) == list(build_explanation("q", whole, trace, answer.file_round, sent).to_json())
    answer = explain_place("q", find_round(maker.file_lines(), RoundQuery(message=("2", 100))), index, maker.history_lines)
    assert (answer.round, answer.message.outcome) == (101, "ok")


def test_one_round_needs_a_small_part_of_the_events(maker, whole):
    assert len(maker.index_votes().read_rounds(range(60, 61)).events) < len(whole.events) / 5


def test_lines_in_another_form_are_decoded_too(maker, whole):
    """Nodes that are not votesync's own may put blanks into their JSON."""
    index = VoteLogIndex(json.dumps(event) for event in maker.merged_events())
    assert index.read_rounds(range(60, 63)).rounds == [view for view in whole.rounds if 60 <= view.round < 63]
    assert 60 in index.find_rounds_near(whole.traces[60].winner.ballot.offset)


def test_a_damaged_round_number_is_not_counted_up_to():
    maker = FakeCluster(1)
    maker.run_overlapping_rounds(3)
    maker.logs[0][-1]["round"] = 10**17
    assert len(maker.index_votes().split_rounds()) == 2


def test_the_page_of_a_long_run_is_the_same_window_by_window(maker, whole):
    index = maker.index_votes()
    outline = index.read_outline()
    events = [event for event in outline.events if not isinstance(event, RoundEvent)]
    long_page = RecordedPage(draw_timeline(outline), events, index.rounds, maker.file_lines())
    rows = [row for window in windows_of(index, 92) for row in long_page.add_window(window)]
    assert {"rounds": rows, **long_page.finish("title", ())} == page_data(maker, whole)


def test_a_sampled_page_needs_the_grants_and_turns_of_its_own_rounds_only(maker, whole):
    index = maker.index_votes()
    rounds = range(3 * MAX_PAGE_ROUNDS)  # so that the page has every fifth round
    at_once = RecordedPage(draw_timeline(whole), whole.events, rounds, maker.file_lines())
    expected = at_once.build_rows(at_once.diagram, whole.rounds_by_offset)
    outline = index.read_outline()
    events = [event for event in outline.events if not isinstance(event, RoundEvent)]
    long_page = RecordedPage(draw_timeline(outline), events, rounds, maker.file_lines())
    windows = [index.read_rounds(range(first, first + 92), long_page.shown_rounds) for first in range(0, index.rounds.stop, 92)]
    assert {number % 5 for window in windows for number, trace in window.traces.items() if trace.grants} == {0}
    assert [row for window in windows for row in long_page.add_window(window)] == expected
    assert long_page.diagram.rounds == at_once.diagram.rounds
    assert long_page.diagram.end == at_once.diagram.end
