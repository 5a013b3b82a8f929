"""The benchmarks' pure parts: medians, ratios, tables, the page, and the gRPC that etcd is spoken to with."""

import re
import struct
from typing import Any

import pytest

from benchmarks import grpc_wire, report, store, tables
from benchmarks.__main__ import RUNS, Run, measure, parser
from benchmarks.procs import ROOT, BenchmarkError
from benchmarks.ratios import COMPARISONS, Medians
from benchmarks.stats import Spread, short, spread, spread_text, table
from node_runtime.load.bench_clients import BenchProtocolError


def rate(value: float, p50: int = 100) -> dict[str, Any]:
    return {
        "rate": value,
        "p50_us": p50,
        "p99_us": 3 * p50,
        "members_cpu_us": 10.0,
        "clients_cpu_us": 1.0,
        "written_bytes": None,
    }


def repetition(factor: float) -> dict[str, Any]:
    return {
        "votesync-turns": {"closed": rate(3000 * factor, 900), "pipelined": rate(100_000)},
        "etcd-lock": {"closed": rate(50), "alone": rate(200)},
        "pysyncobj": {"closed": rate(30), "pipelined": rate(5000)},
        "pysyncobj-unbatched": {"closed": rate(2000), "pipelined": rate(3000)},
        "fdatasync": {"alone": rate(7000, 140)},
        "loopback": {"alone": rate(40_000, 20)},
    }


RESULT: dict[str, Any] = {
    "machine": {
        "when": "2026-01-01 00:00 UTC",
        "commit": "abc",
        "processor": "P",
        "cores": 2,
        "memory_gib": 8.0,
        "kernel": "Linux 6",
        "file_system": "ext4",
        "python": "3.12.0",
        "uvloop": None,
        "load_before": 0.1,
    },
    "span": {"seconds": 5.0, "warm_up": 1.0, "size": 16},
    "systems": {"votesync-turns": {"title": "votesync", "settings": {"options": "defaults"}}},
    "missing": {"redis-lock": {"title": "Redis lock", "why": "there is no redis-server here"}},
    "failures": [],
    "repetitions": [repetition(1.0), repetition(1.1), repetition(0.9)],
}


def find_comparison(title, mode="closed"):
    return next(row for row in COMPARISONS if (row.title, row.mode) == (title, mode))


def test_a_spread_has_its_median_and_ends():
    assert spread([]) is None
    assert spread([3, 1, 2]) == Spread(2, 1, 3)


@pytest.mark.parametrize(
    ("value", "text"),
    [(0.1418, "0.142"), (5.12, "5.12"), (1240, "1,240"), (40_200, "40.2 k"), (1_080_000, "1.08 M"), (0, "0"), (None, "–")],
)
def test_numbers_are_shortened(value, text):
    assert short(value) == text


def test_a_spread_shows_its_ends_if_they_differ():
    assert spread_text(Spread(2, 1, 3)) == "2.00 (1.00–3.00)"
    assert spread_text(Spread(2, 2, 2)) == "2.00"


def test_a_markdown_table():
    assert table(("a", "b"), [("x|y", "1")]) == "| a | b |\n| --- | ---: |\n| x\\|y | 1 |"


def test_ratios_are_of_medians():
    medians = Medians(RESULT["repetitions"])
    assert find_comparison("a lock in etcd").ratio(medians, "votesync-turns") == pytest.approx(60)
    assert find_comparison("a lock in etcd, with a single client").ratio(medians, "votesync-turns") == pytest.approx(15)


def test_the_best_of_the_others_counts():
    medians = Medians(RESULT["repetitions"])
    assert find_comparison("PySyncObj, without fsync").ratio(medians, "votesync-turns") == pytest.approx(1.5)
    assert find_comparison("PySyncObj, without fsync", "pipelined").ratio(medians, "votesync-turns") == pytest.approx(20)


def test_a_missing_measurement_has_no_ratio():
    medians = Medians(RESULT["repetitions"])
    assert find_comparison("puts in etcd").ratio(medians, "votesync-turns") is None
    assert find_comparison("a lock in etcd").ratio(medians, "votesync-winner") is None


