"""Watches a running cluster for `top` and `who`, and carries out what the keys of `top` ask for."""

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

PAST = 60.0  # seconds of vote log behind the first screen of `top`,
BACKLOG = 500  # but not more rounds: a busy cluster's last minute takes seconds to read
SCROLLED = 200  # rounds to scroll through
MARGIN = 2.0  # seconds before a round that may help to explain it
STEP = 0.25  # seconds between two looks at what the logs say, and whether the screen was closed
LOG_LINES = 500  # of a node's log


def board_now(engine: Engine, project: ComposeProject, past: float, timeout: float) -> Board:
    """The cluster now, with what its vote logs say of the `past` seconds."""
    nodes = ask_nodes(engine, project, timeout)
    stream, meter = VoteStream(node.id for node in project.nodes), Meter()
    try:
        for line in engine.logs(project, project.vote_loggers, follow=False, since=time.time() - past):
            stream.read(line.line, time.monotonic())
            meter.take(stream.take())
        meter.take(stream.close())
    except VotesyncError:  # what the nodes say does not depend on logs that cannot be read
        meter = Meter()
    return board(project.name, nodes, meter, time.time(), why_quiet(engine, project))


@dataclass(frozen=True, slots=True)
class ClusterControls:
    """The cluster as `top` sees it. Every action does what the verb of that name does, and may raise VotesyncError."""

    common: Common
    engine: Engine
    project: ComposeProject
    interval: float

    def boards(self, is_over: Callable[[], bool]) -> Iterator[Board]:
        """The status of the nodes at once, then everything every `interval` seconds."""
        if sys.platform == "linux":  # where this applies to the calling thread only, and not to nodes that are started
            platform.let_others_go_first(NICE)
        yield board(self.project.name, ask_nodes(self.engine, self.project, 2.0), Meter(), time.time())
        yield from self.follow(Meter(SCROLLED), Sampler(above=40, shown=10), is_over)

    def follow(self, meter: Meter, sampler: Sampler, is_over: Callable[[], bool] = lambda: False) -> Iterator[Board]:
        """The cluster every `interval` seconds."""
        engine, project, interval = self.engine, self.project, self.interval
        stream = VoteStream(node.id for node in project.nodes)
        logs = VoteLogFollower(
            engine, project, sampler, max(time.time() - PAST, start_of_last_rounds(engine, project, BACKLOG))
        )
        while not is_over():
            began = time.monotonic()
            while (left := began + interval - time.monotonic()) > 0 and not is_over():
                for line in logs.lines(min(left, STEP)):
                    stream.read(line, time.monotonic())
                meter.take(stream.take(time.monotonic()), sampler.every)
                sampler.look(time.monotonic())
            nodes = ask_nodes(engine, project, max(2.0, interval))
            quiet = "" if meter.recent(time.time()) else why_quiet(engine, project)
            yield board(project.name, nodes, meter, time.time(), quiet)

    def act(self, verb: str, nodes: Sequence[int]) -> Iterable[Result]:
        """Run a verb on nodes. `cut` takes two nodes as the link between them, `partition` isolates the nodes."""
        words = [str(node) for node in nodes]
        match verb:
            case "cut":
                return [start_fault(self.common, ["cut", "<->".join(words)])]
            case "partition":
                return [start_fault(self.common, ["partition", ",".join(words)])]
            case "heal":
                return [heal_faults(self.common)]
            case "more":
                return act_on(self.common, "start", ["clients"])
        return act_on(self.common, verb, words)

    def explain(self, view: RoundView) -> Result:
        """Like `votesync explain r7`."""
        case = Case.live(self.project, self.engine)
        return explain_round(f"r{view.round}", view.round, case.index_votes(since=view.ts - MARGIN), case.lines())

    def timeline(self, first: RoundView) -> Timeline:
        """Like `votesync timeline --rounds 7..`."""
        case = Case.live(self.project, self.engine)
        index = case.index_votes(since=first.ts - MARGIN)
        return draw_timeline(index.read_rounds(index.rounds), DiagramScope(first.round))

    def log(self, node: int) -> Result:
        """The last lines of a node's log, in words."""
        reader, rows = LogReader(), []
        for line in self.engine.last_lines(self.project, self.project.find_node(str(node)).name, LOG_LINES):
            event = reader.read(line)
            about = f"r{event.round}" if isinstance(event, AboutRound) else ""
            rows.append((clock(event.ts), about, phrase(event)) if event else ("", "", line))
        return Answer([Table(("", "", ""), tuple(rows))], ())
