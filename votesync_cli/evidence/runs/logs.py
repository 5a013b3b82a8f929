"""The logs of a run as lines: its faults, and its vote logs from files or from the engine that runs the cluster."""

import heapq
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from pathlib import Path, PurePath

from votesync_cli.cluster.engines.base import Engine, LogLine
from votesync_cli.cluster.engines.context import last_lines, read_log_lines
from votesync_cli.cluster.engines.kept_logs import list_kept_logs, read_log_file
from votesync_cli.cluster.engines.log_files import lines_from_chunks, read_last_lines, read_logs
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import parse_node_service_name
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.votelog.events import LogReader, Start
from votesync_cli.evidence.votelog.sampling import find_start_of_last_rounds
from votesync_cli.support.debug_log import log_suppressed_error
from votesync_cli.support.jsonlines import MAX_LINE_BYTES, read_limited_lines

_TEXT_BYTES = 256 * 1024


def read_file_lines(*paths: Path) -> Iterator[bytes]:
    """Yield the lines of files, one file after the other. Raises: OSError."""
    for path in paths:
        with path.open("rb") as stream:
            yield from read_limited_lines(stream)


def read_manual_actions(*runs: Path) -> Iterator[bytes]:
    """Return the lines on what the user has done to the services of the runs in these directories. Raises: OSError."""
    return read_file_lines(*(file for run in runs for file in files_in(run / store.MANUAL_ACTIONS)))


def read_chaos_records(run: store.Run, project: ComposeProject | None) -> Iterator[tuple[Iterator[bytes], Iterator[bytes]]]:
    """Yield the lines of the planned and of the injected faults of each `chaos` in a run. Raises: OSError.

    While a run is open, these records are still in its `project`.
    """
    records = project.paths.chaos if project else run.path / store.CHAOS
    for name in run.chaos:
        schedule, injected = (files_in(records / name / file) for file in ("schedule.jsonl", "deeds.jsonl"))
        yield read_file_lines(*schedule), read_file_lines(*injected)


def read_file_texts(path: Path) -> Iterator[bytes]:
    """Yield a file in texts of many whole lines, which is much faster to search than single lines. Raises: OSError."""
    with path.open("rb") as stream:
        while text := stream.read(_TEXT_BYTES):
            yield text + stream.readline(MAX_LINE_BYTES)


def start_of_last_rounds(engine: Engine, project: ComposeProject, rounds: int) -> float:
    """Return when the last rounds of a cluster began, in Unix seconds, or 0 if there are no earlier ones.

    Readers start there because the whole logs take long to read once a cluster has run for hours.
    """

    def read_ends(count: int) -> list[list[str]]:
        return [last_lines(engine, project, node.name, count) for node in project.nodes]

    kept = list_kept_logs(project)
    start = LogFiles(kept).start_of_last_rounds(rounds) if kept else find_start_of_last_rounds(rounds, read_ends)
    # If the clock was set back since those rounds, a reader that started at their time would skip all new lines.
    return min(start or 0.0, time.time())


def merge_by_time(*logs: Iterable[LogLine]) -> Iterator[LogLine]:
    """Return the lines of logs in the order of time. Each log keeps its own order."""
    return iter(heapq.merge(*logs, key=attrgetter("ts")))


def find_first_event_line(lines: Iterable[bytes]) -> bytes:
    """Return the first line of a log that is an event, without its line end; nothing if there is none."""
    return next((line.rstrip() for line in lines if line.startswith(b'{"ts"')), b"")


def group_by_node(log_lines: Iterable[LogLine]) -> dict[int, list[str]]:
    """Return the lines of each node, without those of other services."""
    by_node: dict[int, list[str]] = {}
    for log_line in log_lines:
        node = parse_node_service_name(PurePath(log_line.service).stem)  # a recorded run gives the path of the log
        if node is not None:
            by_node.setdefault(node, []).append(log_line.line)
    return by_node


