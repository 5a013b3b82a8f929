"""Removes old runs: only directories that votesync made and that contain nothing else.

Open runs stay, and so does the latest one unless asked otherwise. Links are removed, never followed.
"""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path

from votesync_cli.durations import parse_duration
from votesync_cli.errors import EnvironmentFault, UsageError
from votesync_cli.runs import store

_GRAVE = ".removing-"
_OLDEST = timedelta(weeks=1_000_000).total_seconds()


@dataclass(frozen=True, slots=True)
class PruneCandidate:
    """An old run, and `why` it stays; empty if it is to be removed."""

    run: store.Run
    size: int
    why: str = ""

    @property
    def goes(self) -> bool:
        """Whether it is to be removed."""
        return not self.why


def age_of(text: str) -> timedelta:
    """`30m`, `12h`, `7d`, `2w`; a bare number is days.

    Raises: UsageError.
    """
    age = parse_duration(text, bare="d")
    if age is None or age >= _OLDEST:
        raise UsageError(f"--older-than cannot be {text!r}.", "It must be an age such as 12h, 7d or 2w.")
    return timedelta(seconds=age)


def choose(
    directory: Path, now: datetime, *, keep: int | None, older_than: timedelta | None, even_latest: bool
) -> tuple[PruneCandidate, ...]:
    """The runs beyond the newest `keep` that are older than `older_than`, oldest first; None does not limit anything."""
    runs = store.all_runs(directory)
    beyond = runs if keep is None else runs[: max(0, len(runs) - keep)]
    old = [run for run in beyond if older_than is None or now - (run.ended or run.started) > older_than]
    newest = store.latest(directory)
    return tuple(PruneCandidate(run, store.disk_size(run.path), _reason(run, newest, even_latest=even_latest)) for run in old)


def _reason(run: store.Run, newest: store.Run | None, *, even_latest: bool) -> str:
    if run.state == "open":
        return "its cluster still exists"
    if newest is not None and run.name == newest.name and not even_latest:
        return "it is the latest run (--even-latest removes it too)"
    strange = sorted(entry.name for entry in run.path.iterdir() if not _is_ours(entry.name))
    return f"it contains {strange[0]}, which votesync did not write" if strange else ""


def _is_ours(name: str) -> bool:
    return name in store.OURS or name.startswith((store.DRAFT, f".{store.MARKER}.", f".{store.VERDICT}."))


def remove_runs(candidates: Sequence[PruneCandidate], directory: Path) -> None:
    """Remove the chosen runs that do not stay. Each is renamed first, so that no run is ever half removed.

    Raises: EnvironmentFault.
    """
    for left in directory.glob(f"{_GRAVE}*"):
        if not left.is_symlink() and store.is_name(left.name.removeprefix(_GRAVE)):
            shutil.rmtree(left, ignore_errors=True)  # from an interrupted removal
    for choice in candidates:
        path = choice.run.path
        if not choice.goes:
            continue
        try:
            if path.is_symlink() or store.read_run(path) is None or path.parent != directory:
                continue  # it has changed since it was chosen
            grave = path.with_name(_GRAVE + path.name)
            path.rename(grave)
            shutil.rmtree(grave)
        except OSError as error:
            raise EnvironmentFault(f"{path} cannot be removed: {error.strerror}.", "Check its permissions.") from None
    store.point_latest(directory)