def test_the_tables_show_ratios_and_missing_systems():
    text = tables.render("compare", RESULT)
    assert "missing: there is no redis-server here" in text
    assert "| a lock in etcd | 5 × 1 | 60 × | not measured |" in text


def test_a_figure_is_shown_with_its_range_and_its_number_of_runs():
    facts = [{"what": "w", "unit": "s", "values": [2.0, 3.0, 4.0]}]
    assert "| w | 3.00 (2.00–4.00) | s | 3 |" in tables.facts({"facts": facts})


def test_a_ratio_is_that_of_the_two_figures_beside_it():
    rates = {"votesync": [100.0, 162.0, 900.0], "synced": [102.0, 50.0, 300.0], "plain": [1.0, 1.0, 1.0]}
    fact = {"title": "one", "rates": rates, "cpu_us": rates}
    text = tables.jetstream({"facts": [fact, fact], "versions": "v", "seconds": 2})
    assert "| one | 162 (100–900) | 102 (50.0–300) | 1.6 × |" in text


def test_the_duration_of_an_append_follows_from_the_published_rate():
    cpu_us = {"votesync": [200.0], "plain": [100.0]}
    fact = {"rates": {"votesync": [500.0]}, "cpu_us": cpu_us, "nodes_cpu_us": [[900, 300, 500]]}
    assert re.findall(r"\| ([\d,]+) \|", tables.split_append({"facts": [fact]})) == ["2,000", "200", "100", "900", "400"]


def test_a_command_shows_its_time_on_each_log_and_its_highest_peak():
    short_log = {"messages": 5000, "rounds": 900, "rows": {"verify": {"seconds": 0.74, "peak_mb": 50}}}
    long_log = {"messages": 9000, "rounds": 1600, "rows": {"verify": {"seconds": 1.2, "peak_mb": 61}, "down": {"seconds": 2}}}
    columns = [{"engine": "local", "size": 80, **log} for log in (short_log, long_log)]
    assert tables.render_commands({"columns": columns, "runs": 1}).splitlines()[2:5] == [
        "| rounds | 900 | 1,600 |  |",
        "| `verify` | 0.74 | 1.2 | 61 |",
        "| `down` | – | 2.0 | – |",
    ]


def test_a_single_run_is_not_called_a_median():
    assert "median" not in tables.describe_runs(1)
    assert "medians of 3 runs" in tables.describe_runs(3)


def test_the_pages_show_the_stored_results():
    for path, names in report.PAGES.items():
        page = path.read_text("utf-8")
        assert re.findall(r"<!-- begin ([a-z-]+) -->", page) == list(names)
        assert [name for name in names if report.part(name) not in page] == [], "python -m benchmarks report"
    assert {name for names in report.PAGES.values() for name in names} == {"run", *report.SHOWN_PARTS}


def test_all_published_results_are_from_one_commit_and_machine():
    # Each of these is compared with no other, and names its own setup.
    separate = {"backup", "commands", "docker-up", "docker-fresh", "docker-sizes"}
    names = RUNS.keys() - separate
    assert len({tables.describe_setup(store.load(name)) for name in names}) == 1, "make bench, and make bench BENCH=docker"


def test_the_readme_repeats_the_measured_figures():
    rates = Medians(store.load("compare")["repetitions"])
    starts = store.load("docker-up")["projects"]["five generated nodes"]["votesync"]
    measured = [
        rates.of("votesync-turns", "closed").median,
        rates.of("votesync-turns", "pipelined").median,
        spread(store.load("failover")["facts"][0]["values"]).median,
        spread([start["the first `up`"] for start in starts]).median,
    ]
    figures = re.findall(r"(?m)\| ([\d,.]+)(?: s)? \|$", (ROOT / "README.md").read_text("utf-8"))
    assert [float(figure.replace(",", "")) for figure in figures] == pytest.approx(measured, rel=0.02)


def test_a_result_without_a_table_has_a_link():
    page = (ROOT / "benchmarks/README.md").read_text("utf-8")
    assert [name for name in report.LINKED_RESULTS if f"](results/{name}.json)" not in page] == []


def test_a_part_replaces_what_is_between_its_markers():
    page = "a\n<!-- begin idle -->\nold\n<!-- end idle -->\nb"
    filled = report.placed(page, "idle", "a \\1 table")
    assert "<!-- begin idle -->\n\na \\1 table\n\n<!-- end idle -->" in filled
    assert report.placed(filled, "idle", "a \\1 table") == filled


