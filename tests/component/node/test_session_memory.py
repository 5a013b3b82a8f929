"""The memory that a node needs for many idle sessions."""

import tracemalloc

from node_runtime.core.sessions import ENTRY_BYTES, IdleSessions


def test_invariant_65_idle_sessions_take_few_bytes_each():
    count, idle = 100_000, IdleSessions()
    tracemalloc.start()
    for number in range(count):
        idle.store(f"session-{number}", number + 2**40, number)
    taken = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    buckets = len(idle._buckets) * 160  # a constant, however many sessions there are
    assert (taken - buckets) / count < 1.5 * ENTRY_BYTES
    assert [list(idle.positions_of(f"session-{number}")) for number in (0, 99_999)] == [[2**40, 0], [2**40 + 99_999, 99_999]]
    assert not idle.positions_of("session-100000")
