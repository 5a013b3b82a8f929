"""`python -m benchmarks load` writes what it counts, and shows a rate that falls under load."""

from benchmarks.load import measure_calls
from benchmarks.systems.votesync import formed
from benchmarks.tables import render_load_curves


def test_short_calls_are_repeated_until_the_total_is_written(tmp_path):
    with formed(tmp_path, 1, "turns") as cluster:
        assert measure_calls(cluster, size_kib=16, call_mib=1, total_mib=2) > 0
        assert (cluster.group.directory / "shared_data/output.txt").read_bytes().count(b"x" * 16_384) == 128


def test_the_highest_load_is_compared_with_the_best():
    loads = {"1": [100.0], "16": [700.0, 900.0], "256": [400.0]}
    text = render_load_curves({"curves": {"Sessions": {"16 KiB": loads}}, "runs": 2})
    assert "| 16 KiB | 100 | 800 (700–900) | 400 | 0.50 |" in text
