"""What `tail` prints of the past, and how its table grows."""

import io
from datetime import UTC

import pytest

from tests.support.run_builders import EPOCH, FakeCluster
from tests.support.vote_logs import make_cluster_event, make_round_view, read_stream
from votesync_cli.commands.tail import _parse_events, _parse_last
from votesync_cli.errors import UsageError
from votesync_cli.options import parse_point_in_time
from votesync_cli.views.follow import Backlog
from votesync_cli.views.tail import TailPrinter
from votesync_cli.views.terminal import create_console
from votesync_cli.votelog.events import ClusterEvent
from votesync_cli.votelog.rounds import RoundView, StreamItem


def lost(node: int, peer: int = 2) -> ClusterEvent:
    return make_cluster_event("peer_down", node, peer=peer, reason="closed")


def test_only_the_last_rounds_of_the_past_are_kept():
    past = Backlog(2)
    items: list[StreamItem] = [make_round_view(1), lost(0), make_round_view(2), make_round_view(3)]
    assert past.filter_items(items, until=EPOCH + 10) == []
    assert past.filter_items([make_round_view(4, EPOCH + 10)], until=EPOCH + 10) == [
        lost(0),
        make_round_view(2),
        make_round_view(3),
        make_round_view(4, EPOCH + 10),
    ]
    assert past.filter_items([make_round_view(5)], until=EPOCH + 10) == [make_round_view(5)], "once over, the past stays over"


def test_where_only_other_events_are_asked_for_the_last_of_them_are_kept():
    past = Backlog(2, ClusterEvent)
    assert past.filter_items([lost(0), lost(1), lost(3)], until=EPOCH + 10) == []
    assert past.release() == [lost(1), lost(3)]


def test_a_clock_that_is_ahead_does_not_end_the_past():
    maker, past = FakeCluster(3), Backlog(2)
    with maker.clock_ahead(1):
        maker.run_overlapping_rounds(5)
        assert past.filter_items(read_stream(maker), until=maker.ts + 1) == []
    assert [item.round for item in past.release() if isinstance(item, RoundView)] == [maker.index - 1, maker.index]


def test_the_past_can_be_shown_completely_or_not_at_all():
    assert Backlog(None).filter_items([make_round_view(1)], until=EPOCH + 10) == [make_round_view(1)]
    none = Backlog(0)
    assert none.filter_items([make_round_view(1), make_round_view(2)], until=EPOCH + 10) == []
    assert none.release() == []


def printed(nodes: int, *batches: list[StreamItem], asked: frozenset[str] = frozenset()) -> str:
    stream = io.StringIO()
    output = TailPrinter(create_console(stream, color=False), range(nodes), asked, UTC)
    for batch in batches:
        output.print_items(batch)
    return stream.getvalue()


def test_a_table_starts_with_its_legend_and_header():
    text = printed(3, [make_round_view(7)], [make_round_view(8)])
    assert text.splitlines()[0].startswith("✓ yes")
    assert text.count("round  term  lead") == 1
    assert [line.split()[1] for line in text.splitlines()[3:]] == ["7", "8"]


def test_a_repeated_event_is_printed_again_only_after_the_next_round():
    text = printed(3, [lost(0)], [lost(0)], [make_round_view(1), lost(0)])
    assert text.count("lost node 2") == 2


def test_routine_events_are_printed_only_on_request():
    follows = make_cluster_event("follow", leader=0)
    assert "follows" not in printed(3, [follows])
    assert "node 1 follows node 0" in printed(3, [follows], asked=frozenset({"follow"}))


def test_since_accepts_durations_dates_and_unix_seconds():
    assert parse_point_in_time("90s", 1000.0) == 910.0
    assert parse_point_in_time("1.5m", 1000.0) == 910.0
    assert parse_point_in_time("2h", 10_000.0) == 2800.0
    assert parse_point_in_time("1700000000.5", 0.0) == 1_700_000_000.5
    assert parse_point_in_time("2023-11-14T22:13:20+00:00", 0.0) == EPOCH
    with pytest.raises(UsageError, match="yesterday"):
        parse_point_in_time("yesterday", 0.0)


def test_last_accepts_a_number_or_all():
    assert _parse_last(None, follow=True) == 20
    assert _parse_last(None, follow=False) is None
    assert _parse_last("all", follow=True) is None
    assert _parse_last("0", follow=True) == 0
    for wrong in ("-1", "x", "1.5", "²", ""):
        with pytest.raises(UsageError):
            _parse_last(wrong, follow=True)


def test_events_are_checked():
    assert _parse_events(["leader", "step-down,round"]) == {"leader", "step_down", "round"}
    with pytest.raises(UsageError, match="elections"):
        _parse_events(["elections"])
