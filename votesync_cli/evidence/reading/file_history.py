"""`FileHistory` says which run wrote which part of a file, and whether that run's logs exist. The file outlives a run.

It is built from the records: where the file ended at each start, and the copy of it at the end of each run. A record counts
only as far as the file still agrees with it, because a user may edit the file, and a user's program may begin it again.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from votesync_cli.cluster.project.recovery import current_generation
from votesync_cli.cluster.project.services import BUILT_IN, OUTPUT_FILE, ComposeProject, NodeKind
from votesync_cli.evidence.reading.earlier_runs import find_project_history, find_runs_before, have_same_bytes, list_own_logs
from votesync_cli.evidence.reading.edits import measure_edited_part
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.starts import Start
from votesync_cli.evidence.runs.store import Run

_CHUNK_BYTES = 1024 * 1024


@dataclass(frozen=True, slots=True)
class FilePart:
    """The bytes from `start` to `end`, which may be none, and the run that wrote them; None if nothing was recorded."""

    start: int
    end: int
    run: Run | None = None
    has_logs: bool = False
    is_edited: bool = False  # they differ from the run's copy


class LocatedStart(NamedTuple):
    """A recorded start, and the first line of the file that was written after it."""

    line: int
    start: Start


@dataclass(frozen=True)
class FileHistory:
    """The history of the first `size` bytes of a file. It is worked out on demand, which may raise OSError."""

    file: Path
    size: int
    node_kind: NodeKind = BUILT_IN
    runs: Sequence[Run] = ()  # all that may have written it, oldest first
    own_run: Run | None = None  # the last of them, if the file is its copy or its cluster still exists
    # The earlier runs whose logs the checker uses. That a file resembles a run's copy must not decide a verdict.
    checked_runs: Sequence[Run] = ()
    generation: int = 0  # logs from before a recovery are not used

    @classmethod
    def of_project(cls, project: ComposeProject, file: Path, size: int, *, cluster_exists: bool) -> FileHistory:
        """Return the history of a project's file, or of a node's copy of it."""
        runs = store.project_runs(project)
        own_run = runs[-1] if runs and cluster_exists and runs[-1].ended is None else None
        checked = find_project_history(project, file, cluster_exists=cluster_exists)
        return cls(file, size, project.node_kind, runs, own_run, checked, current_generation(project))

    @classmethod
    def of_run(cls, run: Run, file: Path, size: int, node_kind: NodeKind) -> FileHistory:
        """Return the history of the file in a recorded run."""
        runs = [*store.list_runs_before(run), run]
        return cls(file, size, node_kind, runs, run, find_runs_before(run, file), run.generation)

    # --- the answers ---

    @cached_property
    def parts(self) -> Sequence[FilePart]:
        """The parts of the file in their order, without gaps."""
        parts = []
        end = 0
        for part in self._locate_runs():
            if end < part.start:
                parts.append(FilePart(end, part.start))
            parts.append(part)
            end = part.end
        return [*parts, FilePart(end, self.size)] if end < self.size else parts

    @cached_property
    def earlier_runs(self) -> Sequence[Run]:
        """The runs whose recorded logs are about this file, even if it was edited since, oldest first; not `own_run`."""
        if len(self.checked_runs) + bool(self.own_run) == len(self.runs) and self.node_kind.is_built_in:
            return self.checked_runs
        checked = self._checked_names
        names = {part.run.name for part in self.parts if part.run and part.has_logs and (part.end or part.run.name in checked)}
        if self.node_kind.is_built_in:
            names |= checked
        return [run for run in self.runs if run.name in names and run is not self.own_run]

    @property
    def final_run(self) -> Run | None:
        """The run that wrote the end of the file, if it is the last one and all of its logs were recorded at its end."""
        last = self.parts[-1] if self.parts else None
        is_final = last is not None and last.has_logs and last.run is self.runs[-1] and store.has_all_votes(self.runs[-1])
        return self.runs[-1] if is_final else None

    @property
    def is_edited(self) -> bool:
        """Whether a part differs from what its run has recorded."""
        return any(part.is_edited for part in self.parts)

    def has_lines_of(self, run: Run) -> bool:
        """Return whether the file has anything that this run wrote."""
        return any(part.run == run and part.start < part.end for part in self.parts)

    def lines_of(self, part: FilePart) -> range:
        """Return the numbers of the lines that begin in a part."""
        return range(self._next_lines[part.start], self._next_lines[part.end])

    def part_at_line(self, line: int) -> FilePart | None:
        """Return the part in which a line begins; None if the file has no such line."""
        return next((part for part in self.parts if line in self.lines_of(part)), None)

    def locate_starts(self) -> list[LocatedStart]:
        """Return the starts within the file. Between two parts there is one, even if its services were not recorded."""
        return [LocatedStart(self._next_lines[offset], start) for offset, start in self._starts if offset]

    def find_first_new_line(self) -> int:
        """Return the first line that was written since the last run began, or since all nodes were last started."""
        if self.is_edited:  # the nodes may have written a new file that is similar
            return 1
        renewals = (offset for offset, start in self._starts if not start.keeps_nodes)
        return self._next_lines[max((0, *renewals, *(part.start for part in self.parts if part.run)))]

    def list_idle_starts(self) -> list[Start]:
        """Return the starts since which nothing has been written to a file that has content."""
        return [start for _, start in self._starts if 0 < start.size == self.size and start.is_in(self.file)]

    # --- from the records to the file ---

    @cached_property
    def _checked_names(self) -> set[str]:
        return {run.name for run in self.checked_runs}

    def _locate_runs(self) -> list[FilePart]:
        """Return the part of each run that the file has. A later run takes the place of what it has overwritten."""
        parts: list[FilePart] = []
        fresh_start = max((index for index, run in enumerate(self.runs) if run.began_empty), default=0)
        for index, run in enumerate(self.runs):
            if index < fresh_start and run.name not in self._checked_names:
                continue
            previous_run = self.runs[index - 1] if index else None
            previous_part = parts[-1] if parts else None
            if part := self._locate_run(run, previous_run, previous_part):
                while parts and parts[-1].start >= part.start and parts[-1].end > part.start:
                    parts.pop()
                if parts and parts[-1].end > part.start:
                    parts[-1] = replace(parts[-1], end=part.start)
                parts.append(part)
        return parts

    def _locate_run(self, run: Run, previous: Run | None, last: FilePart | None) -> FilePart | None:
        """Return the part of a run, if the file has it. `last` is the last part that was found before."""
        has_copy = run is not self.own_run and _has_final_copy(run)
        recorded_start = self._find_beginning(run, run.path / OUTPUT_FILE if has_copy else self.file, previous, last)
        follows = last is not None and last.run is not None and _has_final_copy(last.run) and last.run.size == recorded_start
        start = last.end if last and follows else min(recorded_start, self.size)  # an edit above may have moved it
        has_logs = run is self.own_run or (run.generation == self.generation and not run.gathering and bool(list_own_logs(run)))
        if not has_copy:  # then only the next run shows where it has ended
            is_lost = run is not self.own_run and run.name not in self._checked_names
            end = self.size if run is self.own_run or not run.final else min(self.size, run.size or 0)
            return FilePart(start, max(start, end), run, has_logs and not is_lost)
        length = max(0, (run.size or 0) - recorded_start)
        part = FilePart(start, min(self.size, start + length), run, has_logs)
        if not length:
            return part if follows or not start or (run.starts and run.starts[0].is_in(self.file)) else None
        return self._compare_with_copy(part, run, range(recorded_start, recorded_start + length))

    def _compare_with_copy(self, part: FilePart, run: Run, written: range) -> FilePart | None:
        """Return the part as it is, as it was edited, or None if it is gone. The run has `written` these bytes of its copy."""
        copy = run.path / OUTPUT_FILE
        if have_same_bytes(copy, self.file, written.start, written.stop, part.start - written.start):
            return part
        recorded_lines = _read_lines(copy, written.start, written.stop)
        if edited_length := measure_edited_part(recorded_lines, _read_lines(self.file, part.start, self.size)):
            return replace(part, end=part.start + edited_length, is_edited=True)
        return replace(part, is_edited=True) if run.name in self._checked_names and self.node_kind.is_built_in else None

    def _find_beginning(self, run: Run, own_file: Path, previous: Run | None, last: FilePart | None) -> int:
        """Return the offset from which a run wrote `own_file`, which is the file as that run has left it."""
        is_custom = not self.node_kind.is_built_in  # votesync's nodes restore a file that was emptied
        if run.began_empty or (is_custom and any(not start.size for start in run.starts)):
            return 0
        recorded_run = last.run if last and last.run and _has_final_copy(last.run) and last.end else None
        if not run.begins_at:  # Compose has started it, so it began where the records end, or later
            return (recorded_run.size or 0) if recorded_run else 0
        if not is_custom or recorded_run:
            return run.begins_at
        if run.starts:
            return run.begins_at if run.starts[0].is_in(own_file) else 0
        return 0 if previous and _has_final_copy(previous) else run.begins_at

    @cached_property
    def _starts(self) -> list[tuple[int, Start]]:
        """The starts that the file still has, each with its offset."""
        found = []
        for part in self.parts:
            found.append((part.start, Start(0, "", starts_clients=True)))
            if part.run is None:
                continue
            starts = part.run.starts
            first = max((index for index, start in enumerate(starts) if not start.size), default=0)
            for start in starts[first:]:
                if part.start <= start.size <= part.end and start.is_in(self.file):
                    found.append((start.size, start))
                elif start.size == part.run.begins_at:
                    found.append((part.start, start))
        return found

    @cached_property
    def _next_lines(self) -> dict[int, int]:
        """For each offset of a part or a start, the number of the first line that begins there or later."""
        offsets = sorted({0, self.size, *(offset for offset, _ in self._starts)})
        lines = dict.fromkeys(offsets, 1)
        if not self.file.is_file():
            return lines
        with self.file.open("rb") as stream:
            newlines = 0
            for offset in offsets[1:]:
                while chunk := stream.read(min(_CHUNK_BYTES, offset - 1 - stream.tell())):
                    newlines += chunk.count(b"\n")
                lines[offset] = newlines + 2  # the byte before the offset is in line `newlines + 1`
        return lines


NO_HISTORY = FileHistory(Path(), 0)  # without parts: for a file of no run, and for vote logs that the user has named


def _has_final_copy(run: Run) -> bool:
    """Return whether a run has recorded the file as it left it, which needs no copy if it was empty."""
    return run.final and not run.gathering and (run.size == 0 or (run.path / OUTPUT_FILE).is_file())


def _read_lines(file: Path, start: int, end: int) -> Iterator[bytes]:
    """Yield the lines between two offsets of a file, if it exists."""
    if not file.is_file():
        return
    with file.open("rb") as stream:
        position = stream.seek(start)
        while position < end and (line := stream.readline(min(_CHUNK_BYTES, end - position))):
            position += len(line)
            yield line
