"""Packs the context of a build for the engine, without the files that votesync writes while the cluster runs.

With `COPY . .`, those files would change the image at every `up`, and so recreate every container.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any

from docker.utils.build import tar

from node_runtime.file_system import find_relative_path
from node_runtime.protocol.blocks import KEPT_PREFIX
from node_runtime.protocol.layout import MARKER_DIR
from votesync_cli.cluster.project.node_source import DOCKERFILE
from votesync_cli.cluster.project.project_files import HISTORY_DIR, translate_os_errors
from votesync_cli.cluster.project.services import OUTPUT_FILE, Build, ComposeProject

# The name in the archive of a Dockerfile that is outside of the context. The SDK would choose a new one for every build.
_OUTSIDE_DOCKERFILE = ".votesync.Dockerfile"
# In the shared directory: the file and what repairs have kept of it, the markers, the copies, the histories and older runs.
_NODE_FILES = OUTPUT_FILE, f"{KEPT_PREFIX}*", MARKER_DIR
_SHARED_FILES = *_NODE_FILES, *(f"node_*/{name}" for name in _NODE_FILES), HISTORY_DIR, "old-????????T??????Z"


def pack_context(project: ComposeProject, build: Build) -> tuple[IO[bytes], str]:
    """Return the context of a build as a tar archive, and the path of the Dockerfile in it.

    Raises: EnvironmentFault.
    """
    dockerfile = build.context / (build.dockerfile or DOCKERFILE)
    inner_path = _find_inner_path(dockerfile, build.context)
    with translate_os_errors(build.context):
        patterns = [*_list_data_patterns(project, build.context), *_read_ignore_file(build.context)]  # the last match counts
        entry: Any = (inner_path, None) if inner_path else (_OUTSIDE_DOCKERFILE, dockerfile.read_text("utf-8", "replace"))
        archive: Any = tar(build.context, exclude=patterns, dockerfile=entry)
    return archive, entry[0]


def _list_data_patterns(project: ComposeProject, context: Path) -> Iterator[str]:
    """Yield the patterns that exclude votesync's own data from a context. Any other file in those directories is the user's."""
    if state_dir := _find_inner_path(project.state_dir, context):
        yield from (f"{state_dir}/*", f"!{state_dir}/image", f"!{state_dir}/tls")
    if shared_dir := find_relative_path(project.shared_dir, context):
        yield from ((Path(shared_dir) / name).as_posix() for name in _SHARED_FILES)
    for node in project.nodes if project.node_kind.keeps_journals else ():
        if node.data_dir and (data_dir := _find_inner_path(node.data_dir, context)):
            yield f"{data_dir}/*"


def _find_inner_path(path: Path, context: Path) -> str:
    """Return a path relative to the context, or "" unless it is below the context."""
    relative = find_relative_path(path, context)
    return "" if relative in {None, "."} else Path(str(relative)).as_posix()


def _read_ignore_file(context: Path) -> list[str]:
    path = context / ".dockerignore"
    lines = path.read_text("utf-8-sig", "replace").splitlines() if path.is_file() else []
    return [line for line in map(str.strip, lines) if line and not line.startswith("#")]
