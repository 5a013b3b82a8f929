"""Warns a program in a standalone project that its `Cluster` runs the installed node instead of the project's edited one."""

import sys
from importlib.machinery import PathFinder
from pathlib import Path

from node_runtime import __file__ as _INSTALLED_FILE
from node_runtime.file_system import is_same_path
from votesync_cli.cluster.project.node_source import PACKAGE, find_source_edits
from votesync_cli.cluster.project.services import ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.output.progress import print_progress

printed_warnings: list[str] = []  # the pytest plugin repeats them, since pytest hides the stderr of a test that passes


def warn_of_unused_source(started: ComposeProject) -> None:
    """Warn once if the `started` nodes are the installed ones, and the program has a `node_runtime` that differs."""
    if started.source_dir is not None or not started.node_kind.is_built_in:
        return
    spec = PathFinder.find_spec(PACKAGE, ["", *sys.path])
    if spec is None or spec.origin is None or is_same_path(spec.origin, _INSTALLED_FILE):
        return
    package = Path(spec.origin).parent
    try:
        edits = find_source_edits(package.parent)
        difference = edits.describe() if edits.files else ""
    except EnvironmentFault as error:
        difference = error.message
    warning = (
        f"votesync: Cluster runs the installed node, not {package}. {difference}"
        " To test that source, give Cluster a copy of the project as its `directory`."
    )
    if difference and warning not in printed_warnings:
        printed_warnings.append(warning)
        print_progress(warning)
