"""The table of `tail` on 60, 80 and 120 columns, without a width, and in words."""

import io
from collections.abc import Sequence
from datetime import UTC

import pytest
from rich.console import Console

from tests.support import snapshots
from tests.support.run_builders import FakeCluster
from tests.support.vote_logs import make_cluster_event, read_stream
from votesync_cli.evidence.votelog.events import ClusterEvent
from votesync_cli.evidence.votelog.rounds import RoundView, StreamItem
from votesync_cli.evidence.votelog.text import format_count, format_duration, sparkline
from votesync_cli.evidence.votelog.wording import merge_reports
from votesync_cli.views.rounds import DenseTable, SentenceRenderer
from votesync_cli.views.tail.printer import TailPrinter
from votesync_cli.views.terminal import PIPE_TABLE_WIDTH, UNLIMITED_WIDTH


def story() -> list[StreamItem]:
    """A bit of everything: rounds, a no, a stalled turn, a leader that dies half way, rounds proposed in vain, a restart."""
    maker = FakeCluster()
    maker.run_overlapping_rounds(2)
    maker.run_overlapping_rounds(1, no={3})
    maker.round(4, 4, 3, stalls=4)
    maker.kill_leader_mid_round(decided=True)
    maker.now += 700_000
    maker.elect(2)
    maker.run_overlapping_rounds(2, silent={1})
    maker.propose_lost_rounds(2)
    maker.elect(1)
    maker.run_overlapping_rounds(1)
    maker.start(0)
    maker.run_overlapping_rounds(1)
    return [item for item in read_stream(maker) if not (isinstance(item, ClusterEvent) and item.is_routine)]


def shown(items: Sequence[StreamItem], width: int = UNLIMITED_WIDTH, nodes: int = 5, *, plain: bool = False) -> str:
    stream = io.StringIO()
    output = TailPrinter(Console(file=stream, width=width, color_system=None), range(nodes), frozenset(), UTC, plain=plain)
    output.print_items(items)
    return stream.getvalue()


def test_the_output_fits_and_matches_its_snapshot():
    snapshots.assert_view_matches("tail", lambda width: shown(story(), width))


def test_a_pipe_gets_a_table_that_a_page_holds():
    assert shown(story()) == shown(story(), PIPE_TABLE_WIDTH)


def test_with_enough_width_nothing_is_omitted():
    text = shown(story(), 300)
    snapshots.assert_matches("tail_wide", text)
    view = next(item for item in story() if isinstance(item, RoundView))
    row = next(line for line in text.splitlines() if line.startswith("22:"))
    for got in view.messages.values():
        assert f"{got.message_count}@{got.earliest}" in row
    assert f"{view.start}+{view.size}" in row


def test_plain_output_is_sentences():
    text = shown(story(), plain=True)
    assert text.isascii()
    snapshots.assert_matches("tail_plain", text)


def test_every_symbol_has_a_distinct_ascii_replacement():
    text = shown(story(), 80).encode("ascii", "votesync.ascii").decode()
    assert "\\u" not in text
    snapshots.assert_matches("tail_80_ascii", text)


@pytest.mark.parametrize("nodes", [1, 3, 7, 64])
@pytest.mark.parametrize("width", [60, 80, 120, 200, 300])
def test_rows_are_as_wide_as_their_header(nodes, width):
    maker = FakeCluster(nodes)
    maker.run_overlapping_rounds(4)
    text = shown([item for item in read_stream(maker) if isinstance(item, RoundView)], width, nodes)
    assert len(text.splitlines()) > 4
    assert max(map(len, text.splitlines())) <= width


def test_a_sampled_table_says_so():
    assert DenseTable(range(5)).sampling_note(3120.4, 50) == "── 3,120 rounds/s, showing 1 of 50"
    assert SentenceRenderer().sampling_note(40, 1) == "40 rounds a second, showing all rounds again"


def test_a_round_without_a_logged_proposal_is_marked():
    maker = FakeCluster(3)
    maker.run_overlapping_rounds()
    maker.kill_leader_mid_round(decided=False, logged=False)
    maker.elect(1)
    maker.run_overlapping_rounds()
    text = shown(read_stream(maker), nodes=3)
    assert "proposal not found in the logs; node 1 saw it written in term 2" in text


@pytest.mark.parametrize(
    ("reporters", "lines"),
    [
        ((0, 2), ["nodes 0 and 2 lost node 4"]),
        ((0, 2, 0), ["nodes 0 and 2 lost node 4", "node 0 lost node 4"]),
        ((0, 2, 2, 0), ["nodes 0 and 2 lost node 4 (2 times)"]),
    ],
)
def test_only_reports_of_one_occurrence_and_identical_lines_are_merged(reporters, lines):
    lost = [make_cluster_event("peer_down", node, peer=4) for node in reporters]
    assert [line.text for line in merge_reports(lost)] == lines


@pytest.mark.parametrize(
    ("us", "text"),
    [
        (None, "-"),
        (0, "0µs"),
        (999, "999µs"),
        (1000, "1.00ms"),
        (9_994, "9.99ms"),
        (9_996, "10.0ms"),
        (99_960, "100ms"),
        (999_499, "999ms"),
        (999_500, "1.00s"),
        (61_000_000, "61.0s"),
    ],
)
def test_durations_have_three_digits(us, text):
    assert format_duration(us) == text


def test_edge_cases_of_the_table():
    assert format_count(1234567) == "1,234,567"
    assert sparkline([0, 1, 2, 4]) == "▁▃▅█"
    assert sparkline([0, 0]) == "▁▁"
