"""The clients of a cluster: when they send."""

import pytest

from node_runtime.load.batch import CATCH_UP_S, SendSchedule


def sent(pace: SendSchedule, times: int, now: float) -> tuple[int, float]:
    """How many of so many messages are due at once, and how long to wait for the next."""
    for count in range(times):
        wait = pace.next_delay(now)
        if wait > 0:
            return count, wait
    return times, 0.0


def test_messages_are_sent_at_the_wanted_rate():
    pace = SendSchedule(4, due=10.0)
    now = 10.0
    for number in range(20):
        now += max(0.0, pace.next_delay(now))
        assert now == 10.0 + number / 4


def test_a_short_delay_is_made_up_for():
    pace = SendSchedule(4, due=10.0)
    assert sent(pace, 100, 10.5) == (3, 0.25)


def test_after_an_outage_clients_keep_their_rate():
    pace = SendSchedule(4, due=10.0)
    assert sent(pace, 1000, 70.0) == (4 * CATCH_UP_S + 1, 0.25)


def test_clients_with_the_same_rate_send_in_step():
    early, late = SendSchedule.aligned(2, now=10.1), SendSchedule.aligned(2, now=10.3)
    assert early.next_delay(10.1) <= 0 >= late.next_delay(10.3), "the first message is sent at once"
    assert 10.1 + early.next_delay(10.1) == pytest.approx(10.3 + late.next_delay(10.3)) == 10.5


def test_slow_clients_stay_in_step_after_an_outage():
    pace = SendSchedule.aligned(0.1, now=19.0)
    sent(pace, 1, 19.0)
    assert 71.0 + sent(pace, 100, 71.0)[1] == pytest.approx(80.0)


def test_without_a_rate_nothing_waits():
    assert sent(SendSchedule.aligned(0, 10.0), 1000, 10.0) == (1000, 0.0)
