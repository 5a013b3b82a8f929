"""`RunEvidence` says where all the evidence of one run is. Every command that inspects a run gets its evidence from it.

`open_run_evidence` finds the evidence. `RunEvidence.index_votes` reads it for display, and `checking` for the checker,
which this module does not import.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, takewhile
from pathlib import Path
from typing import Any, NamedTuple

from node_runtime.file_system import file_size
from node_runtime.protocol.layout import SHARED_DIR_NAME
from node_runtime.state_paths import StatePaths
from votesync_cli.advice import format_command_line, quote_word
from votesync_cli.cluster.deploy.exits import read_output
from votesync_cli.cluster.engines.base import Engine, ServiceState
from votesync_cli.cluster.engines.context import is_remote, open_engine
from votesync_cli.cluster.engines.kept_logs import list_kept_logs
from votesync_cli.cluster.project.node_kinds import LINKS_LOG, read_recorded_kind
from votesync_cli.cluster.project.node_names import NUMBERED, NodeNames
from votesync_cli.cluster.project.project_files import HISTORY_DIR, relative_to_cwd
from votesync_cli.cluster.project.services import BUILT_IN, JOURNAL_DIR, OUTPUT_FILE, ComposeProject, NodeKind
from votesync_cli.errors import Inconclusive, UsageError, VotesyncError
from votesync_cli.evidence.reading.earlier_runs import (
    EarlierPart,
    find_earlier_parts,
    find_project_history,
    find_runs_before,
    read_vote_logs,
)
from votesync_cli.evidence.reading.lost_votes import explain_lost_votes
from votesync_cli.evidence.reading.missing_file import advise_on_missing_output
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.extent import files_in, measure_extent
from votesync_cli.evidence.runs.logs import ClusterLogs, LogFiles, read_file_lines
from votesync_cli.evidence.runs.recorded_services import list_recorded_services, read_recorded_output
from votesync_cli.evidence.runs.sharing import unshare_files
from votesync_cli.evidence.runs.verdicts import RunVerdict, hash_checked_bytes, read_verdict, write_verdict
from votesync_cli.evidence.votelog.clocks import Clocks
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.recording import (
    ManualAction,
    find_downtimes,
    find_stops,
    parse_chaos_actions,
    parse_manual_actions,
)
from votesync_cli.global_options import GlobalOptions
from votesync_cli.progress import print_progress
from votesync_cli.result import shorten_path

ROUND_END_WAIT_SECONDS = 2.0  # for a round to be fully written and logged; longer than an election


class EvidenceOverrides(NamedTuple):
    """Evidence that was named on the command line. It replaces the run's own."""

    history: Path | None = None
    votes: Path | None = None
    journals: Path | None = None

    def validated(self) -> EvidenceOverrides:
        """Return `self`. Raises: UsageError if one of the paths does not exist."""
        if missing := [path for path in self if path and not path.exists()]:
            raise UsageError(f"{missing[0]} does not exist.", "Name an existing file or directory.")
        return self


class StandaloneFile(NamedTuple):
    """A shared file that belongs to no project and no recorded run. `notes` say why there is no other evidence."""

    title: str
    path: Path
    notes: tuple[str, ...] = ()


EvidenceSource = Path | ComposeProject | StandaloneFile  # a path is the directory of a recorded run
NO_OVERRIDES = EvidenceOverrides()


