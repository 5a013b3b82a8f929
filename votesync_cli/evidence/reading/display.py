"""Reads the evidence of a run for the displays: its vote logs, what was done to its nodes, and its saved verdict."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from itertools import chain, islice, takewhile
from pathlib import Path
from typing import Any, NamedTuple

from node_runtime.state_paths import StatePaths
from votesync_cli.errors import VotesyncError
from votesync_cli.evidence.reading.earlier_runs import list_own_logs
from votesync_cli.evidence.reading.evidence import RunEvidence
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.runs.logs import find_first_event_line, read_file_lines
from votesync_cli.evidence.runs.store import Run
from votesync_cli.evidence.votelog.clocks import Clocks
from votesync_cli.evidence.votelog.log_index import VoteLogIndex
from votesync_cli.evidence.votelog.recording import (
    ManualAction,
    find_downtimes,
    find_stops,
    parse_chaos_actions,
    parse_manual_actions,
)
from votesync_cli.progress import print_progress


class RunReader:
    """Reads the `evidence` of one run. Every method may raise OSError."""

    def __init__(self, evidence: RunEvidence) -> None:
        self.evidence = evidence

    def index_votes(self, *, with_earlier_runs: bool = False, since: float | None = None) -> VoteLogIndex:
        """Index the vote logs, with those of nodes that were removed or replaced while the others kept running.

        `with_earlier_runs` adds the logs of all earlier runs; `since` (Unix seconds) skips older lines.
        """
        for problem in self.evidence.problems:
            print_progress(problem)
        parts: list[EarlierPart] = []
        if with_earlier_runs:
            parts = list(self._find_earlier_parts())
        elif since is None:
            parts = self.continued_parts
        earlier_lines = chain.from_iterable(part.read_lines() for part in reversed(parts))
        index = VoteLogIndex(chain(earlier_lines, self._vote_lines(since)))
        outline = index.read_outline()
        if outline.events and not self.evidence.overrides.votes:  # other logs may be those of another run
            actions = self._read_actions(parts, outline.clocks, outline.base)
            index.paused = find_downtimes(actions, outline.base, outline.events[-1].t)
            index.stops = find_stops(actions, outline.base)
        return index

    @cached_property
    def continued_parts(self) -> list[EarlierPart]:
        """The earlier runs that belong to the displays of this one because nodes kept running, newest first."""
        return list(takewhile(lambda part: part.is_continued, self._find_earlier_parts()))

    def _find_earlier_parts(self) -> Iterator[EarlierPart]:
        first_lines: list[bytes] = []
        if self.evidence.earlier_runs:
            with contextlib.suppress(VotesyncError):  # reported when the logs themselves are read
                first_lines = self.evidence.logs.list_first_lines()
        return find_earlier_parts(self.evidence.earlier_runs, first_lines)

    def _vote_lines(self, since: float | None) -> Iterator[str | bytes]:
        try:
            if since is None and self.evidence.node_kind.is_built_in:
                yield from self.evidence.logs.lines_by_node()
            else:
                yield from (line.line for line in self.evidence.logs.lines_by_time(since))
        except VotesyncError as error:
            print_progress(f"No vote logs: {error.message}")

    def read_actions(self, clocks: Clocks, base: int | None = None) -> list[ManualAction]:
        """Return the commands that were run on the nodes since their logs began, such as `kill` and `pause`.

        With `base`, the start of the time axis, those of `chaos` are included.
        """
        return self._read_actions(self.continued_parts, clocks, base)

    def _read_actions(self, parts: Sequence[EarlierPart], clocks: Clocks, base: int | None) -> list[ManualAction]:
        runs = [*(part.run for part in reversed(parts)), *filter(None, [self.evidence.run])]
        directories = [run.path for run in runs] or filter(None, [self.evidence.directory])
        files = [file for directory in directories for file in files_in(directory / store.MANUAL_ACTIONS)]
        actions = parse_manual_actions(read_file_lines(*files), clocks)
        if base is None:
            return actions
        for run in runs:
            # While a run is open, its records of chaos are still in the project.
            chaos = (
                StatePaths(run.path.parent.parent).chaos
                if self.evidence.is_live and run is self.evidence.run
                else run.path / store.CHAOS
            )
            for name in run.chaos:
                schedule, deeds = (
                    read_file_lines(*files_in(chaos / name / file)) for file in ("schedule.jsonl", "deeds.jsonl")
                )
                actions += parse_chaos_actions(schedule, deeds, base)
        actions.sort(key=lambda action: action.time_on_axis(base))
        last_actions = {action.node: action for action in actions}
        for node in self.evidence.services:  # Compose may have started it again, which nobody records
            last = last_actions.get(node.id) if node.role == "node" else None
            if last and last.command in ("kill", "stop", "pause") and node.started_at and node.started_at > last.ts:
                actions.append(ManualAction(round(node.started_at * 1e6) - base, node.started_at, "start", last.target))
        return sorted(actions, key=lambda action: action.time_on_axis(base))

    def read_saved_verdict(self) -> list[dict[str, Any]]:
        """Return the verdict in the form of `verify --json`. While the file may still change, return only a failure.

        Any other verdict has `is_outdated` in its totals if the file has grown since the check.
        """
        verdict = self.evidence.read_verdict()
        if verdict.word == "FAIL":
            return verdict.rows
        if not self.evidence.directory:
            return []
        return [
            row | {"is_outdated": row.get("size", self.evidence.size) < self.evidence.size} if "verdict" in row else row
            for row in verdict.rows
        ]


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
