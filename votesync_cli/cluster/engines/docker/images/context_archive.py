"""Says which files of a build's context are left out, and packs the others for the engine's classic builder.

Beside what the user excludes, these are the cluster's keys and the data which votesync writes while the cluster runs. With
`COPY . .`, the data would change the image at every `up`, and so recreate every container.
"""

from __future__ import annotations

import glob
import io
import re
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, Any

from docker.utils.build import Pattern, PatternMatcher
from docker.utils.fnmatch import fnmatchcase

from node_runtime import platform
from node_runtime.file_system import find_relative_path, read_small_file
from node_runtime.protocol.blocks import KEPT_PREFIX
from node_runtime.protocol.layout import MARKER_DIR
from node_runtime.state_paths import name_old_directory
from votesync_cli.cluster.project.project_files import HISTORY_DIR, OWNER_FILE, relative_to_cwd, translate_os_errors
from votesync_cli.cluster.project.services import OUTPUT_FILE, Build, ComposeProject
from votesync_cli.progress import print_warning

# The name in the archive of a Dockerfile that is outside of the context. The SDK would choose a new one for every build.
_OUTSIDE_DOCKERFILE = ".votesync.Dockerfile"
# In the shared directory: the file and what repairs have kept of it, the markers, the copies, the histories and older runs.
_STAMP = "????????T??????Z"
_NODE_FILES = OUTPUT_FILE, f"output-{_STAMP}.txt", f"{KEPT_PREFIX}*", MARKER_DIR
_SHARED_FILES = (
    *_NODE_FILES,
    *(f"node_*/{name}" for name in _NODE_FILES),
    HISTORY_DIR,
    f"{HISTORY_DIR}-{_STAMP}",
    name_old_directory(_STAMP),
    OWNER_FILE,
)
# The SDK does not know escapes and negated classes, and does not look for an exception below a directory with a wildcard.
_MISREAD_PATTERN = re.compile(r"\\|\[[!^]|^![^*?\[]*[*?\[].*/")


def list_data_patterns(project: ComposeProject, context: Path) -> Iterator[str]:
    """Yield the patterns that exclude votesync's own data from a context. Any other file in those directories is the user's.

    None of them is an exception, which could bring back a file that the user excludes.
    """
    if state_dir := glob.escape(_find_inner_path(project.state_dir, context)):
        names = sorted(path.name for path in project.state_dir.glob("*"))
        data = [name for name in names if name not in {project.paths.image.name, project.paths.tls.name}]
        yield from [state_dir] if data == names else (f"{state_dir}/{glob.escape(name)}" for name in data)
    if shared_dir := find_relative_path(project.shared_dir, context):
        yield from (Path(glob.escape(shared_dir), name).as_posix() for name in _SHARED_FILES)
    for node in project.nodes if project.node_kind.is_built_in else ():
        if node.data_dir and (data_dir := _find_inner_path(node.data_dir, context)):
            yield f"{glob.escape(data_dir)}/*"


def list_excluded_patterns(project: ComposeProject, context: Path) -> Iterator[str]:
    """Yield the patterns that exclude votesync's data and the cluster's keys from a context.

    The keys do not count as data: an image that differs from a new one only in data is kept, but one with keys must not be.
    """
    yield from list_data_patterns(project, context)
    if keys := _find_inner_path(project.paths.tls, context):
        yield glob.escape(keys)


def read_ignore_file(build: Build) -> str:
    """Return the user's patterns: those beside the Dockerfile if there are any, as BuildKit reads them.

    Raises: OSError.
    """
    path = _find_ignore_file(build)
    return read_small_file(path).decode("utf-8-sig", "replace") if path.is_file() else ""


def _find_ignore_file(build: Build) -> Path:
    beside = Path(f"{build.dockerfile_path}.dockerignore")
    return beside if beside.is_file() else build.context / ".dockerignore"