@contextlib.contextmanager
def open_run_evidence(
    global_options: GlobalOptions,
    subject: EvidenceSource,
    overrides: EvidenceOverrides = NO_OVERRIDES,
    file: Path | None = None,
    wait_seconds: float = 0.0,
) -> Iterator[RunEvidence]:
    """Find the evidence of a run, project or file. If a project's engine does not answer, the local files are still used."""
    if isinstance(subject, StandaloneFile):
        found = RunEvidence.from_file(subject.title, subject.path, overrides)
        found.notes += subject.notes
        yield found
    elif isinstance(subject, Path):
        yield RunEvidence.from_recorded_run(subject, overrides)
    else:
        lost_without_engine = []
        if is_remote(global_options, subject):
            lost_without_engine.append("The files on other hosts were not fetched")
        if not overrides.votes:
            lost_without_engine.append("No vote logs")
        with contextlib.ExitStack() as stack:
            engine = None
            problems = []
            if lost_without_engine:
                try:
                    engine = stack.enter_context(open_engine(global_options, subject))
                except VotesyncError as error:
                    problems = [f"{loss}: {error.message}" for loss in lost_without_engine]
            found = RunEvidence.from_project(subject, engine, overrides, file, wait_seconds)
            found.problems += problems
            found.is_original = not subject.has_copies and not is_remote(global_options, subject)
            yield found


def _subdirectory_or_self(directory: Path, name: str) -> Path:
    subdirectory = directory / name
    return subdirectory if subdirectory.is_dir() else directory


