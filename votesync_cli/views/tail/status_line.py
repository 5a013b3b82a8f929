"""The line that `tail` keeps below its output on a terminal: the leader, the term, and the nodes that are down.

It is an ordinary last line that is erased before anything else is printed, so the terminal scrolls and resizes as usual.
"""

import time
from collections.abc import Iterable, Sequence

from rich.console import Console

from votesync_cli.cluster.engines.base import Engine, NodeStatus
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.following import OBSERVE_SECONDS, ClusterFollower, list_processes
from votesync_cli.evidence.votelog import events
from votesync_cli.evidence.votelog.cluster_state import ClusterState, ClusterTracker
from votesync_cli.evidence.votelog.rounds import StreamItem
from votesync_cli.evidence.votelog.sampling import Sampler
from votesync_cli.evidence.votelog.text import format_nodes
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.views.tail.follow import TailOutput
from votesync_cli.views.terminal import colorize, is_in_background

# Moves the cursor to the first column, and erases the line. A carriage return would move it too, but Python flushes the output
# to a terminal after one. The line would then be empty for a moment before its new text arrives.
ERASE_LINE = "\x1b[G\x1b[K"
ECHO_WIDTH = 3  # columns that stay free, so that an echoed "^C" does not wrap the line


def describe_cluster(state: ClusterState, members: Sequence[int]) -> str:
    """Return e.g. "leader: node 2 | term 3 | down: node 0"."""
    leader = next(iter(state.leaders), None)
    if leader is None:
        parts = ["no leader", f"term {max((node.term or 0 for node in state.nodes.values()), default=0)}"]
    else:
        parts = [f"leader: node {leader}", f"term {state.nodes[leader].term}"]
    problems = []
    for process in "down", "paused":
        if nodes := [number for number in members if state.nodes[number].process == process]:
            problems.append(f"{process}: {format_nodes(nodes)}")
    return " | ".join([*parts, *(problems or ["no node is down"])])


class StatusLine:
    """A `TailOutput` that passes everything on to `output`, and draws the line below it in `update`."""

    def __init__(
        self, output: TailOutput, console: Console, engine: Engine, follower: ClusterFollower, nodes: Iterable[NodeStatus]
    ) -> None:
        self._output = output
        self._console = console
        self._engine = engine
        self._follower = follower
        self._tracker = ClusterTracker()
        self._members: Sequence[int] = ()
        self._observe_at = 0.0
        self._drawn = ""
        for node in nodes:  # the part of the logs that is read may begin after the election
            if node.report.role == "leader":
                self.apply(events.Leader(ts=0.0, node=node.node, term=node.report.term or 0, votes=()))

    def apply(self, event: events.Event) -> None:
        """Learn from the next event of a log."""
        self._tracker.apply(event)
        if isinstance(event, events.PeerDown | events.Start | events.Leader):
            self._observe_at = 0.0

    def update(self) -> None:
        """Draw the line, if it was erased or has changed."""
        if time.monotonic() >= self._observe_at:
            self._observe()
        text = describe_cluster(self._tracker.state(), self._members)[: self._console.width - ECHO_WIDTH]
        if text != self._drawn and not is_in_background():
            self._drawn = text
            self._console.file.write(ERASE_LINE + colorize(self._console, text, "reverse"))
            self._console.file.flush()

    def _observe(self) -> None:
        project = self._follower.project
        members = [node.id for node in project.nodes]
        with suppress_and_log(VotesyncError):  # the follower reports an engine that does not answer
            services = self._engine.observe(project)
            for node, process in list_processes(services, [*members, *self._tracker.state().nodes]).items():
                self._tracker.set_process(node, process)
            self._members = members
        self._observe_at = time.monotonic() + OBSERVE_SECONDS

    def clear(self) -> str:
        """Return the text that erases the line, if it is drawn. The next `update` draws it again."""
        was_drawn = bool(self._drawn)
        self._drawn = ""
        return ERASE_LINE if was_drawn else ""

    def print_items(self, items: Sequence[StreamItem]) -> None:
        """Print rounds and events in place of the line."""
        self._console.file.write(self.clear())
        self._output.print_items(items)

    def print_sampling_note(self, sampler: Sampler) -> None:
        """Print the note in place of the line."""
        self._console.file.write(self.clear())
        self._output.print_sampling_note(sampler)

    def finish(self) -> None:
        """Erase the line, and complete the output."""
        self._console.file.write(self.clear())
        self._output.finish()
