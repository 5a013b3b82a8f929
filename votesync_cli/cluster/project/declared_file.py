"""The shared file that the user declares with VOTESYNC_OUTPUT (docs/reference/compose.md). Its directory stays the user's."""

import os
from dataclasses import replace
from pathlib import Path

from node_runtime.file_system import find_relative_path, is_inside
from node_runtime.protocol.layout import STATE_DIR_NAME
from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.project.compose.sources import ComposeSources
from votesync_cli.cluster.project.services import OUTPUT_VARIABLE
from votesync_cli.errors import UsageError
from votesync_cli.support.debug_log import suppress_and_log
from votesync_cli.support.jsonlines import parse_json_object

COMPANION_SUFFIXES = ("-wal", "-shm", "-journal", ".wal")  # SQLite and DuckDB add these to the name of a database
IGNORED_NOTE = f"{OUTPUT_VARIABLE} is ignored: it is only for nodes of your own in a hand-written compose file."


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
    raise UsageError(f"{OUTPUT_VARIABLE} is {text!r}, which {problem}.", f"{hint} {advise_on_shell_value()}".rstrip())


def advise_on_shell_value() -> str:
    """Return a sentence if the variable comes from the shell, where even an empty value takes precedence. Otherwise ""."""
    if OUTPUT_VARIABLE not in os.environ:
        return ""
    return (
        f"{OUTPUT_VARIABLE} is set to {os.environ[OUTPUT_VARIABLE]!r} in your shell's environment, which a line in .env cannot"
        " override. To use another file, unset it there."
    )


def recall_declared_file(sources: ComposeSources, project_name: str) -> ComposeSources | None:
    """Return the sources with the file that was declared for the open run, or None if there is none or the variable is set."""
    if OUTPUT_VARIABLE in sources.environment:
        return None
    runs = StatePaths.of(sources.directory).runs
    if not os.path.isdir(runs):  # also if `.votesync` is another user's, which `doctor` explains
        return None
    for record in sorted(runs.glob("*/run.json"), reverse=True):
        with suppress_and_log(OSError):
            run = parse_json_object(record.read_bytes())
            if run.get("project") == project_name and not run.get("ended") and run.get("declared_file"):
                return replace(sources, environment={**sources.environment, OUTPUT_VARIABLE: str(run["declared_file"])})
    return None
