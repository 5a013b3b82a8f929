"""`bench`: its options, the growth of the shared file, the histogram and the result."""

import json

import pytest

from node_runtime.protocol.blocks import native_block
from tests.support.formats import render_round
from tests.support.result_builders import BENCH
from votesync_cli.errors import CommandFailed, UsageError
from votesync_cli.views.bench.figures import (
    MAX_HISTOGRAM_ROWS,
    FileMeter,
    LoadPlan,
    build_bench_result,
    parse_load_report,
    rebin_histogram,
)
from votesync_cli.views.page import render_page_text as text_of

REPORT = BENCH | {"unknown": 0, "errors": {}}


def a_round(first: int, nodes: list[int]) -> bytes:
    return render_round([native_block(node, f"s{node}", first + place, "text") for place, node in enumerate(nodes)])


@pytest.mark.parametrize(
    ("option", "values"),
    [
        ("--clients", {"clients": 0}),
        ("--in-flight", {"in_flight": 0}),
        ("--size", {"size": 16385}),
        ("--for", {"seconds": 0.1}),
    ],
)
def test_an_invalid_option_of_bench_is_named(option, values):
    with pytest.raises(UsageError, match=option):
        LoadPlan(**values)


def test_the_load_command_has_every_node_and_every_number():
    words = LoadPlan(7, 32, 100, 1.5).command_line({0: "cluster_sync_1:5000", 1: "cluster_sync_2:5001"}, "bench-x")
    text = " ".join(words)
    assert "--node cluster_sync_1:5000 --node cluster_sync_2:5001" in text
    assert text.endswith("--clients 7 --in-flight 32 --size 100 --for 1.5")


@pytest.mark.parametrize("chunk_size", [1, 7, 63, 64, 65, 1000, 100_000])
def test_chunk_boundaries_do_not_affect_the_counts(chunk_size):
    data = b"".join(a_round(index * 10, [0, 2, 2, 10]) for index in range(50)) + a_round(10_000, [0] * 20)
    meter = FileMeter([0, 1, 2, 10])
    for start in range(0, len(data), chunk_size):
        meter.feed(data[start : start + chunk_size])
    table, sentence = meter.sample(0.5)
    assert table.rows == (("0", "140", "70"), ("1", "0", "0"), ("2", "200", "100"), ("10", "100", "50"), ("all", "440", "220"))
    assert sentence == f"0 s  102 rounds/s, 4.3 messages each  {2 * len(data) / 1e6:.2f} MB/s"


def test_a_text_that_looks_like_a_block_is_not_counted_as_one():
    meter = FileMeter([0])
    meter.feed(render_round([native_block(0, "s", 1, "Container 0  Mensagem: " + "#" * 60)]))
    assert meter.sample(1.0)[0].rows[-1] == ("all", "1", "1")


def test_rates_cover_the_time_since_the_last_update():
    meter = FileMeter([0])
    meter.feed(a_round(0, [0] * 10))
    for seconds in (1.0, 2.0, 3.0):
        meter.sample(seconds)
    assert list(meter.rates) == [10.0, 0.0, 0.0]


def test_the_histogram_has_round_limits_and_contains_every_value():
    rows = rebin_histogram([(87, 3), (90, 1), (130, 5), (1999, 2)])
    assert rows == [(100, 4), (200, 5), (500, 0), (1000, 0), (2000, 2)]


def test_a_wide_histogram_is_narrowed():
    fine = [(10**power, 1) for power in range(8)]
    rows = rebin_histogram(fine)
    assert len(rows) <= MAX_HISTOGRAM_ROWS
    assert sum(count for _, count in rows) == 8
    assert rows[-1][0] >= 10**7


def test_errors_are_reported_and_an_unknown_fate_is_a_failure():
    result = build_bench_result("demo", 5, "turns", {**REPORT, "errors": {"closed": 2}, "unknown": 3})
    assert result.exit_code == 1
    assert "reconnect: closed 2" in text_of(result.page)
    assert "3 messages were not acknowledged" in text_of(result.page)
    assert build_bench_result("demo", 5, "turns", REPORT).exit_code == 0


def test_a_load_without_acknowledgements_is_reported():
    nothing = {
        **REPORT,
        "messages": 0,
        "rate": 0.0,
        "histogram": [],
        **dict.fromkeys(("p50_us", "p90_us", "p99_us", "p999_us", "max_us")),
    }
    result = build_bench_result("demo", 5, "turns", nothing)
    assert result.exit_code == 1
    assert text_of(result.page).startswith("0 messages/s")


def test_the_result_as_json():
    (row,) = build_bench_result("demo", 5, "winner", REPORT).to_json()
    assert (row["verb"], row["writer"], row["rate"]) == ("bench", "winner", 1200.0)


def test_the_last_line_of_the_load_generator_is_its_report():
    assert parse_load_report(0, b"noise\n" + json.dumps(REPORT).encode() + b"\n", b"") == REPORT


@pytest.mark.parametrize(("out", "err", "complaint"), [(b"", b"usage: what\n", "usage: what"), (b"{}", b"", "exit code 2")])
def test_a_load_generator_without_a_report_fails_with_its_own_message(out, err, complaint):
    with pytest.raises(CommandFailed, match=complaint):
        parse_load_report(2, out, err)
