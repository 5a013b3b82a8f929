"""Chooses for `file_history` the earlier runs whose vote logs the checker may hold against a file, and reads those logs.

A run belongs to the history of a file if `up` has recorded that a later run of that history continues it. Nothing records that
when Compose starts the nodes, so a run also belongs to it if the file has the bytes that the run added. Runs in between may be
missing. Each byte of the file is compared with one matching run at most, so the time stays linear.
"""

from collections.abc import Iterator, Sequence
from math import inf
from pathlib import Path

from votesync_cli.cluster.engines.log_files import lines_from_chunks, read_chunks
from votesync_cli.cluster.project.recovery import current_generation
from votesync_cli.cluster.project.services import OUTPUT_FILE, ComposeProject
from votesync_cli.evidence.runs import store
from votesync_cli.evidence.runs.extent import files_in
from votesync_cli.evidence.runs.store import Run

_CHUNK_BYTES = 64 * 1024
_LOG_END_BYTES = 4096  # enough for whole lines, whose times and line numbers are in no other log


def find_runs_before(run: Run, file: Path) -> list[Run]:
    """Return the runs that wrote `file` before this run did, oldest first."""
    if run.began_empty:
        return []
    return _extend_history(store.continued_runs(run), store.list_runs_before(run), file, run.generation)


def find_project_history(project: ComposeProject, file: Path, *, cluster_exists: bool) -> list[Run]:
    """Return the runs that wrote a project's `file`, oldest first, without the one whose logs the cluster still has."""
    current = store.current_run(project)
    if current is None:
        known = [] if cluster_exists else store.runs_of_removed_cluster(project)
        if known and not project.node_kind.is_built_in and not store.has_recorded(known[-1], project.output):
            known = []  # without journals, nothing tells a damaged file from a new one
        return _extend_history(known, store.project_runs(project), file, current_generation(project))
    history = find_runs_before(current, file)
    if not cluster_exists and has_written(current, file, current.begins_at):
        history.append(current)  # `runs keep` recorded its logs before its cluster disappeared
    return history


def _extend_history(known: Sequence[Run], runs: Sequence[Run], file: Path, generation: int) -> list[Run]:
    """Return the `known` runs of a file, after those of `runs` that wrote the file before them."""
    history = list(reversed(known))
    names = {run.name for run in history}
    recorded = [run for run in runs if run.size is not None and run.generation == generation]
    end = (known[0].size or 0) if known else inf  # an earlier run cannot have had a longer file
    for index, run in reversed(list(enumerate(recorded))):
        if history and history[-1].began_empty:
            break
        size = run.size or 0
        previous_size = (recorded[index - 1].size or 0) if index else 0
        # A run does not know where it began if Compose started it.
        start = run.begins_at or (previous_size if previous_size < size else 0)
        if run.name not in names and size <= end and has_written(run, file, start):
            chain = [run, *reversed(store.continued_runs(run))]
            history += chain
            names.update(member.name for member in chain)
            end = chain[-1].size or 0
    return history[::-1]


def has_written(run: Run, file: Path, start: int) -> bool:
    """Return whether a run has vote logs, and has added bytes from `start` on that are at the same place in `file`."""
    size = run.size or 0
    if size <= start or run.gathering or not list_own_logs(run):
        return False
    return have_same_bytes(run.path / OUTPUT_FILE, file, start, size)


def list_own_logs(run: Run) -> list[Path]:
    """Return the vote logs of a run, without those that may be about other files."""
    return [log for log in files_in(run.path / store.VOTES, "*.log", "*.jsonl") if log.stem not in run.cut_logs]


def have_same_bytes(first: Path, second: Path, start: int, end: int, shift: int = 0) -> bool:
    """Return whether the second file has the bytes from `start` to `end` of the first, `shift` bytes later. Raises: OSError."""
    if not all(path.is_file() and path.stat().st_size >= size for path, size in ((first, end), (second, end + shift))):
        return False
    with first.open("rb") as first_stream, second.open("rb") as second_stream:
        first_stream.seek(start)
        second_stream.seek(start + shift)
        sizes = (min(_CHUNK_BYTES, end - offset) for offset in range(start, end, _CHUNK_BYTES))
        return all(first_stream.read(size) == second_stream.read(size) for size in sizes)


def read_vote_logs(runs: Sequence[Run]) -> Iterator[bytes]:
    """Yield the lines of the runs' vote logs, one run after the other. Raises: OSError.

    With `--logs text`, a node appends to one log for ever, and every run records all of it. Only the new part is read.
    """
    copies: dict[bytes, Path] = {}  # the latest copy of each log, by its first line
    for run in runs:
        for log in list_own_logs(run):
            with log.open("rb") as stream:
                first_line = stream.readline(_LOG_END_BYTES)
                earlier_copy = copies.get(first_line)
                stream.seek(_count_repeated_bytes(earlier_copy, log) if earlier_copy else 0)
                yield from lines_from_chunks(read_chunks(stream, _CHUNK_BYTES))
            copies[first_line] = log


def _count_repeated_bytes(earlier_copy: Path, log: Path) -> int:
    """Return the size of the earlier copy if the log continues it, and otherwise 0."""
    size = earlier_copy.stat().st_size
    return size if have_same_bytes(earlier_copy, log, max(0, size - _LOG_END_BYTES), size) else 0
