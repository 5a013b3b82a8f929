"""Builds a Dockerfile with BuildKit, through the docker command. The SDK has only the classic builder."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from typing import Any

from docker.api.client import APIClient

from node_runtime.file_system import read_small_file
from votesync_cli.advice import quote_word
from votesync_cli.cluster.engines.docker.contexts import find_context_name
from votesync_cli.cluster.engines.docker.images.content import read_last_step
from votesync_cli.cluster.engines.docker.images.context_archive import list_excluded_patterns, read_ignore_file
from votesync_cli.cluster.engines.docker.sdk_errors import translate_sdk_errors
from votesync_cli.cluster.engines.docker.tool_output import ToolOutput, run_docker_tool
from votesync_cli.cluster.project.node_source import DOCKERFILE
from votesync_cli.cluster.project.project_files import make_directory, translate_os_errors
from votesync_cli.cluster.project.services import Build, ComposeProject
from votesync_cli.errors import EnvironmentFault
from votesync_cli.programs import command_output

# With an attestation, the image would get a new ID from every build.
_VARIABLES = {"DOCKER_BUILDKIT": "1", "BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
_UNQUOTED_TEXT = r"""(?:\\\r?\n|[^'"\n]|'[^'\n]*'|"[^"\n]*")*?"""  # of one instruction, up to a place outside of quotes
_INSTRUCTION = r"^(?<!\\\n)(?<!\\\r\n)[ \t]*(?:RUN|COPY|ADD)\b"  # not in a line that continues another
_HERE_DOCUMENT = re.compile(rf"""{_INSTRUCTION}{_UNQUOTED_TEXT}\s<<-?["']?[A-Za-z_]""", re.IGNORECASE | re.MULTILINE)


class NeedsBuildKit(EnvironmentFault):
    """The classic builder cannot build a Dockerfile, or would skip a part of it."""

    def __init__(self, build: Build, names: Sequence[str], reason: str) -> None:
        command = " ".join(map(quote_word, _list_build_words(build, names, build.dockerfile_path)))
        super().__init__(
            f"{build.dockerfile_path} needs BuildKit, which votesync can use only with buildx: {reason}.",
            f"Install docker-buildx. Or build the image with a docker command that has BuildKit: DOCKER_BUILDKIT=1 {command}",
        )
        self.reason = reason


@lru_cache(maxsize=1)
def has_buildkit(api: APIClient) -> bool:
    """Return whether `docker build` would use BuildKit on this engine. That is asked once for a connection."""
    if os.environ.get("DOCKER_BUILDKIT", "").lower() in {"0", "false"} or is_podman(api):
        return False
    return bool(command_output(["docker", "buildx", "version"], 30))


def is_podman(api: APIClient) -> bool:
    """Return whether the engine is Podman, which has no BuildKit, but whose own builder knows its syntax."""
    with translate_sdk_errors("tell its version"):
        return any("Podman" in component.get("Name", "") for component in api.version().get("Components") or ())


def has_here_document(build: Build) -> bool:
    """Return whether a Dockerfile has a here-document, which the classic builder skips. Raises: EnvironmentFault."""
    with translate_os_errors(build.dockerfile_path):
        lines = read_small_file(build.dockerfile_path).decode(errors="replace").split("\n")
    return bool(_HERE_DOCUMENT.search("\n".join(line for line in lines if not line.lstrip().startswith("#"))))


def is_from_buildkit(api: APIClient, image: Mapping[str, Any]) -> bool:
    """Return whether BuildKit has made the last step of an inspected image. Raises: EnvironmentFault."""
    return "buildkit" in (read_last_step(api, image).get("Comment") or "")


@contextlib.contextmanager
def open_build_directory(project: ComposeProject) -> Iterator[Path]:
    """Yield a temporary directory for the files of a build. It is in the project, since Ubuntu's snap does not see /tmp.

    Raises: EnvironmentFault.
    """
    make_directory(project.state_dir)
    with translate_os_errors(project.state_dir), tempfile.TemporaryDirectory(prefix="build-", dir=project.state_dir) as name:
        yield Path(name)


def copy_dockerfile(project: ComposeProject, build: Build, directory: Path) -> Path:
    """Copy a Dockerfile below `directory`, with an ignore file that has votesync's patterns and then the user's.

    BuildKit reads the ignore file beside a Dockerfile, so nothing is added to the context. Raises: OSError.
    """
    copy = Path(tempfile.mkdtemp(dir=directory), build.dockerfile_path.name)
    shutil.copyfile(build.dockerfile_path, copy)
    patterns = [*list_excluded_patterns(project, build.context), read_ignore_file(build)]
    Path(f"{copy}.dockerignore").write_text("\n".join(patterns), "utf-8")
    return copy


def copy_node_source(context: Path, directory: Path) -> Path:
    """Copy what votesync's Dockerfile reads below `directory`, with new modification times, and return the copy.

    BuildKit uses a file from an earlier context again if its size and time are the same, as in two archives with fixed dates.
    The image would then have the label of one source, and the files of another. Raises: OSError.
    """
    copy = directory / "source"
    ignore = shutil.ignore_patterns("__pycache__")
    shutil.copytree(context / "node_runtime", copy / "node_runtime", symlinks=True, ignore=ignore, copy_function=shutil.copy)
    shutil.copy(context / DOCKERFILE, copy)
    return copy


def run_docker_build(
    project: ComposeProject, name: str, build: Build, labels: Mapping[str, str], on_line: Callable[[str], None]
) -> ToolOutput:
    """Build an image with `docker build`, and return its output, also if it fails. Only votesync's Dockerfiles get `labels`.

    Raises: EnvironmentFault.
    """
    variables = dict(_VARIABLES)
    options = ["--load", "--progress", "plain", *(f"--label={key}={value}" for key, value in labels.items())]
    if labels:
        # The image has to begin with the base image that the engine has. Another builder or platform would pull its own.
        # The engine's own builder has the name of the context.
        variables |= {"BUILDX_BUILDER": find_context_name(), "DOCKER_DEFAULT_PLATFORM": ""}
        options += [] if build.network else ["--network", "none"]
    with open_build_directory(project) as directory:
        dockerfile = copy_dockerfile(project, build, directory)
        if labels and build.context != project.managed_context:
            build = replace(build, context=copy_node_source(build.context, directory))
        words = _list_build_words(build, [name], dockerfile)
        return run_docker_tool([*words, *options], project.directory, variables, on_line=on_line)


def _list_build_words(build: Build, names: Sequence[str], dockerfile: Path) -> list[str]:
    options = [*(("--tag", name) for name in names), ("--file", str(dockerfile))]
    options += [("--build-arg", f"{name}={value}") for name, value in build.args.items()]
    options += [("--target", build.stage), ("--network", build.network)]
    return ["docker", "build", *(word for option in options if option[1] for word in option), str(build.context)]
