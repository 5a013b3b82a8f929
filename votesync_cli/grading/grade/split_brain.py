"""Looks for a split brain while the clients on both sides of a fault keep sending.

A critical section takes microseconds, so two nodes that may both enter it rarely meet there by chance. Each step here holds
one of them inside for longer, and is taken only if the steps before it have shown no overlap.
"""

import threading
import time
from dataclasses import replace

from node_runtime.client.history import now_mono
from votesync_cli.errors import CommandFailed, EnvironmentFault
from votesync_cli.grading.grade.client_group import ClientGroup
from votesync_cli.grading.grade.exclusion import SPLIT_DELAY
from votesync_cli.grading.grade.fault_log import FaultLog
from votesync_cli.grading.grade.reader import FileWatcher
from votesync_cli.grading.grade.trial import SplitWriting
from votesync_cli.grading.grade.trial_cluster import TrialCluster
from votesync_cli.grading.grade.waiting import FAST_POLL, Waiter, create_stalling_waiter
from votesync_cli.sections.reader import find_overlaps
from votesync_cli.support.debug_log import suppress_and_log


class SplitSearch:
    """Steers one phase whose clients `stay`. `timeout` is how long the nodes get to give up on each other, in seconds."""

    def __init__(
        self,
        trial_cluster: TrialCluster,
        group: ClientGroup,
        faults: FaultLog,
        reader: FileWatcher,
        timeout: float,
        stop: threading.Event,
    ) -> None:
        self._trial_cluster = trial_cluster
        self._group = group
        self._faults = faults
        self._reader = reader
        self._timeout = timeout
        self._stop = stop
        self._waiter = Waiter(trial_cluster.lag, stop)

    def run(self) -> SplitWriting | None:
        """Return what was seen if both sides of a partition wrote, or else None. Raises: VotesyncError."""
        began = now_mono()
        if not self._provoke_overlap():
            return None
        lone_writers = self._await_lone_writers()
        return replace(self._extend_to_network(began), lone_writers=lone_writers)

    def has_lone_writer(self) -> bool:
        """Return whether a node that is alone on its side has written, whatever the other sides have done."""
        writers = self._find_writers()
        return any(len(side) == 1 and side[0] in writers for side in self._trial_cluster.sides)

    def _await_lone_writers(self) -> frozenset[int]:
        """Give each node that is alone on its side the time to write too, and return those that have."""
        alone = frozenset(side[0] for side in self._trial_cluster.sides if len(side) == 1)
        self._waiter.wait_until(lambda: alone <= self._find_writers(), self._timeout)
        return alone & self._find_writers()

    def _extend_to_network(self, began: int) -> SplitWriting:
        """Try whether containers that have not met go on writing when their network is cut too."""
        if self._trial_cluster.cluster.is_local or self._stop.is_set() or self._has_overlap():
            return SplitWriting(began, now_mono())
        try:
            self._cut_idle_network()
        except EnvironmentFault as error:
            return SplitWriting(began, now_mono(), cut_problem=error.message)
        began = now_mono()
        has_stopped = not self._provoke_overlap()
        return SplitWriting(began, now_mono(), is_network_cut=True, has_stopped=has_stopped)

    def _cut_idle_network(self) -> None:
        """Cut the network while no client waits for an answer. Raises: EnvironmentFault.

        A cut that comes before the release of a lock stops one side for good, and then the lock cannot split.
        """
        group = self._group
        group.is_paused = True
        try:
            self._waiter.wait_until(lambda: group.is_idle, self._timeout)
            self._trial_cluster.cut_network()
            group.restart_counting()
        finally:
            group.is_paused = False

    def _provoke_overlap(self) -> bool:
        """Slow down the writers if both sides answer. Return whether both sides of a partition have written."""
        self._slow_down_file()
        if not self._trial_cluster.sides or not self._group.are_on_both_sides(self._find_writers()):
            return False
        if not self._has_overlap():
            with suppress_and_log(CommandFailed):  # the node has exited; its sections show that it was not held
                self._pause_writer()
        return True

    def _slow_down_file(self) -> None:
        """Wait until both sides answer, then keep the file slow until each has had time to enter again."""
        group = self._group
        began = time.monotonic()
        if not self._waiter.wait_until(lambda: group.both_sides_have_answered, self._timeout):
            return
        next_entries = began + 2.5 * (time.monotonic() - began)  # a node that waited for a timeout will do so again
        deadline = max(began + self._timeout, next_entries)
        waiter = create_stalling_waiter(self._trial_cluster, SPLIT_DELAY, self._stop)
        if waiter.wait_until(lambda: group.both_sides_answer, deadline - time.monotonic()):
            waiter.wait_until(lambda: group.is_done, max(self._timeout / 2, next_entries - time.monotonic()))

    def _find_writers(self) -> set[int]:
        """Return the nodes that have written a new message. In the text protocol, an answer may come before the write."""
        answered = self._group.new_messages
        missing = self._reader.missing(message for _, message in answered)
        return {node for node, message in answered if message not in missing}

    def _pause_writer(self) -> None:
        """Pause the quickest node again and again, until that happens inside its section. This needs no `open` there.

        It stays paused for little more than the other side needs for a message anyway. Nodes that can still reach it
        would take a longer pause for a failure, and enter although they never would in a real partition.
        """
        group = self._group
        if not group.are_on_both_sides(section.node for section in self._trial_cluster.read_sections().sections):
            return
        group.sends_to_both_sides = False  # or else the other clients would wait for the paused node
        held = 0.0
        with self._trial_cluster.cluster.open_node_control() as control:
            for _ in Waiter(self._trial_cluster.lag, self._stop, FAST_POLL).poll_for(self._timeout):
                node, seconds = self._choose_pause()
                began = now_mono()
                with control.pause(node):
                    if not control.is_in_section(node):
                        continue
                    self._stop.wait(seconds)
                held += seconds
                self._faults.add("hold", f"node {node} is paused in its critical section", began, now_mono())
                if held >= self._timeout / 2 or self._has_overlap():
                    break
        group.sends_to_both_sides = True

    def _choose_pause(self) -> tuple[int, float]:
        """Return the node that answers most quickly, and the seconds within which the other side should enter."""
        waits = sorted(
            ((message.answered - message.began) / 1e6, node)
            for node, message in self._group.new_messages
            if message.answered is not None
        )
        _, quickest = waits[0]
        victims = self._group.victims
        other_wait = next(wait for wait, node in waits if (node in victims) != (quickest in victims))
        return quickest, max(SPLIT_DELAY, 1.5 * other_wait)

    def _has_overlap(self) -> bool:
        return bool(find_overlaps(self._trial_cluster.read_sections().sections))
