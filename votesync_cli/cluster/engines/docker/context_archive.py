"""Packs the context of a build for the engine, without the files that the cluster writes while it runs.

With `COPY . .`, those files would change the image at every `up`, and so recreate every container.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import IO, Any

from docker.utils.build import tar

from node_runtime.file_system import find_relative_path
from votesync_cli.cluster.project.node_source import DOCKERFILE
from votesync_cli.cluster.project.project_files import translate_os_errors
from votesync_cli.cluster.project.services import Build, ComposeProject

# The name in the archive of a Dockerfile that is outside of the context. The SDK would choose a new one for every build.
_OUTSIDE_DOCKERFILE = ".votesync.Dockerfile"
_CONTINUED_LINE = re.compile(r"\\[ \t]*\n")
_COPY_INSTRUCTION = re.compile(r"^[ \t]*(?:COPY|ADD)\s.*", re.IGNORECASE | re.MULTILINE)


def pack_context(project: ComposeProject, build: Build) -> tuple[IO[bytes], str]:
    """Return the context of a build as a tar archive, and the path of the Dockerfile in it.

    Raises: EnvironmentFault.
    """
    dockerfile = build.context / (build.dockerfile or DOCKERFILE)
    inner_path = _find_inner_path(dockerfile, build.context)
    with translate_os_errors(build.context):
        text = dockerfile.read_text("utf-8", "replace")
        patterns = [*_read_ignore_file(build.context), *list_data_patterns(project, build.context, text)]
        entry: Any = (inner_path, None) if inner_path else (_OUTSIDE_DOCKERFILE, text)
        archive: Any = tar(build.context, exclude=patterns, dockerfile=entry)
    return archive, entry[0]


def list_data_patterns(project: ComposeProject, context: Path, dockerfile_text: str) -> list[str]:
    """Return the patterns that exclude the cluster's data from a context. A path that COPY or ADD names is not excluded."""
    copies = "\n".join(_COPY_INSTRUCTION.findall(_CONTINUED_LINE.sub("", dockerfile_text)))
    mounted = {path for service in project.services for path in (service.shared_dir, service.data_dir) if path}
    own_files = set(project.state_dir.glob("*")) - {project.managed_context}
    patterns = []
    for path in sorted({project.shared_dir, *mounted, *own_files}):
        inner_path = _find_inner_path(path, context)
        if inner_path and inner_path not in copies:
            patterns.append(inner_path if path in own_files else f"{inner_path}/*")  # a mounted directory stays, empty
    return patterns


def _find_inner_path(path: Path, context: Path) -> str:
    """Return a path relative to the context, or "" unless it is below the context."""
    relative = find_relative_path(path, context)
    return "" if relative in {None, "."} else Path(str(relative)).as_posix()


def _read_ignore_file(context: Path) -> list[str]:
    path = context / ".dockerignore"
    lines = path.read_text("utf-8-sig", "replace").splitlines() if path.is_file() else []
    return [line for line in map(str.strip, lines) if line and not line.startswith("#")]
