"""Follows a running cluster for the page: its vote logs, its processes, and its compose file."""

import os
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from node_runtime import platform
from node_runtime.client.history import now_mono
from node_runtime.file_system import file_size
from node_runtime.protocol.faults import FaultRule
from votesync_cli.chaos.inject import read_stored_faults
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.context import last_lines
from votesync_cli.cluster.project.node_names import NodeNames
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.display import open_earlier_logs
from votesync_cli.evidence.reading.following import (
    OBSERVE_SECONDS,
    VIEWER_NICENESS,
    ClusterFollower,
    list_processes,
    read_file_stamp,
)
from votesync_cli.evidence.reading.own_lines import OwnLine, OwnLineReader
from votesync_cli.evidence.reading.voting import cluster_logs_votes, logs_votes
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.logs import start_of_last_rounds
from votesync_cli.evidence.votelog.clocks import measure_zero
from votesync_cli.evidence.votelog.events import LogReader, PeerDown, RoundEvent, Start
from votesync_cli.evidence.votelog.recording import parse_manual_actions
from votesync_cli.evidence.votelog.sampling import mentions_round
from votesync_cli.global_options import GlobalOptions
from votesync_cli.live.feed import MAX_WAIT, FeedUpdate, RoundFeed
from votesync_cli.live.file_reader import SharedFileReader
from votesync_cli.live.hub import EventHub
from votesync_cli.live.log_filter import LogFilter, read_state_lines
from votesync_cli.live.run_change import RunChange
from votesync_cli.support import system
from votesync_cli.support.debug_log import log_suppressed_error, suppress_and_log
from votesync_cli.views.timeline.page import MAX_LAST_LINES, ROW_BYTES, ShownMessage, list_last_lines

UPDATE_INTERVAL = 0.25  # seconds between two updates
LOG_DELAY = MAX_WAIT + 2 * UPDATE_INTERVAL  # seconds until what a node has logged is usually on the page
PAST_ROUNDS = 200  # the number of earlier rounds that the page starts with
PAST_SECONDS = 120  # the same for custom nodes that log no votes
FINISHED_NODE = ("node", "exited", 0)  # the role, the state and the exit code


class LogFacts(NamedTuple):
    """What a watcher has found out too late about the logs, so that the next one has to begin with it."""

    have_votes: bool = False
    since: float = 0.0  # in Unix seconds; the lines before it are those of another cluster


