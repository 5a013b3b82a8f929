"""Deadlines for `grade`. Time that the nodes spend waiting for a processor on a busy machine does not count against them."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from votesync_cli.lab.grade.contract_rules import Breach, judge_start
from votesync_cli.lab.grade.setup import GradeSetup
from votesync_cli.lab.grade.trial_cluster import TrialCluster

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
