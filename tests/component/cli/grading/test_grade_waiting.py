"""The time in which nodes wait for a processor does not count against them in any wait of `grade`."""

import threading
from itertools import count
from types import SimpleNamespace

import pytest

from votesync_cli.grading.grade.split_brain import SplitSearch
from votesync_cli.grading.grade.waiting import MAX_LAG, Waiter


class LateClients:
    """Both sides of a fault have answered at the fifth look, and have answered new messages after five delays of the file."""

    is_done = True

    def __init__(self):
        self.delays = []
        self._looks = count(1)

    @property
    def both_sides_have_answered(self):
        return next(self._looks) >= 5

    @property
    def both_sides_answer(self):
        return len(self.delays) >= 5


@pytest.mark.parametrize(("lag_per_look", "delays"), [(0, 0), (MAX_LAG, 5)])
def test_the_search_for_a_split_brain_outlasts_its_timeout_only_on_a_busy_machine(lag_per_look, delays):
    clients = LateClients()
    cluster = SimpleNamespace(lag=count(0, lag_per_look).__next__, stall_file=clients.delays.append, sides=[])
    SplitSearch(cluster, clients, None, None, 0, threading.Event()).run()
    assert len(clients.delays) == delays


def test_progress_extends_a_wait_and_the_stop_ends_it():
    stop = threading.Event()
    waiter = Waiter(lambda: 0, stop)
    looks = count()
    assert waiter.wait_until(lambda: next(looks) == 5, 0, progress=count().__next__)
    stop.set()
    assert not waiter.wait_until(lambda: False, 3600)
