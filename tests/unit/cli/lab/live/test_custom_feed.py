"""How the live page gets the exchanges of custom nodes. Times are in milliseconds."""

from node_runtime.protocol.blocks import SEPARATOR, native_block
from tests.support.link_records import NOW, message_record, record
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.lab.live.custom_feed import ExchangeFeed


def add_records(feed, *records):
    for line in records:
        feed.add_line(LogLine("links", line.decode()))


def take_rows_at(feed, at, breaks=()):
    for moment in (at - 1250, at):
        feed.add_file_rounds([], NOW * 10**6 + moment * 1000)
    return feed.take_rows(breaks)


def test_an_exchange_waits_for_late_logs_and_has_the_entry_of_its_critical_section():
    feed = ExchangeFeed(NOW * 10**6)
    add_records(feed, message_record(10, "ask"), record(21, printed=f"ENTER {NOW}.020", service="cluster_sync_2"))
    written = list(parse_file_rounds((native_block(1, "c0", 7, "a") + SEPARATOR).splitlines(keepends=True)))
    feed.add_file_rounds(written, NOW * 10**6 + 200_000)
    assert feed.take_rows([]) == []
    feed.add_line(LogLine("cluster_sync_2", f"LEAVE {NOW}.025", NOW + 0.026))  # as Docker delivers it
    (row,) = take_rows_at(feed, 1500)
    assert row[:3] == [1, 10_000, 15_000]
    assert row[8][:3] == [1, 10_000, 5000]
    assert row[10] == [(1, 1, "c0", "a", 15_000, 1)]
    assert [message[4] for message in row[13]] == ["ask"]


def test_a_pause_or_a_fault_ends_an_exchange():
    feed = ExchangeFeed(NOW * 10**6)
    add_records(feed, *(message_record(at, "ask") for at in (10, 20, 30, 100)))
    assert [len(row[13]) for row in take_rows_at(feed, 1500, [25_000])] == [2, 1, 1]
