"""Removes old runs: only directories that votesync made and that contain nothing else.

Open runs stay, and so does the latest one unless asked otherwise. Links are removed, never followed.
"""

import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path

from node_runtime.file_system import remove_tree
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.evidence.runs import store
from votesync_cli.support.durations import parse_duration

_REMOVING_PREFIX = ".removing-"
_MAX_AGE_SECONDS = timedelta(weeks=1_000_000).total_seconds()


@dataclass(frozen=True, slots=True)
class PruneCandidate:
    """An old run. `keep_reason` says why it is kept, and is empty if it is to be removed."""

    run: store.Run
    size: int
    keep_reason: str = ""

    @property
    def will_be_removed(self) -> bool:
        """Whether it is to be removed."""
        return not self.keep_reason


def parse_age(text: str) -> timedelta:
    """Parse an age such as `30m`, `12h`, `7d` or `2w`. A bare number means days.

    Raises: UsageError.
    """
    age = parse_duration(text, bare="d")
    if age is None or age >= _MAX_AGE_SECONDS:
        raise UsageError(f"--older-than cannot be {text!r}.", "It must be an age such as 12h, 7d or 2w.")
    return timedelta(seconds=age)


def find_prune_candidates(
    directory: Path, now: datetime, *, keep: int | None, older_than: timedelta | None, even_latest: bool
) -> tuple[PruneCandidate, ...]:
    """Return the runs beyond the newest `keep` that are older than `older_than`, oldest first. None means no limit."""
    runs = store.all_runs(directory)
    beyond = runs if keep is None else runs[: max(0, len(runs) - keep)]
    old = [run for run in beyond if older_than is None or now - (run.ended or run.started) > older_than]
    newest = store.latest_run(directory)
    return tuple(
        PruneCandidate(run, store.disk_size(run.path), _find_keep_reason(run, newest, even_latest=even_latest)) for run in old
    )


def _find_keep_reason(run: store.Run, newest: store.Run | None, *, even_latest: bool) -> str:
    if run.state == "open":
        return "its cluster still exists"
    if newest is not None and run.name == newest.name and not even_latest:
        return "it is the latest run (--even-latest removes it too)"
    unknown = sorted(entry.name for entry in run.path.iterdir() if not _is_known_entry(entry.name))
    if unknown:
        return f"it contains {unknown[0]}, which votesync did not write"
    return ""


def _is_known_entry(name: str) -> bool:
    return name in store.KNOWN_ENTRIES or name.startswith((store.STAGING_PREFIX, f".{store.RUN_FILE}.", f".{store.VERDICT}."))


def remove_runs(candidates: Sequence[PruneCandidate], directory: Path) -> None:
    """Remove the candidates that have no reason to be kept. Each is renamed first, so that no run is ever half removed.

    Raises: EnvironmentFault.
    """
    for leftover in directory.glob(f"{_REMOVING_PREFIX}*"):
        if not leftover.is_symlink() and store.is_run_name(leftover.name.removeprefix(_REMOVING_PREFIX)):
            shutil.rmtree(leftover, ignore_errors=True)  # from an interrupted removal
    for candidate in candidates:
        path = candidate.run.path
        if not candidate.will_be_removed:
            continue
        try:
            if path.is_symlink() or store.read_run(path) is None or path.parent != directory:
                continue  # it has changed since it was chosen
            renamed = path.with_name(_REMOVING_PREFIX + path.name)
            path.rename(renamed)
            remove_tree(renamed)
        except OSError as error:
            raise EnvironmentFault(f"{path} cannot be removed: {error.strerror}.", "Check its permissions.") from None
    store.update_latest_link(directory)
