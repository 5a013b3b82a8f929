"""Reads the evidence of a run for the displays: its vote logs, what was done to its nodes, and its saved verdict."""

import math
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from io import BytesIO
from itertools import chain, islice, takewhile
from pathlib import Path
from typing import NamedTuple

from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.cluster.deploy.fates import Fate
from votesync_cli.cluster.engines.base import Engine, LogLine
from votesync_cli.cluster.engines.log_files import read_logs
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.cluster.project.spec import node_service_name
from votesync_cli.errors import Inconclusive, VotesyncError
from votesync_cli.evidence.reading.earlier_runs import list_own_logs
from votesync_cli.evidence.reading.evidence import RunEvidence, name_runs
from votesync_cli.evidence.reading.file_history import FilePart
from votesync_cli.evidence.reading.finders import find_project_evidence, find_recorded_evidence
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.logs import (
    ClusterLogs,
    LogFiles,
    find_first_event_line,
    merge_by_time,
    read_chaos_records,
    read_file_lines,
    read_manual_actions,
)
from votesync_cli.evidence.runs.recorded_services import has_other_nodes
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.votelog.blocks import parse_file_rounds
from votesync_cli.evidence.votelog.clocks import Clocks
from votesync_cli.evidence.votelog.log_index import WINDOW_ROUNDS, VoteLogIndex
from votesync_cli.evidence.votelog.log_part import MARGIN_ROUNDS, LogPart, check_part
from votesync_cli.evidence.votelog.recording import (
    DOWN_COMMANDS,
    ManualAction,
    list_commanded_downtimes,
    parse_chaos_actions,
    parse_manual_actions,
)
from votesync_cli.output.progress import print_progress
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import pick_attributes

_MAX_PART_LINES = 100_000  # all lines of a part are decoded, so the index of the whole logs is faster than a longer one
_MARGIN_BYTES = 4 << 20  # of the file, in which the rounds before a part are looked for

_ENDINGS = {Fate.CRASHED: "crash", Fate.ENDED_BY_OTHER: "end"}


class OtherParts(NamedTuple):
    """The parts of a file `before` and `after` those of one run."""

    before: Sequence[FilePart]
    after: Sequence[FilePart]


