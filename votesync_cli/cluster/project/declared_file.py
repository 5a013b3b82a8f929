"""The shared file that the user declares with VOTESYNC_OUTPUT (docs/reference/compose.md). Its directory stays the user's."""

from __future__ import annotations

import os
import shlex
from collections import Counter
from collections.abc import Sequence
from itertools import chain, islice
from pathlib import Path

from node_runtime.file_system import file_size, find_relative_path, is_inside
from node_runtime.protocol.layout import STATE_DIR_NAME
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.scripts import list_named_scripts
from votesync_cli.cluster.project.services import OUTPUT_VARIABLE, Service
from votesync_cli.debug_log import suppress_and_log
from votesync_cli.errors import UsageError

_MAX_SEARCHED = 1000  # entries of a mounted directory
_MAX_SHOWN = 5
_SOURCE_SUFFIXES = frozenset({".py", ".pyc", ".pl", ".js", ".go", ".java", ".c", ".sh", ".md", ".yml", ".yaml"})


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


def list_likely_files(services: Sequence[Service], directory: Path) -> list[Path]:
    """Return the files of the project that several containers can write, and that may be their shared file, the newest first.

    Such a file is mounted on its own, or was changed after the compose file and is no script. The guess is only shown.
    """
    counts = Counter[Path]()
    for service in services:
        counts.update(dict.fromkeys((mount.source for mount in service.volumes if not mount.read_only), service.replicas))
    mounts = [path for path, count in counts.items() if count > 1 and is_inside(path, directory)]
    named = {each.host_path(script) for each in services for script in list_named_scripts(each.command, each.working_dir)}
    since = max((path.stat().st_mtime for path in directory.glob("*compose*.y*ml") if path.is_file()), default=0)
    times = {}
    for mount in mounts:
        with suppress_and_log(OSError):  # a container may keep its files private
            for path in islice(chain([mount], mount.glob("[!.]*"), mount.glob("[!.]*/[!.]*")), _MAX_SEARCHED):
                is_data = path not in named and path.suffix not in _SOURCE_SUFFIXES and path.is_file()
                if (
                    is_data
                    and is_inside(path, directory)
                    and (path == mount or (file_size(path) and path.stat().st_mtime > since))
                ):
                    times[path] = path.stat().st_mtime
    return sorted(times, key=lambda path: (-times[path], path))[:_MAX_SHOWN]


def advise_on_declaring(files: Sequence[Path], directory: Path) -> str:
    """Return how to declare one of these files, with a line for each. Without any, return the form of the line."""
    names = [Path(find_relative_path(path, directory) or path).as_posix() for path in files]
    lines = [f"\n  {OUTPUT_VARIABLE}={shlex.quote(name)}" for name in names or ["data/visits.log"]]
    line = "one of these lines" if names[1:] else "this line" if names else "a line like this, with its path in the project,"
    return f"To name the file that your nodes share, add {line} to .env:{''.join(lines)}"
