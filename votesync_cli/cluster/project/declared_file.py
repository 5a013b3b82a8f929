"""The shared file that the user declares with VOTESYNC_OUTPUT (docs/reference/compose.md). Its directory stays the user's."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Sequence
from itertools import chain, islice
from pathlib import Path

from node_runtime.file_system import find_relative_path, is_inside
from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.scripts import SCRIPT_SUFFIXES
from votesync_cli.cluster.project.services import OUTPUT_VARIABLE, Service
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import UsageError

EXAMPLE_LINE = f"{OUTPUT_VARIABLE}=data/visits.log"
IGNORED_NOTE = f"{OUTPUT_VARIABLE} is ignored: it is only for nodes of your own in a hand-written compose file."
_MAX_SEARCHED = 1000  # entries of a mounted directory
_MAX_SHOWN = 5
_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "$": r"\$", "\n": r"\n", "\r": r"\r", "\t": r"\t"})


def read_declared_file(sources: ComposeSources) -> Path | None:
    """Return the declared file, if there is one. Links are resolved from the project's directory on. Raises: UsageError."""
    text = sources.environment.get(OUTPUT_VARIABLE)
    if not text:
        return None
    directory = sources.directory
    relative = find_relative_path(os.path.realpath(directory / text), directory)
    path = directory / (relative or "")
    hint = f"Name the file that the nodes write, by its path from the directory of {sources.main.name}."
    if relative is None:
        problem = "leads out of the project"
    elif os.path.isdir(path) or text.endswith("/"):
        problem = "is a directory"
        hint += " If Docker has created it in place of a missing file, remove it."
    elif os.path.lexists(path) and not os.path.isfile(path):
        problem = "is no regular file"
    elif any(is_inside(path, own) for own in (directory / STATE_DIR_NAME, directory / ".env", *sources.files)):
        problem = "is a file that votesync itself needs"
    else:
        return path
    raise UsageError(f"{OUTPUT_VARIABLE} is {text!r}, which {problem}.", hint)


def list_likely_files(services: Sequence[Service], directory: Path, since: float = 0.0) -> list[Path]:
    """Return the files of the project that may be the shared one, the newest first. This guess is only shown.

    Several containers can write such a file, and it was changed `since` that Unix time. In a mount that has the source too, it
    has to be newer than the compose file.
    """
    counts = Counter[Path]()
    for service in services:
        counts.update(dict.fromkeys((mount.source for mount in service.volumes if not mount.read_only), service.replicas))
    edited_at = max((path.stat().st_mtime for path in directory.glob("*compose*.y*ml") if path.is_file()), default=0.0)
    times: dict[Path, float] = {}
    for mount in (path for path, count in counts.items() if count > 1):
        with suppress_and_log(OSError):  # a container may keep its files private
            paths = list(islice(chain([mount], mount.glob("[!.]*"), mount.glob("[!.]*/[!.]*")), _MAX_SEARCHED))
            earliest = max(since, edited_at) if any(map(_is_source, paths)) else since
            files = [path for path in paths if path.is_file() and is_inside(path, directory) and not _is_source(path)]
            times |= {path: time for path in files if (time := path.stat().st_mtime) > earliest}
    return sorted(times, key=lambda path: (-times[path], path))[:_MAX_SHOWN]


def _is_source(path: Path) -> bool:
    return path.suffix in (*SCRIPT_SUFFIXES, ".pl", ".pyc", ".c", ".yml", ".yaml")


def advise_on_declaring(files: Sequence[Path], directory: Path) -> str:
    """Return how to declare one of these files, with a line for each. Without any, return the form of the line."""
    names = [Path(find_relative_path(os.path.realpath(path), directory) or path).as_posix() for path in files]
    lines = [f"{OUTPUT_VARIABLE}={_quote_for_env_file(name)}" for name in names] or [EXAMPLE_LINE]
    which = {0: "a line like this, with its path in the project,", 1: "this line"}.get(len(files), "one of these lines")
    return "\n  ".join([f"To name the file that your nodes share, add {which} to .env:", *lines])


def _quote_for_env_file(value: str) -> str:
    """Quote a value as Compose reads it. Unlike a shell, it does not join quoted parts."""
    return value if re.fullmatch(r"[\w./+-]+", value) else f'"{value.translate(_ESCAPES)}"'
