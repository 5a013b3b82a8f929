"""The lines of local custom nodes get their order from the records of the links, and none is lost."""

from hypothesis import given
from hypothesis import strategies as st

from node_runtime.protocol.link_records import describe_printed_line
from node_runtime.protocol.votelog import encode
from votesync_cli.cluster.engines.base import LogLine
from votesync_cli.evidence.reading.line_order import LineOrder

LINES = st.lists(st.builds(LogLine, st.sampled_from("ab"), st.sampled_from(["x", "y", "", "z" * 2000])), max_size=12)


def record(line, ts):
    return LogLine("links", encode({"ts": ts, "mono": 0, **describe_printed_line(line.service, line.line)}).decode(), ts)


def by_node(lines):
    return sorted(lines, key=lambda line: line.service)


def without_times(lines):
    return [LogLine(line.service, line.line) for line in lines]


@given(LINES)
def test_lines_come_in_the_order_of_their_records(lines):
    order = LineOrder("ab")
    records = [record(line, 1.0 + index) for index, line in enumerate(lines)]
    expected = [LogLine(line.service, line.line, 1.0 + index) for index, line in enumerate(lines)]
    assert order.add([*by_node(lines), *records], 100.0) == expected


@given(LINES, LINES, st.integers(0, 24), st.sampled_from([1.5, 100.0]))
def test_each_line_comes_once_and_in_the_order_of_its_node_whatever_was_recorded(lines, recorded, cut, now):
    order = LineOrder("ab")
    read = [*lines, *(record(line, 1.0) for line in recorded)]
    result = order.add(read[:cut], now) + order.add(read[cut:], now) + order.close()
    assert by_node(without_times(result)) == by_node(lines)


def test_a_record_waits_for_a_line_that_was_printed_after_its_log_was_read():
    order = LineOrder("ab")
    first, second = LogLine("a", "first"), LogLine("b", "second")
    assert order.add([second, record(first, 9.9), record(second, 9.95)], 10.0) == []
    assert without_times(order.add([first], 10.1)) == [first, second]


def test_a_line_without_a_record_is_held_back_only_for_a_moment():
    order = LineOrder("ab")
    assert order.add([LogLine("a", "alone")], 10.0) == []
    assert order.add([], 11.5) == [LogLine("a", "alone", 10.0)]