def test_a_page_without_markers_is_rejected():
    with pytest.raises(BenchmarkError, match="begin idle"):
        report.placed("nothing", "idle", "text")


def test_a_benchmark_that_fails_does_not_stop_the_others(capsys):
    def broken(error):
        def run(_):
            raise error

        return run

    runs: dict[str, Run] = {
        "send": broken(BenchmarkError("no port is free")),
        "failover": broken(KeyError("leader")),
        "top": lambda _: {"machine": RESULT["machine"], "facts": []},
    }
    assert measure(list(runs), parser().parse_args(["all", "--no-save"]), runs) == ["send", "failover"]
    output = capsys.readouterr()
    assert "send: no port is free" in output.err
    assert "KeyError: 'leader'" in output.err
    assert "commit abc" in output.out


# --- gRPC ---


def test_protobuf_survives_a_round_trip():
    data = grpc_wire.field_int(1, 300) + grpc_wire.field_bytes(2, b"key") + grpc_wire.field_int(3, 2**62)
    assert grpc_wire.fields(data) == {1: 300, 2: b"key", 3: 2**62}
    assert grpc_wire.varint(300) == b"\xac\x02"  # the example of protobuf's own documentation


def answered(stream: int, body: bytes = b"") -> bytes:
    message = b"\0" + struct.pack(">I", len(body)) + body
    return (
        grpc_wire.frame(1, 4, stream, b"\x88") + grpc_wire.frame(0, 0, stream, message) + grpc_wire.frame(1, 5, stream, b"\x88")
    )


def test_each_call_has_its_own_stream_with_headers_and_data():
    link = grpc_wire.Http2("127.0.0.1:1")
    first, second = link.call("/a/B", b"x"), link.call("/a/B", b"x")
    assert (first[3], first[5:9]) == (1, b"\0\0\0\1")
    assert (second[3], second[5:9]) == (1, b"\0\0\0\3")
    assert b"/a/B" in first
    assert first.endswith(b"\0\0\0\0\1x")


@pytest.mark.parametrize("chunk_size", [1, 5, 1000])
def test_replies_may_be_split_anywhere(chunk_size):
    link = grpc_wire.Http2("127.0.0.1:1")
    for _ in range(3):
        link.call("/a/B", b"x")
    data = answered(1, b"one") + answered(5, b"three") + answered(3)
    replies = []
    for start in range(0, len(data), chunk_size):
        replies += link.feed(data[start : start + chunk_size])[0]
    assert replies == [b"one", b"three", b""]


def test_settings_and_pings_are_answered_and_errors_raised():
    link = grpc_wire.Http2("127.0.0.1:1")
    _, back = link.feed(grpc_wire.frame(4, 0, 0, b"") + grpc_wire.frame(6, 0, 0, b"12345678"))
    assert back == grpc_wire.frame(4, 1, 0, b"") + grpc_wire.frame(6, 1, 0, b"12345678")
    with pytest.raises(BenchProtocolError, match="refused"):
        link.feed(grpc_wire.frame(1, 5, 1, b"\x88"))
    with pytest.raises(BenchProtocolError, match="closing"):
        link.feed(grpc_wire.frame(7, 0, 0, bytes(8)))


def test_flow_control_credit_is_respected():
    link = grpc_wire.Http2("127.0.0.1:1")
    body = b"x" * 16_000
    sent = [link.call("/a/B", body) for _ in range(6)]
    assert [bool(data) for data in sent] == [True] * 4 + [False] * 2
    _, back = link.feed(grpc_wire.frame(8, 0, 0, struct.pack(">I", 40_000)))
    assert back.count(body) == 2


def test_puts_have_unique_keys_and_are_repeated_after_a_reconnect():
    wire = grpc_wire.PutWire("p", "127.0.0.1:1", 10)
    data = wire.requests(3)
    assert [b"p/%012d" % seq in data for seq in (1, 2, 3, 4)] == [True, True, True, False]
    assert wire.feed(answered(1, b"ok") + answered(3, b"ok"))[0] == 2
    wire.reconnect_greeting()
    assert b"p/000000000003" in wire.requests(1)
