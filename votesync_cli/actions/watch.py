"""Watches a running cluster for `top` and `who`, and runs the actions bound to the keys of `top`."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from node_runtime import platform
from votesync_cli.actions.faults import heal_faults, start_fault
from votesync_cli.actions.services import act_on
from votesync_cli.common import Common
from votesync_cli.engines.base import Engine
from votesync_cli.engines.clients import why_quiet
from votesync_cli.engines.node_status import ask_nodes
from votesync_cli.errors import VotesyncError
from votesync_cli.insight.lookup import explain_round
from votesync_cli.insight.snapshot import Board, Meter, board
from votesync_cli.insight.timeline.diagram import DiagramScope, Timeline, draw_timeline
from votesync_cli.project.services import ComposeProject
from votesync_cli.result import Answer, Result, Table
from votesync_cli.runs.case import Case
from votesync_cli.runs.following import NICE, VoteLogFollower, start_of_last_rounds
from votesync_cli.votes.events import AboutRound, LogReader
from votesync_cli.votes.rounds import RoundView
from votesync_cli.votes.sampling import Sampler
from votesync_cli.votes.stream import VoteStream
from votesync_cli.votes.text import clock
from votesync_cli.votes.wording import phrase

HISTORY_SECONDS = 60.0  # how much of the vote logs is read for the first screen of `top`
HISTORY_ROUNDS = 500  # a limit on that, since a busy cluster's last minute takes seconds to read
SCROLLBACK_ROUNDS = 200
CONTEXT_SECONDS = 2.0  # how long before a round events may help to explain it
POLL_SECONDS = 0.25  # how often to read the logs and to check whether the screen was closed
LOG_LINES = 500  # how much of a node's log is shown


def board_now(engine: Engine, project: ComposeProject, past: float, timeout: float) -> Board:
    """Return a snapshot of the cluster, using the last `past` seconds of its vote logs."""
    nodes = ask_nodes(engine, project, timeout)
    stream = VoteStream(node.id for node in project.nodes)
    meter = Meter()
    try:
        for line in engine.logs(project, project.vote_loggers, follow=False, since=time.time() - past):
            stream.read(line.line, time.monotonic())
            meter.take(stream.take())
        meter.take(stream.close())
    except VotesyncError:  # the nodes' status is still useful without logs
        meter = Meter()
    return board(project.name, nodes, meter, time.time(), why_quiet(engine, project))


@dataclass(frozen=True, slots=True)
class ClusterControls:
    """The cluster as `top` sees it. Every action does what the command of that name does, and may raise VotesyncError."""

    common: Common
    engine: Engine
    project: ComposeProject
    interval: float

    def boards(self, is_over: Callable[[], bool]) -> Iterator[Board]:
        """Yield a first snapshot with only the nodes' status, then a full one every `interval` seconds."""
        if sys.platform == "linux":  # only there is priority per thread, so nodes started later do not inherit it
            platform.let_others_go_first(NICE)
        yield board(self.project.name, ask_nodes(self.engine, self.project, 2.0), Meter(), time.time())
        yield from self.follow(Meter(SCROLLBACK_ROUNDS), Sampler(above=40, shown=10), is_over)

    def follow(self, meter: Meter, sampler: Sampler, is_over: Callable[[], bool] = lambda: False) -> Iterator[Board]:
        """Yield a snapshot of the cluster every `interval` seconds."""
        engine = self.engine
        project = self.project
        stream = VoteStream(node.id for node in project.nodes)
        since = max(time.time() - HISTORY_SECONDS, start_of_last_rounds(engine, project, HISTORY_ROUNDS))
        logs = VoteLogFollower(engine, project, sampler, since)
        while not is_over():
            deadline = time.monotonic() + self.interval
            while (left := deadline - time.monotonic()) > 0 and not is_over():
                for line in logs.lines(min(left, POLL_SECONDS)):
                    stream.read(line, time.monotonic())
                meter.take(stream.take(time.monotonic()), sampler.every)
                sampler.look(time.monotonic())
            nodes = ask_nodes(engine, project, max(2.0, self.interval))
            idle_reason = "" if meter.recent(time.time()) else why_quiet(engine, project)
            yield board(project.name, nodes, meter, time.time(), idle_reason)

    def act(self, command: str, nodes: Sequence[int]) -> Iterable[Result]:
        """Run a command on nodes. `cut` cuts the link between two nodes; `partition` isolates the nodes."""
        words = [str(node) for node in nodes]
        match command:
            case "cut":
                return [start_fault(self.common, ["cut", "<->".join(words)])]
            case "partition":
                return [start_fault(self.common, ["partition", ",".join(words)])]
            case "heal":
                return [heal_faults(self.common)]
            case "more":
                return act_on(self.common, "start", ["clients"])
        return act_on(self.common, command, words)

    def explain(self, view: RoundView) -> Result:
        """Explain a round, like `votesync explain r7`."""
        case = Case.live(self.project, self.engine)
        return explain_round(f"r{view.round}", view.round, case.index_votes(since=view.ts - CONTEXT_SECONDS), case.lines())

    def timeline(self, first: RoundView) -> Timeline:
        """Draw the rounds from `first` on, like `votesync timeline --rounds 7..`."""
        case = Case.live(self.project, self.engine)
        index = case.index_votes(since=first.ts - CONTEXT_SECONDS)
        return draw_timeline(index.read_rounds(index.rounds), DiagramScope(first.round))

    def log(self, node: int) -> Result:
        """Return the last lines of a node's log, with events as sentences."""
        reader = LogReader()
        rows = []
        for line in self.engine.last_lines(self.project, self.project.find_node(str(node)).name, LOG_LINES):
            event = reader.read(line)
            if event:
                round_label = f"r{event.round}" if isinstance(event, AboutRound) else ""
                rows.append((clock(event.ts), round_label, phrase(event)))
            else:
                rows.append(("", "", line))
        return Answer([Table(("", "", ""), tuple(rows))], ())
