"""Watches a running cluster for `top` and `who`, and runs the actions bound to the keys of `top`."""

import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial

from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.idle_clients import idle_clients_line
from votesync_cli.cluster.engines.node_status import query_node_statuses
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.display import RunReader
from votesync_cli.evidence.reading.finders import find_project_evidence
from votesync_cli.evidence.reading.following import VIEWER_NICENESS, ClusterFollower
from votesync_cli.evidence.runs.logs import start_of_last_rounds
from votesync_cli.evidence.votelog.events import LogReader, RoundEvent
from votesync_cli.evidence.votelog.rounds import RoundView
from votesync_cli.evidence.votelog.sampling import Sampler, remove_old_details
from votesync_cli.evidence.votelog.stream import VoteStream
from votesync_cli.evidence.votelog.text import format_time_of_day
from votesync_cli.evidence.votelog.wording import describe_event
from votesync_cli.global_options import GlobalOptions
from votesync_cli.operations.faults import heal_faults, start_fault
from votesync_cli.operations.services import apply_action
from votesync_cli.output.escapes import escape_codes
from votesync_cli.result import CommandResult, Result, Table
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.views.explain.lookup import explain_round, is_covered
from votesync_cli.views.timeline.diagram import DiagramScope, Timeline, draw_timeline
from votesync_cli.views.top.snapshot import DEFAULT_ROUNDS, WHOLE_ROUNDS, ClusterSnapshot, RoundMeter, build_snapshot

HISTORY_SECONDS = 60.0  # how much of the vote logs is read for the first screen of `top`
HISTORY_ROUNDS = 500  # a limit on that, since a busy cluster's last minute takes seconds to read
SCROLLBACK_ROUNDS = 200
POLL_SECONDS = 0.25  # how often to read the logs and to check whether the screen was closed
LOG_LINES = 500  # how much of a node's log is shown


def take_cluster_snapshot(engine: Engine, project: ComposeProject, history_seconds: float, timeout: float) -> ClusterSnapshot:
    """Return a snapshot of the cluster, using the last `history_seconds` of its vote logs, or more to find some rounds."""
    nodes = query_node_statuses(engine, project, timeout)
    meter = RoundMeter()
    last_round = max((node.report.decided or 0 for node in nodes if node.kind.is_built_in), default=0)
    since = _start_of_history(engine, project, history_seconds)
    try:
        line_filter = partial(remove_old_details, last_round - WHOLE_ROUNDS)
        lines = engine.logs(project, project.vote_loggers, follow=False, since=since or None, line_filter=line_filter)
        meter.add_logs((line.line for line in lines), (node.id for node in project.nodes), last_round)
    except VotesyncError:  # the nodes' status is still useful without logs
        log_suppressed_error()
        meter = RoundMeter()
    return build_snapshot(project.name, nodes, meter, time.time(), idle_clients_line(engine, project))


def _start_of_history(engine: Engine, project: ComposeProject, seconds: float) -> float:
    """Return the time `seconds` ago, or an earlier one if the last rounds are older than that. 0 stands for the whole logs."""
    recently = time.time() - seconds
    if not project.node_kind.is_built_in:  # they may log no rounds at all, and all of their output would be searched for some
        return recently
    return min(recently, start_of_last_rounds(engine, project, DEFAULT_ROUNDS))


@dataclass(slots=True)
class ClusterControls:
    """The cluster as `top` sees it. Every action does what the command of that name does, and may raise VotesyncError.

    While it follows the cluster, `project` changes with the compose file.
    """

    global_options: GlobalOptions
    engine: Engine
    project: ComposeProject
    interval: float

    def snapshots(self, is_over: Callable[[], bool]) -> Iterator[ClusterSnapshot]:
        """Yield a first snapshot with only the nodes' status, then a full one every `interval` seconds."""
        if sys.platform == "linux":  # only there is priority per thread, so nodes started later do not inherit it
            system.lower_priority(VIEWER_NICENESS)
        yield build_snapshot(self.project.name, query_node_statuses(self.engine, self.project, 2.0), RoundMeter(), time.time())
        yield from self.follow(RoundMeter(SCROLLBACK_ROUNDS), Sampler(max_rate=40, target_rate=10), is_over)

    def follow(
        self, meter: RoundMeter, sampler: Sampler, is_over: Callable[[], bool] = lambda: False
    ) -> Iterator[ClusterSnapshot]:
        """Yield a snapshot of the cluster every `interval` seconds."""
        engine = self.engine
        project = self.project
        stream = VoteStream(node.id for node in project.nodes)
        since = max(_start_of_history(engine, project, HISTORY_SECONDS), start_of_last_rounds(engine, project, HISTORY_ROUNDS))
        with ClusterFollower(self.global_options, engine, project, since, sampler.prefilter, sampler.wants_line) as follower:
            while not is_over():
                deadline = time.monotonic() + self.interval
                while (left := deadline - time.monotonic()) > 0 and not is_over():
                    time.sleep(min(left, POLL_SECONDS))
                    for line in follower.take_lines():
                        stream.add_line(line.line, time.monotonic())
                    meter.add_items(stream.take_ready(time.monotonic()), sampler.interval)
                    sampler.update_rate(time.monotonic())
                self.project = project = follower.project
                nodes = query_node_statuses(engine, project, max(2.0, self.interval))
                idle_hint = "" if meter.recent_rounds(time.time()) else idle_clients_line(engine, project)
                yield build_snapshot(project.name, nodes, meter, time.time(), idle_hint)

    def act(self, command: str, nodes: Sequence[int]) -> Iterable[Result]:
        """Run a command on nodes. `cut` cuts the link between two nodes; `partition` isolates the nodes."""
        words = [str(node) for node in nodes]
        match command:
            case "cut":
                return [start_fault(self.global_options, ["cut", "<->".join(words)])]
            case "partition":
                return [start_fault(self.global_options, ["partition", ",".join(words)])]
            case "heal":
                return [heal_faults(self.global_options)]
            case "more":
                return apply_action(self.global_options, "start", ["clients"])
        return apply_action(self.global_options, command, words)

    def explain(self, view: RoundView) -> Result:
        """Explain a round, like `votesync explain r7`."""
        reader = RunReader(find_project_evidence(self.project, self.engine))
        file = reader.evidence.file_texts
        return reader.build_near(
            view.start, lambda votes: explain_round(f"r{view.round}", view.round, votes, file()), is_covered
        )

    def timeline(self, first: RoundView) -> Timeline:
        """Draw the rounds from `first` on, like `votesync timeline --rounds 7..`."""
        reader = RunReader(find_project_evidence(self.project, self.engine))
        part = None if first.start is None else reader.read_part_at(first.start, to_end=True)
        index = reader.index_votes(part if part and first.round in part.rounds else None)
        return draw_timeline(index.read_rounds(range(first.round, index.rounds.stop)), DiagramScope(first.round))

    def log(self, node: int) -> Result:
        """Return the last lines of a node's log, with events as sentences."""
        reader = LogReader()
        rows = []
        for line in self.engine.last_lines(self.project, self.project.find_node(str(node)).name, LOG_LINES):
            event = reader.read(line)
            if event:
                round_label = f"r{event.round}" if isinstance(event, RoundEvent) else ""
                rows.append((format_time_of_day(event.ts), round_label, describe_event(event)))
            else:
                rows.append(("", "", escape_codes(line)))
        return CommandResult([Table(("", "", ""), tuple(rows))], ())
