"""`python -m benchmarks.memory` works, and fails for a node that is too large or keeps growing."""

import sys

import pytest

from benchmarks.memory import Usage, measure_usage


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_a_short_run_is_within_the_limits(tmp_path):
    usage = measure_usage(tmp_path, "asyncio", 20)
    assert 0 < usage.start <= usage.peak
    assert usage.is_within_limits()


def test_each_limit_counts():
    assert not Usage(start=30, middle=40, end=50, peak=50).is_within_limits()
    assert not Usage(start=30, middle=40, end=40, peak=180).is_within_limits()
