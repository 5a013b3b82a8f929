"""What `tail` prints of the past, and how its table grows."""

import io
from datetime import UTC, datetime

import pytest
from msgspec import structs

from node_runtime.protocol.sentences import ROUND_EXPLANATION
from tests.support.run_builders import EPOCH, FakeCluster
from tests.support.tail_pipeline import Kept
from tests.support.vote_logs import make_cluster_event, make_round_view, read_stream
from votesync_cli.commands.options import parse_point_in_time
from votesync_cli.commands.tail import _parse_events, _parse_last
from votesync_cli.errors import UsageError
from votesync_cli.evidence.votelog.events import ClusterEvent
from votesync_cli.evidence.votelog.rounds import RoundView, StreamItem
from votesync_cli.evidence.votelog.stream import Selection, VoteStream
from votesync_cli.evidence.votelog.voters import VoterHistory
from votesync_cli.views.tail.follow import Backlog, TailPipeline
from votesync_cli.views.tail.printer import TailPrinter
from votesync_cli.views.terminal import create_console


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


def test_earlier_events_are_shown_although_only_unselected_rounds_follow():
    shown = Kept()
    selection = Selection(events=frozenset({"peer_down"}))
    pipeline = TailPipeline(VoteStream(range(3)), selection, shown, Backlog(2, ClusterEvent), live_from=EPOCH + 10)
    pipeline.print_selected([lost(0), make_round_view(1)])
    assert shown == []
    pipeline.print_selected([make_round_view(2, EPOCH + 10)])
    assert shown == [lost(0)]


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
    text = printed(3, [structs.replace(make_round_view(7), start=70)], [structs.replace(make_round_view(8), start=80)])
    votes, permission, legend, _, _, *rows = text.splitlines()
    assert (votes, permission) == ROUND_EXPLANATION
    assert legend.startswith("✓ yes")
    assert text.count("round  term  lead") == 1
    assert [line.split()[1] for line in rows] == ["7", "8"]


def test_a_repeated_event_is_always_printed():
    text = printed(3, [lost(0)], [lost(0)], [make_round_view(1), lost(0)])
    assert text.count("lost node 2") == 3


def repair_events(end, ts=EPOCH):
    """What a node logs when it restores the first bytes of the file."""
    damage, repaired = (make_cluster_event(kind, ts=ts, part="file", start=0, end=end) for kind in ("damage", "repaired"))
    return [damage, repaired, make_cluster_event("repair", ts=ts, start=0, end=end, changed=end)]


def test_every_repair_of_the_file_gets_one_line_even_without_a_round_in_between():
    text = printed(3, repair_events(1272), repair_events(1272, EPOCH + 5), repair_events(10, EPOCH + 9) + repair_events(20))
    sentences = [line.split("  ")[1] for line in text.splitlines()]
    assert sentences == [
        f"node 1 repaired the file: bytes 0 to {end} were missing or wrong" for end in ("1,272", "1,272", 10, 20)
    ]


def test_damage_that_is_not_repaired_is_shown():
    damage = make_cluster_event("damage", part="file", start=500, end=600)
    assert "found damage in bytes 500 to 600" in printed(3, [*repair_events(10), damage])


def test_a_second_crash_and_a_second_fault_are_shown_without_a_round_in_between():
    start = make_cluster_event("start", 2, nodes=3, pid=1, last=4)
    text = printed(3, [lost(0)], [start], [lost(0)], [start])
    assert (text.count("lost node 2"), text.count("node 2 started")) == (2, 2)
    fault = make_cluster_event("fault", fault="hold", detail={"kind": "hold", "from": [1]})
    heal = make_cluster_event("heal", fault="hold")
    text = printed(3, [fault], [heal], [fault], [heal])
    assert (text.count("fault injected"), text.count("fault healed")) == (2, 2)


def test_dense_lines_have_a_column_for_each_node_that_votes_on_the_round():
    voters = VoterHistory()
    for first_round, count in (0, 2), (8, 4), (9, 3):
        voters.add(first_round, range(count))
    stream = io.StringIO()
    output = TailPrinter(create_console(stream, color=False), range(2), frozenset(), UTC, voters=voters)
    output.print_items([make_round_view(index, n0="yes", n1="yes", n2="yes", n3="yes") for index in (7, 8, 9)])
    rows = [line for line in stream.getvalue().splitlines() if line[0].isdigit()]
    assert [row.count("✓") for row in rows] == [2, 4, 3]


@pytest.mark.parametrize(
    ("text", "meant"),
    [("16:59", "31T16:59"), ("9:05:07", "31T09:05:07"), ("16:59:02.310", "31T16:59:02.310"), ("23:50", "30T23:50")],
)
def test_since_accepts_the_last_such_time_of_day(text, meant):
    now = datetime.fromisoformat("2026-01-31T17:00").timestamp()
    assert parse_point_in_time(text, now) == datetime.fromisoformat(f"2026-01-{meant}").timestamp()


def test_since_refuses_a_time_that_no_day_has():
    with pytest.raises(UsageError, match="25:00"):
        parse_point_in_time("25:00", EPOCH)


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