class RunReader:
    """Reads the `evidence` of one run. Every method may raise OSError.

    The file outlives a run. If a project's nodes are gone, the run is the last one that has written its file.
    """

    def __init__(self, evidence: RunEvidence) -> None:
        run = _find_run_of_removed_nodes(evidence)
        self.evidence = evidence if run is None else _take_logs_of(run, evidence)

    def turn_to_line(self, line: int) -> RunReader:
        """Return a reader of the earlier run that wrote a line, if its logs exist, and otherwise this one."""
        part = self.evidence.file_history.part_at_line(line)
        if part is None or part.run is None or part.run not in self.earlier_runs:
            return self
        return RunReader(_take_logs_of(part.run, self.evidence))

    def turn_to_unedited_file(self, line: int) -> RunReader | None:
        """Return a reader of the earlier run that wrote a line, with its copy, if an edit has moved the logged offsets."""
        history = self.evidence.file_history
        part = history.part_at_line(line) if history.is_edited else None
        if part is None or part.run is None or part.run not in self.earlier_runs:
            return None
        recorded = find_recorded_evidence(part.run.path)
        return RunReader(recorded) if recorded.file.is_file() else None

    # --- which part of the file the run has written ---

    @cached_property
    def earlier_runs(self) -> list[Run]:
        """The recorded runs of the file before this one, oldest first."""
        runs = self.evidence.file_history.earlier_runs
        return list(takewhile(lambda run: self.evidence.directory is None or not self._is_own(run), runs))

    def _is_own(self, run: Run | None) -> bool:
        return run is not None and self.evidence.run is not None and run.name == self.evidence.run.name

    @cached_property
    def other_parts(self) -> OtherParts:
        """The parts of the file that are known to be from before and after this run, and the runs that it continues."""
        parts = self.evidence.file_history.parts
        continued = [part.run for part in self.continued_parts]
        own = [index for index, part in enumerate(parts) if self._is_own(part.run) or part.run in continued]
        if self.evidence.run is None:  # Compose has started the nodes, some time after the last recorded run
            own += [max((index + 1 for index, part in enumerate(parts) if part.run), default=0), len(parts)]
        before = parts[: min(own, default=0)]
        after = parts[max(own, default=len(parts)) + 1 :]
        return OtherParts([part for part in before if part.start < part.end], [part for part in after if part.start < part.end])

    def describe_other_parts(self) -> list[str]:
        """Return sentences on the lines that this run has not written."""
        before, after = self.other_parts
        sentences = []
        if lines := self._name_lines(before):
            runs = [part.run for part in before if part.run]
            source = f", in {name_runs(runs)}" if len(runs) == len(before) else ""
            sentences.append(f"{lines} written before this run{source}.")
        if lines := self._name_lines(after):
            sentences.append(f"{lines} added after this run.")
        if self.evidence.run and has_other_nodes(self.evidence.run, self.evidence.services):
            sentences.append("Docker or Compose has replaced nodes in this run, so some lines may be older than their logs.")
        return sentences

    def describe_origin(self, line: int) -> list[str]:
        """Return a sentence on who wrote a line, if this run has not."""
        parts = (*self.other_parts.before, *self.other_parts.after)
        runs = [part.run for part in parts if line in self.evidence.file_history.lines_of(part)]
        return [f"It was written in run {run.name}." if run else "No run that is recorded here wrote it." for run in runs]

    def _name_lines(self, parts: Sequence[FilePart]) -> str:
        """Return the lines of consecutive parts as the subject of a sentence, with "was" or "were"; "" if they have none."""
        history = self.evidence.file_history
        lines = range(history.lines_of(parts[0]).start, history.lines_of(parts[-1]).stop) if parts else ()
        if len(lines) > 1:
            return f"Lines {lines[0]:,} to {lines[-1]:,} of {history.file.name} were"
        return f"Line {lines[0]:,} of {history.file.name} was" if lines else ""

    # --- its logs ---

    def list_earlier_nodes(self) -> set[int]:
        """Return the nodes of the runs that this one continues, including those that were removed since."""
        return {node for part in self.continued_parts for node in LogFiles(list(part.line_counts)).node_ids()}

    def read_removed_lines(self, since: float | None) -> Iterator[LogLine]:
        """Return the lines of the nodes that were removed or replaced while the others kept running, in the order of time."""
        counts = [pair for part in reversed(self.continued_parts) for pair in part.line_counts.items()]
        logs = [islice(read_logs({log.stem: log}, None, None), count) for log, count in counts]
        return (line for line in merge_by_time(*logs) if line.ts >= (since or 0))

    def _read_part(self, since: float, rounds: int | None = None) -> LogPart | None:
        """Read the vote logs from `since` (Unix seconds) on, to their end or for so many `rounds`.

        Return None if only the whole logs can tell what happened in that time.
        """
        evidence = self.evidence
        has_removed_nodes = any(count for part in self.continued_parts for count in part.line_counts.values())
        if not evidence.node_kind.is_built_in or has_removed_nodes or evidence.problems:
            return None
        with suppress_and_log(VotesyncError):  # reported when the whole logs are read
            first_lines = [line.decode(errors="replace") for line in evidence.logs.list_first_lines()]
            lines = []
            ballots = 0
            for line in evidence.logs.lines_by_time(since or None):
                lines.append(line.line)
                ballots += '"event":"ballot"' in line.line
                if ballots == rounds or len(lines) == _MAX_PART_LINES:
                    return check_part(first_lines, lines, has_start=not since, has_end=False) if rounds else None
            return check_part(first_lines, lines, has_start=not since, has_end=True)
        return None

    def read_part_at(self, offset: int, *, to_end: bool = False) -> LogPart | None:
        """Return a part of the vote logs that probably covers the round at an offset of the file, or None."""
        if not self.evidence.file.is_file():
            return None
        with self.evidence.file.open("rb") as stream:
            start = stream.seek(max(0, offset - _MARGIN_BYTES))
            before = stream.read(offset - start).rsplit(SEPARATOR, MARGIN_ROUNDS)
        since = 0.0
        if len(before) > MARGIN_ROUNDS or start:  # the guess: a message has the Unix time at which it was sent, in microseconds
            blocks = (block for round_ in parse_file_rounds(BytesIO(SEPARATOR.join(before[1:]))) for block in round_.blocks)
            since = next((float(block.time) / 1e6 for block in blocks if block.time), math.inf)
        return self._read_part(since, None if to_end else 2 * MARGIN_ROUNDS) if since < time.time() else None

    def build_near[T](
        self, offset: int | None, build: Callable[[VoteLogIndex], T], is_covered: Callable[[T, LogPart], bool]
    ) -> T:
        """Build something from the vote logs near an offset of the file, or from all if those do not cover it."""
        if offset is not None and (part := self.read_part_at(offset)):
            with suppress_and_log(Inconclusive):
                result = build(self.index_votes(part))
                if is_covered(result, part):
                    return result
        return build(self.votes_of_all_runs)

    def read_last_rounds(self, count: int) -> LogPart | None:
        """Return a part of the vote logs that covers their last `count` rounds and all that follows, or None."""
        if count > WINDOW_ROUNDS or not self.evidence.node_kind.is_built_in:  # the user's may log no rounds at all
            return None
        since = self.evidence.logs.start_of_last_rounds(2 * count + MARGIN_ROUNDS)
        part = self._read_part(since) if since else None
        return part if part and part.proposed_count >= count else None

    def index_votes(self, part: LogPart | None = None, *, with_earlier_runs: bool = False) -> VoteLogIndex:
        """Index a part of the vote logs, or all. Those include the nodes that were removed or replaced while others ran on.

        `with_earlier_runs` adds the logs of all earlier runs.
        """
        for problem in self.evidence.problems:
            print_progress(problem)
        parts = list(self._find_earlier_parts()) if with_earlier_runs else self.continued_parts
        earlier_lines = chain.from_iterable(earlier.read_lines() for earlier in reversed(parts))
        index = VoteLogIndex(part.lines if part else chain(earlier_lines, self._vote_lines()))
        outline = index.read_outline()
        if outline.base is not None and not self.evidence.overrides.votes:  # other logs may be those of another run
            actions = self._read_actions(parts, outline.clocks, outline.base)
            index.observed = list_commanded_downtimes(actions, outline.base)
        return index

    @cached_property
    def votes_of_all_runs(self) -> VoteLogIndex:
        """The whole vote logs of this run and of the earlier ones."""
        return self.index_votes(with_earlier_runs=True)

    @cached_property
    def continued_parts(self) -> list[EarlierPart]:
        """The earlier runs that belong to the displays of this one because nodes kept running, newest first."""
        return list(takewhile(lambda part: part.is_continued, self._find_earlier_parts()))

    def _find_earlier_parts(self) -> Iterator[EarlierPart]:
        first_lines: list[bytes] = []
        if self.earlier_runs:
            with suppress_and_log(VotesyncError):  # reported when the logs themselves are read
                first_lines = self.evidence.logs.list_first_lines()
        return find_earlier_parts(self.earlier_runs, first_lines)

    def _vote_lines(self) -> Iterator[str | bytes]:
        try:
            if self.evidence.node_kind.is_built_in:
                yield from self.evidence.logs.lines_by_node()
            else:
                yield from (line.line for line in self.evidence.logs.lines_by_time())
        except VotesyncError as error:
            print_progress(f"No vote logs: {error.message}")

    def read_actions(self, clocks: Clocks, base: int) -> list[ManualAction]:
        """Return the commands that were run on the nodes since their logs began, such as `kill` and `pause`.

        Those of `chaos` are included. `base` is the start of the time axis.
        """
        return self._read_actions(self.continued_parts, clocks, base)

    def _read_actions(self, parts: Sequence[EarlierPart], clocks: Clocks, base: int) -> list[ManualAction]:
        runs = [*(part.run for part in reversed(parts)), *filter(None, [self.evidence.run])]
        directories = [run.path for run in runs] or filter(None, [self.evidence.directory])
        actions = parse_manual_actions(read_manual_actions(*directories), clocks)
        for run in runs:
            for schedule, injected in read_chaos_records(run, self.evidence.project if run is self.evidence.run else None):
                actions += parse_chaos_actions(schedule, injected, base)
        for life in () if self.evidence.node_kind.is_built_in else self.evidence.read_lives():  # their peers log no loss
            if life.service.role == "node" and life.fate in _ENDINGS and (ts := life.service.ended_at):
                actions.append(
                    ManualAction(round(ts * 1e6) - base, ts, _ENDINGS[life.fate], node_service_name(life.service.id))
                )
        actions.sort(key=lambda action: action.time_on_axis(base))
        last_actions = {action.node: action for action in actions}
        for node in self.evidence.services:  # Compose may have started it again, which nobody records
            last = last_actions.get(node.id) if node.role == "node" else None
            if last and last.command in DOWN_COMMANDS and node.started_at and node.started_at > last.ts:
                actions.append(ManualAction(round(node.started_at * 1e6) - base, node.started_at, "start", last.target))
        return sorted(actions, key=lambda action: action.time_on_axis(base))