def _list_user_patterns(build: Build) -> list[str]:
    return [line for line in map(str.strip, read_ignore_file(build).splitlines()) if line and not line.startswith("#")]


def warn_of_private_keys(project: ComposeProject, builds: Iterable[Build]) -> None:
    """Warn if the user's own patterns leave the cluster's private keys in a context. Docker's commands read only those.

    Raises: EnvironmentFault.
    """
    directory = project.paths.tls
    for ignore_file, build in {_find_ignore_file(build): build for build in builds}.items():
        with translate_os_errors(ignore_file):
            keys = [_find_inner_path(path, build.context) for path in directory.rglob("key.pem")]
            matcher: Any = _create_matcher(_list_user_patterns(build))  # the stubs ask for a path, but it takes text
        if not all(matcher.matches(key) for key in keys if key):
            line = _find_inner_path(directory, build.context)
            print_warning(
                f"If you build with `docker` or `docker compose`, `COPY . .` puts the cluster's private keys into the"
                f" image. Add the line `{line}` to {relative_to_cwd(ignore_file)}."
            )


def pack_context(project: ComposeProject, build: Build) -> tuple[IO[bytes], str]:
    """Return the context of a build as a tar archive, and the path of the Dockerfile in it.

    Raises: EnvironmentFault.
    """
    inner_path = _find_inner_path(build.dockerfile_path, build.context)
    with translate_os_errors(build.context):
        lines = _list_user_patterns(build)
        patterns = [*list_excluded_patterns(project, build.context), *lines]  # the last match counts
        paths = _list_included_paths(build.context, [*patterns, f"!{inner_path or _OUTSIDE_DOCKERFILE}"])
        if misread := [line for line in lines if _MISREAD_PATTERN.search(line)]:
            print_warning(
                f"Without buildx, the pattern {misread[0]!r} of .dockerignore may select other files than it does for"
                " Docker. Install docker-buildx, or list the files themselves."
            )
        added = {}
        if not inner_path:
            added[_OUTSIDE_DOCKERFILE] = read_small_file(build.dockerfile_path)
            added[".dockerignore"] = "\n".join([*(lines or [".dockerignore"]), _OUTSIDE_DOCKERFILE]).encode()
        archive = _write_archive(build.context, [path for path in paths if path not in added], added)
    return archive, inner_path or _OUTSIDE_DOCKERFILE


class _DockerPattern(Pattern):
    """A pattern that tells capitals from small letters, and covers all that is below a match, as in Docker's client."""

    def match(self, filepath: str) -> bool:
        path = Path(filepath)
        return any(fnmatchcase(each.as_posix(), self.cleaned_pattern) for each in (path, *path.parents[:-1]))


def _create_matcher(patterns: list[str]) -> PatternMatcher:
    matcher = PatternMatcher([])
    matcher.patterns[:0] = [pattern for pattern in map(_DockerPattern, patterns) if pattern.dirs]
    return matcher


def _list_included_paths(context: Path, patterns: list[str]) -> list[str]:
    return sorted(_create_matcher(patterns).walk(str(context)))


def _write_archive(context: Path, paths: list[str], added: dict[str, bytes]) -> IO[bytes]:
    file = tempfile.TemporaryFile()  # noqa: SIM115 - the caller closes it
    with tarfile.open(mode="w", fileobj=file) as archive:
        for path in paths:
            archive.add(context / path, path, recursive=False, filter=_normalize_entry)
        for name, data in added.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    file.seek(0)
    return file


def _normalize_entry(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """Give a file to root, as Docker's client does: an engine with a user namespace cannot map every ID."""
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    entry.mtime = int(entry.mtime)
    if not platform.IS_POSIX:  # Windows has no modes
        entry.mode = entry.mode & 0o755 | 0o111
    return entry


def _find_inner_path(path: Path, context: Path) -> str:
    """Return a path relative to the context, or "" unless it is below the context."""
    relative = find_relative_path(path, context)
    return "" if relative in {None, "."} else Path(str(relative)).as_posix()
