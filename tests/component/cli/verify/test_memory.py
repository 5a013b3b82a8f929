"""The memory that `verify` needs does not depend on the size of the file."""

import gzip
import tracemalloc

import pytest

from tests.support.verify_builders import closed_round, write_output
from votesync_cli.verify.readers.normalize import normalized_file
from votesync_cli.verify.rules.check import Evidence, check


@pytest.mark.parametrize("byte", [b"a", b"\n", b" "])
def test_memory_does_not_grow_with_a_compressed_copy(tmp_path, byte):
    path = write_output(tmp_path, gzip.compress(byte * 48 * 2**20 + b"x", 1))
    tracemalloc.start()
    with normalized_file(path) as (text, _):
        assert text.stat().st_size == 48 * 2**20 + 1
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 16 * 2**20


def test_memory_does_not_grow_with_the_file(tmp_path):
    peaks = []
    for count in (6_000, 60_000):
        rounds = (closed_round((0, "a", 10**15 + n, str(n)), (1, "b", 10**15 + n, str(n))) for n in range(count))
        path = write_output(tmp_path, b"".join(rounds))
        tracemalloc.start()
        assert check(path, Evidence()).failed == ()
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert peaks[1] < peaks[0] * 1.2