@dataclass(frozen=True, slots=True)
class LogFiles:
    """Vote logs in files. `links` is the log of the links, if it is stored elsewhere."""

    paths: Sequence[Path] = ()
    links: Sequence[Path] = ()

    @classmethod
    def from_paths(cls, *locations: Path) -> LogFiles:
        """Return the logs in these files and directories."""
        return cls([path for location in locations for path in files_in(location, "*.log", "*.jsonl")])

    def lines_by_node(self) -> Iterable[bytes]:
        """Return the lines of all nodes, one node after the other."""
        return (line for path in self.paths for line in lines_from_chunks(read_log_file(path)))

    def lines_by_time(self, since: float | None = None) -> Iterator[LogLine]:
        """Return the lines of all logs in the order of time, from `since` (Unix seconds) on."""
        return read_logs({str(path): path for path in (*self.paths, *self.links)}, since, None)

    def start_of_last_rounds(self, rounds: int) -> float:
        """Return when the last rounds began, in Unix seconds, or 0 if there are no earlier ones."""
        return find_start_of_last_rounds(rounds, lambda count: [read_last_lines(path, count) for path in self.paths]) or 0.0

    def list_first_lines(self) -> list[bytes]:
        """Return the first event of each node's log."""
        return [find_first_event_line(lines_from_chunks(read_log_file(path))) for path in self.paths]

    def node_ids(self) -> list[int]:
        """Return the nodes of the cluster, according to the first event of each log."""
        reader = LogReader()
        nodes: set[int] = set()
        for path in (*self.paths, *self.links):
            first = next(filter(None, map(reader.read, read_file_lines(path))), None)
            if first is not None:
                nodes.add(first.node)
            if isinstance(first, Start):
                nodes.update(first.members)
        return sorted(nodes)


class ClusterLogs:
    """The vote logs of an existing cluster, read through its engine. Every method may raise VotesyncError."""

    def __init__(self, engine: Engine, project: ComposeProject) -> None:
        self._engine = engine
        self._project = project
        self.engine_name = engine.name
        self.services = engine.observe(project)
        self.nodes = [service for service in self.services if service.role == "node"]
        self.is_growing = any(node.state == "running" for node in self.nodes)
        self._snapshot: list[bytes] | None = None

    def take_snapshot(self) -> Iterator[bytes]:
        """Yield the lines of all nodes, and keep them, so that `lines_by_node` returns the same without asking the engine."""
        lines = []
        for line in self._fetch():
            lines.append(line)
            yield line
        self._snapshot = lines

    def lines_by_node(self) -> Iterable[bytes]:
        """Return the lines of all nodes, one node after the other."""
        return self._fetch() if self._snapshot is None else self._snapshot

    def lines_by_time(self, since: float | None = None) -> Iterator[LogLine]:
        """Return the lines of all logs in the order of time, from `since` (Unix seconds) on."""
        project = self._project
        lines = self._engine.logs(project, project.vote_loggers, follow=False, since=since)
        if not project.node_kind.is_hand_written:
            return lines
        return (LogLine(project.to_evidence_name(line.service), line.line, line.ts) for line in lines)

    def start_of_last_rounds(self, rounds: int) -> float:
        """Return when the last rounds began, in Unix seconds, or 0 if there are no earlier ones."""
        return start_of_last_rounds(self._engine, self._project, rounds)

    def list_first_lines(self) -> list[bytes]:
        """Return the first event of each node's log."""
        return [find_first_event_line(read_log_lines(self._engine, self._project, node.service)) for node in self.nodes]

    def find_last_earlier_round(self) -> int:
        """Return the last round that all nodes had in their journals when their logs began; 0 if the logs do not say."""
        reader = LogReader()
        rounds = []
        for node in self.nodes:
            try:
                first = next(filter(None, map(reader.read, read_log_lines(self._engine, self._project, node.service))), None)
            except VotesyncError:  # reported when the logs themselves are read
                log_suppressed_error()
                return 0
            if not isinstance(first, Start) or not first.last:
                return 0
            rounds.append(first.last)
        return min(rounds, default=0)

    def _fetch(self) -> Iterator[bytes]:
        for node in self.nodes:
            yield from read_log_lines(self._engine, self._project, node.service)
