"""The node's clock is monotonic under all circumstances (invariant 48)."""

import time

import pytest

from node_runtime.clock import MAX_PAUSE_TICKS, Clock, steady_ticks


def test_ticks_are_microseconds_of_the_monotonic_clock():
    before, ticks, after = time.monotonic(), Clock().ticks(), time.monotonic()
    assert before * 1e6 - 1 <= ticks <= after * 1e6 + 1


def test_a_skew_moves_both_clocks_and_zero_restores_them():
    clock = Clock()
    clock.set_skew(3_600_000_000)
    first, ticks, last = steady_ticks(), clock.ticks(), steady_ticks()
    assert first <= ticks - 3_600_000_000 <= last
    before, wall, after = time.time(), clock.wall(), time.time()
    assert before - 1 < wall - 3600 < after + 1
    clock.set_skew(0)
    before, wall, after = time.time(), clock.wall(), time.time()
    assert before - 1 < wall < after + 1


def test_invariant_48_ticks_never_run_backwards():
    clock = Clock()
    first = clock.ticks()
    clock.set_skew(-3_600_000_000)
    assert clock.ticks() == first
    clock.set_skew(1_000_000)
    ahead = clock.ticks()
    assert ahead > first
    clock.set_skew(0)
    assert clock.ticks() == ahead


@pytest.mark.parametrize("hours", [1, -1])
def test_invariant_48_a_clock_that_is_set_back_continues_soon(hours):
    now = [10_000_000_000]
    clock = Clock(lambda: now[0])
    clock.set_skew(hours * 3_600_000_000)
    before = clock.ticks()
    clock.set_skew(0 if hours > 0 else 2 * hours * 3_600_000_000)
    stood = clock.ticks()
    assert stood >= before
    now[0] += MAX_PAUSE_TICKS
    assert clock.ticks() - stood <= 1, "it stands for as long as it may"
    now[0] += 500_000
    assert 499_999 <= clock.ticks() - stood <= 500_001, "then it runs at its own speed"


def test_after_a_small_step_back_the_clock_stands_still_just_as_long():
    now = [5_000_000]
    clock = Clock(lambda: now[0])
    start = clock.ticks()
    clock.set_skew(-200_000)
    now[0] += 200_000
    assert clock.ticks() == start
    now[0] += 1_000
    assert clock.ticks() == start + 1_000
