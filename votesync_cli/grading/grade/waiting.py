"""Deadlines for `grade`. Time that the nodes spend waiting for a processor on a busy machine does not count against them."""

import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from votesync_cli.grading.grade.contract_rules import Breach, judge_start
from votesync_cli.grading.grade.setup import GradeSetup
from votesync_cli.grading.grade.trial_cluster import TrialCluster

POLL = 0.01  # seconds between two checks of a condition
FAST_POLL = 0.002  # the same where a critical section must not be missed
MAX_LAG = 60.0  # seconds by which a deadline is extended at most
INSPECT_EVERY = 0.5  # seconds between two checks of nodes that accept no clients yet


class Deadline:
    """A deadline `seconds` from now. `lag` returns how long the nodes have waited for a processor since they started."""

    def __init__(self, seconds: float, lag: Callable[[], float]) -> None:
        self._end = time.monotonic() + seconds
        self._lag = lag
        self._lag_before = lag()

    def has_passed(self, after: float = 0.0) -> bool:
        """Return whether the time is up, or will be up in `after` seconds."""
        late = time.monotonic() + after - self._end
        return late > 0 and late > min(self._lag() - self._lag_before, MAX_LAG)

    def shorten(self, seconds: float) -> None:
        """Move the deadline to at most `seconds` from now."""
        self._end = min(self._end, time.monotonic() + seconds)


@dataclass(frozen=True, slots=True)
class Waiter:
    """Waits for the nodes of one cluster. `lag` is as for `Deadline`, and setting `stop` ends every wait."""

    lag: Callable[[], float]
    stop: threading.Event
    interval: float = POLL
    disturb: Callable[[], None] = lambda: None  # is called after each interval

    def poll_for(self, seconds: float, progress: Callable[[], int] = lambda: 0) -> Iterator[None]:
        """Yield at once, and then after each interval, until `progress()` has not changed for `seconds`."""
        before = progress()
        deadline = Deadline(seconds, self.lag)
        yield
        while not self.stop.wait(self.interval):
            self.disturb()
            yield
            current = progress()
            if current != before:
                before = current
                deadline = Deadline(seconds, self.lag)
            elif deadline.has_passed():
                return

    def wait_until(self, condition: Callable[[], bool], seconds: float, progress: Callable[[], int] = lambda: 0) -> bool:
        """Return whether a condition comes true before `poll_for` ends."""
        return any(condition() for _ in self.poll_for(seconds, progress))


def create_stalling_waiter(trial_cluster: TrialCluster, delay: float, stop: threading.Event) -> Waiter:
    """Return a waiter that delays each node which opens the shared file meanwhile."""
    return Waiter(trial_cluster.lag, stop, FAST_POLL, lambda: trial_cluster.stall_file(delay))


def await_clients(
    trial_cluster: TrialCluster, setup: GradeSetup, connect: Callable[[int], bool], stop: threading.Event
) -> Breach | None:
    """Call `connect` until it has reached every node. Return what is wrong if a node exits or never accepts a client.

    Raises: VotesyncError.
    """
    began = time.monotonic()
    deadline = Deadline(setup.start_limit, trial_cluster.lag)
    inspected = began
    waiting = list(trial_cluster.addresses)
    while (waiting := [node for node in waiting if not connect(node)]) and not stop.wait(0.02):
        if time.monotonic() - inspected < INSPECT_EVERY:
            continue
        inspected = time.monotonic()
        has_exited = bool(trial_cluster.exit_codes())
        other_ports = trial_cluster.unexpected_ports(waiting[0])
        if other_ports:
            deadline.shorten(setup.timeout / 3 + 1.5 * setup.startup)
        if has_exited or deadline.has_passed():
            return judge_start(waiting[0], trial_cluster.outputs(), time.monotonic() - began, other_ports)
    trial_cluster.await_links()
    return None