def open_earlier_logs(engine: Engine, project: ComposeProject, since: float | None) -> RunReader | None:
    """Return a reader for a display that follows a cluster from `since` on; None if no recorded run reaches to that time."""
    ends = [run.ended.timestamp() for run in store.project_runs(project) if run.ended]
    if not ends or max(ends) + 1 < (since or 0):  # a record has whole seconds
        return None
    with store.warn_on_failure("earlier runs are not shown"):  # a container may keep the file private
        reader = RunReader(find_project_evidence(project, engine))
        return reader if reader.describe_other_parts() or reader.continued_parts else None
    return None


def _find_run_of_removed_nodes(evidence: RunEvidence) -> Run | None:
    """Return the last recorded run of a project's file, unless nodes or their kept logs may have something newer."""
    logs = evidence.logs
    if not evidence.is_live or evidence.run is not None or (isinstance(logs, ClusterLogs) and logs.nodes):
        return None
    if isinstance(logs, LogFiles) and logs.paths:
        return evidence.file_history.final_run
    return next(reversed(evidence.file_history.earlier_runs), None)


def _take_logs_of(run: Run, evidence: RunEvidence) -> RunEvidence:
    """Return the evidence of a recorded run, but with the file and the histories of `evidence`."""
    kept = pick_attributes(evidence, "title", "file", "size", "file_history", "history", "history_sizes")
    return replace(find_recorded_evidence(run.path), **kept)


class EarlierPart(NamedTuple):
    """What the vote logs of an earlier run have and later logs lack: a number of lines at the start of each log.

    `is_continued` means that a node kept running into the next run, as when `up` only removed or replaced other nodes.
    """

    run: Run
    line_counts: dict[Path, int]
    is_continued: bool

    def read_lines(self) -> Iterator[bytes]:
        """Yield those lines, one node after the other. Raises: OSError."""
        for log, count in self.line_counts.items():
            yield from islice(read_file_lines(log), count)


def find_earlier_parts(runs: Sequence[Run], first_lines: Iterable[bytes]) -> Iterator[EarlierPart]:
    """Yield the part of each run, newest first. `first_lines` has the first event of each log that follows the runs.

    Raises: OSError.
    """
    later_first_lines = set(filter(None, first_lines))
    for run in reversed(runs):
        line_counts = {}
        is_continued = False
        for log in list_own_logs(run):
            line_counts[log] = 0
            for line in read_file_lines(log):
                if line.rstrip() in later_first_lines:
                    is_continued = True
                    break
                line_counts[log] += 1
        later_first_lines.update(filter(None, (find_first_event_line(read_file_lines(log)) for log in line_counts)))
        yield EarlierPart(run, line_counts, is_continued)