@dataclass(slots=True)
class RunEvidence:
    """Where the evidence of a run is. Any of it may be missing, even the file. Reading it may raise OSError."""

    title: str
    file: Path
    size: int  # how much of the file the other evidence covers
    history: Path  # a directory of histories, or one of them
    history_sizes: Mapping[Path, int] | None  # what was acknowledged beyond these need not be in the file
    overrides: EvidenceOverrides
    logs: LogFiles | ClusterLogs = field(default_factory=LogFiles)
    node_kind: NodeKind = BUILT_IN
    node_names: NodeNames = NUMBERED
    data_dirs: Sequence[Path] = ()  # of a project's nodes, if any of them has a journal
    earlier_runs: Sequence[store.Run] = ()  # the runs whose vote logs cover earlier parts of the file
    copies: Mapping[int, Path] = field(default_factory=dict)
    copy_sizes: Mapping[int, int] = field(default_factory=dict)
    run: store.Run | None = None
    directory: Path | None = None  # of a recorded run
    is_live: bool = False
    is_bare: bool = False  # nothing says whose nodes have written the file
    observed_at: float | None = None  # when the evidence was found or recorded, in Unix seconds
    services: Sequence[ServiceState] = ()  # as they were then
    has_recorded_services: bool = False  # `services` come from the record of a run, and not from the engine
    read_output: Callable[[ServiceState], Sequence[str]] = lambda _: ()  # the lines that may show why one of them failed
    is_original: bool = False  # the file is the one that all nodes write, and not a copy of it
    notes: list[str] = field(default_factory=list)  # where evidence comes from, and what was not recorded
    problems: list[str] = field(default_factory=list)  # what the engine could not deliver
    lost_vote_notes: list[str] = field(default_factory=list)  # shown only if the vote logs do not cover the file
    missing_file_hint: str = ""  # for a project
    _continued_parts: list[EarlierPart] | None = field(default=None, init=False, repr=False)

    # --- finding the evidence ---

    def __post_init__(self) -> None:
        if self.overrides.votes:
            self.logs = LogFiles.from_paths(self.overrides.votes)
            self.earlier_runs = ()

    @classmethod
    def from_file(cls, title: str, file: Path, overrides: EvidenceOverrides = NO_OVERRIDES) -> RunEvidence:
        """Find the evidence of any file: the file itself, and the histories next to it."""
        history = overrides.history or file.parent / HISTORY_DIR
        sizes = {path: file_size(path) for path in files_in(history, "*.jsonl")}
        found = cls(title, file, file_size(file), history, sizes, overrides)
        found._read_node_kind("")
        if not (overrides.votes or overrides.journals):
            found.is_bare = True
            found.node_names = NodeNames(session_noun="client")
        return found

    def _read_node_kind(self, stored_name: str, *other_files: Path) -> None:
        """Set the kind of nodes that belong to no project."""
        assert isinstance(self.logs, LogFiles)
        self.node_kind = read_recorded_kind(stored_name, {path.name for path in (*self.logs.paths, *other_files)})

    @classmethod
    def from_recorded_run(cls, directory: Path, overrides: EvidenceOverrides = NO_OVERRIDES) -> RunEvidence:
        """Find the evidence in a recorded run, or in another directory with the same layout."""
        run = store.read_run(directory)
        run = unshare_files(run) if run else None
        shared = _subdirectory_or_self(directory, SHARED_DIR_NAME)
        votes = _subdirectory_or_self(directory, store.VOTES)
        file = shared / OUTPUT_FILE
        earlier = find_runs_before(run, file) if run else ()
        history = overrides.history or shared / HISTORY_DIR
        clients = directory / store.CLIENTS
        logs = LogFiles(LogFiles.from_paths(votes).paths, files_in(clients / LINKS_LOG))
        found = cls(directory.resolve().name, file, file_size(file), history, None, overrides, logs, earlier_runs=earlier)
        found.run = run
        found.directory = directory
        found._read_node_kind(run.node_kind if run else "", *clients.glob("*"))
        if run:
            found.node_names = NodeNames.of_kind(found.node_kind, run.node_names)
            if run.size is not None:
                found.size = min(found.size, run.size)
            if run.histories and not overrides.history:
                found.history_sizes = {history / name: size for name, size in run.histories.items()}
            copy_paths = {node: store.node_copy_path(directory, node) for node in run.copies}
            found.copies = {node: path if path.exists() else file for node, path in copy_paths.items()}
            found.copy_sizes = run.copies
            found._read_end_of_run(run)
            found.notes = [f"Not recorded: {what}." for what in run.missing]
        return found

    @classmethod
    def from_project(
        cls,
        project: ComposeProject,
        engine: Engine | None,
        overrides: EvidenceOverrides = NO_OVERRIDES,
        file: Path | None = None,
        wait_seconds: float = 0.0,
    ) -> RunEvidence:
        """Find the current evidence of a project; without an engine, only its files.

        For `file` and `wait_seconds`, see `measure_extent`.
        """
        history = overrides.history or project.shared_dir / HISTORY_DIR
        extent = measure_extent(project, engine, history, file, wait_seconds)
        data_dirs = [node.data_dir for node in project.nodes if node.data_dir is not None]
        if not any(os.path.exists(path / JOURNAL_DIR) for path in data_dirs):
            data_dirs = []
        file = file or relative_to_cwd(extent.file)
        found = cls(project.name, file, extent.size, history, extent.histories, overrides, data_dirs=data_dirs, is_live=True)
        found.observed_at = time.time()
        found.node_kind = project.node_kind
        found.node_names = NodeNames.of_project(project)
        found.run = store.current_run(project)
        found.problems = list(extent.problems)
        found.copies = project.outputs if project.has_copies else {}
        if not overrides.votes:
            found._find_vote_logs(project, engine)
        is_running = isinstance(found.logs, ClusterLogs) and found.logs.is_growing
        found.missing_file_hint = advise_on_missing_output(project, is_running=is_running)
        return found

    def _find_vote_logs(self, project: ComposeProject, engine: Engine | None) -> None:
        """Find the logs that the cluster has or that its nodes have kept, and those of the earlier runs of the file."""
        cluster = None
        try:
            cluster = ClusterLogs(engine, project) if engine is not None else None
        except VotesyncError as error:
            self.problems.append(f"No vote logs: {error.message}")
        cluster_exists = cluster is not None and bool(cluster.nodes)
        if engine is not None and cluster is not None:
            self.services = cluster.services
            self.read_output = partial(read_output, engine, project, is_urgent=False)
        kept_logs = [] if cluster_exists else list_kept_logs(project)
        self.logs = LogFiles(kept_logs) if kept_logs or cluster is None else cluster
        self.earlier_runs = find_project_history(project, self.file, cluster_exists=cluster_exists)
        if self.earlier_runs and not cluster_exists:
            self._adopt_end_of_run(self.earlier_runs[-1])
        if self.earlier_runs:
            label = "Vote logs of earlier rounds:" if cluster_exists or kept_logs else "Vote logs: recorded"
            self.notes.append(f"{label} {self.name_earlier_runs()}.")
        if cluster is not None and self.size:
            self.lost_vote_notes = list(explain_lost_votes(project, cluster, self.earlier_runs))

    def _adopt_end_of_run(self, run: store.Run) -> None:
        """Take the time and the services from the run of a removed cluster, if no client has done anything since."""
        if run.kept and run.histories == {path.name: size for path, size in (self.history_sizes or {}).items()}:
            self._read_end_of_run(run)

    def _read_end_of_run(self, run: store.Run) -> None:
        self.observed_at = run.kept.timestamp() if run.kept else None
        self.services = list_recorded_services(run)
        self.has_recorded_services = True
        self.read_output = partial(read_recorded_output, run, self.node_kind)

    def name_earlier_runs(self, skipped: int = 0) -> str:
        """Return the names of the earlier runs but the `skipped` newest, for a sentence; of many, the first and the last."""
        names = [run.name for run in self.earlier_runs[: len(self.earlier_runs) - skipped]]
        if len(names) > 2:
            return f"runs {names[0]} to {names[-1]} ({len(names):,} runs)"
        return " and ".join(f"run {name}" for name in names)

    def advise_on_missing_file(self) -> str:
        """Return the hint for a directory that was named as a recorded run, and lacks a file that the command needs."""
        if self.run is None or self.directory is None:
            return "Name the directory of a recorded run."
        return "See what it has: " + format_command_line(f"runs show {quote_word(shorten_path(self.directory))}")

    # --- for the checker ---

    def require_file(self) -> None:
        """Make sure that the file exists. Raises: Inconclusive for a run that has none, OSError for any other file."""
        if self.directory is not None and not self.file.exists():
            raise Inconclusive(f"Run {self.title} has no {self.file.name}.", self.advise_on_missing_file())
        if self.is_live and not self.file.exists():
            raise Inconclusive(f"There is no {self.file} yet.", self.missing_file_hint)
        self.file.stat()

    def earlier_lines(self) -> Iterable[bytes]:
        """Return the vote logs of the earlier runs, one node after the other."""
        return read_vote_logs(self.earlier_runs)

    def read_verdict(self) -> RunVerdict:
        """Return what earlier checks of the run have found."""
        directory = self.run.path if self.run else self.directory
        return read_verdict(directory) if directory else RunVerdict()

    def merge_verdict(self, command: str, rows: Iterable[dict[str, Any]]) -> RunVerdict:
        """Return the verdict of the run after a check by `verify` or `chaos`, which prints these rows with --json."""
        if self.run is None and self.directory is None:
            return RunVerdict()
        return self.read_verdict().with_check(command, rows, store.now(), hash_checked_bytes(self.file, self.size))

    def save_verdict(self, verdict: RunVerdict) -> None:
        """Store the verdict with the run, unless it rests on other evidence or this is an archive."""
        run = self.run
        if run is not None and self.overrides == NO_OVERRIDES and run.path.parent == StatePaths(run.path.parent.parent).runs:
            with store.warn_on_failure("the verdict is not recorded"):
                write_verdict(run.path, verdict)

    # --- for display ---

    def index_votes(self, *, with_earlier_runs: bool = False, since: float | None = None) -> VoteLogIndex:
        """Index the vote logs, with those of nodes that were removed or replaced while the others kept running.

        `with_earlier_runs` adds the logs of all earlier runs; `since` (Unix seconds) skips older lines.
        """
        for problem in self.problems:
            print_progress(problem)
        parts: list[EarlierPart] = []
        if with_earlier_runs:
            parts = list(self._find_earlier_parts())
        elif since is None:
            parts = self.list_continued_parts()
        earlier_lines = chain.from_iterable(part.read_lines() for part in reversed(parts))
        index = VoteLogIndex(chain(earlier_lines, self._vote_lines(since)))
        outline = index.read_outline()
        if outline.events and not self.overrides.votes:  # other logs may be those of another run
            actions = self._read_actions(parts, outline.clocks, outline.base)
            index.paused = find_downtimes(actions, outline.base, outline.events[-1].t)
            index.stops = find_stops(actions, outline.base)
        return index

    def list_continued_parts(self) -> list[EarlierPart]:
        """Return the earlier runs that belong to the displays of this one because nodes kept running, newest first."""
        if self._continued_parts is None:
            self._continued_parts = list(takewhile(lambda part: part.is_continued, self._find_earlier_parts()))
        return self._continued_parts

    def _find_earlier_parts(self) -> Iterator[EarlierPart]:
        first_lines: list[bytes] = []
        if self.earlier_runs:
            with contextlib.suppress(VotesyncError):  # reported when the logs themselves are read
                first_lines = self.logs.list_first_lines()
        return find_earlier_parts(self.earlier_runs, first_lines)

    def history_lines(self) -> Iterator[Iterator[bytes]]:
        """Return the lines of each client's history."""
        return map(read_file_lines, files_in(self.history, "*.jsonl"))

    def _vote_lines(self, since: float | None) -> Iterator[str | bytes]:
        try:
            if since is None and self.node_kind.is_built_in:
                yield from self.logs.lines_by_node()
            else:
                yield from (line.line for line in self.logs.lines_by_time(since))
        except VotesyncError as error:
            print_progress(f"No vote logs: {error.message}")

    def file_lines(self) -> Iterator[bytes]:
        """Yield the lines of the file, if there is one."""
        return read_file_lines(self.file) if self.file.is_file() else iter(())

    def manual_actions(self, clocks: Clocks, base: int | None = None) -> list[ManualAction]:
        """Return the commands that were run on the nodes since their logs began, such as `kill` and `pause`.

        With `base`, the start of the time axis, those of `chaos` are included.
        """
        return self._read_actions(self.list_continued_parts(), clocks, base)

    def _read_actions(self, parts: Sequence[EarlierPart], clocks: Clocks, base: int | None) -> list[ManualAction]:
        runs = [*(part.run for part in reversed(parts)), *filter(None, [self.run])]
        directories = [run.path for run in runs] or filter(None, [self.directory])
        files = [file for directory in directories for file in files_in(directory / store.MANUAL_ACTIONS)]
        actions = parse_manual_actions(read_file_lines(*files), clocks)
        if base is None:
            return actions
        for run in runs:
            # While a run is open, its records of chaos are still in the project.
            chaos = StatePaths(run.path.parent.parent).chaos if self.is_live and run is self.run else run.path / store.CHAOS
            for name in run.chaos:
                schedule, deeds = (
                    read_file_lines(*files_in(chaos / name / file)) for file in ("schedule.jsonl", "deeds.jsonl")
                )
                actions += parse_chaos_actions(schedule, deeds, base)
        actions.sort(key=lambda action: action.time_on_axis(base))
        last_actions = {action.node: action for action in actions}
        for node in self.services:  # Compose may have started it again, which nobody records
            last = last_actions.get(node.id) if node.role == "node" else None
            if last and last.command in ("kill", "stop", "pause") and node.started_at and node.started_at > last.ts:
                actions.append(ManualAction(round(node.started_at * 1e6) - base, node.started_at, "start", last.target))
        return sorted(actions, key=lambda action: action.time_on_axis(base))

    def saved_verdict(self) -> list[dict[str, Any]]:
        """Return the verdict in the form of `verify --json`. While the file may still change, return only a failure.

        Any other verdict has `is_outdated` in its totals if the file has grown since the check.
        """
        verdict = self.read_verdict()
        if verdict.word == "FAIL":
            return verdict.rows
        if not self.directory:
            return []
        return [
            row | {"is_outdated": row.get("size", self.size) < self.size} if "verdict" in row else row for row in verdict.rows
        ]
