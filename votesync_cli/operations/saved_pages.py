"""Keeps the pages that show a private log's messages out of git and of images."""

from pathlib import Path

from node_runtime.state_paths import StatePaths
from votesync_cli.cluster.engines.context import compose_sources, read_project_or_empty
from votesync_cli.cluster.project.ignore_file import exclude_saved_files
from votesync_cli.global_options import GlobalOptions


def exclude_pages(global_options: GlobalOptions, *paths: Path | None) -> None:
    """List these files in the ignore files, if the project here has keys. Raises: VotesyncError."""
    if any(paths) and StatePaths.of(compose_sources(global_options).directory).tls.exists():
        exclude_saved_files(read_project_or_empty(global_options), *paths)
