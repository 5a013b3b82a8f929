"""How the live page gets the exchanges of custom nodes. Times are in milliseconds."""

import pytest

from node_runtime.protocol.blocks import SEPARATOR, native_block
from tests.support.link_records import NOW, message_record, record
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.live.custom_feed import ExchangeFeed
from votesync_cli.live.file_reader import SharedFileReader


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
    assert row[10] == [(1, 1, "c0", "a", "7", 15_000, 1, 0, False)]
    assert [message[4] for message in row[13]] == ["ask"]


def test_a_pause_or_a_fault_ends_an_exchange():
    feed = ExchangeFeed(NOW * 10**6)
    add_records(feed, *(message_record(at, "ask") for at in (10, 20, 30, 100)))
    assert [len(row[13]) for row in take_rows_at(feed, 1500, [25_000])] == [2, 1, 1]


def add_round(feed, times):
    file = b"".join(native_block(0, "c0", time, "a") for time in times) + SEPARATOR
    feed.add_file_rounds(list(parse_file_rounds(file.splitlines(keepends=True))), NOW * 10**6)


def test_a_short_file_is_shown_whole():
    feed = ExchangeFeed(NOW * 10**6)
    add_round(feed, range(60))
    (row,) = take_rows_at(feed, 1500)
    assert len(row[10]) == 60


def test_a_long_round_shows_where_it_is_not_sorted_and_how_it_ends():
    feed = ExchangeFeed(NOW * 10**6)
    add_round(feed, [*range(20), 5, *range(30, 10_033)])
    (row,) = take_rows_at(feed, 1500)
    assert [(line[7], line[4], line[8]) for line in row[10][11:]] == [
        (11, "11", False),
        (19, "19", False),
        (20, "5", True),
        (10_023, "10032", False),
    ]


def test_each_message_is_shown_once_and_whole_without_waiting_for_its_separator(tmp_path):
    file = native_block(0, "c0", 9, "one") + native_block(1, "c1", 8, "two") + SEPARATOR + native_block(0, "c0", 7, "three")
    feed = ExchangeFeed(NOW * 10**6)
    reader = SharedFileReader(tmp_path / "output.txt")
    for size in range(len(file) + 1):
        (tmp_path / "output.txt").write_bytes(file[:size])
        feed.add_file_rounds(reader.read_new_rounds(), NOW * 10**6)
    (row,) = take_rows_at(feed, 1500)
    assert row[10] == [
        (1, 0, "c0", "one", "9", 0, 1, 0, False),
        (3, 1, "c1", "two", "8", 0, 1, 1, True),
        (6, 0, "c0", "three", "7", 0, 2, 0, False),
    ]


def test_a_file_without_separators_has_no_unsorted_round(tmp_path):
    (tmp_path / "output.txt").write_bytes(native_block(0, "c0", 9, "1") + native_block(0, "c0", 8, "2") * 2)
    feed = ExchangeFeed(NOW * 10**6)
    feed.add_file_rounds(SharedFileReader(tmp_path / "output.txt").read_new_rounds(), NOW * 10**6)
    (row,) = take_rows_at(feed, 1500)
    assert {line[-1] for line in row[10]} == {False}


def test_the_reader_notices_that_the_user_has_removed_the_file(tmp_path):
    file = tmp_path / "output.txt"
    file.write_bytes(native_block(0, "c0", 9, "one") + SEPARATOR)
    reader = SharedFileReader(file)
    reader.read_new_rounds()
    assert not reader.has_lost_rounds()
    file.unlink()
    assert reader.has_lost_rounds()


@pytest.mark.parametrize("end", [pytest.param(SEPARATOR, id="rounds"), pytest.param(b"", id="no separators")])
def test_a_file_that_was_overwritten_with_a_longer_one_is_shown_from_its_first_line(tmp_path, end):
    feed = ExchangeFeed(NOW * 10**6)
    reader = SharedFileReader(tmp_path / "output.txt")
    for text in "one", "a longer one":
        (tmp_path / "output.txt").write_bytes(native_block(0, "c0", 9, text) + end)
        feed.add_file_rounds(reader.read_new_rounds(), NOW * 10**6, starts_over=reader.has_started_over)
    (row,) = take_rows_at(feed, 1500)
    assert row[10] == [(1, 0, "c0", "one", "9", 0, 1, 0, False), (1, 0, "c0", "a longer one", "9", 0, 1, 0, False)]


def test_nodes_that_keep_printing_do_not_hide_the_file():
    feed = ExchangeFeed(NOW * 10**6)
    add_round(feed, [7])
    for second in range(1, 400):
        feed.add_line(LogLine("cluster_sync_1", "waiting", NOW + second))
    assert [len(row[10]) for row in take_rows_at(feed, 401_000)] == [1] + [0] * 300
