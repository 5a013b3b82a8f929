"""Decides how much of a growing file its evidence covers.

The order matters while a cluster writes: histories first, then the file, then the rest. A message that was acknowledged before
the file is measured must be in it. And whatever is in the file by then was sent, voted on and granted earlier, so it is in the
histories, vote logs and journals that are read afterwards.
"""

import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from node_runtime.file_system import file_size
from node_runtime.protocol.blocks import SEPARATOR
from votesync_cli.cluster.engines.any_engine import fetch_files
from votesync_cli.cluster.engines.base import Engine
from votesync_cli.cluster.engines.polling import POLL_INTERVAL
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import VotesyncError


class Extent(NamedTuple):
    """The first `size` bytes of `file`, and the sizes that the `histories` had just before.

    `problems` says what could not be fetched from other hosts.
    """

    file: Path
    size: int
    histories: Mapping[Path, int]
    problems: Sequence[str]


def measure_extent(
    project: ComposeProject, engine: Engine | None, history: Path, file: Path | None = None, wait_seconds: float = 0.0
) -> Extent:
    """Measure a project's `file`, by default its furthest copy. The `engine` fetches the files of other hosts.

    Waits up to `wait_seconds` for the end of a round that is being written. Raises: OSError.
    """
    _fetch_remote_files(engine, project)
    histories = {path: file_size(path) for path in files_in(history, "*.jsonl")}
    furthest = project.output
    furthest_size = file_size(furthest)
    size = _size_at_round_end(file or furthest, wait_seconds)
    if size < furthest_size:  # a copy that is behind need not have anything that was acknowledged
        histories = dict.fromkeys(histories, 0)
    return Extent(file or furthest, size, histories, _fetch_remote_files(engine, project))


def _fetch_remote_files(engine: Engine | None, project: ComposeProject) -> Sequence[str]:
    try:
        return fetch_files(engine, project) if engine else ()
    except VotesyncError as error:
        return [f"The files on other hosts were not fetched: {error.message}"]


def files_in(location: Path, *patterns: str) -> list[Path]:
    """Return the matching files of a directory, without those that macOS puts beside them; or the file itself, if it exists."""
    if location.is_dir():
        matches = (path for pattern in patterns for path in location.glob(pattern))
        return sorted(path for path in matches if not path.name.startswith("._"))
    return [location] if location.exists() else []


def _size_at_round_end(file: Path, wait_seconds: float) -> int:
    """Return the size of the file up to the end of the round that is being written, or its plain size after a timeout."""
    size = file_size(file)
    round_end = b"\n" + SEPARATOR
    if not size or not wait_seconds:
        return size
    deadline = time.monotonic() + wait_seconds
    with file.open("rb") as stream:
        start = stream.seek(max(0, size - len(round_end)))
        tail = stream.read()
        while (index := tail.find(round_end)) < 0:
            if time.monotonic() > deadline:
                return size
            time.sleep(POLL_INTERVAL / 10)
            tail += stream.read()
    return start + index + len(round_end)