class ClusterWatcher(threading.Thread):
    """Keeps the `RoundFeed` of one run up to date and publishes its updates, until `stopped` is set.

    It sets that itself when another run begins, whose watcher then gets the `next_facts`.
    """

    def __init__(
        self, global_options: GlobalOptions, engine: Engine, project: ComposeProject, hub: EventHub, facts: LogFacts
    ) -> None:
        super().__init__(name="watcher", daemon=True)
        self.project = project
        self.stopped = threading.Event()
        self.next_facts = LogFacts()
        self.service_states: dict[str, tuple[str, int | None, int]] = {}  # the state, the exit code and the restarts of each
        self.notes: list[str] = []  # on the lines of the file that are older than these logs
        self.log_filter = LogFilter()
        self.last_published_round = 0
        self._global_options = global_options
        self._engine = engine
        self._hub = hub
        self._since = facts.since
        self._observe_at = 0.0
        self._problem = ""
        self._own_lines: list[OwnLine] = []  # as published
        self._end = 0  # as published
        self._has_new_lines = True  # since the last lines of the nodes were published
        self._reader = LogReader()
        self._file_reader = SharedFileReader(project.output)
        self._own_line_reader = OwnLineReader(project.output)
        self._actions_stamp = (0, 0)
        self._file_stamp = (0, 0)
        self._run_change = RunChange(self._read_last_run(), time.time())
        self._logs_votes = facts.have_votes or cluster_logs_votes(engine, project)
        nodes = [node.id for node in project.nodes]
        self.feed = RoundFeed(SharedFileReader(project.output).read_messages, nodes, NodeNames.of_project(project))
        if not self._logs_votes:
            run = self._run_change.open_run
            since = max(time.time() - PAST_SECONDS, run.started.timestamp() if run else 0)
            self.feed.show_exchanges(since, now_mono(), time.time())

    def is_busy(self) -> bool:
        """Return whether the cluster decides so many rounds that only a sample of them is shown."""
        return self.log_filter.interval > 1

    def run(self) -> None:
        """Follow the cluster. If that fails unexpectedly, the page says that it is no longer live."""
        if sys.platform == "linux":  # where this applies to the calling thread only
            system.lower_priority(VIEWER_NICENESS)
        try:
            since = self._since or self.feed.began or start_of_last_rounds(self._engine, self.project, PAST_ROUNDS)
            if since and not self._since:
                self._read_past(since)
            reader = open_earlier_logs(self._engine, self.project, since)
            self.notes = reader.describe_other_parts() if reader else []
            removed = reader.read_removed_lines(since) if reader else ()
            options = self._global_options
            with ClusterFollower(
                options, self._engine, self.project, since, self.log_filter.filter_lines, removed_lines=removed
            ) as follower:
                while not self.stopped.wait(UPDATE_INTERVAL):
                    self._step(follower)
        except Exception as error:
            self._hub.publish("problem", f"votesync live no longer follows the cluster: {error}")
            raise

    def _read_past(self, until: float) -> None:
        """Read the events before the first shown round, because elections, faults and crashes may still be in effect."""
        for name in self.project.vote_loggers:
            with suppress_and_log(VotesyncError):  # a node on a host that is off
                for line in read_state_lines(self._engine.raw_log(self.project, name), until):
                    if (event := self._reader.read(line, time.monotonic())) is not None:
                        self.feed.add_event(event, is_shown=False)

    def _step(self, follower: ClusterFollower) -> None:
        now = time.monotonic()
        for line in self._take_lines(follower):
            self._add_line(line, now)
        self.log_filter.measure(now)
        self._read_run(now)
        if now >= self._observe_at:
            self._observe(now)
            self._publish_last_lines()
        # A node may overwrite the file with each message, and the page must not load again each time.
        was_emptied = self._file_reader.has_lost_rounds() and not file_size(self.project.output)
        if self._run_change.has_happened or was_emptied:
            self.stopped.set()
        if self.stopped.is_set():
            return
        if self.feed.exchanges is not None:
            rounds = self._file_reader.read_new_rounds()
            self.feed.exchanges.add_file_rounds(rounds, time.time_ns() // 1000, starts_over=self._file_reader.has_started_over)
            self._publish_own_lines()
        # `now` is from before the logs were read, so that a slow step does not end the wait for lines that it has not read.
        self._publish(self.feed.take_update(now))

    def _publish_own_lines(self) -> None:
        with suppress_and_log(OSError):  # the check of the file reports it
            lines = self._own_line_reader.read_lines()
            if lines != self._own_lines:
                self._own_lines = lines
                self._hub.publish("ownLines", lines)

    def _publish_last_lines(self) -> None:
        """Publish how the log of each node ends, however old that is. Without a cluster, the page keeps what it has."""
        if self._logs_votes or not self._has_new_lines or not self.service_states:
            return
        names = [node.name for node in self.project.list_replicas()]
        logs = {name: last_lines(self._engine, self.project, name, 2 * MAX_LAST_LINES) for name in names}
        self._hub.publish("lastLines", {name: list_last_lines(lines) for name, lines in logs.items()})
        self._has_new_lines = False

    def _take_lines(self, follower: ClusterFollower) -> Iterator[bytes]:
        """Yield the needed lines among those that were read. Not every engine applies the filter itself."""
        by_service: defaultdict[str, list[str]] = defaultdict(list)
        with suppress_and_log(VotesyncError):  # `_observe` reports an engine that does not answer
            for line in follower.take_lines():
                if self.feed.exchanges is not None:
                    self.feed.exchanges.add_line(replace(line, service=self.project.to_evidence_name(line.service)))
                self._has_new_lines = True
                by_service[line.service].append(f"{line.line}\n")
        self.project = follower.project
        for lines in by_service.values():
            yield from self.log_filter.filter_lines("".join(lines).encode(errors="replace")).splitlines()

    def _add_line(self, line: bytes, now: float) -> None:
        event = self._reader.read(line, now)
        if event is None or self.stopped.is_set():
            return
        is_first_vote = not self._logs_votes and logs_votes(self.project.node_kind, [line])
        is_other_cluster = event.position_before.cluster > 0 and event.ts > self._since
        if is_first_vote or is_other_cluster:
            keeps_old_cluster = is_other_cluster and event.ts < self._run_change.began  # the logs had both from the start
            self.next_facts = LogFacts(have_votes=True, since=event.ts if keeps_old_cluster else 0)
            self.stopped.set()
            return
        if isinstance(event, PeerDown | Start):
            self._observe_at = now
        self.feed.add_event(event, is_shown=isinstance(event, RoundEvent) and self.log_filter.is_shown(event))

    def _read_last_run(self) -> store.Run | None:
        return next(reversed(store.project_runs(self.project)), None)

    def _read_run(self, now: float) -> None:
        """Read the record of the run, with its manual actions."""
        self._run_change.add_last_run(self._read_last_run())
        run = self._run_change.open_run
        file_stamp = read_file_stamp(self.project.output)
        if self._run_change.has_ended and file_stamp != self._file_stamp:  # new nodes may have written it
            self._observe_at = now
        self._file_stamp = file_stamp
        if run is None:
            return
        path = run.path / store.MANUAL_ACTIONS
        stamp = read_file_stamp(path)
        if stamp != self._actions_stamp:
            with suppress_and_log(OSError):  # a run moves when it ends
                self.feed.set_manual_actions(parse_manual_actions(path.read_bytes().splitlines(), self.feed.clocks), now)
            self._actions_stamp = stamp
            self._observe_at = now

    def _observe(self, now: float) -> None:
        """Record which nodes are running, and which faults the others have stored."""
        self._observe_at = now + OBSERVE_SECONDS
        start_mono = now_mono()
        zero = self.feed.clocks.find_zero(platform.boot_id(), measure_zero(time.time(), start_mono))
        try:
            services = self._engine.observe(self.project)
            stored_faults = self._read_stored_faults()
        except VotesyncError as error:
            self._report_problem(error.message)
            return
        self._report_problem("")
        self._run_change.add_services(services)
        self.service_states = {each.service: (each.state, each.exit_code, each.restarts) for each in services}
        processes = list_processes(services, self.feed.state.nodes)
        can_finish = not self.project.node_kind.is_built_in  # votesync's own nodes exit with 0 only if they are stopped
        finished = {each.id for each in services if can_finish and (each.role, each.state, each.exit_code) == FINISHED_NODE}
        # Running nodes are dated before the query and the others after it, so that no event in between contradicts them.
        running = {node: process for node, process in processes.items() if process == "running"}
        others = {node: process for node, process in processes.items() if process != "running"}
        self.feed.record_processes(running, start_mono, (zero + start_mono) / 1e6, time.monotonic())
        end_mono = now_mono()
        self.feed.record_processes(others, end_mono, (zero + end_mono) / 1e6, time.monotonic(), finished)
        self.feed.record_stored_faults(stored_faults, end_mono, (zero + end_mono) / 1e6, time.monotonic())

    def _read_stored_faults(self) -> dict[int, frozenset[str]]:
        """Return the ids of the faults that stopped nodes still have, for the nodes whose faults the page lists as stored.

        A node is left out if its disk cannot be read here, or if a fault of it has no id, as one from `ctl fault`.
        """
        listed = {node for fault in self.feed.state.stored_faults for node in fault.nodes}
        if not listed or not self.project.node_kind.is_built_in:
            return {}
        observed = self._engine.observe_with_hashes(self.project)
        stopped = {service.service for service in observed if service.state == "exited"}
        stored = read_stored_faults(self.project, observed)
        ids = {}
        for node in self.project.nodes:
            is_readable = node.data_dir is not None and os.access(node.data_dir, os.R_OK | os.X_OK)
            injections = [FaultRule.parse(row).injection for row in stored.get(node.id, ())]
            if node.id in listed and node.name in stopped and is_readable and all(injections):
                ids[node.id] = frozenset(injection.id for injection in injections if injection)
        return ids

    def _report_problem(self, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            self._hub.publish("problem", problem)

    def _publish(self, update: FeedUpdate) -> None:
        if update.rows or update.states or update.end != self._end:
            self._end = update.end
            states = update.states.to_json() if update.states else None
            self._hub.append("update", {"rows": update.rows, "states": states, **self.describe_axis()})
            self.last_published_round = max([self.last_published_round, *(row[0] for row in update.rows)])
        if update.between is not None:
            self._hub.publish("between", {"between": update.between, **self.describe_axis()})

    def describe_axis(self) -> dict[str, Any]:
        """Return the lanes, when the page's time began, and where it ends."""
        feed = self.feed
        lanes = [f"node {node}" for node in range(feed.lane_count)]
        return {"lanes": lanes, "nodes": len(lanes), "began": feed.began or time.time(), "end": feed.end}

    def read_whole_round(self, start: int, end: int) -> list[ShownMessage]:
        """Return all messages between two offsets, if these are those of a round that the page has."""
        is_shown = any(row[ROW_BYTES] == [start, end] for row in self.feed.rows.values())
        return SharedFileReader(self.project.output).read_messages(start, end, is_whole=True) if is_shown else []

    def find_rows_of_message(self, number: int, text: str, since: float) -> list[list[Any]]:
        """Return the row of the round that has this message, which the sample of a busy cluster would leave out."""
        project = self.project
        try:
            logs = self._engine.logs(project, project.vote_loggers, follow=False, since=since)
            lines = [line.line for line in logs if mentions_round(line.line, number)]
        except VotesyncError:  # the message is written anyway
            log_suppressed_error()
            return []
        events = list(filter(None, map(LogReader().read, lines)))
        return self.feed.build_single_round(events, number, partial(SharedFileReader(project.output).read_messages, keep=text))
